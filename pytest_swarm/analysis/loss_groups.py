"""Puts losses that read alike into one line: how many, from when until when, and a few of their stories. Pure."""

from __future__ import annotations

import dataclasses
import re
from collections import defaultdict
from collections.abc import Iterable, Sequence

from pytest_swarm.analysis.entry import Entry
from pytest_swarm.analysis.kinds import format_times
from swarm_loadgen.placeholders import path_without_ids
from swarm_loadgen.record import ERROR_PAGE, REJECTED

_EXAMPLES = 3
_GROUPS_SHOWN = 5
_NUMBER = re.compile(r"[0-9a-f]*\d[0-9a-f]*", re.IGNORECASE)
"""What an answer may say of one request alone."""


@dataclasses.dataclass(frozen=True)
class LossGroup:
    """Losses that differ in nothing but their moment and their way."""

    what: str
    """What was asked for, and what came instead."""
    count: int
    due: float
    """When the first of them was due: one that hangs is lost long after that. In seconds since the epoch."""
    first: float
    """When the first of them ended, in seconds since the epoch."""
    last: float
    examples: tuple[str, ...]
    """The stories of the first ones."""

    def line(self, since: float) -> str:
        """Say it in one line, with times that count from a moment."""
        # What was under way at this moment was lost after it.
        began = min(max(self.due, since), self.first)
        first, last = (f"{moment - since:.1f} s" for moment in (began, self.last))
        when = f"at {first}" if first == last else f"from {first} to {last}"
        return f"{format_times(self.count)} {self.what}, {when}"


def lines_of(losses: Iterable[Entry], since: float, *, with_stories: bool = False) -> list[str]:
    """Tell of losses: a line for each of the largest groups, with times that count from a moment."""
    groups, lines = groups_of(losses), []
    for group in groups[:_GROUPS_SHOWN]:
        lines += [group.line(since), *(f"    {story}" for story in group.examples if with_stories)]
    rest = sum(group.count for group in groups[_GROUPS_SHOWN:])
    return [*lines, f"... and {rest} more"] if rest else lines


def groups_of(losses: Iterable[Entry]) -> tuple[LossGroup, ...]:
    """Group losses, the largest group first."""
    alike: dict[tuple[str, ...], list[Entry]] = defaultdict(list)
    for entry in losses:
        record = entry.record
        alike[record.method, path_without_ids(record.path), entry.kind, _NUMBER.sub("", _said(entry))].append(entry)
    groups = []
    for members in alike.values():
        members.sort(key=lambda each: each.record.finished)
        groups.append(
            LossGroup(
                what=_what(members),
                count=len(members),
                due=min(each.record.scheduled for each in members),
                first=members[0].record.finished,
                last=members[-1].record.finished,
                examples=tuple(each.story() for each in members[:_EXAMPLES]),
            )
        )
    return tuple(sorted(groups, key=lambda each: (-each.count, each.first)))


def _what(members: Sequence[Entry]) -> str:
    entry, paths = members[0], {each.record.path for each in members}
    path = paths.pop() if len(paths) == 1 else path_without_ids(entry.record.path)
    asked = path if entry.record.method == "GET" else f"{entry.record.method} {path}"
    return f"{asked}: {entry.how}{_said(entry)}"


def _said(entry: Entry) -> str:
    record = entry.record
    if record.error in (ERROR_PAGE, REJECTED):
        # With a good status, none of its words are kept: this says how it was known.
        return f" ({record.detail})"
    return f', "{record.shape.first_words}"' if record.shape and record.shape.first_words else ""
