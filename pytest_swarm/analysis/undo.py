"""Decides when a deploy is rolled back automatically. Pure.

Cumulative limits, such as `lost`, and the downtime are checked during the deploy; others, such as p99, at its end.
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

_DOWNTIME = "longest_gap"
_CUMULATIVE = (*(name.replace("-", "_") for name in LOST_CLASSES), "lost", "ratio", "seconds_with_loss", "update")
_RECORD_LAG_SECONDS = 1.0
"""How late a busy machine may record a response. This lag must not roll back a good deploy."""


def broken_now(
    budget: Budget, records: Sequence[ClientRecord], update: Operation, now: Instant, remaining: int = 0
) -> list[Verdict]:
    """Return the limits that the `records` so far exceed, whatever the remaining requests do.

    Losses before the deploy do not count, because a rollback cannot help them. `remaining` is the least number of
    requests still to be sent, which may bring `ratio` back within its limit.
    """
    records = classify(records, update.started, update.finished, strict_versions=False).records
    if not records:
        return []
    lost = [each for each in records if each.request_class in LOST_CLASSES and each.finished >= update.started]
    # Add the first request as a dummy success, because `seconds_with_loss` counts its intervals from it.
    first = min(records, key=lambda each: each.scheduled)
    counted = [dataclasses.replace(first, request_id="", request_class=ANSWERED), *lost]
    phases = (Phase(update.name, update.started, update.finished, (update,)),)
    ledger = balance(counted, [], phases, len(counted), strict_versions=False)
    cumulative = Budget({key: limit for key, limit in budget.limits.items() if key in _CUMULATIVE})
    verdicts = cumulative.judge(dataclasses.replace(ledger, requested=len(records) + remaining))
    if _DOWNTIME in budget.limits:
        verdicts.append(Verdict(_DOWNTIME, budget.limits[_DOWNTIME], _downtime(records, update.started, now)))
    return [_rounded_up(each) for each in verdicts if not each.is_kept]


def broken_in_the_end(budget: Budget, ledger: Ledger, began: float) -> list[Verdict]:
    """Return the limits of the final verdict that call for a rollback of a deploy that `began` at this moment.

    This omits limits that could not be measured, or that only requests before the deploy exceeded. It leaves two kinds
    to `broken_now`: the counts, if requests were lost before the deploy (the verdict includes those losses); and the
    downtime, because only `broken_now` sees the responses that arrive while the last counted request hangs.
    """
    since = dataclasses.replace(ledger, entries=tuple(each for each in ledger.entries if each.record.finished >= began))
    return [
        whole
        for whole, own in zip(budget.judge(ledger), budget.judge(since), strict=True)
        if whole.seen is not None
        and not whole.is_kept
        and whole.key != _DOWNTIME
        and (not ledger.lost_before if whole.key in _CUMULATIVE else not own.is_kept)
    ]


def have_ended(records: Sequence[ClientRecord], moment: float) -> bool:
    """Whether all requests that were due before a moment are recorded. Requests are numbered as they become due."""
    numbers = {int(each.request_id.rpartition("-")[2]): each.scheduled for each in records}
    following = min((number for number, due in numbers.items() if due >= moment), default=None)
    return following is not None and sum(number < following for number in numbers) == following - 1


def _rounded_up(broken: Verdict) -> Verdict:
    return dataclasses.replace(broken, seen=math.ceil((broken.seen or 0) * 10_000) / 10_000)


def _downtime(records: Sequence[ClientRecord], began: float, now: Instant) -> float:
    """Return the longest downtime since the deploy began, including one that has not ended yet."""
    successes = sorted(each.end for each in records if each.request_class == ANSWERED)
    moments = [*successes, now._replace(time=now.time - _RECORD_LAG_SECONDS)]
    gaps = (min(later.since(earlier), later.time - began) for earlier, later in itertools.pairwise(moments))
    return max(gaps, default=0.0)
