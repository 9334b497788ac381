"""`python -m controller.analysis.explain`: the JSON schema of explanations, as `docs/explain-schema.json` has it."""

import sys

from controller.analysis.explain.answer import schema

sys.stdout.buffer.write(schema())
