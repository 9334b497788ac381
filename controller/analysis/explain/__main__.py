"""Print the JSON schema of `/explain` responses, for `docs/reference/explain-schema.json`."""

import sys

from controller.analysis.explain.response import schema

sys.stdout.buffer.write(schema())
