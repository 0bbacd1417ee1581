"""Recognises the stack frames in a log, which are never quoted. Pure."""

from __future__ import annotations

import re
from collections.abc import Iterable, Iterator
from itertools import chain, pairwise

ESCAPES = re.compile(r"\x1b\[[0-9;?]*[A-Za-z]|[\x00-\x08\x0b-\x1f\x7f]")
TRACEBACK = "Traceback (most recent call last)"
FRAME = re.compile(
    r"\s+(?:at |from |File \"|\.\.\. \d+ |--- End of )|#\d+ |goroutine \d+ "
    r"|\s*(?:\[\S+\] )*\S+(?: \(\S+\) \S+)?:\d+:in [`'][^']*'$"  # Ruby, as Rake and Rails print it
    r"|\s+\S+\.go:\d+|created by |(?:[\w.-]+/)*[\w-]+\.(?:\(\*?\w+\)\.)?[\w.\[\]]+\((?:[{0.].*)?\)$"  # Go
    r"|\s*(?:\S+ +)?\d+▕|\s+\+\d+ vendor frames|\s*\d+ +\S+\.php:\d+$|\s*thrown in |Stack trace:$"  # PHP
    r'|\[stacktrace\]$|"\}(?: \[\])? *$'  # around Monolog's frames
    r"|\s*[\^~]+$|\s+(?:throw|raise) "  # source code
)
_GO_FILE = re.compile(r"\t\S+\.(?:go|s):\d+")
_RICH_TRACEBACK = re.compile(rf"╭─+ {re.escape(TRACEBACK)}")


def without_long_frames(lines: Iterable[tuple[int, str]]) -> Iterator[tuple[int, str]]:
    """Drop the numbered lines that only their neighbours show to be frames. `FRAME` matches the others."""
    # Rich, which structlog uses by default, draws a box around source code and variables. The exception follows it.
    edge: int | None = None
    for number, whole in _without_go_functions(lines):
        line = whole if whole.isascii() else ESCAPES.sub("", whole)
        if top := _RICH_TRACEBACK.search(line):
            edge = top.start()
            yield number, f"{line[:edge]}{TRACEBACK}:"
        elif edge is not None and line.startswith("╰", edge):
            edge = None
        elif edge is None or not line.startswith("│", edge):
            yield number, whole


def _without_go_functions(lines: Iterable[tuple[int, str]]) -> Iterator[tuple[int, str]]:
    """Go's loggers print a frame as a bare name, which may end in `Error`. Only the file below it shows what it is."""
    for (number, line), (_, following) in pairwise(chain(lines, [(0, "")])):
        if " " in line or not _GO_FILE.match(following):
            yield number, line
