"""Keeps the sweeps of a release apart from injected faults and drains."""

from __future__ import annotations

import contextlib
import math
import time
from collections.abc import Callable, Iterator

from pytest_swarm.analysis.audits.release.observations import Aspect, Judgment, Row, Subject, gap
from pytest_swarm.analysis.audits.release.states import State
from pytest_swarm.analysis.audits.release.task_failures import AFTER_FAULT_SECONDS
from pytest_swarm.checks.release.judging.judge import judge
from pytest_swarm.checks.release.observers.disturbances import first_new_symptom, named
from pytest_swarm.checks.release.observers.observer import ObservedStack
from pytest_swarm.checks.release.observers.timeline import step_of
from pytest_swarm.cluster.services.conditions import AT_REST
from pytest_swarm.runtime import clock


class Disturbed(RuntimeError):
    """An injected fault or a drain keeps a sweep from showing what the release does."""


class FaultGuard:
    def __init__(self, stack: ObservedStack, withdraw: Callable[[State, int, str], None]) -> None:
        """`withdraw` gets a state, the index of its sweep's first row, and the reason."""
        self._stack = stack
        self._disturbances = stack.timeline.disturbances
        self._withdraw = withdraw
        self._control_began = math.inf
        self.doubt = ""
        """The first failure that was withdrawn, although the release may be its cause."""

    def gaps(self) -> Iterator[Row]:
        """Yield a row for each step of the release that was disturbed."""
        for operation in self._stack.timeline.operations:
            step = step_of(operation)
            if step and (found := self._disturbances(operation.started, operation.finished)):
                reason = f"logs and jobs were not judged {step.description}, because of {named(found[0])}"
                yield gap(step, Subject(Aspect.LOG), reason)

    def await_recovery(self) -> float:
        """Return when the stack had recovered from a recent fault or drain, or 0 without one.

        Raises Disturbed while one lasts, and the errors of `Service.wait_converged`.
        """
        recent = self._disturbances(clock.now(), math.inf)
        if not recent:
            return 0.0
        last = max(recent, key=lambda operation: operation.finished)
        if last.finished == math.inf:
            raise Disturbed(f"{named(last)} was in progress; end it first")
        self._stack.cluster.progress(f"letting the stack recover from {named(last)}")
        for service in self._stack.release.services.values():
            service.wait_converged(ends=AT_REST)
        time.sleep(max(last.finished + AFTER_FAULT_SECONDS - clock.now(), 0.0))  # for the clients to reconnect
        return clock.now()

    @contextlib.contextmanager
    def sweeping(self, state: State) -> Iterator[float]:
        """Yield the result of `await_recovery`. Withdraw a sweep that may show a fault, and raise Disturbed."""
        recovered = self.await_recovery()
        began = clock.now()
        self._control_began = min(self._control_began, began)
        first_row = len(self._stack.table)
        try:
            yield recovered
        except Exception:
            # A sweep that broke off has left rows too.
            self._review(state, began, first_row)
            raise
        self._review(state, began, first_row)

    def _review(self, state: State, began: float, first_row: int) -> None:
        if reason := self._why_withdrawn(began, first_row):
            self._withdraw(state, first_row, reason)
            raise Disturbed(reason)

    def _why_withdrawn(self, began: float, first_row: int) -> str:
        if overlapping := self._disturbances(began, clock.now()):
            return f"{named(overlapping[0])} overlapped the sweep"
        # A fault may have ended sessions or lost data for good. A pass still shows that the release works.
        past = self._disturbances(self._control_began, began)
        table = self._stack.table
        cell = first_new_symptom(judge(table.rows[:first_row]), table.cells()) if past else None
        if cell is None:
            return ""
        reason = f"{cell.what}, which may be an effect of {named(past[-1])}; test the release alone too"
        if cell.judgment is Judgment.FAILED:
            self.doubt = self.doubt or reason
        return reason
