"""Finds the responses that a release changes: what differs on the new version, but not between two old ones.

Any value in a response may be a stored secret. So a difference is described by its place, and never by its content.
"""

from __future__ import annotations

import difflib
import itertools
from collections import defaultdict
from collections.abc import Iterator, Sequence
from typing import NamedTuple

from pytest_swarm.analysis.audits.release.sweeps import ChangedResponses
from pytest_swarm.checks.release.probes.crawl.parts import BodyPart, lines_of
from swarm_loadgen.masking import Mask
from swarm_loadgen.sweep.messages import Generated, Result
from swarm_loadgen.user_file.accepted import route_of

_MAX_COMPARED_WORDS = 4000
"""Comparing is quadratic at worst, so a longer run of changed lines counts as one change."""
_CHANGES_SHOWN = 3
_Lines = Sequence[Sequence[BodyPart]]


class _Change(NamedTuple):
    old: range
    new: range
    """The positions of the words. An insertion has no old ones, but a start."""


def changed_responses(old: Result, new: Result, again: Result, mask: Mask) -> list[ChangedResponses]:
    """Compare the reads of three crawls with one plan, and group the routes with equal differences."""
    routes: dict[str, dict[str, None]] = defaultdict(dict)
    of_old, of_new, of_again = map(_reads, (old, new, again))
    for key in (key for key in of_old if key in of_new and key in of_again):
        for difference in _differences(of_old[key], of_new[key], of_again[key], mask):
            routes[difference][route_of(of_old[key].record)] = None
    grouped: dict[tuple[str, ...], list[str]] = defaultdict(list)
    for difference, own in routes.items():
        grouped[tuple(own)].append(difference)
    return [ChangedResponses(routes=own, differences=tuple(found[:_CHANGES_SHOWN])) for own, found in grouped.items()]


def refused_routes(old: Result, new: Result) -> list[str]:
    """Return the routes of the reads that have worked only in the first of two crawls with one plan."""
    working = _reads(new)
    return [route_of(each.record) for key, each in _reads(old).items() if key not in working]


def _reads(result: Result) -> dict[object, Generated]:
    starts = {(each.offer.user, each.offer.route): each for each in result.starts}
    reads: dict[object, Generated] = {**starts, **dict(enumerate(result.generated))}  # type: ignore[dict-item]
    return {key: each for key, each in reads.items() if each.has_worked and not each.offer.is_form}


def _differences(old: Generated, new: Generated, again: Generated, mask: Mask) -> list[str]:
    if old.body == new.body:
        return []
    before, after, later = (lines_of(each.body, mask) for each in (old, new, again))
    of_old, of_new = ([part for line in lines for part in line for _ in part.words] for lines in (before, after))
    return [
        _describe(of_old[change.old.start] if change.old else None, of_new[change.new.start] if change.new else None)
        for change in _lasting_changes(before, after, later)
    ]


def _lasting_changes(old: _Lines, new: _Lines, again: _Lines) -> Iterator[_Change]:
    """Yield the changes outside the words that also differ `again`, such as a clock or a token."""
    noise = [change.old for change in _changes(old, again)]
    noisy = {position for place in noise for position in place}
    edges = {edge for place in noise for edge in (place.start, place.stop)}
    for change in _changes(old, new):
        is_resized = len(change.old) != len(change.new)
        if noisy.isdisjoint(change.old) and not (is_resized and {change.old.start, change.old.stop} & edges):
            yield change


def _changes(old: _Lines, new: _Lines) -> Iterator[_Change]:
    """Compare the lines first, which is quick, and then the words of those that differ."""
    before, after = ([tuple(word for part in line for word in part.words) for line in body] for body in (old, new))
    old_offsets, new_offsets = ([0, *itertools.accumulate(map(len, lines))] for lines in (before, after))
    for kind, first, last, start, stop in difflib.SequenceMatcher(None, before, after).get_opcodes():
        if kind != "equal":
            words = [list(itertools.chain.from_iterable(lines)) for lines in (before[first:last], after[start:stop])]
            yield from _word_changes(words[0], words[1], old_offsets[first], new_offsets[start])


def _word_changes(before: Sequence[str], after: Sequence[str], old_at: int, new_at: int) -> Iterator[_Change]:
    if len(before) == len(after):  # the same page with other values
        blocks = [(at, at + 1, at, at + 1) for at in range(len(before)) if before[at] != after[at]]
    elif max(len(before), len(after)) > _MAX_COMPARED_WORDS:
        same = next((at for at, (old, new) in enumerate(zip(before, after, strict=False)) if old != new), 0)
        blocks = [(same, len(before), same, len(after))]
    else:
        blocks = [code[1:] for code in difflib.SequenceMatcher(None, before, after).get_opcodes() if code[0] != "equal"]
    for first, last, start, stop in blocks:
        yield _Change(range(old_at + first, old_at + last), range(new_at + start, new_at + stop))


def _describe(old: BodyPart | None, new: BodyPart | None) -> str:
    if old is None:
        return f"has {new} in addition"
    if new is None:
        return f"lacks {old}"
    if str(old) != str(new):
        return f"has {new} instead of {old}"
    if new.length == old.length:
        return f"has another value in {new.place}"
    return f"has a {'longer' if new.length > old.length else 'shorter'} value in {new.place}"
