"""The unique markers that replace `{id}` in requests, and those that are typed into forms. Pure."""

from __future__ import annotations

import hashlib
import re
import string
from collections.abc import Callable

MARKER = re.compile(r"zqx[a-z]{6}")
"""Matches a typed marker. It has only lowercase letters, to be valid in names, slugs, addresses and URLs."""
PLACEHOLDER = "{id}"
DIGITS = 5
"""The length of a marker's number. It is fixed, so that no marker contains another."""
_ALPHABET = string.digits + string.ascii_lowercase
_RUN_DIGITS = 6


def marker_prefix(run_id: str) -> str:
    """Return the beginning of all markers of a run. It starts with a letter, so that a marker is a valid name."""
    return "w" + _base36(int.from_bytes(hashlib.sha256(run_id.encode()).digest(), "big"), _RUN_DIGITS)


def marker(prefix: str, number: int) -> str:
    """Return 12 lowercase letters and digits."""
    return prefix + _base36(number, DIGITS)


def typed_marker(choose: Callable[[str], str]) -> str:
    return "zqx" + "".join(choose(string.ascii_lowercase) for _ in range(6))


def _base36(number: int, digits: int) -> str:
    return "".join(_ALPHABET[number // 36**place % 36] for place in reversed(range(digits)))
