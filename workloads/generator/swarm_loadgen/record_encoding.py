"""Encodes a record as one line of JSON. Pure."""

from __future__ import annotations

import json
from collections.abc import Mapping
from typing import Any

import msgspec  # the node image has it for swarmd


def json_line(fields: Mapping[str, Any]) -> str:
    """Encode the fields in ASCII. msgspec is faster, but does not escape other text, and rejects subclasses."""
    try:
        return msgspec.json.encode(fields).decode("ascii")
    except (UnicodeError, TypeError):
        return json.dumps(fields, separators=(",", ":"))
