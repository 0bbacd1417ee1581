"""Keeps the sweeps of a release apart from injected faults and drains."""

from __future__ import annotations

import contextlib
import math
import time
from collections.abc import Iterable, Iterator

from pytest_swarm.analysis.audits.release.observations import Aspect, Judgment, Row, Subject, gap
from pytest_swarm.analysis.audits.release.states import State
from pytest_swarm.analysis.phases import Operation
from pytest_swarm.checks.release.judging.judge import judge
from pytest_swarm.checks.release.schedules.under_load.disturbances import (
    disturbances_between,
    first_new_symptom,
    named,
    recovered_at,
)
from pytest_swarm.checks.release.schedules.under_load.timeline import step_of
from pytest_swarm.checks.release.schedules.under_load.trials import Trials
from pytest_swarm.cluster.services.conditions import AT_REST
from pytest_swarm.runtime import clock
from pytest_swarm.stack.release import Release
from swarm_loadgen.record import ClientRecord


class Disturbed(RuntimeError):
    """An injected fault or a drain keeps a sweep from showing what the release does."""


class FaultGuard:
    def __init__(self, release: Release, trials: Trials) -> None:
        self._release = release
        self._swarm = release.swarm
        self._trials = trials
        self._control_began = math.inf
        self.doubt = ""
        """The first failure that was discarded, although the release may be its cause."""

    def disturbances(self, began: float, ended: float) -> list[Operation]:
        return disturbances_between(began, ended, [*self._swarm.operations_in_progress, *self._swarm.operations])

    def undisturbed(self, records: Iterable[ClientRecord]) -> list[ClientRecord]:
        return [record for record in records if not self.disturbances(record.scheduled, record.finished)]

    def gaps(self, operations: Iterable[Operation]) -> Iterator[Row]:
        """Yield a row for each step among these operations that was disturbed."""
        for operation in operations:
            step = step_of(operation)
            if step and (found := self.disturbances(operation.started, operation.finished)):
                reason = f"logs and jobs were not judged {step.description}, because of {named(found[0])}"
                yield gap(step, Subject(Aspect.LOG), reason)

    def await_recovery(self) -> float:
        """Return when the stack had recovered from a recent fault or drain, or 0 without one.

        Raises Disturbed while one lasts, and the errors of `Service.wait_converged`.
        """
        recent = self.disturbances(clock.now(), math.inf)
        if not recent:
            return 0.0
        last = max(recent, key=lambda operation: operation.finished)
        if last.finished == math.inf:
            raise Disturbed(f"{named(last)} was in progress; end it first")
        self._swarm.progress(f"letting the stack recover from {named(last)}")
        for service in self._release.services.values():
            service.wait_converged(ends=AT_REST)
        time.sleep(max(recovered_at(recent) - clock.now(), 0.0))
        return clock.now()

    @contextlib.contextmanager
    def sweeping(self, state: State) -> Iterator[float]:
        """Yield the result of `await_recovery`. Discard a sweep that may show a fault, and raise Disturbed."""
        recovered = self.await_recovery()
        began = clock.now()
        self._control_began = min(self._control_began, began)
        first_row = len(self._trials.rows)
        try:
            yield recovered
        except Exception:
            # A sweep that broke off has left rows too.
            self._review(state, began, first_row)
            raise
        self._review(state, began, first_row)

    def _review(self, state: State, began: float, first_row: int) -> None:
        if reason := self._why_discarded(began, first_row):
            self._trials.discard(state, first_row)
            raise Disturbed(reason)

    def _why_discarded(self, began: float, first_row: int) -> str:
        if overlapping := self.disturbances(began, clock.now()):
            return f"{named(overlapping[0])} overlapped the sweep"
        # A fault may have ended sessions or lost data for good. A pass still shows that the release works.
        past = self.disturbances(self._control_began, began)
        rows = self._trials.rows
        cell = first_new_symptom(judge(rows[:first_row]), judge(rows)) if past else None
        if cell is None:
            return ""
        reason = f"{cell.what}, which may be an effect of {named(past[-1])}; test the release alone too"
        if cell.judgment is Judgment.FAILED:
            self.doubt = self.doubt or reason
        return reason
