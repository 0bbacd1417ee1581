"""Sweeps one state of a release at a time into the table, and repeats it while the judge needs more attempts."""

from __future__ import annotations

import contextlib
import time
from collections.abc import Callable, Collection, Iterable, Iterator, Sequence
from typing import NamedTuple

from msgspec.structs import replace

from pytest_swarm.analysis.audits.release.observations import (
    UNSERVED,
    Aspect,
    Cell,
    Judgment,
    Row,
    Subject,
    Visitor,
    Weight,
    gap,
)
from pytest_swarm.analysis.audits.release.states import State
from pytest_swarm.analysis.audits.release.sweeps import FORMS, LINKS
from pytest_swarm.analysis.load_settings.settings import LoadSettings
from pytest_swarm.checks.release.judging.judge import judge
from pytest_swarm.checks.release.observers.jobs.background import SWEEPS_BESIDE_PAUSED, BackgroundWork
from pytest_swarm.checks.release.observers.stack_logs import StackLogs, SweepAttempt
from pytest_swarm.checks.release.probes.locust.files import LocustFiles
from pytest_swarm.load.sweep_channel import SweepTooLong
from pytest_swarm.runtime import clock
from pytest_swarm.stack.client.versions import LOG_DELAY_SECONDS
from swarm_loadgen.record import ClientRecord
from swarm_loadgen.sweep.messages import START, TASK_SECONDS

MAX_SECONDS = 1800.0
"""The total time of a release's sweeps after which no further sweep begins."""
_MAX_REPETITIONS = 20
_REPEAT_SECONDS = 45.0
_ASSURED_REPETITIONS = 4
"""These run however long they take, unless another failure is proven. So do all that a frequent failure needs."""
_PAUSE_SECONDS = 0.3
"""The pause between repetitions, so that one transient error does not fail them all."""
_ROUTE_SECONDS = 1.0
_QUICK_SECONDS = 2.0
"""A sweep that takes no longer is always repeated whole."""
_SPAN_ATTEMPTS = 3
"""A task may send its later requests only sometimes."""
_OF_A_SWEEP = (Aspect.STATUS, Aspect.TASK, Aspect.LOG, Aspect.JOB)
_OF_A_REVISIT = (Aspect.URL, Aspect.ASSET)


class Setting(NamedTuple):
    """How a mix differs from a state of the stack itself."""

    target: str = ""
    """The address of the copy that receives the requests."""
    has_overlap: bool = True
    release_locks: Callable[[], None] = lambda: None
    check_copies: Callable[[], None] = lambda: None
    other_target: str = ""
    """The other side of a span, if that is not the stack itself."""


class Hanging(RuntimeError):
    """Requests hang in a state that the load has already shown to fail, so its sweeps would only take minutes."""


_LIVE = Setting()


class Trials:
    """Sweeps each state until its cells are decided, and collects the rows. The methods raise SweepFailed."""

    def __init__(
        self, files: LocustFiles, logs: StackLogs, background: BackgroundWork, has_load_failed: Callable[[float], bool]
    ) -> None:
        """`has_load_failed` says whether the load's losses since a moment have broken its budget."""
        self._has_load_failed = has_load_failed
        self.rows: list[Row] = []
        self.seconds = 0.0
        self.refusals: dict[int, Row] = {}
        """URLs from before the release that now get a client error. A task may have deleted what they name."""
        self._files = files
        self._logs = logs
        self._background = background
        self._began = 0.0
        self._control_seconds = 0.0
        self._first_row = 0
        """The index of the first row of the state that is being swept."""
        self._latest_attempt = 0

    @contextlib.contextmanager
    def timed(self) -> Iterator[None]:
        self._began = time.monotonic()
        try:
            yield
        finally:
            self.seconds += time.monotonic() - self._began

    def cells(self, state: State) -> list[Cell]:
        return [cell for cell in judge(self.rows) if cell.state is state]

    def successful_tasks(self, state: State) -> set[str]:
        cells = self.cells(state)
        tasks = {cell.subject.task for cell in cells if cell.subject.aspect is Aspect.STATUS and not cell.symptom}
        return tasks - {"", LINKS, FORMS}

    def control(
        self, records: Callable[[], Sequence[ClientRecord]], between: Callable[[], None], workload: LoadSettings
    ) -> None:
        """Learn what is normal from two sweeps of the old version, and from the load's `records` so far."""
        of_load = records()
        with self._background.watching(State.OLD):
            began = clock.now()
            first = self._files.warm_up()
            self._control_seconds = clock.now() - began
            # Before the second half, which then shows whatever the forms have done to the tasks.
            self.rows += self._files.generated.learn(workload)
            between()
            self.rows += self._files.learn(first, of_load, status_only=workload.status_only)
            self._background.learn_effects()
            self.rows += self._background.settle(State.OLD, 0.0)
        self.rows += self._logs.observe(SweepAttempt(State.OLD, 0.0))

    def control_again(self, state: State) -> None:
        """Sweep the stack once more: the `on_stop` of the load's users may have ended sessions, or deleted data."""
        since = clock.now()
        rows = self._files.sweep(state)
        # A server error or a failed job does not follow from `on_stop`, so it excuses nothing in the mixes.
        rejected = {row for row in rows if row.failures and row.example.status < 500 and row.symptom != UNSERVED}
        logged = self._logs.observe(SweepAttempt(state, since))
        if rejected:
            rejected.update(row for row in logged if row.failures and not row.subject.is_worker)
        for row in (*rows, *logged):
            self.rows.append(replace(row, state=State.AFTER_LOAD, weight=Weight.HINT) if row in rejected else row)

    def sweep(self, state: State, since: float, setting: Setting = _LIVE) -> None:
        """Sweep a state that began at `since`."""
        self._first_row = len(self.rows)
        with self._background.watching(state):
            if setting.target:  # first, so that the jobs of its forms end before the copies do
                self.crawl(state, setting)
            for count in range(1, SWEEPS_BESIDE_PAUSED + 1):
                began = clock.now()
                with self._ending_if_hanging(state):
                    self._attempt(state, since, setting, awaits_jobs=True)
                if not self._background.needs_more_jobs(state, began, count):
                    break
                since = clock.now()
            for count, open_cells in enumerate(self._repetitions(state, _OF_A_SWEEP)):
                if any(cell.subject.task and cell.failures == cell.attempts for cell in open_cells):
                    setting.release_locks()
                # The last attempt may have left jobs, but the first one has shown how those end.
                awaits_jobs = any(cell.subject.is_worker for cell in open_cells)
                only = self._constant_failures(open_cells) if count else ()
                with self._ending_if_hanging(state):
                    self._attempt(state, clock.now(), setting, awaits_jobs=awaits_jobs, only=only)
        self._append(self._gaps(state), setting)

    def tasks_to_span(self) -> set[str]:
        """Return the tasks with several requests, except for those that already fail without a change of versions."""
        failed = [cell for cell in judge(self.rows) if cell.judgment is Judgment.FAILED]
        failed = [cell for cell in failed if not (cell.state.is_span or cell.state.is_control)]
        # A failed start keeps its user from all tasks.
        prefixes = tuple(
            cell.subject.task.removesuffix(START) for cell in failed if cell.subject.task.endswith(f".{START}")
        )
        tasks = self._files.spanning_tasks - {cell.subject.task for cell in failed}
        return {task for task in tasks if not task.startswith(prefixes)}

    def span(self, state: State, setting: Setting, *, is_copy_old: bool) -> None:
        """Let the tasks begin on one version, and end on the other. One of those is the copy of the `setting`."""
        tasks = self.tasks_to_span()
        begins_on_copy = is_copy_old == (state is State.OLD_TO_NEW)
        targets = (setting.target, setting.other_target)[:: 1 if begins_on_copy else -1]

        def unreached() -> list[str]:
            return sorted(tasks - {cell.subject.task for cell in self.cells(state)})

        def attempt() -> None:
            self._require_time()
            since = clock.now()
            rows = self._files.span(state, tasks, targets[0], targets[1])
            self.rows += rows
            time.sleep(LOG_DELAY_SECONDS)
            has_failed = any(row.failures for row in rows)
            # A server may log a missing asset, or a failure on the first version.
            self.rows += self._logs.observe(SweepAttempt(state, since, has_failed, expects_errors=not has_failed))
            setting.check_copies()

        with self._background.watching(state):
            for _ in range(_SPAN_ATTEMPTS):
                attempt()
                if not unreached():
                    break
            for _ in self._repetitions(state, (Aspect.STATUS, Aspect.TASK)):
                attempt()
        for task in unreached():
            reason = f"it failed or ended before its change of versions, in the state {state}"
            self.rows.append(gap(state, Subject(Aspect.TASK, task, task), reason))

    def revisit(self, state: State) -> None:
        """Request the control's URLs and assets again, after the state's sweep."""
        with self._ending_if_hanging(state):
            refused = self._revisit(state)
        if refused:  # one refusal may be transient
            time.sleep(_PAUSE_SECONDS)
            again = self._revisit(state)
            self.refusals = {number: refused[number] for number in refused if number in again} | self.refusals
            self.rows += [refusal for number, refusal in (refused | again).items() if number not in self.refusals]
        for _ in self._repetitions(state, _OF_A_REVISIT):
            with self._ending_if_hanging(state):
                self._revisit(state)
        failed = {cell.subject.aspect for cell in self.cells(state) if cell.judgment is Judgment.FAILED}
        # The stored data explains a failed URL only if the tasks still work. A leak may have ended that since.
        if Aspect.URL in failed and Aspect.STATUS not in failed:
            self.sweep(state, clock.now())

    def crawl(self, state: State, setting: Setting = _LIVE) -> None:
        """Send the generated requests. `sweep` does that itself in a mix with a copied server."""
        if not self._files.generated.is_enabled:
            return
        self._crawl(state, setting)
        for _ in self._repetitions(state, (Aspect.STATUS,), is_generated=True):
            self._crawl(state, setting)

    def try_refusals_on_old(self, state: State, target: str = "") -> None:
        """Request the URLs that the new version refused from the old version."""
        served = self._files.revisit(state, target).served if self.refusals else ()
        for number, refusal in list(self.refusals.items()):
            # If the old version still serves the URL, the data is there, and the new version is at fault.
            if refusal.state is State.NEW and number in served:
                self.confirm_refusal(number)

    def confirm_refusal(self, number: int) -> None:
        """Both requests for the URL were refused, so both count."""
        self.rows.append(replace(self.refusals.pop(number), weight=Weight.PROOF, failures=2))

    def discard(self, state: State, since: int) -> None:
        """Forget the sweep of this state, whose first row has the index `since`."""
        self.rows[since:] = [row for row in self.rows[since:] if row.state.is_step]
        self.refusals = {number: row for number, row in self.refusals.items() if row.state is not state}
        self.forget_effects(state)

    def forget_effects(self, state: State) -> None:
        """Judge neither the responses' shapes nor the jobs and queues of this state any further."""
        self._files.responses.discard(state)
        self._background.discard(state)

    @contextlib.contextmanager
    def _ending_if_hanging(self, state: State) -> Iterator[None]:
        """Unproven failures are too little for a cause, so the state is discarded, and the load's losses get theirs."""
        began = clock.now()
        earlier = len(self.rows)
        yield
        is_slow = clock.now() - began > TASK_SECONDS + self._control_seconds
        has_failures = any(row.failures and row.subject.task for row in self.rows[earlier:])
        if not (is_slow and has_failures and self._has_load_failed(began)):
            return
        if any(cell.state is state and cell.judgment is Judgment.FAILED for cell in judge(self.rows[:earlier])):
            return
        self.discard(state, self._first_row)
        raise Hanging(f"requests hang {state.description}, and the load has already exceeded its budget there")

    def _repetitions(
        self, state: State, aspects: Collection[Aspect], *, is_generated: bool = False
    ) -> Iterator[list[Cell]]:
        """Yield the undecided cells before each further attempt."""
        deadline = time.monotonic() + _REPEAT_SECONDS
        for count in range(_MAX_REPETITIONS):
            cells = self.cells(state)
            open_cells = [cell for cell in cells if cell.is_open and cell.subject.aspect in aspects]
            open_cells = [cell for cell in open_cells if (cell.subject.visitor is Visitor.GENERATED) == is_generated]
            is_proven = any(cell.judgment is Judgment.FAILED for cell in cells)
            # The judge's threshold grows with the number of subjects.
            is_frequent = any(2 * cell.failures > cell.attempts and not cell.control_failures for cell in open_cells)
            is_assured = not is_proven and (is_frequent or count < _ASSURED_REPETITIONS)
            if not open_cells or (not is_assured and time.monotonic() > deadline):
                return
            time.sleep(_ROUTE_SECONDS if any(cell.symptom == UNSERVED for cell in open_cells) else _PAUSE_SECONDS)
            yield open_cells

    def _constant_failures(self, open_cells: Sequence[Cell]) -> set[str]:
        """Return the tasks to repeat alone, or none for all: a failure that comes and goes may need other tasks."""
        latest = {(row.subject, row.symptom) for row in self.rows[self._latest_attempt :] if row.failures}
        is_constant = all(
            cell.failures >= cell.attempts and (cell.subject, cell.symptom) in latest for cell in open_cells
        )
        is_slow = self._control_seconds > _QUICK_SECONDS
        return {cell.subject.task for cell in open_cells if is_constant and is_slow} - {""}

    def _require_time(self) -> None:
        if self.seconds + time.monotonic() - self._began > (limit := MAX_SECONDS * self._files.limit_factor):
            raise SweepTooLong(f"the sweeps had taken {limit:g} s")

    def _attempt(
        self, state: State, since: float, setting: Setting, *, awaits_jobs: bool, only: Collection[str] = ()
    ) -> None:
        self._require_time()
        began = clock.now()
        self._latest_attempt = len(self.rows)
        rows = self._files.sweep(state, setting.target, only)
        if only:  # without the other tasks, any other failure may only be that of a missing precondition
            known = {(cell.subject, cell.symptom) for cell in self.cells(state)}
            unknown = {row.subject.task for row in rows if row.failures and (row.subject, row.symptom) not in known}
            rows = [row for row in rows if row.subject.task not in unknown]
        # Unserved requests that come and go belong to a start or a stop, which the load counts.
        if any(cell.symptom == UNSERVED and cell.failures < cell.attempts for cell in self.cells(state)):
            rows = [replace(row, weight=Weight.HINT) if row.symptom == UNSERVED else row for row in rows]
        self._append(rows, setting)
        if awaits_jobs:
            self.rows += self._background.settle(state, began)
        else:
            time.sleep(LOG_DELAY_SECONDS)
        self._append(self._logs.observe(SweepAttempt(state, since, any(row.failures for row in rows))), setting)
        setting.check_copies()

    def _crawl(self, state: State, setting: Setting) -> None:
        since = clock.now()
        rows, has_errors = self._files.generated.crawl(state, setting.target)
        self._append(rows, setting)
        if has_errors or any(row.failures for row in rows):
            time.sleep(LOG_DELAY_SECONDS)
            has_failed = any(row.failures and row.weight is Weight.SAMPLE for row in rows)
            attempt = SweepAttempt(state, since, has_failed, expects_errors=not has_failed)
            self._append(self._logs.observe(attempt), setting)
            setting.check_copies()

    def _revisit(self, state: State) -> dict[int, Row]:
        since = clock.now()
        found = self._files.revisit(state)
        self.rows += found.rows
        failed = {row.subject.aspect for row in found.rows if row.failures}
        if found.has_errors:
            time.sleep(LOG_DELAY_SECONDS)
            has_crashes = Aspect.URL in failed
            self.rows += self._logs.observe(SweepAttempt(state, since, has_crashes, expects_errors=not has_crashes))
        return found.refusals

    def _append(self, rows: Iterable[Row], setting: Setting) -> None:
        for row in rows:
            # Jobs wait in their queue, so they reach the other version even if the servers never overlap.
            if not setting.has_overlap and row.state.is_mix and not row.subject.is_worker:
                row = replace(row, subject=replace(row.subject, lacks_overlap=True))
            self.rows.append(row)

    def _gaps(self, state: State) -> Iterator[Row]:
        """Yield a row for each planned task that has neither succeeded nor failed."""
        files = self._files
        successful = self.successful_tasks(state)
        failed = [cell for cell in self.cells(state) if cell.judgment is Judgment.FAILED and cell.subject.task]
        if failed and not successful and all(cell.symptom == UNSERVED for cell in failed):
            # The load's losses have the cause.
            yield gap(state, Subject(Aspect.STATE), f"no request reached the application: {failed[0].what}")
            return
        judged = successful.union(cell.subject.task for cell in failed)
        for task in files.tasks:
            if files.applies(task, state) and task not in judged:
                reason = files.why_not_judged(task) or f"none of its requests succeeded {state.description}"
                yield gap(state, Subject(Aspect.TASK, task, task), reason)
