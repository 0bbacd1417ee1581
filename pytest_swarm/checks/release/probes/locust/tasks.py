"""The probes that run the Locust tasks: within one state, or from one version to the other."""

from __future__ import annotations

from collections.abc import Collection, Iterator, Sequence

from msgspec.structs import replace

from pytest_swarm.analysis.audits.collection import Audits
from pytest_swarm.analysis.audits.release.observations import (
    UNSERVED,
    Aspect,
    Cell,
    Judgment,
    Row,
    Subject,
    Weight,
    gap,
)
from pytest_swarm.analysis.audits.release.states import State
from pytest_swarm.analysis.audits.release.sweeps import FORMS, LINKS, SweepAudit
from pytest_swarm.analysis.responses.changes import format_paths
from pytest_swarm.checks.release.judging.table import ObservationTable
from pytest_swarm.checks.release.observers.observer import ObservedStack
from pytest_swarm.checks.release.probes.locust.files import LocustFiles
from pytest_swarm.checks.release.probes.locust.load_rows import LoadRows
from pytest_swarm.checks.release.probes.probe import ProbeResult, SweepProbe
from pytest_swarm.checks.release.stages.swarm.site import Scene
from swarm_loadgen.sweep.messages import START

_QUICK_SECONDS = 2.0
"""A sweep that takes no longer is always repeated whole."""
_SPAN_ATTEMPTS = 3
"""A task may send its later requests only sometimes."""


class TaskProbe(SweepProbe):
    """Runs every task as new and as returning users."""

    runs_tasks = True
    may_hang = True

    def __init__(self, stack: ObservedStack, files: LocustFiles) -> None:
        self.files = files
        self.load = LoadRows(stack, files)
        self._table = stack.table
        self._workload = stack.load.workload
        self._latest = 0
        """The index of the first row of the latest run."""

    def run(self, scene: Scene, count: int) -> ProbeResult:
        return self._sweep(scene, (), awaits_work=True)

    def decides(self, cell: Cell) -> bool:
        """The tasks cause whatever an observer samples."""
        return cell.subject.aspect not in (Aspect.URL, Aspect.ASSET)

    def repeat(self, scene: Scene, open_cells: Sequence[Cell], count: int) -> ProbeResult:
        if any(cell.subject.task and cell.failures == cell.attempts for cell in open_cells):
            scene.site.release_locks()
        only = self._constant_failures(open_cells) if count > 1 else ()
        # The last attempt may have left jobs, but the first one has shown how those end.
        return self._sweep(scene, only, awaits_work=any(cell.subject.is_worker for cell in open_cells))

    def gaps(self, state: State) -> Iterator[Row]:
        """Yield a row for each planned task that has neither succeeded nor failed."""
        successful = self.successful(state)
        failed = [cell for cell in self._table.cells(state) if cell.judgment is Judgment.FAILED and cell.subject.task]
        if failed and not successful and all(cell.symptom == UNSERVED for cell in failed):
            # The load's losses have the cause.
            yield gap(state, Subject(Aspect.STATE), f"no request reached the application: {failed[0].what}")
            return
        judged = successful.union(cell.subject.task for cell in failed)
        for task in self.files.tasks:
            if self.files.applies(task, state) and task not in judged:
                reason = self.files.why_not_judged(task) or f"none of its requests succeeded {state.description}"
                yield gap(state, Subject(Aspect.TASK, task, task), reason)

    def exercise(self, target: str) -> None:
        self.files.exercise(target)

    def forget(self, state: State) -> None:
        self.files.responses.discard(state)

    def last_rows(self, others: Audits) -> Iterator[Row]:
        yield from self.load.rows()
        yield from self.files.responses.rows(status_only=self._workload.status_only)
        if self.files.own_loops:
            yield gap(State.NEW, Subject(Aspect.SET_UP), self._why_no_tasks())
        if self.files.lacks_accounts:
            reason = "the sweeps had no new users in some states, because the load's users had all accounts of the file"
            yield gap(State.NEW, Subject(Aspect.SET_UP), reason)

    def amend(self, audit: SweepAudit) -> SweepAudit:
        return replace(
            audit,
            slower_routes=self.files.responses.slower(),
            early_failures=tuple(self.files.early_failures),
            reached_limits=(*audit.reached_limits, *self.files.reached_limits),
        )

    def successful(self, state: State) -> set[str]:
        cells = self._table.cells(state)
        tasks = {cell.subject.task for cell in cells if cell.subject.aspect is Aspect.STATUS and not cell.symptom}
        return tasks - {"", LINKS, FORMS}

    def failing(self) -> set[str]:
        """Return the tasks that have failed while only the new version ran, in a sweep or in the load."""
        failed = [cell.subject for cell in self._table.cells(State.NEW) if cell.judgment is Judgment.FAILED]
        tasks = {subject.task for subject in failed if subject.aspect in (Aspect.STATUS, Aspect.TASK)}
        return tasks | self.load.failing_tasks()

    def why_useless(self) -> str:
        """Return why no task has succeeded in the control."""
        tasks = self.files.tasks
        return self.files.why_not_judged(tasks[0]) if tasks else self._why_no_tasks()

    def _why_no_tasks(self) -> str:
        if not self.files.own_loops:
            return "the file defines no Locust task"
        return f"{format_paths(self.files.own_loops)} overrides User.run, so it has no Locust tasks to run one by one"

    def _sweep(self, scene: Scene, only: Collection[str], *, awaits_work: bool) -> ProbeResult:
        self._latest = len(self._table)
        rows = self.files.sweep(scene.state, scene.site.address, only)
        cells = self._table.cells(scene.state)
        if only:  # without the other tasks, any other failure may only be that of a missing precondition
            known = {(cell.subject, cell.symptom) for cell in cells}
            unknown = {row.subject.task for row in rows if row.failures and (row.subject, row.symptom) not in known}
            rows = [row for row in rows if row.subject.task not in unknown]
        # Unserved requests that come and go belong to a start or a stop, which the load counts.
        if any(cell.symptom == UNSERVED and cell.failures < cell.attempts for cell in cells):
            rows = [replace(row, weight=Weight.HINT) if row.symptom == UNSERVED else row for row in rows]
        return ProbeResult(rows, any(row.failures for row in rows), awaits_work=awaits_work)

    def _constant_failures(self, open_cells: Sequence[Cell]) -> set[str]:
        """Return the tasks to repeat alone, or none for all: a failure that comes and goes may need other tasks."""
        latest = {(row.subject, row.symptom) for row in self._table.rows[self._latest :] if row.failures}
        is_constant = all(
            cell.failures >= cell.attempts and (cell.subject, cell.symptom) in latest for cell in open_cells
        )
        is_slow = self.files.sweep_seconds > _QUICK_SECONDS
        return {cell.subject.task for cell in open_cells if is_constant and is_slow} - {""}


class SpanProbe(SweepProbe):
    """Lets the tasks with several requests begin on the site of a scene, and finish on its `end`."""

    runs_tasks = True

    def __init__(self, table: ObservationTable, files: LocustFiles) -> None:
        self._table = table
        self._files = files

    def tasks(self) -> set[str]:
        """Return the tasks to run, which are not those that already fail without a change of versions."""
        cells = [cell for cell in self._table.cells() if not (cell.state.is_span or cell.state.is_control)]
        failed = {cell.subject.task for cell in cells if cell.judgment is Judgment.FAILED}
        # A failed start keeps its user from all tasks.
        prefixes = tuple(task.removesuffix(START) for task in failed if task.endswith(f".{START}"))
        return {task for task in self._files.spanning_tasks - failed if not task.startswith(prefixes)}

    def run(self, scene: Scene, count: int) -> ProbeResult:
        assert scene.end is not None
        rows = self._files.span(scene.state, self.tasks(), scene.site.address, scene.end.address)
        has_failed = any(row.failures for row in rows)
        # A server may log a missing asset, or a failure on the first version.
        return ProbeResult(rows, has_failed, expects_errors=not has_failed)

    def decides(self, cell: Cell) -> bool:
        return cell.subject.aspect in (Aspect.STATUS, Aspect.TASK)

    def needs_more(self, state: State, runs: int) -> bool:
        return runs < _SPAN_ATTEMPTS and any(self.gaps(state))

    def gaps(self, state: State) -> Iterator[Row]:
        reason = f"it failed or ended before its change of versions, in the state {state}"
        for task in sorted(self.tasks() - {cell.subject.task for cell in self._table.cells(state)}):
            yield gap(state, Subject(Aspect.TASK, task, task), reason)
