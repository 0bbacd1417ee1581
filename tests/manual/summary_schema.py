"""Writes `pytest_swarm/report/summary.schema.json` from the types in `pytest_swarm/report/model.py`.

python -m tests.manual.summary_schema
"""

from __future__ import annotations

import json

import msgspec

from pytest_swarm.report.model import Summary
from pytest_swarm.report.summary import SCHEMA_FILE


def schema() -> str:
    """The text of the file."""
    head = {
        "$schema": "https://json-schema.org/draft/2020-12/schema",
        "title": "summary.json of pytest-swarm-rollout",
    }
    return json.dumps(head | msgspec.json.schema(Summary), indent=2) + "\n"


if __name__ == "__main__":
    SCHEMA_FILE.write_text(schema(), encoding="utf-8")
