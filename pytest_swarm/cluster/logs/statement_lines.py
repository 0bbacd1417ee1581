"""Removes from PostgreSQL's output the statements that it logs only because `skew` has asked it to. Pure."""

from __future__ import annotations

import itertools
import re
from collections.abc import Sequence

MARK = "{sql "
PREFIX = f"%m [%p] {MARK}%h,%d}} "
"""The `log_line_prefix` while statements are logged."""
_MARKED = re.compile(re.escape(MARK) + r"[^,]*,.*?\} (?=(LOG:|DETAIL:|STATEMENT:)?)")
_CONTINUED = re.compile(r"\S+ \t")


def without_statements(lines: Sequence[str]) -> list[str]:
    """Each line begins with the engine's timestamp. Errors stay, as they would have been logged anyway."""
    if not any(MARK in line for line in lines):
        return list(lines)
    # The end of a log may begin within a statement, and even within a long line.
    second = next(itertools.dropwhile(_CONTINUED.match, lines[1:]), "")
    is_hidden = MARK not in lines[0] and MARK in second
    kept = []
    for line in lines[is_hidden:]:
        if not _CONTINUED.match(line):
            is_hidden = bool((found := _MARKED.search(line)) and found[1])
        if not is_hidden:
            kept.append(_MARKED.sub("", line, count=1))
    return kept
