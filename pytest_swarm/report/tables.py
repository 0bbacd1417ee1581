"""Lays tables out within the terminal's width. Pure."""

from __future__ import annotations

import re
import textwrap
from collections.abc import Collection, Mapping, Sequence

from pytest_swarm.verdict.text import WIDTH

TableRow = Mapping[str, object]

_NUMBER = re.compile(r"-|<?[\d.]+(m?s|%)?|\d+ of \d+")
_CUT = "..."
_SHORTEST_NAME = 24


def table(rows: Sequence[TableRow], name_column: str, optional: Collection[str] = ()) -> str:
    """Lay out a table. If it is too wide, put each name above its rows; if it still is, omit the optional columns."""
    if not rows:
        return ""
    lines = aligned(rows)
    if _width(lines) <= WIDTH:
        return "\n".join(lines)
    header, rule, *body = (f"  {line}" for line in aligned(_without(rows, [name_column])))
    if optional and len(rule) > WIDTH:
        return table(_without(rows, optional), name_column)
    lines = [header, rule]
    names = [str(row[name_column]) for row in rows]
    for previous, name, line in zip(["", *names], names, body, strict=False):
        lines += [line] if name == previous else [*textwrap.wrap(name, WIDTH, break_on_hyphens=False), line]
    return "\n".join(lines)


def one_line_table(rows: Sequence[TableRow], name_column: str, optional: Sequence[str]) -> str:
    """Lay out a table with one line for each row: omit the optional columns from the last, and then shorten the names.

    Names that cannot be shortened without confusing them get their own lines.
    """
    for column in reversed(optional):
        if _width(aligned(rows)) > WIDTH:
            rows = _without(rows, [column])
    names = [str(row[name_column]) for row in rows]
    room = max(map(len, names)) + WIDTH - _width(aligned(rows))
    short = _shortened(names, room)
    if room < _SHORTEST_NAME or len(set(short)) < len(set(names)):
        return table(rows, name_column)
    return "\n".join(aligned([{**row, name_column: name} for row, name in zip(rows, short, strict=True)]))


def aligned(rows: Sequence[TableRow]) -> list[str]:
    """Return the header, a rule and the rows. Columns of numbers are right-aligned."""
    from tabulate import tabulate

    keys = list(rows[0])
    cells = [[str(row[key]) for key in keys] for row in rows]
    alignment = ["right" if all(map(_NUMBER.fullmatch, column)) else "left" for column in zip(*cells, strict=True)]
    # As a header, tabulate would give each key two more columns than it needs.
    top, *lines, _ = tabulate([keys, *cells], colalign=alignment, disable_numparse=True).splitlines()
    header_lines = 1 + max(key.count("\n") for key in keys)
    return [*lines[:header_lines], top, *lines[header_lines:]]


def _shortened(names: Sequence[str], room: int) -> list[str]:
    """The end of a name has its parameters, so the middle is cut."""
    if max(map(len, names)) <= room:
        return list(names)
    head = (room - len(_CUT)) // 2
    tail = room - len(_CUT) - head
    bare = (name.removeprefix("test_") for name in names)
    return [name if len(name) <= room else f"{name[:head]}{_CUT}{name[-tail:]}" for name in bare]


def _without(rows: Sequence[TableRow], columns: Collection[str]) -> list[TableRow]:
    return [{key: cell for key, cell in row.items() if key not in columns} for row in rows]


def _width(lines: Sequence[str]) -> int:
    return max(map(len, lines))
