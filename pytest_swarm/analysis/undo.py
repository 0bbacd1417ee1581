"""When an update is to be undone, and what came of that. Pure.

A limit that more requests can only break further is judged at once. The others, such as p99, have to wait for the end.
"""

from __future__ import annotations

import dataclasses
import itertools
import math
from collections.abc import Sequence

from pytest_swarm.analysis.budget import Budget, Verdict
from pytest_swarm.analysis.ledger import Ledger, balance, classify
from pytest_swarm.analysis.phases import Operation, Phase
from swarm_loadgen.record import ANSWERED, LOST_CLASSES, ClientRecord, Instant

UNDO = "undo"
_GAP = "longest_gap"
_AT_ONCE = (*(name.replace("-", "_") for name in LOST_CLASSES), "lost", "ratio", "seconds_with_loss", "update", _GAP)
_UNSEEN_SECONDS = 1.0
"""How long an answer may take until it is on record here, on a busy machine. No good update is undone for that."""
NAME_THE_VERSION = "let --undo name the version to restore, such as kubectl rollout undo --to-revision=N"
_EARLY = (
    "warning: no response had shown a new version yet. An undo that goes back one release may have replaced the good "
    f"one: check what runs, and {NAME_THE_VERSION}"
)
_GOOD_ANSWERS = 5
"""So many in the end, and no loss among them, are no accident."""


@dataclasses.dataclass(frozen=True)
class Undone:
    """An update that broke its budget, and the command that was to undo it. Times are seconds since the epoch."""

    words: str
    """The command as it may be shown."""
    broken: Sequence[Verdict]
    """The limits that broke first."""
    broke: float
    started: float
    finished: float
    failure: str = ""
    """What became of the command, if it did not succeed."""
    was_early: bool = False
    """Whether only the old version had responded until then, and still did."""

    @property
    def operation(self) -> Operation:
        return Operation(UNDO, self.started, self.finished, has_failed=bool(self.failure))

    def until_asked(self, records: Sequence[ClientRecord]) -> Undone:
        """Let one that was over at once last until the next request: what it did shows only then."""
        following = min((each.scheduled for each in records if each.scheduled >= self.started), default=self.finished)
        return dataclasses.replace(self, finished=max(self.finished, following + 1e-6))


def broken_now(
    budget: Budget, records: Sequence[ClientRecord], update: Operation, now: Instant, to_come: int = 0
) -> list[Verdict]:
    """The limits that the update has broken for good, whatever is answered from now on.

    `records` are all so far, and are classified as the verdict classifies them. What was lost before the update does
    not count: it cannot be undone. `to_come` is how many requests will follow at least: a ratio that these can still
    repair is not broken.
    """
    records = classify(records, update.started, update.finished).records
    if not records:
        return []
    lost = [each for each in records if each.request_class in LOST_CLASSES and each.finished >= update.started]
    # The seconds of a run are counted from its first request.
    first = min(records, key=lambda each: each.scheduled)
    counted = [dataclasses.replace(first, request_id="", request_class=ANSWERED), *lost]
    phases = (Phase(update.name, update.started, update.finished, (update,)),)
    ledger = dataclasses.replace(balance(counted, [], phases, len(counted)), requested=len(records) + to_come)
    at_once = Budget({key: limit for key, limit in budget.limits.items() if key in _AT_ONCE and key != _GAP})
    verdicts = at_once.judge(ledger)
    if _GAP in budget.limits:
        verdicts.append(Verdict(_GAP, budget.limits[_GAP], _longest_gap(records, update.started, now)))
    return [_rounded(each) for each in verdicts if not each.is_kept]


def broken_in_the_end(budget: Budget, ledger: Ledger, began: float) -> list[Verdict]:
    """The limits of the final verdict that call for a rollback of an update that `began` at this moment.

    A limit that could not be measured does not, and neither does one that only earlier requests have broken. If some of
    those were lost, the verdict's counts include them, and only `broken_now` judges the counts. It always judges the
    downtime, because it also sees the responses that follow a last request that hangs.
    """
    since = dataclasses.replace(ledger, entries=tuple(each for each in ledger.entries if each.record.finished >= began))
    return [
        whole
        for whole, own in zip(budget.judge(ledger), budget.judge(since), strict=True)
        if whole.seen is not None
        and not whole.is_kept
        and whole.key != _GAP
        and (not ledger.lost_before if whole.key in _AT_ONCE else not own.is_kept)
    ]


def have_ended(records: Sequence[ClientRecord], moment: float) -> bool:
    """Whether all requests that were due before a moment are on record. The load numbers them as they are due."""
    numbers = {int(each.request_id.rpartition("-")[2]): each.scheduled for each in records}
    following = min((number for number, due in numbers.items() if due >= moment), default=None)
    return following is not None and sum(number < following for number in numbers) == following - 1


def lines_of(undone: Undone, ledger: Ledger, began: float) -> list[str]:
    """When the budget broke, what the command did, and how long users felt it."""
    causes = "; ".join(map(str, undone.broken))
    ran = f"{undone.finished - undone.started:.1f} s"
    what = f"{undone.failure} after {ran}" if undone.failure else f"ran for {ran}"
    lines = [
        f"the budget broke {undone.broke - began:.1f} s after the command began ({causes}); `{undone.words}` {what}"
    ]
    lines += [_EARLY] if undone.was_early else []
    lost = [entry.record for entry in ledger.losses if entry.record.finished >= began]
    if not lost:
        return lines
    good = _good_again(ledger, max(each.scheduled for each in lost))
    if good is None:
        after = [entry for entry in ledger.entries if entry.record.scheduled >= undone.finished]
        still = sum(entry.is_lost for entry in after)
        return [*lines, f"answers are not good again: {still} of {len(after)} were lost after it"] if still else lines
    felt = good - max(min(each.scheduled for each in lost), began)
    was_over = good < undone.broke and max(each.finished for each in lost) < undone.broke
    when = "already before" if was_over else f"{max(good - undone.broke, 0.0):.1f} s after"
    felt_line = f"users felt it for {felt:.1f} s, {len(lost) / felt:.0f} lost a second"
    return [*lines, f"answers were good again {when} the budget broke; {felt_line}"]


def _rounded(broken: Verdict) -> Verdict:
    """Leave out digits that say nothing, and never make a figure look smaller than it is."""
    return dataclasses.replace(broken, seen=math.ceil((broken.seen or 0) * 10_000) / 10_000)


def _longest_gap(records: Sequence[ClientRecord], began: float, now: Instant) -> float:
    """The longest time without an answer since the update began, also if it has not ended yet."""
    answered = sorted(each.end for each in records if each.request_class == ANSWERED)
    moments = [*answered, now._replace(time=now.time - _UNSEEN_SECONDS)]
    gaps = (min(later.since(earlier), later.time - began) for earlier, later in itertools.pairwise(moments))
    return max(gaps, default=0.0)


def _good_again(ledger: Ledger, last_lost: float) -> float | None:
    """When the first request after the last lost one was answered, if enough of them were."""
    good = [entry.record.finished for entry in ledger.entries if entry.record.scheduled > last_lost]
    return min(good) if len(good) >= _GOOD_ANSWERS else None
