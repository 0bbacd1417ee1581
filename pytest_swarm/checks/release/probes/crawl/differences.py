"""Finds the responses that a release changes: what differs on the new version, but not between two old ones."""

from __future__ import annotations

import difflib
import itertools
import json
import re
from collections import defaultdict
from collections.abc import Iterator, Sequence
from typing import NamedTuple

from pytest_swarm.analysis.audits.release.sweeps import ChangedResponses
from pytest_swarm.checks.release.probes.replay.values import Ownership, compare, values_of
from pytest_swarm.stack.client.messages import Response
from swarm_loadgen.ids import without_tokens
from swarm_loadgen.masking import Mask, printable
from swarm_loadgen.server_text import shorten
from swarm_loadgen.sweep.messages import Generated, Result
from swarm_loadgen.user_file.accepted import route_of

_WORD = re.compile(r"""[^\s<>"',;{}()\[\]]+""")
_MAX_COMPARED_WORDS = 4000
"""Comparing is quadratic at worst, so a longer run of changed lines counts as one change."""
_OF_A_TWIN = re.compile(r"\b(?:(?:\d+\.){3}\d+|(?:an?|\d+)\s(?:second|minute)s? ago|(?:just )?now)\b")
"""Addresses and ages. They have so few values that two old twins often agree on them by chance."""
_CHANGES_SHOWN = 3
_LENGTH = 60


class _Change(NamedTuple):
    place: range
    """The positions of the replaced words. An insertion has none, but a start."""
    before: str
    after: str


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
    bodies = [each.body for each in (old, new, again)]
    documents = [_as_json(body).document for body in bodies]
    if all(isinstance(document, dict | list) for document in documents):
        # The order of members may differ between processes.
        bodies = [json.dumps(document, ensure_ascii=False, sort_keys=True) for document in documents]
        before, now, later = (values_of(_as_json(_OF_A_TWIN.sub("*", body)), Ownership()) for body in bodies)
        if difference := compare(now, before.shared_with(later), (), mask)[0]:
            return [difference]
    if not any(_lasting_changes(*bodies)):
        return []
    # Masking takes longer than comparing, and must see each secret whole.
    masked = (without_tokens(mask.redact(body)) for body in bodies)
    return list(map(_describe, _lasting_changes(*masked)))


def _as_json(body: str) -> Response:
    return Response(200, headers=(("content-type", "application/json"),), body=body.encode(errors="replace"))


def _lasting_changes(old: str, new: str, again: str) -> Iterator[_Change]:
    """Yield the changes outside the words that also differ `again`, such as a clock or a token."""
    noise = [change.place for change in _changes(old, again)]
    noisy = {position for place in noise for position in place}
    edges = {edge for place in noise for edge in (place.start, place.stop)}
    for change in _changes(old, new):
        is_resized = len(change.place) != len(change.after.split())
        if noisy.isdisjoint(change.place) and not (is_resized and {change.place.start, change.place.stop} & edges):
            yield change


def _changes(old: str, new: str) -> Iterator[_Change]:
    """Compare the lines first, which is quick, and then the words of those that differ."""
    texts = (_OF_A_TWIN.sub("*", text) for text in (old, new))
    before, after = ([tuple(_WORD.findall(line)) for line in text.splitlines()] for text in texts)
    offsets = [0, *itertools.accumulate(map(len, before))]
    for kind, first, last, start, stop in difflib.SequenceMatcher(None, before, after).get_opcodes():
        if kind != "equal":
            words = [list(itertools.chain.from_iterable(lines)) for lines in (before[first:last], after[start:stop])]
            yield from _word_changes(words[0], words[1], offsets[first])


def _word_changes(before: Sequence[str], after: Sequence[str], offset: int) -> Iterator[_Change]:
    if len(before) == len(after):  # the same page with other values
        blocks = [(at, at + 1, at, at + 1) for at in range(len(before)) if before[at] != after[at]]
    elif max(len(before), len(after)) > _MAX_COMPARED_WORDS:
        blocks = [(0, len(before), 0, len(after))]
    else:
        blocks = [code[1:] for code in difflib.SequenceMatcher(None, before, after).get_opcodes() if code[0] != "equal"]
    for first, last, start, stop in blocks:
        yield _Change(range(offset + first, offset + last), " ".join(before[first:last]), " ".join(after[start:stop]))


def _describe(change: _Change) -> str:
    before, after = (shorten(printable(text), _LENGTH) for text in (change.before, change.after))
    if before and after:
        return f'has "{after}" instead of "{before}"'
    return f'lacks "{before}"' if before else f'has "{after}" in addition'
