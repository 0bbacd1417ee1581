"""Follows the first release under a load: sweeps each state that the stack passes, and after the load, the mixes."""

from __future__ import annotations

import contextlib
import dataclasses
import math
from collections.abc import Iterator
from typing import cast

from pytest_swarm.analysis.audits.release.states import State
from pytest_swarm.analysis.audits.release.sweeps import SweepAudit
from pytest_swarm.analysis.responses.changes import format_paths
from pytest_swarm.cluster.local import Cluster
from pytest_swarm.cluster.services.service_spec import NAMESPACE_LABEL
from pytest_swarm.cluster.services.submission import api_errors
from pytest_swarm.load.launcher import has_local_network
from pytest_swarm.load.old_file import OldFile, old_project
from pytest_swarm.load.sweep_channel import SweepFailed
from pytest_swarm.load.user_file import UserFileGenerator
from pytest_swarm.measure.service_load import ServiceLoad
from pytest_swarm.measure.stack_watch import SchemaWatch
from pytest_swarm.runtime import clock
from pytest_swarm.runtime.one_line import one_line
from pytest_swarm.runtime.waiting import DeadlineExceeded
from pytest_swarm.stack.client.versions import CopyFailed
from pytest_swarm.stack.queues.rabbitmq_consumers import EarlierConsumers
from pytest_swarm.stack.queues.watch import Brokers
from pytest_swarm.stack.release import Release
from pytest_swarm.stack.sweeps.background import BackgroundWork
from pytest_swarm.stack.sweeps.files import LocustFiles
from pytest_swarm.stack.sweeps.mixes import Mixes, listens
from pytest_swarm.stack.sweeps.plan import Mix, plan_mixes
from pytest_swarm.stack.sweeps.stack_logs import Span, StackLogs
from pytest_swarm.stack.sweeps.tables import TableGrowth
from pytest_swarm.stack.sweeps.tally import service_error
from pytest_swarm.stack.sweeps.trials import Setting, Trials
from pytest_swarm.stack.sweeps.workers import WorkerContainer, containers_of


def _failures() -> tuple[type[Exception], ...]:
    """Return what may end a sweep. The release and its load go on."""
    return api_errors(SweepFailed, CopyFailed, DeadlineExceeded, RuntimeError)


class LoadSweeps:
    """The sweeps of one load with a Locust file. The caller closes it."""

    def __init__(self, load: ServiceLoad, schemas: SchemaWatch | None) -> None:
        self._load = load
        self._schemas = schemas
        self._is_wanted = load.workload.sweep and bool(load.config.budget.limits)
        self._old_file: OldFile | None = None
        self._limits: list[str] = []
        self._release: Release | None = None
        self._sweeps: _ReleaseSweeps | None = None
        self._not_swept = ""

    def prepare(self) -> None:
        """Start the old version's Locust file before the load, because its listeners may reset the application."""
        load = self._load
        old_tree = load.swarm.old_trees.get(load.service.deployment.labels.get(NAMESPACE_LABEL, ""))
        if not (self._is_wanted and old_tree and has_local_network(load.swarm)):
            return
        if (project := old_project(load.workload, old_tree)) is None:
            return
        proxied = load.service.published_ports if load.is_proxied else []
        self._old_file = OldFile(load.swarm, f"{load.config.name}-old", project, load.workload, load.entrance, proxied)
        try:
            self._old_file.start()
        except _failures() as error:
            self._limits.append(f"the old version's Locust file did not run, so old clients were not tested: {error}")
            self.close()

    def sweep(self, release: Release, state: State) -> None:
        """Sweep the state that the stack has just reached."""
        if not self._is_wanted:
            return
        if self._release is None:
            self._release = release
            self._begin(release)
        if release is not self._release:
            self._limits.append("only the first release of the load was swept")
        elif self._sweeps is not None and state is not State.OLD:
            with self._generator.outside_duration():
                self._sweeps.sweep(state)

    def has_passed(self, state: State) -> bool:
        """Whether every task has succeeded in this state. A limit means that a file or a release was not swept."""
        return self._sweeps is not None and not self._limits and self._sweeps.has_passed(state)

    def after_users(self) -> None:
        if self._sweeps is not None:
            self._sweeps.sweep_mixes()

    def audit(self) -> SweepAudit | None:
        """Call this when the logs have been read for the last time."""
        if self._sweeps is not None:
            return self._sweeps.audit(list(dict.fromkeys(self._limits)))
        if self._not_swept:
            return SweepAudit(not_swept=self._not_swept)
        if self._load.workload.assets:
            return SweepAudit(not_swept="their assets are tested only in the release of a stack, under a loss budget")
        return None

    def close(self) -> None:
        old_file = self._old_file
        self._old_file = None
        if old_file is not None:
            old_file.stop()

    @property
    def _generator(self) -> UserFileGenerator:
        return cast(UserFileGenerator, self._load.generator)

    def _begin(self, release: Release) -> None:
        swarm = self._load.swarm
        if not has_local_network(swarm):
            self._not_swept = "that is done only on a disposable cluster"
            return
        old = self._old_file.channel if self._old_file else None
        files = LocustFiles(self._generator.sweeps, old, swarm.confidential)
        try:
            with self._generator.outside_duration():
                sweeps = _ReleaseSweeps(swarm, release, self._load, files, TableGrowth(self._schemas))
                sweeps.control()
        except _failures() as error:
            self._not_swept = one_line(error)
            return
        self._sweeps = sweeps


class _ReleaseSweeps:
    def __init__(
        self, cluster: Cluster, release: Release, load: ServiceLoad, files: LocustFiles, tables: TableGrowth
    ) -> None:
        self._cluster = cluster
        self._release = release
        self._load = load
        self._files = files
        self._tables = tables
        self._workers = {name for name, service in release.services.items() if not listens(cluster, service)}
        self._logs = StackLogs(release)
        self._brokers = Brokers(cluster, load.service.deployment.labels.get(NAMESPACE_LABEL, ""))
        self._background = BackgroundWork(self._brokers, self._worker_containers)
        self._trials = Trials(files, self._logs, self._background, self._workers)
        self._reached: list[State] = []
        self._untested: dict[State, str] = {}
        self._limits: list[str] = []
        self._under_load = Span(math.inf)

    def control(self) -> None:
        """Raises SweepFailed if no task can show a fault."""
        load = self._load
        with self._step(State.OLD.description):
            status_only = load.workload.status_only
            self._trials.control(load.generator.reader.records(), self._tables.begin, status_only=status_only)
            self._tables.end(State.OLD)
        self._under_load = Span(clock.now())
        if not self._trials.tally.passed[State.OLD]:
            files = self._files
            raise SweepFailed(files.why_not_judged(files.tasks[0]) if files.tasks else _own_loops(files))

    def sweep(self, state: State) -> None:
        self._reached.append(state)
        since = self._cluster.operations[-1].finished
        with self._attempt(state), self._step(state.description):
            if state is State.NEW:
                added = self._release.added
                self._workers.update(name for name in added if not listens(self._cluster, self._release.services[name]))
                self._tables.begin()
            self._trials.sweep(state, since)
            self._trials.revisit(state)
            # A version that served no task says nothing about its tables.
            if state is State.NEW and self._trials.tally.passed[state]:
                self._tables.end(state)

    def has_passed(self, state: State) -> bool:
        files = self._files
        tasks = [task for task in files.tasks if files.applies(task, state)]
        return not files.own_loops and self._trials.tally.has_passed(state, tasks)

    def sweep_mixes(self) -> None:
        """The load's users are ending, so no copy changes what they see."""
        self._under_load = dataclasses.replace(self._under_load, until=clock.now())
        if State.NEW not in self._reached:
            if self._release.changes or self._release.added:
                self._untested[State.NEW] = "the update did not complete"
            return
        load = self._load
        mixes = Mixes(self._cluster, self._release, load.service, load.entrance, load.workload)
        with contextlib.closing(mixes), self._step("in mixes of old and new services"):
            try:
                planned = self._prepare(mixes)
            except _failures() as error:
                if self._workers.intersection(self._release.changes):
                    self._untested[State.OLD_WORKERS] = one_line(error)
                self._untested[State.OLD_WEB] = one_line(error)
                return
            for mix in planned:
                consumers = list(map(EarlierConsumers, self._brokers.pushing.values()))
                with self._attempt(mix.state), mixes.running(mix, consumers) as target:
                    self._trials.sweep(mix.state, clock.now(), Setting(target, mix.has_overlap, mixes.release_locks))
                    if mix.state is State.OLD_WEB and self._trials.refused_urls:
                        self._trials.revisit(mix.state, target)
                self._limits += [
                    f"some jobs may not have run {mix.state.description}: {earlier.service} could not be kept from "
                    f"delivering them to the paused workers ({earlier.problem})"
                    for earlier in consumers
                    if earlier.problem
                ]

    def audit(self, limits: list[str]) -> SweepAudit:
        files = self._files
        trials = self._trials
        tally = trials.tally
        others = self._logs.while_running(self._under_load, trials.revisit_spans)
        return SweepAudit(
            states=tuple(state for state in State if state in tally.passed),
            untested=self._untested,
            tasks=tally.rows(files.tasks, files.applies, files.why_not_judged),
            problems=tally.problems(self._workers),
            without_overlap=tally.without_overlap(),
            other_errors=tuple(service_error(error) for key, error in others.items() if not tally.knows(key)),
            stalled_queues=tuple(self._background.stalled.values()),
            new_queues=tuple(self._background.unconsumed.values()),
            still_tables=self._tables.stopped,
            slower_routes=files.latencies.slower(),
            missing_assets=tuple(trials.missing_assets.values()),
            fails_on_assets=self._load.workload.assets,
            early_failures=tuple(files.early_failures),
            limits=(*limits, *self._own_limits()),
            seconds=round(trials.seconds, 3),
        )

    def _own_limits(self) -> Iterator[str]:
        if self._files.own_loops:
            yield _own_loops(self._files)
        if self._files.lacks_accounts:
            yield "not every state was tested with new users, because the Locust file ran out of accounts"
        if routes := list(dict.fromkeys(failures[0].route for _, failures in self._trials.refused_urls.values())):
            yield f"URLs of {format_paths(routes)} from before the release are gone, but a task may have deleted them"
        yield from self._limits
        yield from self._background.limits
        yield from (f"the log of {name} was not judged whole: {why}" for name, why in self._logs.unread.items())

    def _prepare(self, mixes: Mixes) -> list[Mix]:
        """Start the first copies, and repeat the control meanwhile."""
        release = self._release
        live = self._reached[-1]
        is_rolled_back = live is State.ROLLED_BACK
        tiers = mixes.find_tiers(is_rolled_back=is_rolled_back, is_held=release.is_held)
        if mixes.left_out:
            self._limits.append(f"only HTTP servers and workers were mixed, not {format_paths(mixes.left_out)}")
        planned = plan_mixes(tiers, is_rolled_back=is_rolled_back, needs_old_web=bool(self._trials.refused_urls))
        if not planned:
            return []
        if is_rolled_back and release.added:
            raise CopyFailed(f"the rollback has removed {format_paths(list(release.added))}")
        if live in self._untested:
            raise CopyFailed(self._untested[live])
        self._cluster.progress("mixing old and new services")
        self._files.wait_for_users()
        for mix in planned[:2]:
            mixes.start_servers(mix)
        self._trials.control_again(live)
        return planned

    def _worker_containers(self) -> list[WorkerContainer]:
        services = self._release.services
        return containers_of(self._cluster, [services[name].id for name in self._workers if name in services])

    @contextlib.contextmanager
    def _step(self, where: str) -> Iterator[None]:
        progress = self._cluster.progress
        progress.detail(f"sweeping the tasks {where}")
        with self._trials.timed(), progress.durations.of(f"sweeping the tasks {where}"):
            yield

    @contextlib.contextmanager
    def _attempt(self, state: State) -> Iterator[None]:
        try:
            yield
        except _failures() as error:
            self._untested[state] = one_line(error)
            self._trials.tally.passed.pop(state, None)


def _own_loops(files: LocustFiles) -> str:
    if not files.own_loops:
        return "the Locust file has no tasks"
    return f"{format_paths(files.own_loops)} overrides User.run, so it has no tasks to sweep"
