"""Follows the first release under a load: sweeps each state that the stack passes, and after the load, the mixes."""

from __future__ import annotations

import contextlib
import functools
import math
from collections import defaultdict
from collections.abc import Iterator, Sequence
from http import HTTPStatus

from msgspec.structs import replace

from pytest_swarm.analysis.audits.rehearsal import RehearsalAudit
from pytest_swarm.analysis.audits.release.observations import (
    CANNOT_START,
    CRASHED,
    LOST,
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
from pytest_swarm.analysis.audits.release.sweeps import NOT_UPDATED, MixedServices, SweepAudit
from pytest_swarm.analysis.cpu_pressure import CpuSample, describe_shortage
from pytest_swarm.analysis.responses.changes import format_paths
from pytest_swarm.checks.schema.check import SchemaCheck
from pytest_swarm.checks.sweeps.accepted_restarts import AcceptedRestarts
from pytest_swarm.checks.sweeps.background import BackgroundWork
from pytest_swarm.checks.sweeps.call_graph import CallGraph
from pytest_swarm.checks.sweeps.container_files import ContainerFiles
from pytest_swarm.checks.sweeps.control import observe_load
from pytest_swarm.checks.sweeps.errors import sweep_errors
from pytest_swarm.checks.sweeps.fault_guard import FaultGuard
from pytest_swarm.checks.sweeps.files import LocustFiles
from pytest_swarm.checks.sweeps.jobs.brokers.watch import Brokers
from pytest_swarm.checks.sweeps.jobs.containers import containers_of
from pytest_swarm.checks.sweeps.judge import judge
from pytest_swarm.checks.sweeps.mixes import Mixes
from pytest_swarm.checks.sweeps.plan import Mix, plan_mixes, unmixed_pairs
from pytest_swarm.checks.sweeps.rehearsal.rehearser import Rehearser
from pytest_swarm.checks.sweeps.service_roles import observe_calls
from pytest_swarm.checks.sweeps.stack_logs import StackLogs, SweepAttempt
from pytest_swarm.checks.sweeps.tables import TableGrowth, row_of
from pytest_swarm.checks.sweeps.timeline import state_at
from pytest_swarm.checks.sweeps.trials import Setting, Trials
from pytest_swarm.checks.sweeps.views import audit_from, despite_shortage
from pytest_swarm.checks.sweeps.worker_copies import WorkerCopies
from pytest_swarm.checks.sweeps.worker_stops import stop_workers
from pytest_swarm.cluster.local import Cluster
from pytest_swarm.load.sweep_channel import SweepFailed
from pytest_swarm.measure.service_load import ServiceLoad
from pytest_swarm.runtime import clock
from pytest_swarm.runtime.one_line import one_line
from pytest_swarm.stack.client.versions import CopyFailed
from pytest_swarm.stack.release import Release
from swarm_loadgen.masking import Mask
from swarm_loadgen.record import ClientRecord
from swarm_loadgen.user_file.accepted import route_of

_GONE = (HTTPStatus.NOT_FOUND, HTTPStatus.GONE)
_CHANCE_LOSSES = 3


class ReleaseSweeps:
    def __init__(
        self, cluster: Cluster, release: Release, load: ServiceLoad, files: LocustFiles, schema: SchemaCheck
    ) -> None:
        self._cluster = cluster
        self._release = release
        self._load = load
        self._files = files
        self._tables = TableGrowth(schema.row_counts)
        self._brokers = brokers = Brokers(cluster, load.service.deployment.stack, schema.schemas)
        self._background = BackgroundWork(cluster, release, brokers, self._state_at)
        self._workers = self._background.roles.workers
        self._restarts = AcceptedRestarts(release, load.config.budget.downtimes)
        self._logs = StackLogs(release, self._workers, self._state_at, self._background.last_jobs, self._restarts)
        self._trials = Trials(files, self._logs, self._background, self._has_load_failed)
        self._guard = FaultGuard(release, self._trials)
        self._mixes = Mixes(cluster, release, load.service, load.entrance, load.workload)
        self._written = ContainerFiles(
            {name: containers_of(cluster, [release.services[name].id]) for name in release.changes}
        )
        self.rows = self._trials.rows
        self._reached: list[State] = []
        self._limits: list[str] = []
        self._mixed: dict[State, MixedServices] = {}
        self._interruption: str | None = None
        self._new_swept = -math.inf
        self._earlier_operations = len(cluster.operations)
        self._mixes_began = math.inf

    @functools.cached_property
    def _graph(self) -> CallGraph:
        return observe_calls(self._release)

    def control(self) -> None:
        """Sweep the old version. Raises SweepFailed if no task can show a fault."""
        load = self._load

        def records() -> list[ClientRecord]:
            return self._guard.undisturbed(load.generator.reader.records())

        def between_sweeps() -> None:
            self._tables.begin()
            self._written.begin()

        with self._guard.sweeping(State.OLD), self._step(State.OLD.description):
            self._trials.control(records, between_sweeps, status_only=load.workload.status_only)
            self._tables.end(State.OLD)
            self._written.end()
        if not self._trials.successful_tasks(State.OLD):
            files = self._files
            raise SweepFailed(files.why_not_judged(files.tasks[0]) if files.tasks else _own_loops(files))
        # With a database but no migration step, the application probably migrates as it starts.
        if self._tables.control and not self._release.migrations:
            try:
                self._mixes.start_spare(self._workers)
            except sweep_errors():  # the mix reports it, if its own copy does not start either
                self._mixes.close()

    def sweep(self, state: State) -> None:
        self._reached.append(state)
        reached = max(self._cluster.operations[-1].finished, self._restarts.await_reconnects())
        with self._attempt(state), self._guard.sweeping(state) as recovered, self._step(state.description):
            if state is State.NEW:
                self._tables.begin()
            self._trials.sweep(state, max(reached, recovered))
            if self._why_untested(state):
                return
            if state is State.ROLLED_BACK:
                self._trials.try_refusals_on_old(state)
            revisited = clock.now()
            self._trials.revisit(state)
            if state is State.NEW:
                self._new_swept = revisited
                self._find_lost_files(revisited)
                queues = self._brokers.tables.names
                self.rows += [row for row in self._tables.end(state) if row.subject.name not in queues]

    def has_passed(self, state: State) -> bool:
        judgments = {cell.judgment for cell in self._trials.cells(state)}
        return judgments == {Judgment.PASSED} and not self._files.own_loops

    def sweep_mixes(self) -> None:
        """Sweep the mixes of versions. The load's users are ending, so no copy changes what they see."""
        if State.NEW not in self._reached:
            if self._release.changes or self._release.added:
                self._leave_untested(State.NEW, NOT_UPDATED)
            return
        with contextlib.closing(self._mixes), self._step("in mixes of old and new services"):
            planned = []
            has_workers = not self._workers.isdisjoint(self._release.changes)
            with self._attempt(*([State.OLD_WORKERS] if has_workers else []), State.OLD_WEB):
                planned = self._prepare(self._mixes)
            for mix in planned:
                with self._attempt(mix.state), self._guard.sweeping(mix.state):
                    self._sweep_mix(mix)

    def stop_workers(self, obstacle: str | None) -> None:
        """Stop a copy of each new worker during a job, unless there is an `obstacle`, and complete the ledger."""
        release = self._release
        background = self._background
        names = []
        for name in background.active_workers():
            if name in release.services and (name in release.changes or name in release.added):
                if reason := obstacle or self._obstacle_to_stop(name):
                    background.stops[name] = reason
                else:
                    names.append(name)
        if names:
            self._cluster.progress(f"stopping {format_paths(names)} during a job")
            try:
                with self._trials.timed(), self._cluster.progress.durations.of("stopping workers during a job"):
                    self._files.wait_for_users()
                    self._guard.await_recovery()
                    self._mixes_began = min(self._mixes_began, clock.now())
                    stop_workers(self._cluster, release, names, self._files, background)
            except sweep_errors() as error:
                background.stops |= {name: one_line(error) for name in names if name not in background.stops}
        background.jobs.refresh()

    def rehearse(self, obstacle: str | None) -> RehearsalAudit | None:
        """Rehearse the next release, unless there is an `obstacle`. Return None if no service needs that."""
        if State.NEW not in self._reached:
            return None
        try:
            self._files.wait_for_users()
            self._mixes_began = min(self._mixes_began, clock.now())
            rehearser = Rehearser(self._cluster, self._release, self._load, self._files, self._graph)
            obstacle = obstacle or self._obstacle_to_rehearsal()
            if rehearser.servers and not obstacle:
                self._cluster.progress("rehearsing the next release")
                with self._cluster.progress.durations.of("rehearsing the next release"):
                    self._guard.await_recovery()
                    rehearser.run(is_rolled_back=self._reached[-1] is State.ROLLED_BACK)
        except sweep_errors() as error:
            reason = f"the next release was not rehearsed: {one_line(error)}"
            self.rows.append(gap(State.NEW, Subject(Aspect.STOP), reason))
            return None
        return RehearsalAudit(services=tuple(rehearser.results(obstacle))) if rehearser.servers else None

    def close(self) -> None:
        self._background.close()
        self._mixes.close()

    def audit(self, limits: list[str], schema: SchemaAudit, cpu_samples: Sequence[CpuSample]) -> SweepAudit:
        """Complete the table, and judge it. `limits` say what else was planned, but not swept."""
        files = self._files
        last = self._reached[-1] if self._reached else State.UPDATE
        self.rows += self._logs.archived(SweepAttempt(last, math.inf))
        self.rows += self._observe_load()
        self.rows += map(row_of, schema.vanished_rows)
        self.rows += files.responses.rows(status_only=self._load.workload.status_only)
        self._background.accept_failures(self._restarts.explains_job)
        self.rows += self._background.rows(self._guard.disturbances)
        operations = self._cluster.operations[self._earlier_operations :]
        self.rows += self._guard.gaps(operations)
        self.rows += [gap(State.NEW, Subject(Aspect.SET_UP), limit) for limit in (*limits, *self._own_limits())]
        audit = audit_from(judge(self.rows), self._load.config.budget.limits)
        # The warning of stranded rows says more than that their table has stopped growing.
        stranded = {Subject(Aspect.TABLE, rows.table) for rows in schema.stranded_rows}
        audit = replace(audit, suspects=tuple(cell for cell in audit.suspects if cell.subject not in stranded))
        if operations and (shortage := describe_shortage(cpu_samples, [(operations[0].started, self._new_swept)])):
            audit = despite_shortage(audit, shortage)
        return replace(
            audit,
            mixes=self._mixed,
            stalled_queues=tuple(self._background.queues.stalled.values()),
            new_queues=tuple(self._background.queues.unconsumed.values()),
            slower_routes=files.responses.slower(),
            fails_on_assets=self._load.workload.assets,
            early_failures=tuple(files.early_failures),
            limits=(*audit.limits, *self._limits),
            jobs=self._background.audit(audit.cells),
            interruption=self._interruption or self._guard.doubt,
            seconds=round(self._trials.seconds, 3),
        )

    def _obstacle_to_copies(self, state: State = State.NEW) -> str | None:
        if removed := [added for added in self._release.added if added not in self._release.services]:
            return f"the rollback has removed {format_paths(removed)}"
        return self._why_untested(state)

    def _obstacle_to_rehearsal(self) -> str | None:
        cells = self._trials.cells(State.NEW)
        if any(cell.judgment is Judgment.FAILED and cell.subject.aspect is Aspect.STATUS for cell in cells):
            return "requests already fail on the new version"
        return self._obstacle_to_copies()

    def _obstacle_to_stop(self, name: str) -> str | None:
        if obstacle := self._obstacle_to_copies():
            return obstacle
        if name in self._background.roles.both:
            return "it also serves requests, so its tasks cannot be paused"
        if not any(each.service == name and each.version != "old" for each in self._background.jobs.deliveries):
            return "its new version took no job"
        return None

    def _sweep_mix(self, mix: Mix) -> None:
        mixes = self._mixes
        workers = WorkerCopies(self._cluster, self._release, self._background.jobs, mixes.worker_specs(mix))

        def check_copies() -> None:
            workers.check()
            mixes.check(mix)

        has_started = False
        self._logs.begin_mix()
        try:
            with mixes.running(mix) as target, workers.running():
                has_started = True
                setting = Setting(target, mix.has_overlap, workers.release_locks, check_copies)
                self._trials.sweep(mix.state, clock.now(), setting)
                if mix.state is State.OLD_WEB:
                    self._trials.try_refusals_on_old(mix.state, target)
        except CopyFailed as error:
            self._on_exit(mix, error, has_started=has_started)
        for earlier in workers.consumers:
            if earlier.problem:
                reason = (
                    f"some jobs may not have run {mix.state.description}: {earlier.service} could not be kept from "
                    f"delivering them to the paused workers ({earlier.problem})"
                )
                self.rows.append(gap(mix.state, Subject(Aspect.QUEUE, earlier.service), reason))

    def _on_exit(self, mix: Mix, error: CopyFailed, *, has_started: bool) -> None:
        """Record the exit of a copied version as a result. Raises the error if it is a failure of the set-up."""
        copied = {self._release.services[name].name: name for name in (*mix.servers, *mix.workers)}
        name = copied.get(error.crashed)
        is_old = self._reached[-1] is not State.ROLLED_BACK
        if name is None or not (has_started or is_old):
            raise error
        is_worker = name in mix.workers
        subject = Subject(Aspect.EXIT, name, is_worker=is_worker, lacks_overlap=not (mix.has_overlap or is_worker))
        if has_started:
            example = Example(f"crashed: {error}", version="old" if is_old else "new")
            self.rows.append(failure(mix.state, subject, CRASHED, example, Weight.PROOF))
            return
        example = Example(f"cannot start after the release: {error}", version="old")
        self.rows.append(failure(State.ROLLBACK, subject, CANNOT_START, example, Weight.HINT))
        if self._mixes.use_spare(mix):
            self._sweep_mix(mix)
        else:
            self._leave_untested(mix.state, f"the old version of {name} did not start")

    def _find_lost_files(self, revisited: float) -> None:
        """Confirm the failed URLs whose files were in an old container."""
        cells = self._trials.cells(State.NEW)
        crashing = {cell.subject.url for cell in cells if cell.judgment is Judgment.FAILED}
        refused = {number for number, row in self._trials.refusals.items() if row.example.status in _GONE}
        for number, (route, path) in self._files.urls.items():
            if number not in crashing | refused:
                continue
            if not (found := self._written.folder_of(path, self._logs.unmasked_since(revisited))):
                continue
            service, folder = found
            text = f"old {service} stored the files of {route} in {folder}, which is in no volume"
            example = Example(self._redact(text))
            self.rows.append(failure(State.NEW, Subject(Aspect.FILE, route), LOST, example, Weight.PROOF))
            if number in refused:
                self._trials.confirm_refusal(number)

    def _has_load_failed(self, since: float) -> bool:
        """Whether the load has lost more requests since then than its budget allows, and than chance explains."""
        records = self._guard.undisturbed(self._load.generator.reader.records())
        rows = observe_load(State.NEW, [record for record in records if record.scheduled >= since])
        lost = sum(row.failures for row in rows if self._files.new_control.lacks(row))
        return lost > max(self._load.config.budget.limits.get("lost", math.inf), _CHANCE_LOSSES)

    def _observe_load(self) -> Iterator[Row]:
        early = {(early.route, early.status) for early in self._files.early_failures}
        by_state = defaultdict(list)
        records = self._guard.undisturbed(self._load.generator.reader.records())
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
            self._files.responses.add(state, records)
            if state is not State.OLD:  # the control already has these rows
                yield from observe_load(state, records)

    def _state_at(self, moment: float) -> State | None:
        operations = self._cluster.operations[self._earlier_operations :]
        return state_at(moment, operations) if moment < self._mixes_began else None

    def _own_limits(self) -> Iterator[str]:
        if self._files.own_loops:
            yield _own_loops(self._files)
        if self._files.lacks_accounts:
            yield "not every state was tested with new users, because the Locust file ran out of accounts"
        if routes := list(dict.fromkeys(row.subject.name for row in self._trials.refusals.values())):
            gone = (
                f"URLs of {format_paths(routes)} from before the release are gone, but the load may have deleted them"
            )
            folders = self._redact(format_paths(self._written.folders))
            yield f"{gone}; the update has also deleted files outside any volume, in {folders}" if folders else gone

    def _redact(self, text: str) -> str:
        return Mask.of(self._cluster.confidential).redact(text)

    def _prepare(self, mixes: Mixes) -> list[Mix]:
        """Start the first copies, and repeat the control meanwhile."""
        release = self._release
        live = self._reached[-1]
        is_rolled_back = live is State.ROLLED_BACK
        tiers = mixes.find_tiers(self._workers, self._graph, is_rolled_back=is_rolled_back, is_held=release.is_held)
        if mixes.left_out:
            reason = "a data store is not copied, nor a server that the requests do not reach"
            self._limits.append(f"the versions of {format_paths(mixes.left_out)} were not mixed: {reason}")
        for caller, callee in unmixed_pairs(tiers):
            reason = f"{caller} calls {callee}, but their versions were not mixed in both directions"
            self.rows.append(gap(State.NEW, Subject(Aspect.MIX, f"{caller} and {callee}"), reason))
        planned = plan_mixes(tiers, is_rolled_back=is_rolled_back, needs_old_web=bool(self._trials.refusals))
        self._mixed = {mix.state: mix.services for mix in planned}
        if not planned:
            return []
        if obstacle := self._obstacle_to_copies(live):
            raise CopyFailed(obstacle)
        self._cluster.progress("mixing old and new services")
        self._files.wait_for_users()
        with self._guard.sweeping(State.AFTER_LOAD):
            for mix in planned[:2]:
                mixes.start_servers(mix)
            self._trials.control_again(live)
        self._mixes_began = clock.now()
        return planned

    @contextlib.contextmanager
    def _step(self, where: str) -> Iterator[None]:
        progress = self._cluster.progress
        progress.detail(f"running each Locust task {where}")
        with self._trials.timed(), progress.durations.of(f"running each Locust task {where}"):
            yield

    @contextlib.contextmanager
    def _attempt(self, *states: State) -> Iterator[None]:
        """Leave these states untested if the block fails."""
        try:
            yield
        except sweep_errors() as error:
            if isinstance(error, SweepFailed):
                self._interruption = self._interruption or one_line(error)
            for state in states:
                self._leave_untested(state, one_line(error))

    def _leave_untested(self, state: State, reason: str) -> None:
        self.rows.append(gap(state, Subject(Aspect.STATE), reason))

    def _why_untested(self, state: State) -> str | None:
        reasons = (row.example.text for row in self.rows if row.state is state and row.subject.aspect is Aspect.STATE)
        return next(reasons, None)


def _own_loops(files: LocustFiles) -> str:
    if not files.own_loops:
        return "the file defines no Locust task"
    return f"{format_paths(files.own_loops)} overrides User.run, so it has no Locust tasks to run one by one"
