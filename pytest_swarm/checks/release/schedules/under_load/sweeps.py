"""Follows the first release under a load: sweeps each state that the stack passes, and judges them all."""

from __future__ import annotations

import contextlib
import math
from collections import defaultdict
from collections.abc import Callable, Iterator, Sequence
from http import HTTPStatus

from msgspec.structs import replace

from pytest_swarm.analysis.audits.release.experiments import Investigation
from pytest_swarm.analysis.audits.release.observations import (
    LOST,
    UNSHARED,
    Aspect,
    Example,
    Judgment,
    Row,
    Subject,
    Weight,
    failure,
    gap,
)
from pytest_swarm.analysis.audits.release.schema import SchemaAudit
from pytest_swarm.analysis.audits.release.states import State
from pytest_swarm.analysis.audits.release.sweeps import MixedServices, SweepAudit
from pytest_swarm.analysis.cpu_pressure import CpuSample, describe_shortage
from pytest_swarm.analysis.responses.changes import format_paths
from pytest_swarm.checks.release.errors import LIMIT_ERRORS, sweep_errors
from pytest_swarm.checks.release.judging.judge import judge
from pytest_swarm.checks.release.judging.views import audit_from, despite_shortage
from pytest_swarm.checks.release.observers.accepted_restarts import AcceptedRestarts
from pytest_swarm.checks.release.observers.container_files import ContainerFiles
from pytest_swarm.checks.release.observers.emptied_stores import EmptiedStores, StoreReader
from pytest_swarm.checks.release.observers.jobs.background import BackgroundWork
from pytest_swarm.checks.release.observers.jobs.brokers.table_watch import TableWatch
from pytest_swarm.checks.release.observers.jobs.brokers.watch import Brokers
from pytest_swarm.checks.release.observers.stack_logs import StackLogs, SweepAttempt
from pytest_swarm.checks.release.observers.tables import TableGrowth, row_of
from pytest_swarm.checks.release.probes.locust.control import observe_load
from pytest_swarm.checks.release.probes.locust.files import LocustFiles
from pytest_swarm.checks.release.schedules.under_load.fault_guard import FaultGuard
from pytest_swarm.checks.release.schedules.under_load.timeline import state_at
from pytest_swarm.checks.release.schedules.under_load.trials import Trials
from pytest_swarm.checks.release.stages.swarm.containers import containers_of
from pytest_swarm.checks.release.stages.swarm.mixes import Mixes
from pytest_swarm.checks.schema.check import SchemaCheck
from pytest_swarm.cluster.local import Cluster
from pytest_swarm.load.sweep_channel import SweepFailed
from pytest_swarm.measure.service_load import ServiceLoad
from pytest_swarm.runtime import clock
from pytest_swarm.runtime.one_line import one_line
from pytest_swarm.stack.release import Release
from swarm_loadgen.masking import Mask
from swarm_loadgen.record import ClientRecord
from swarm_loadgen.user_file.accepted import route_of

_GONE = (HTTPStatus.NOT_FOUND, HTTPStatus.GONE)
_CHANCE_LOSSES = 3


class ReleaseSweeps:
    def __init__(
        self,
        cluster: Cluster,
        release: Release,
        load: ServiceLoad,
        files: LocustFiles,
        schema: SchemaCheck,
        tables: TableWatch | None,
    ) -> None:
        self.cluster = cluster
        self.release = release
        self.load = load
        self.files = files
        self._tables = TableGrowth(schema.row_counts)
        self._schema = schema
        self._brokers = brokers = Brokers(cluster, load.service.deployment.stack, tables)
        self.background = BackgroundWork(cluster, release, brokers, self._state_at, files.cause_jobs)
        self._restarts = AcceptedRestarts(release, load.config.budget.downtimes)
        workers = self.background.roles.workers
        self.logs = StackLogs(release, workers, self._state_at, self.background.last_jobs, self._restarts)
        self.trials = Trials(files, self.logs, self.background, self._has_load_failed)
        self.guard = FaultGuard(release, self.trials)
        self.mixes = Mixes(cluster, release, load.service, load.entrance, load.workload)
        self._written = self._container_files()
        self._stores = EmptiedStores(StoreReader(release, brokers.flushes).read)
        self.rows = self.trials.rows
        self.investigation = Investigation()
        self.with_schema = set(schema.schemas.before if schema.schemas else ())
        self.reached: list[State] = []
        self.limits: list[str] = []
        self.mixed: dict[State, MixedServices] = {}
        self._interruption: str | None = None
        self._new_swept = -math.inf
        self._earlier_operations = len(cluster.operations)
        self._states_ended = math.inf

    def control(self) -> None:
        """Sweep the old version. Raises SweepFailed if no task can show a fault."""
        load = self.load

        def records() -> list[ClientRecord]:
            return self.guard.undisturbed(load.generator.reader.records())

        def between_sweeps() -> None:
            if self.files.generated.routes:
                self._schema.expire_rows()  # a cached reading would lack the rows that those have written
            self._tables.begin()
            self._written.begin()

        with self.guard.sweeping(State.OLD), self.step(State.OLD.description):
            self.trials.control(records, between_sweeps, load.workload)
            self._tables.end(State.OLD)
            self._written.end()
            self._stores.after_sweep(State.OLD)
        if not self.trials.successful_tasks(State.OLD):
            files = self.files
            raise SweepFailed(files.why_not_judged(files.tasks[0]) if files.tasks else _own_loops(files))
        # With a database but no migration step, the application probably migrates as it starts.
        if self._tables.control and not self.release.migrations:
            try:
                self.mixes.start_spare(self.background.roles.workers)
            except sweep_errors():  # the mix reports it, if its own copy does not start either
                self.mixes.close()

    def sweep(self, state: State) -> None:
        self.reached.append(state)
        reached = max(self.cluster.operations[-1].finished, self._restarts.await_reconnects())
        with self.attempt(state), self.guard.sweeping(state) as recovered, self.step(state.description):
            emptied = list(self._stores.before_sweep(state))
            written = self._container_files()
            if state is State.NEW:
                self._tables.begin()
                written.begin()
            self.trials.sweep(state, max(reached, recovered))
            self.rows += emptied
            self._stores.after_sweep(state)
            if self.why_untested(state):
                return
            if state is State.ROLLED_BACK:
                self.trials.try_refusals_on_old(state)
            revisited = clock.now()
            self.trials.revisit(state)
            if state is State.NEW:
                self._new_swept = revisited
                self._find_lost_files(revisited)
                written.end()
                self.rows += self._unshared_folders(written)
                queues = self._brokers.tables.names
                self.rows += [row for row in self._tables.end(state) if row.subject.name not in queues]
            self.trials.crawl(state)

    def has_passed(self, state: State) -> bool:
        judgments = {cell.judgment for cell in self.trials.cells(state)}
        return judgments == {Judgment.PASSED} and not self.files.own_loops

    def failing_tasks(self) -> set[str]:
        """Return the Locust tasks that have failed while only the new version ran, in a sweep or in the load."""
        failed = [cell.subject for cell in self.trials.cells(State.NEW) if cell.judgment is Judgment.FAILED]
        tasks = {subject.task for subject in failed if subject.aspect in (Aspect.STATUS, Aspect.TASK)}
        lost = self._lost_beyond_budget(lambda record: self._state_at(record.scheduled) is State.NEW)
        for step in self.files.new_control.steps:
            if not lost.isdisjoint(map(route_of, step.records)):
                tasks.add(step.task)
        return tasks

    def end_states(self) -> None:
        """From now on, requests, logs and jobs belong to a step after the load, and not to a state of the stack."""
        self._states_ended = min(self._states_ended, clock.now())

    def close(self) -> None:
        self.background.close()
        self.mixes.close()

    def audit(self, limits: list[str], schema: SchemaAudit, cpu_samples: Sequence[CpuSample]) -> SweepAudit:
        """Complete the table, and judge it. `limits` say what else was planned, but not swept."""
        files = self.files
        last = self.reached[-1] if self.reached else State.UPDATE
        self.rows += self.logs.archived(SweepAttempt(last, math.inf))
        self.rows += self._observe_load()
        self.rows += map(row_of, schema.vanished_rows)
        self.rows += files.responses.rows(status_only=self.load.workload.status_only)
        self.background.accept_failures(self._restarts.explains_job)
        self.rows += self.background.rows(self.guard.disturbances)
        operations = self.cluster.operations[self._earlier_operations :]
        self.rows += self.guard.gaps(operations)
        self.rows += [gap(State.NEW, Subject(Aspect.SET_UP), limit) for limit in (*limits, *self._own_limits())]
        audit = audit_from(judge(self.rows), self.load.config.budget.limits, self.investigation)
        # The problem of stranded rows says more than that their table has stopped growing.
        stranded = {Subject(Aspect.TABLE, rows.table) for rows in schema.stranded_rows}
        audit = replace(audit, suspects=tuple(cell for cell in audit.suspects if cell.subject not in stranded))
        if operations and (shortage := describe_shortage(cpu_samples, [(operations[0].started, self._new_swept)])):
            audit = despite_shortage(audit, shortage)
        reached_limits = [*files.reached_limits, *self.logs.reached_limits, *self.background.reached_limits]
        return replace(
            audit,
            mixes=self.mixed,
            stalled_queues=tuple(self.background.queues.stalled.values()),
            new_queues=tuple(self.background.queues.unconsumed.values()),
            slower_routes=files.responses.slower(),
            fails_on_assets=self.load.workload.assets,
            early_failures=tuple(files.early_failures),
            limits=(*audit.limits, *self.limits, *dict.fromkeys(files.generated.notes)),
            generated_routes=tuple(route for route in files.generated.routes if route not in files.new_control.routes),
            reached_limits=tuple(dict.fromkeys(reached_limits)),
            jobs=self.background.audit(audit.cells),
            interruption=self._interruption or self.guard.doubt,
            seconds=round(self.trials.seconds, 3),
        )

    def _container_files(self) -> ContainerFiles:
        services = self.release.services
        return ContainerFiles({name: containers_of(self.cluster, [services[name].id]) for name in self.release.changes})

    def _unshared_folders(self, written: ContainerFiles) -> Iterator[Row]:
        for folder, service in written.folders_beyond(self._written).items():
            example = Example(self._redact(f"writes files in {folder}, which is in no volume"), version="new")
            yield failure(State.NEW, Subject(Aspect.FILE, service), UNSHARED, example, Weight.HINT)

    def _find_lost_files(self, revisited: float) -> None:
        """Confirm the failed URLs whose files were in an old container."""
        cells = self.trials.cells(State.NEW)
        crashing = {cell.subject.url for cell in cells if cell.judgment is Judgment.FAILED}
        refused = {number for number, row in self.trials.refusals.items() if row.example.status in _GONE}
        for number, (route, path) in self.files.urls.items():
            if number not in crashing | refused:
                continue
            if not (found := self._written.folder_of(path, self.logs.unmasked_since(revisited))):
                continue
            service, folder = found
            text = f"old {service} stored the files of {route} in {folder}, which is in no volume"
            example = Example(self._redact(text))
            self.rows.append(failure(State.NEW, Subject(Aspect.FILE, route), LOST, example, Weight.PROOF))
            if number in refused:
                self.trials.confirm_refusal(number)

    def _has_load_failed(self, since: float) -> bool:
        return bool(self._lost_beyond_budget(lambda record: record.scheduled >= since))

    def _lost_beyond_budget(self, is_selected: Callable[[ClientRecord], bool]) -> set[str]:
        """Return the routes that lost some of these requests, if those are more than the budget or chance allows."""
        records = self.guard.undisturbed(self.load.generator.reader.records())
        rows = observe_load(State.NEW, list(filter(is_selected, records)))
        losses = [row for row in rows if row.failures and self.files.new_control.lacks(row)]
        allowed = max(self.load.config.budget.with_loss_limit().get("lost", math.inf), _CHANCE_LOSSES)
        return {row.subject.name for row in losses} if sum(row.failures for row in losses) > allowed else set()

    def _observe_load(self) -> Iterator[Row]:
        early = {(early.route, early.status) for early in self.files.early_failures}
        by_state = defaultdict(list)
        records = self.guard.undisturbed(self.load.generator.reader.records())
        # The ledger judges the requests of a restart.
        for period in self._restarts.periods():
            records = [record for record in records if not period.overlaps(record.scheduled, record.finished)]
        for record in records:
            began = self._state_at(record.scheduled)
            ended = self._state_at(record.finished)
            # A request that overlaps a step belongs to it, even if it waited beyond its end.
            state = began if began is not State.OLD and not (ended and ended.is_step) else ended
            if state is not None and not (state.has_old_server and (route_of(record), record.status) in early):
                by_state[state].append(record)
        for state, records in by_state.items():
            self.files.responses.add(state, records)
            if state is not State.OLD:  # the control already has these rows
                yield from observe_load(state, records)

    def _state_at(self, moment: float) -> State | None:
        operations = self.cluster.operations[self._earlier_operations :]
        return state_at(moment, operations) if moment < self._states_ended else None

    def _own_limits(self) -> Iterator[str]:
        if self.files.own_loops:
            yield _own_loops(self.files)
        if self.files.lacks_accounts:
            yield "not every state was tested with new users, because the Locust file ran out of accounts"
        if routes := list(dict.fromkeys(row.subject.name for row in self.trials.refusals.values())):
            gone = (
                f"URLs of {format_paths(routes)} from before the release are gone, but the load may have deleted them"
            )
            folders = self._redact(format_paths(self._written.folders))
            yield f"{gone}; the update has also deleted files outside any volume, in {folders}" if folders else gone

    def _redact(self, text: str) -> str:
        return Mask.of(self.cluster.confidential).redact(text)

    @contextlib.contextmanager
    def step(self, where: str) -> Iterator[None]:
        progress = self.cluster.progress
        progress.detail(f"running each Locust task {where}")
        with self.trials.timed(), progress.durations.of(f"running each Locust task {where}"):
            yield

    @contextlib.contextmanager
    def attempt(self, *states: State) -> Iterator[None]:
        """Leave these states untested if the block fails."""
        try:
            yield
        except sweep_errors() as error:
            if isinstance(error, SweepFailed) and not isinstance(error, LIMIT_ERRORS):
                self._interruption = self._interruption or one_line(error)
            for state in states:
                self.leave_untested(state, self.reason_of(error))

    def reason_of(self, error: Exception) -> str:
        """Return why a step was left out. If one of our own limits is the reason, the run cannot pass."""
        if isinstance(error, LIMIT_ERRORS):
            self.files.reached_limits.append(one_line(error))
        return one_line(error)

    def leave_untested(self, state: State, reason: str) -> None:
        self.rows.append(gap(state, Subject(Aspect.STATE), reason))

    def why_untested(self, state: State) -> str | None:
        reasons = (row.example.text for row in self.rows if row.state is state and row.subject.aspect is Aspect.STATE)
        return next(reasons, None)


def _own_loops(files: LocustFiles) -> str:
    if not files.own_loops:
        return "the file defines no Locust task"
    return f"{format_paths(files.own_loops)} overrides User.run, so it has no Locust tasks to run one by one"
