"""What a check shows in the reports, as data. All of it is plain text, which each report escapes. Pure."""

from __future__ import annotations

import enum
from collections.abc import Iterable, Iterator, Mapping, Sequence
from typing import Any

from msgspec import Struct


class Position(enum.StrEnum):
    """Where the reports show a section."""

    RESULTS = "results"  # on the page, directly below the problems
    CHANGES = "changes"  # below the chart; GitHub's summary has its title, sentences and listings too
    DETAILS = "details"  # at the end of the page


class ListItem(Struct, frozen=True):
    text: str = ""
    code: str = ""
    log: Sequence[str] = ()


class Listing(Struct, frozen=True):
    """A column of names, such as paths."""

    title: str
    items: Sequence[str]


class GridRow(Struct, frozen=True):
    name: str
    outcomes: Mapping[Any, str]
    """An `Outcome` for each column in which it has run."""
    remark: str = ""


class Grid(Struct, frozen=True):
    """The outcome of each subject in each state."""

    columns: Mapping[str, str]
    """The description of each."""
    rows: Sequence[GridRow]
    changed_means: str = "changed"


class ExcerptLine(Struct, frozen=True):
    sign: str
    number: int
    text: str
    is_good: bool | None = None


class Excerpt(Struct, frozen=True):
    """The diff of a file, with marked lines. GitHub annotates the bad ones, unless another run has found them good."""

    path: str
    lines: Sequence[ExcerptLine]
    good_label: str
    bad_label: str
    advice: str


class ReportSection(Struct, frozen=True):
    """A title, and the parts that are set, in this order. A section without a title is never folded."""

    title: str = ""
    grid: Grid | None = None
    excerpt: Excerpt | None = None
    table: Sequence[Mapping[str, str]] = ()
    """Its rows, each by the names of the columns."""
    listings: Sequence[Listing] = ()
    items: Sequence[ListItem] = ()
    sentences: Sequence[str] = ()
    position: Position = Position.DETAILS
    is_open: bool = False


def list_section(title: str, items: Iterable[object]) -> Iterator[ReportSection]:
    """Yield a folded list, unless it is empty. An item that is no `ListItem` is shown as its text."""
    if shown := [item if isinstance(item, ListItem) else ListItem(str(item)) for item in items]:
        yield ReportSection(f"{title} ({len(shown)})", items=shown)
