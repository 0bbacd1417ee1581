"""Markers: unique words in the values that the explorer types. A replay replaces them, so unique constraints hold."""

from __future__ import annotations

import re
import secrets
import string

MARKER = re.compile(r"zqx[a-z]{6}")
"""Only lowercase letters, so that a marker is valid in names, slugs, e-mail addresses and URLs."""


def new_marker() -> str:
    return "zqx" + "".join(secrets.choice(string.ascii_lowercase) for _ in range(6))
