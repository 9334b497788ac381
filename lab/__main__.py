"""The entry point of `python -m lab`."""

import sys

from lab.cli.command import main

sys.exit(main(sys.argv[1:]))
