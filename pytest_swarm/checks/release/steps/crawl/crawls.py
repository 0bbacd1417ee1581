"""Keeps the crawls of a release, and decides what the old version must repeat.

A twin gets several crawls. The first starts from the snapshot. Each further one goes to the servers of a mix, on the
data that the earlier ones have left. The last has the requests that look dangerous. Each crawl is compared with one of
the control that had the same history. That one's position is its *number*.
"""

from __future__ import annotations

import dataclasses
from collections.abc import Iterator
from typing import NamedTuple

from msgspec.structs import replace

from pytest_swarm.analysis.audits.release.observations import Example, Row, Weight
from pytest_swarm.analysis.audits.release.states import State
from pytest_swarm.checks.release.probes.crawl.differences import changed_responses
from pytest_swarm.checks.release.probes.crawl.generated_rows import GeneratedControl
from swarm_loadgen.masking import Mask
from swarm_loadgen.sweep.messages import Generated, Offer, Result

_FLAKY_REPETITIONS = 30
_FLAKY = "it fails only sometimes, and so it does on the old version"


class Crawl(NamedTuple):
    state: State
    number: int
    result: Result


class Crawls:
    """`first` is the control's exploration."""

    def __init__(self, first: Result, *, status_only: bool) -> None:
        self.first = first
        self._status_only = status_only
        self.controls = {0: GeneratedControl(first.generated, status_only=status_only, is_first=True)}
        self._later: list[Crawl] = []
        self._failed_again: set[tuple[int, int, str]] = set()

    @property
    def later(self) -> list[Crawl]:
        """The crawls of the release's states, in an order that does not depend on their timing."""
        return sorted(self._later, key=lambda crawl: (crawl.number, crawl.state))

    def add(self, crawl: Crawl) -> None:
        self._later.append(crawl)

    def add_control(self, number: int, result: Result) -> None:
        self.controls[number] = GeneratedControl(result.generated, status_only=self._status_only, is_first=False)

    def control_of(self, number: int) -> GeneratedControl:
        """The first stands in for a further one, which only a failure needs."""
        return self.controls.get(number, self.controls[0])

    def first_of(self, state: State) -> Result | None:
        return next((each.result for each in self.later if (each.state, each.number) == (state, 0)), None)

    def rows(self, crawl: Crawl) -> Iterator[tuple[int, Row]]:
        """Yield each row with the position of its request."""
        control = self.control_of(crawl.number)
        for index, each in enumerate(crawl.result.generated):
            yield from ((index, row) for row in control.observe(crawl.state, index, each))

    def suspects(self) -> set[tuple[int, int]]:
        """Return the number of the crawl and the position of each request that has failed in any state."""
        return {(crawl.number, index) for crawl in self.later for index, row in self.rows(crawl) if row.failures}

    def provokes_errors(self, crawl: Crawl) -> bool:
        """Whether a server may log errors that need no report of their own, as for a page that was removed."""
        has_failed = any(row.failures and row.weight is Weight.SAMPLE for _, row in self.rows(crawl))
        is_refused = any(
            not each.has_worked and (each.offer.works or index >= len(self.control_of(crawl.number).plan))
            for index, each in enumerate(crawl.result.generated)
        )
        return is_refused and not has_failed

    def noise(self) -> Result | None:
        """Return a crawl that can stand for the old version again, when the responses are compared. None if unsure."""
        new = self.first_of(State.NEW) or self.first
        migrated = self.first_of(State.MIGRATED)
        if migrated is None:
            return None if changed_responses(self.first, new, self.first, Mask()) else self.first
        # The migration itself may have changed a response.
        return None if changed_responses(migrated, self.first, new, Mask()) else migrated

    def plans_again(self) -> Iterator[list[Offer]]:
        """Yield the plans of a further control, up to the last failure. It gets all repetitions of the suspects."""
        suspects = self.suspects()
        for number in range(max(suspects, default=(0, 0))[0] + 1):
            plan = dict(enumerate(self.control_of(number).plan))
            for crawl in (crawl for crawl in self.later if crawl.number == number):
                for index, each in enumerate(crawl.result.generated):
                    offer = plan.setdefault(index, each.offer)
                    if (number, index) in suspects:
                        count = _FLAKY_REPETITIONS if _is_intermittent(each) else len(each.records) - 1
                        plan[index] = offer._replace(repetitions=max(offer.repetitions, count, 1))
            yield list(plan.values())

    def rows_again(self, number: int, result: Result) -> Iterator[Row]:
        """Yield what a further control shows of the suspects."""
        sent = list(map(_without_own_damage, result.generated))
        rows = self.rows(Crawl(State.OLD, number, dataclasses.replace(result, generated=sent)))
        for index, row in rows:
            if sent[index].offer.repetitions:
                self._failed_again |= {(number, index, row.symptom)} if row.failures else set()
                yield row

    def excuses(self, crawl: Crawl, missing_control: str) -> Iterator[Row]:
        """Yield a row for each failure that cannot count. Rates cannot tell two flaky versions apart."""
        for index, row in self.rows(crawl):
            is_shared = (crawl.number, index, row.symptom) in self._failed_again
            reason = _FLAKY if is_shared and _is_intermittent(crawl.result.generated[index]) else missing_control
            if row.failures and reason:
                yield replace(row, failures=0, example=Example(reason), weight=Weight.EXCUSE)


def _is_intermittent(sent: Generated) -> bool:
    return len({record.status for record in sent.records}) > 1


def _without_own_damage(sent: Generated) -> Generated:
    """A request that works once, and then never again, has destroyed its own record. That excuses nothing."""
    is_destructive = sent.has_worked and all((record.status or 500) >= 400 for record in sent.records[1:])
    return dataclasses.replace(sent, records=sent.records[:1]) if is_destructive else sent
