"""Decides when a deploy is rolled back automatically. Pure.

Cumulative limits, such as `lost`, and the downtime are checked during the deploy; others, such as p99, at its end.
"""

from __future__ import annotations

import bisect
import dataclasses
import math
import operator
from collections import Counter
from collections.abc import Sequence

from pytest_swarm.analysis.budget import Budget, Verdict
from pytest_swarm.analysis.ledger import Ledger
from pytest_swarm.analysis.metrics import loss_key
from pytest_swarm.analysis.phases import Operation, Phase
from pytest_swarm.analysis.responses.changes import ResponseComparison, without_broken_links
from pytest_swarm.analysis.responses.classification import DEFAULT_RULES, Rules
from pytest_swarm.analysis.responses.denials import without_denials
from pytest_swarm.analysis.responses.rejections import with_rejections
from swarm_loadgen.record import ANSWERED, CLASSES, HTTP_ERROR, LOST_CLASSES, ClientRecord, Instant

_DOWNTIME = "longest_gap"
_SECONDS_WITH_LOSS = "seconds_with_loss"
_COUNTS = (*(name.replace("-", "_") for name in LOST_CLASSES), "lost", _SECONDS_WITH_LOSS)
_CUMULATIVE = (*_COUNTS, "ratio", "update")
_RECORD_LAG_SECONDS = 1.0
"""How late a busy machine may record a response. This lag must not roll back a good deploy."""
_end = operator.attrgetter("end")


class BudgetMonitor:
    """Checks a budget while a deploy that `began` at this moment runs. A check costs only as much as its new records.

    It takes the steps of `classification.classify`, which judges a record by the reference alone: the requests before
    the deploy, and the first one for each asset. Only a late addition to the reference makes it start over.
    """

    def __init__(self, budget: Budget, began: float, rules: Rules = DEFAULT_RULES) -> None:
        self._limits = budget.with_loss_limit()
        self._rules = rules
        self._began = began
        self._records: list[ClientRecord] = []
        self._start_over()

    def add(self, records: Sequence[ClientRecord]) -> None:
        """Count the records that were written since the last call."""
        self._records += records
        if any(self._is_reference(record) or record.scheduled < self._origin for record in records):
            self._start_over()
        elif records:
            self._count(self._screen([*self._reference, *records])[self._counted_reference :])

    def broken(self, update: Operation, now: Instant, remaining: int = 0) -> list[Verdict]:
        """Return the limits that the records so far exceed, whatever the remaining requests do.

        Losses before the deploy do not count, because a rollback cannot help them. `remaining` is the least number of
        requests still to be sent, which may bring `ratio` back within its limit.
        """
        if not self._total:
            return []
        limits = self._limits
        phase = Phase(update.name, update.started, update.finished, (update,))
        totals = Ledger((), (phase,), self._total + remaining, {name: self._lost[name] for name in CLASSES})
        cumulative = Budget({key: limits[key] for key in limits if key.partition(".")[0] in _CUMULATIVE}, defaults={})
        verdicts = cumulative.judge(totals, {_SECONDS_WITH_LOSS: len(self._lost_by_second), **self._lost_by_route})
        if _DOWNTIME in limits:
            now = now._replace(time=now.time - _RECORD_LAG_SECONDS)
            verdicts.append(Verdict(_DOWNTIME, limits[_DOWNTIME], self._downtime.longest(now)))
        return [_rounded_up(verdict) for verdict in verdicts if not verdict.is_kept]

    def _is_reference(self, record: ClientRecord) -> bool:
        return record.finished < self._began or bool(record.is_baseline)

    def _screen(self, records: Sequence[ClientRecord]) -> Sequence[ClientRecord]:
        counted, _ = without_broken_links(records, self._began)
        counted = without_denials(counted, self._began, self._rules.recorded, status_only=self._rules.status_only)
        return counted if self._rules.status_only else with_rejections(counted, self._began)

    def _start_over(self) -> None:
        self._reference = list(filter(self._is_reference, self._records))
        self._counted_reference = len(self._screen(self._reference))
        counted = self._screen(self._records)
        self._comparison = ResponseComparison(counted, self._began, self._rules.status_only)
        self._origin = min((record.scheduled for record in counted), default=math.inf)
        self._total = 0
        self._lost = Counter[str]()
        self._lost_by_route = Counter[str]()
        self._lost_by_second = Counter[int]()
        self._downtime = _Downtime(self._began, self._limits.get(_DOWNTIME, math.inf))
        self._count(counted)

    def _count(self, records: Sequence[ClientRecord]) -> None:
        self._total += len(records)
        for record in records:
            self._tally(record, record.request_class, 1)
        for record, _, is_loss in self._comparison.add(records):
            self._tally(record, record.request_class, -1 if is_loss else 1)
            self._tally(record, HTTP_ERROR, 1 if is_loss else -1)

    def _tally(self, record: ClientRecord, request_class: str, step: int) -> None:
        """Add a record to a class, or with a `step` of -1 remove it."""
        if request_class == ANSWERED and _DOWNTIME in self._limits:
            (self._downtime.add if step > 0 else self._downtime.remove)(record)
        elif request_class in LOST_CLASSES and record.finished >= self._began:
            second = int(record.scheduled - self._origin)
            self._lost[request_class] += step
            if (key := loss_key(record)) in self._limits:
                self._lost_by_route[key] += step
            self._lost_by_second[second] += step
            if not self._lost_by_second[second]:
                del self._lost_by_second[second]


class _Downtime:
    """The intervals between successful responses that exceed a limit. Time before the deploy `began` does not count."""

    def __init__(self, began: float, limit: float) -> None:
        self._began = began
        self._limit = limit
        self._successes: list[ClientRecord] = []
        self._excessive: dict[int, float] = {}
        """The length of each such interval, by the identity of the record that precedes it."""

    def add(self, record: ClientRecord) -> None:
        successes = self._successes
        is_last = not successes or successes[-1].finished < record.finished
        index = len(successes) if is_last else bisect.bisect_right(successes, record.end, key=_end)
        successes.insert(index, record)
        self._measure(index - 1)
        self._measure(index)

    def remove(self, record: ClientRecord) -> None:
        index = bisect.bisect_left(self._successes, record.end, key=_end)
        while self._successes[index] is not record:
            index += 1
        del self._successes[index]
        self._excessive.pop(id(record), None)
        self._measure(index - 1)

    def longest(self, now: Instant) -> float:
        """Return the longest interval, including the one that lasts until `now`. Exact only above the limit."""
        return max(
            [*self._excessive.values(), *(self._between(success.end, now) for success in self._successes[-1:]), 0.0]
        )

    def _measure(self, index: int) -> None:
        if index >= 0:
            earlier, *following = self._successes[index : index + 2]
            self._excessive.pop(id(earlier), None)
            if following and (seconds := self._between(earlier.end, following[0].end)) > self._limit:
                self._excessive[id(earlier)] = seconds

    def _between(self, earlier: Instant, later: Instant) -> float:
        return min(later.since(earlier), later.time - self._began)


def needs_verdict(budget: Budget) -> bool:
    """Whether `broken_in_the_end` can find anything that a `BudgetMonitor` has not."""
    return any(key not in (*_COUNTS, _DOWNTIME) for key in budget.limits)


def broken_in_the_end(budget: Budget, ledger: Ledger, began: float) -> list[Verdict]:
    """Return the limits of the final verdict that call for a rollback of a deploy that `began` at this moment.

    This omits limits that could not be measured, or that only requests before the deploy exceeded. It leaves two kinds
    to the monitor: the counts, if requests were lost before the deploy (the verdict includes those losses); and the
    downtime, because only the monitor sees the responses that arrive while the last counted request hangs.
    """
    since = dataclasses.replace(
        ledger, entries=tuple(entry for entry in ledger.entries if entry.record.finished >= began)
    )
    return [
        whole
        for whole, own in zip(budget.judge(ledger), budget.judge(since), strict=True)
        if whole.seen is not None
        and not whole.is_kept
        and whole.key != _DOWNTIME
        and (not ledger.lost_before if whole.key in _CUMULATIVE else not own.is_kept)
    ]


def have_ended(records: Sequence[ClientRecord], moment: float, omitted: int = 0) -> bool:
    """Whether all requests that were due before a moment are recorded. Requests are numbered as they become due.

    `omitted` is the number of further records, all of which were written before that moment.
    """
    numbers = {int(record.request_id.rpartition("-")[2]): record.scheduled for record in records}
    following = min((number for number, due in numbers.items() if due >= moment), default=None)
    return following is not None and omitted + sum(number < following for number in numbers) == following - 1


def _rounded_up(broken: Verdict) -> Verdict:
    return dataclasses.replace(broken, seen=math.ceil((broken.seen or 0) * 10_000) / 10_000)
