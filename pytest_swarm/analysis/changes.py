"""What is new for clients since a change: answers that look as none did before it. Pure.

What varies by itself is learned from the answers to the same question before the change. A difference that none of them
had is new only if chance would hardly have kept it out of them: see `_is_new`.
"""

from __future__ import annotations

import dataclasses
import math
import statistics
from collections import defaultdict
from collections.abc import Iterable, Sequence, Set

from pytest_swarm.analysis.differences import Difference, ResponseBaseline, difference
from pytest_swarm.analysis.json_values import changed_values
from pytest_swarm.analysis.rejections import with_rejections
from swarm_loadgen.placeholders import path_without_ids
from swarm_loadgen.record import ANSWERED, HTTP_ERROR, MISSING_FILE, MISSING_OLD_FILE, ClientRecord

_MISSING = (MISSING_FILE, MISSING_OLD_FILE)
_FILES_SHOWN = 3
_LEAST = 3
_CHANCE = 0.001
"""A run may ask a hundred questions, and no difference in them is to be told by mistake."""

_LEAST_TIMED = 20
_MUCH_SLOWER = 3
_NOTICED_SECONDS = 0.2
_SLOW = f"takes more than {_MUCH_SLOWER} times as long as before"

Question = tuple[str, str]
"""The method and the path of a request, without ids."""


@dataclasses.dataclass(frozen=True)
class Change:
    """Something that is different for clients since the change, though they were answered."""

    path: str
    what: str
    """Such as `lacks "total" in its JSON`."""
    count: int
    """How many answers have it."""
    first: float
    """When the first of them was asked for, in seconds since the epoch."""
    is_lasting: bool
    """Whether it is in every answer since the last operation."""
    others: int = 0
    """How many other paths have it, too."""
    is_of_data: bool = False
    """Whether only a value in the JSON differs. Data also changes without a deploy, so this is no evidence of one."""

    def __str__(self) -> str:
        path = f"{self.path} (and {self.others} more)" if self.others else self.path
        return f"{path} {self.what}{', for good' if self.is_lasting else ''}: {_answers(self.count)}"


def compare(
    records: Sequence[ClientRecord], began: float, ended: float
) -> tuple[Sequence[ClientRecord], tuple[Change, ...]]:
    """Find what is new since a change that began and ended at these moments.

    Returns the records, with sign-outs, error pages and what browsers reject as losses, and what else has changed.
    """
    records = with_rejections(records, began)
    asked: dict[Question, list[ClientRecord]] = defaultdict(list)
    for record in records:
        if record.shape is not None and record.error not in _MISSING:
            asked[record.method, path_without_ids(record.path)].append(record)
    judged: dict[str, ClientRecord] = {}
    changes: dict[str, list[Change]] = defaultdict(list)
    for answers in asked.values():
        before = [each for each in answers if each.request_class == ANSWERED and each.finished < began]
        after = [each for each in answers if each.finished >= began]
        if not before or not after:
            continue
        news = list(_news(before, after))
        for new, found in news:
            if new.error:
                judged |= {each.request_id: _as_loss(each, new) for each in found}
        last = max(each.scheduled for each in after)
        in_the_end = {each.request_id for each in after if each.scheduled >= min(ended, last)} - judged.keys()
        for new, found in news:
            if not new.error and (good := [each for each in found if each.request_class == ANSWERED]):
                change = _change(new.what, good, in_the_end)
                changes[new.what].append(dataclasses.replace(change, is_of_data=new.is_of_data))
        if slow := _slow(before, [each for each in after if each.request_id in in_the_end]):
            changes[_SLOW].append(_change(_SLOW, slow, in_the_end))
    told = sorted(map(_together, changes.values()), key=lambda each: each.first)
    return [judged.get(each.request_id, each) for each in records] if judged else records, tuple(told)


def _news(
    before: Sequence[ClientRecord], after: Sequence[ClientRecord]
) -> Iterable[tuple[Difference, Sequence[ClientRecord]]]:
    """The differences that cannot be chance, each with the answers that have it."""
    found: dict[Difference, dict[int, ClientRecord]] = defaultdict(dict)
    usual, of_values = ResponseBaseline(before), changed_values(before, after)
    for place, record in enumerate(sorted(after, key=lambda each: each.scheduled)):
        if new := difference(record, usual) or of_values.get(record.request_id):
            found[new][place] = record
    for new, those in found.items():
        places, known = list(those), usual.with_cookies if new.is_of_cookies else usual.count
        # A loss that was certain once stays one: a live budget may have acted on it.
        counts = range(1, len(places) + 1) if new.error else [len(places)]
        if any(_is_new(count, places[count - 1] - places[0] + 1, known) for count in counts):
            yield new, list(those.values())


def _is_new(count: int, meanwhile: int, before: int) -> bool:
    """Whether something is new that `count` of `meanwhile` consecutive responses have, and none of `before` had.

    It is not if it may come and go by itself, and only chance have kept it out of them. That is Fisher's exact test:
    the share of all ways to mix the answers in which none of these comes before.
    """
    if count < _LEAST:
        return False
    return _log_choices(meanwhile, count) - _log_choices(meanwhile + before, count) <= math.log(_CHANCE)


def _log_choices(total: int, chosen: int) -> float:
    return math.lgamma(total + 1) - math.lgamma(chosen + 1) - math.lgamma(total - chosen + 1)


def _slow(before: Sequence[ClientRecord], in_the_end: Sequence[ClientRecord]) -> Sequence[ClientRecord]:
    """The answers of the end, if they take so much longer that users notice, and not only a few of them."""
    good = [each for each in in_the_end if each.request_class == ANSWERED]
    if min(len(before), len(good)) < _LEAST_TIMED or not all(each.timed for each in (*before, *good)):
        return ()
    was, now = (statistics.median(each.seconds for each in those) for those in (before, good))
    return good if now > max(_MUCH_SLOWER * was, was + _NOTICED_SECONDS) else ()


def _as_loss(record: ClientRecord, new: Difference) -> ClientRecord:
    return dataclasses.replace(record, request_class=HTTP_ERROR, error=new.error, detail=f"it {new.what}")


def _change(what: str, found: Sequence[ClientRecord], in_the_end: Set[str]) -> Change:
    paths = {each.path for each in found}
    return Change(
        path=paths.pop() if len(paths) == 1 else path_without_ids(found[0].path),
        what=what,
        count=len(found),
        first=min(each.scheduled for each in found),
        is_lasting=bool(in_the_end) and in_the_end <= {each.request_id for each in found},
    )


def _together(alike: Sequence[Change]) -> Change:
    """One line for all paths that have changed in the same way."""
    first = min(alike, key=lambda each: each.first)
    is_lasting = all(each.is_lasting for each in alike)
    count = sum(each.count for each in alike)
    return dataclasses.replace(first, count=count, is_lasting=is_lasting, others=len(alike) - 1)


def _answers(count: int) -> str:
    return "1 answer" if count == 1 else f"{count} answers"


def without_broken_links(records: Sequence[ClientRecord], began: float) -> tuple[Sequence[ClientRecord], list[str]]:
    """Leave out the requests for files that were missing already before a change, and say which these are."""
    broken = dict.fromkeys(each.path for each in records if each.error in _MISSING and each.finished < began)
    # A page with many assets is not checked completely before the change begins.
    unknown = {
        each.path: each.status
        for each in records
        if each.is_baseline and each.path not in broken and (each.error in _MISSING or _is_client_error(each))
    }
    if not broken and not unknown:
        return records, []
    left = [
        each
        for each in records
        if not (each.error in _MISSING and each.path in broken)
        and not (each.request_class == HTTP_ERROR and unknown.get(each.path, 0) == each.status)
    ]
    notes = {
        "missing already before the change began, and not counted": list(broken),
        "unavailable since they were first requested, and not counted": list(unknown),
    }
    return left, [f"{what}: {some_of(paths)}" for what, paths in notes.items() if paths]


def _is_client_error(record: ClientRecord) -> bool:
    return record.request_class == HTTP_ERROR and 400 <= (record.status or 0) < 500


def some_of(paths: Sequence[str]) -> str:
    """Name the first of these files, without their queries."""
    shown = ", ".join(path.partition("?")[0] for path in paths[:_FILES_SHOWN])
    return shown + (f" and {len(paths) - _FILES_SHOWN} more" if len(paths) > _FILES_SHOWN else "")
