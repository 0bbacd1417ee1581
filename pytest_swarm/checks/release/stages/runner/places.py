"""Finds where a test has failed, in the stack trace of any runner. Pure."""

from __future__ import annotations

import re

_SOURCE = r"\.(?:py|rb|[cm]?[jt]sx?|go|rs|java|kt|scala|groovy|cs|php|exs?|feature|hurl|bats|sh|robot)"
_FRAME = re.compile(
    rf"""(?<![^\s"'(\[])([^\s"'(\[]{{1,400}}{_SOURCE})(?:", line |: ?line |, line | on line |:|\()(\d+)"""
)
_FOREIGN = re.compile(
    r"(?:site|dist)-packages/|/lib(?:64)?/(?:python|ruby)|node_modules/|/gems/|vendor/|/_pytest/|/pluggy/|^https?:"
)
_COLOUR = re.compile(r"\x1b\[[\d;]*m")


def without_colours(text: str) -> str:
    return _COLOUR.sub("", text)


def place_in(trace: str) -> str:
    """Return the file names and lines. Libraries are left out, because one statement can fail in several of theirs."""
    frames = [(path, line) for path, line in _FRAME.findall(without_colours(trace)) if not _FOREIGN.search(path)]
    return " ".join(dict.fromkeys(f"{path.rpartition('/')[2]}:{line}" for path, line in frames))
