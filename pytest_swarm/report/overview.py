"""The table that precedes the runs of a benchmark, in the terminal and on the page."""

from __future__ import annotations

from msgspec import Struct


class Overview(Struct):
    """Each row maps the names of the columns to its cells."""

    title: str
    rows: list[dict[str, str]]
    notes: list[str]
    rare_columns: tuple[str, ...] = ()
    """The terminal shows these in a second table, with the first two columns of the rows that have such a value."""
