"""Runs one probe in one state, lets the observers read each run, and repeats it while a cell is undecided."""

from __future__ import annotations

import contextlib
import functools
import time
from collections.abc import Callable, Iterable, Iterator, Sequence

from msgspec.structs import replace

from pytest_swarm.analysis.audits.release.observations import UNSERVED, Cell, Judgment, Row
from pytest_swarm.analysis.audits.release.states import State
from pytest_swarm.checks.release.judging.judge import MAX_REPETITIONS, judge
from pytest_swarm.checks.release.judging.table import ObservationTable
from pytest_swarm.checks.release.observers.observer import MAX_RUNS, SweepAttempt, SweepObserver
from pytest_swarm.checks.release.probes.probe import PAUSE_SECONDS, ProbeResult, SweepProbe
from pytest_swarm.checks.release.stages.swarm.site import Scene
from pytest_swarm.load.sweep_channel import SweepTooLong
from pytest_swarm.runtime import clock
from pytest_swarm.stack.client.versions import LOG_DELAY_SECONDS

MAX_SECONDS = 1800.0
"""The total time of a release's sweeps after which no further sweep begins."""
_REPEAT_SECONDS = 45.0
_ASSURED_REPETITIONS = 4
"""These run however long they take, unless another failure is proven. So do all that a frequent failure needs."""
_ROUTE_SECONDS = 1.0


class Hanging(RuntimeError):
    """Requests hang in a state that the load has already shown to fail, so its sweeps would only take minutes."""


class Trials:
    """The methods raise what the probes and the observers raise."""

    def __init__(
        self,
        table: ObservationTable,
        observers: Sequence[SweepObserver],
        limit_factor: int,
        is_stuck: Callable[[float], bool],
        mark: Callable[[], float],
    ) -> None:
        """`is_stuck` says whether a run that began at some moment is overdue, and the load has failed meanwhile.

        `mark` returns a time that no later job precedes.
        """
        self._table = table
        self._observers = observers
        self._max_seconds = MAX_SECONDS * limit_factor
        self._is_stuck = is_stuck
        self._mark = mark
        self._began = 0.0
        self.seconds = 0.0

    @contextlib.contextmanager
    def timed(self) -> Iterator[None]:
        self._began = time.monotonic()
        try:
            yield
        finally:
            self.seconds += time.monotonic() - self._began

    def run(self, probe: SweepProbe, scene: Scene, since: float | None = None) -> None:
        """Run a probe until its cells are decided. The observers read from `since` on, by default from now."""
        state = scene.state
        for count in range(1, MAX_RUNS + 1):
            began = clock.now()
            result = self._attempt(probe, scene, functools.partial(probe.run, scene, count), since)
            is_wanted = result.awaits_work and any(each.needs_more(state, began, count) for each in self._observers)
            if not (is_wanted or probe.needs_more(state, count)):
                break
            since = None
        for count, open_cells in enumerate(self._repetitions(probe, state), 1):
            self._attempt(probe, scene, functools.partial(probe.repeat, scene, open_cells, count))

    def settle(self, state: State, since: float) -> list[Row]:
        return [row for observer in self._observers for row in observer.settle(state, since)]

    def observe(self, attempt: SweepAttempt) -> list[Row]:
        return [row for observer in self._observers for row in observer.after_attempt(attempt)]

    def append(self, scene: Scene, rows: Iterable[Row]) -> None:
        for row in rows:
            # Jobs wait in their queue, so they reach the other version even if the servers never overlap.
            if not scene.has_overlap and row.state.is_mix and not row.subject.is_worker:
                row = replace(row, subject=replace(row.subject, lacks_overlap=True))
            self._table.append(row)

    def _attempt(
        self, probe: SweepProbe, scene: Scene, send: Callable[[], ProbeResult], since: float | None = None
    ) -> ProbeResult:
        if probe.runs_tasks and self.seconds + time.monotonic() - self._began > self._max_seconds:
            raise SweepTooLong(f"the sweeps had taken {self._max_seconds:g} s")
        began = self._mark() if probe.runs_tasks else clock.now()
        earlier = len(self._table)
        result = send()
        self.append(scene, result.rows)
        if result.awaits_work:
            self.append(scene, self.settle(scene.state, began))
        elif result.is_observed:
            time.sleep(LOG_DELAY_SECONDS)
        if result.is_observed:
            failures = [row.example for row in result.rows if row.failures]
            attempt = SweepAttempt(
                scene.state, since or began, result.has_failed_requests, result.expects_errors, failures
            )
            self.append(scene, self.observe(attempt))
            scene.check()
        if probe.may_hang and self._hangs(scene.state, began, earlier):
            raise Hanging(
                f"requests hang {scene.state.description}, and the load has already exceeded its budget there"
            )
        return result

    def _hangs(self, state: State, began: float, earlier: int) -> bool:
        """Whether the run that has added the rows from `earlier` on is stuck, before any failure was proven."""
        rows = self._table.rows
        if not (any(row.failures and row.subject.task for row in rows[earlier:]) and self._is_stuck(began)):
            return False
        return not any(cell.state is state and cell.judgment is Judgment.FAILED for cell in judge(rows[:earlier]))

    def _repetitions(self, probe: SweepProbe, state: State) -> Iterator[list[Cell]]:
        """Yield the undecided cells before each further attempt."""
        deadline = time.monotonic() + _REPEAT_SECONDS
        for count in range(MAX_REPETITIONS):
            cells = self._table.cells(state)
            open_cells = [cell for cell in cells if cell.is_open and probe.decides(cell)]
            is_proven = any(cell.judgment is Judgment.FAILED for cell in cells)
            # The judge's threshold grows with the number of subjects.
            is_frequent = any(cell.is_frequent for cell in open_cells)
            is_assured = not is_proven and (is_frequent or count < _ASSURED_REPETITIONS)
            if not open_cells or (not is_assured and time.monotonic() > deadline):
                return
            time.sleep(_ROUTE_SECONDS if any(cell.symptom == UNSERVED for cell in open_cells) else PAUSE_SECONDS)
            yield open_cells
