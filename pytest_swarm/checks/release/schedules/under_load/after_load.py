"""The steps after the load: the mixes of versions, the stop of each worker, the rehearsal, and the experiments."""

from __future__ import annotations

import contextlib
import functools
from collections import Counter
from collections.abc import Callable, Iterator, Sequence

from pytest_swarm.analysis.audits.rehearsal import RehearsalAudit
from pytest_swarm.analysis.audits.release.changed_code import ChangedCodeAudit
from pytest_swarm.analysis.audits.release.experiments import Investigation
from pytest_swarm.analysis.audits.release.observations import (
    CANNOT_START,
    CRASHED,
    NOT_UPDATED,
    Aspect,
    Cell,
    Example,
    Subject,
    Weight,
    failure,
    gap,
)
from pytest_swarm.analysis.audits.release.states import State
from pytest_swarm.analysis.responses.changes import format_paths
from pytest_swarm.checks.release.errors import sweep_errors
from pytest_swarm.checks.release.judging.controls import of_mixes_only, recurs
from pytest_swarm.checks.release.judging.experiment_decisions import Question
from pytest_swarm.checks.release.judging.judge import judge
from pytest_swarm.checks.release.judging.reasons import open_questions
from pytest_swarm.checks.release.observers.service_roles import observe_calls
from pytest_swarm.checks.release.schedules.under_load.sweeps import ReleaseSweeps
from pytest_swarm.checks.release.schedules.under_load.trials import Setting
from pytest_swarm.checks.release.stages.swarm.call_graph import CallGraph
from pytest_swarm.checks.release.stages.swarm.parts import find_parts
from pytest_swarm.checks.release.stages.swarm.plan import Mix, Tiers, plan_mixes, unmixed_pairs
from pytest_swarm.checks.release.stages.swarm.private_stack import PrivateStack
from pytest_swarm.checks.release.stages.swarm.worker_copies import WorkerCopies
from pytest_swarm.checks.release.steps.changed_code.tracer import Tracer
from pytest_swarm.checks.release.steps.experiments.investigator import Investigator
from pytest_swarm.checks.release.steps.rehearsal.rehearser import Rehearser
from pytest_swarm.checks.release.steps.worker_stops import stop_workers
from pytest_swarm.cluster.services.service_spec import Spec
from pytest_swarm.measure.observers.task_spans import name_in_stack
from pytest_swarm.runtime import clock
from pytest_swarm.runtime.one_line import one_line
from pytest_swarm.stack.client.versions import CopyFailed
from pytest_swarm.stack.copies import SwarmCopy, await_removed_copies
from swarm_loadgen.user_file.accepted import route_of

_CONTROL_SWEEPS = 3


class AfterLoad:
    """Runs these steps with private copies of the services, and adds their rows to the sweeps of the release."""

    def __init__(self, sweeps: ReleaseSweeps) -> None:
        self._sweeps = sweeps
        self._cluster = sweeps.cluster
        self._release = sweeps.release
        self._files = sweeps.files
        self._background = sweeps.background
        self._trials = sweeps.trials
        self._guard = sweeps.guard
        self._mixes = sweeps.mixes
        self._unstarted: dict[tuple[str, ...], Subject] = {}
        """The service that keeps the copy of these servers from running."""
        self._unswept: dict[State, Subject] = {}
        self._failed_starts: dict[Subject, Mix] = {}
        self._tiers = Tiers()

    @functools.cached_property
    def _graph(self) -> CallGraph:
        return observe_calls(self._release)

    def sweep_mixes(self) -> None:
        """Sweep the mixes of versions. The load's users are ending, so no copy changes what they see."""
        if State.NEW not in self._sweeps.reached:
            if self._release.changes or self._release.added:
                self._sweeps.leave_untested(State.NEW, NOT_UPDATED)
            return
        with contextlib.closing(self._mixes), self._sweeps.step("in mixes of old and new services"):
            planned = []
            has_workers = not self._background.roles.workers.isdisjoint(self._release.changes)
            with self._sweeps.attempt(*([State.OLD_WORKERS] if has_workers else []), State.OLD_WEB):
                planned = self._prepare()
            for position, mix in enumerate(planned, 1):
                with self._sweeps.attempt(mix.state), self._guard.sweeping(mix.state):
                    self._sweep_mix(mix, keeps_copy=any(later.servers == mix.servers for later in planned[position:]))
            for subject, mix in self._failed_starts.items():
                reason = f"the old version of {subject.name} did not start"
                with self._sweeps.attempt(State.ROLLBACK):
                    if self._starts_again(subject, mix):
                        reason = f"the old version of {subject.name} started only later, without other copies"
                states = [state for state, cause in self._unswept.items() if cause == subject]
                self._sweeps.rows += [gap(state, Subject(Aspect.STATE, subject.name), reason) for state in states]
            failed = of_mixes_only(judge(self._sweeps.rows))
            for state in (State.OLD_COPIES, State.NEW_COPIES):
                if failed:
                    with self._sweeps.attempt(state), self._guard.sweeping(state):
                        failed = self._control(state, failed, planned)

    @contextlib.contextmanager
    def tracing(self) -> Iterator[Callable[[], ChangedCodeAudit | None]]:
        """Yield a function that finds out which changed code runs. Its copies start meanwhile."""
        if self._release.names is None:  # only a git ref shows what has changed
            yield lambda: None
            return
        sweeps = self._sweeps
        obstacle = self._obstacle_to_copies()
        # A further sweep would only delay the failure, and change the data that the experiments need.
        if sweeps.failing_tasks():
            obstacle = obstacle or "requests fail on the new version"
        with contextlib.closing(Tracer(sweeps)) as tracer:
            tracer.prepare(lambda: self._graph, obstacle)
            yield tracer.run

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
                    self._sweeps.end_states()
                    stop_workers(self._cluster, release, names, self._files, background)
            except sweep_errors() as error:
                background.stops |= {
                    name: self._sweeps.reason_of(error) for name in names if name not in background.stops
                }
        if background.effects.known:
            with self._sweeps.attempt(), self._cluster.progress.durations.of("waiting for the last jobs"):
                self._files.wait_for_users()
                self._sweeps.end_states()
                background.conclude(is_disturbed=bool(self._guard.disturbances(0.0, clock.now())))
        background.jobs.refresh()

    def rehearse(self, obstacle: str | None) -> RehearsalAudit | None:
        """Rehearse the next release, unless there is an `obstacle`. Return None if no service needs that."""
        if State.NEW not in self._sweeps.reached:
            return None
        try:
            self._files.wait_for_users()
            self._sweeps.end_states()
            failing = self._sweeps.failing_tasks()
            rehearser = Rehearser(self._cluster, self._release, self._sweeps.load, self._files, self._graph, failing)
            obstacle = obstacle or self._obstacle_to_copies()
            if not rehearser.tasks:
                obstacle = obstacle or "every Locust task already fails on the new version"
            if rehearser.servers and not obstacle:
                self._cluster.progress("rehearsing the next release")
                with self._cluster.progress.durations.of("rehearsing the next release"):
                    self._guard.await_recovery()
                    rehearser.run(is_rolled_back=self._sweeps.reached[-1] is State.ROLLED_BACK)
        except sweep_errors() as error:
            reason = f"the next release was not rehearsed: {self._sweeps.reason_of(error)}"
            self._sweeps.rows.append(gap(State.NEW, Subject(Aspect.STOP), reason))
            return None
        return RehearsalAudit(services=tuple(rehearser.results(obstacle))) if rehearser.servers else None

    def investigate(self) -> None:
        """Find out what the failures on the new version depend on. Nothing that follows is judged."""
        sweeps = self._sweeps
        cells = judge(sweeps.rows)
        questions = open_questions(cells, {each.location or each.route for each in self._files.early_failures})
        if not questions:
            return
        if obstacle := self._obstacle_to_copies():
            sweeps.investigation = Investigation(interruption=f"no experiment ran, because {obstacle}")
            return
        failing = [cell.subject for cell in cells if cell.state is State.NEW and cell.failures]
        self._cluster.progress("finding the cause by experiment")
        try:
            with self._cluster.progress.durations.of("finding the cause by experiment"):
                self._files.wait_for_users()
                self._guard.await_recovery()
                sweeps.end_states()
                entrance = name_in_stack(sweeps.load.entrance)
                workers = self._background.active_workers()
                stack = find_parts(self._release, self._graph, entrance, workers, sweeps.with_schema)
                private_stack = functools.partial(PrivateStack, self._cluster, self._release, sweeps.load, stack)
                is_rolled_back = sweeps.reached[-1] is State.ROLLED_BACK
                investigator = Investigator(
                    self._files,
                    private_stack,
                    failing,
                    is_rolled_back=is_rolled_back,
                    runs=self._runs_so_far(questions),
                    exceptions_since=sweeps.logs.exceptions_since,
                )
                sweeps.investigation = investigator.investigate(questions, tuple(stack.sources))
        except sweep_errors() as error:
            sweeps.investigation = Investigation(interruption=f"no experiment ran: {one_line(error)}")

    def _runs_so_far(self, questions: Sequence[Question]) -> int:
        """Return how often the stack has had its most frequent request that writes, or that a failing task sends."""
        counts = Counter(map(route_of, self._sweeps.load.generator.reader.records()))
        swept = [row for row in self._sweeps.rows if row.subject.aspect is Aspect.STATUS and row.subject.task]
        counts.update(row.subject.name for row in swept if row.attempts)
        own = {row.subject.name for row in swept if any(row.subject.task in each.tasks for each in questions)}
        return max((counts[route] for route in counts if route in own or not route.startswith("GET ")), default=1)

    def _obstacle_to_copies(self, state: State = State.NEW) -> str | None:
        if removed := [added for added in self._release.added if added not in self._release.services]:
            return f"the rollback has removed {format_paths(removed)}"
        return self._sweeps.why_untested(state)

    def _obstacle_to_stop(self, name: str) -> str | None:
        if obstacle := self._obstacle_to_copies():
            return obstacle
        if name in self._background.roles.both:
            return "it also serves requests, so its tasks cannot be paused"
        has_jobs = any(each.service == name and each.version != "old" for each in self._background.jobs.deliveries)
        if not (has_jobs or name in self._background.counted_by_effects):
            return "its new version took no job"
        return None

    def _sweep_mix(self, mix: Mix, *, keeps_copy: bool) -> None:
        mixes = self._mixes
        if mix.state.is_span and not self._trials.tasks_to_span():
            return
        if subject := self._unstarted.get(mix.servers):
            self._unswept[mix.state] = subject
            return
        workers = WorkerCopies(self._cluster, self._release, self._background.jobs, mixes.worker_specs(mix.workers))

        def check_copies() -> None:
            workers.check()
            mixes.check(mix)

        has_started = False
        self._sweeps.logs.begin_mix()
        try:
            with mixes.running(mix, keeps_copy=keeps_copy) as target, workers.running():
                has_started = True
                setting = Setting(target, mix.has_overlap, workers.release_locks, check_copies)
                if mix.state.is_span:
                    self._trials.span(mix.state, setting, is_copy_old=self._sweeps.reached[-1] is State.NEW)
                else:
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
                self._sweeps.rows.append(gap(mix.state, Subject(Aspect.QUEUE, earlier.service), reason))

    def _control(self, state: State, failed: list[Cell], planned: Sequence[Mix]) -> list[Cell]:
        """Repeat the set-up of the mixes with these failures on one version. Return those that recur."""
        mixes = [mix for mix in planned if any(cell.state is mix.state for cell in failed)]
        services = self._release.services
        is_as_stack = (state is State.NEW_COPIES) == (self._sweeps.reached[-1] is State.NEW)
        servers = () if is_as_stack else self._tiers.servers
        needs_servers = not is_as_stack or any(mix.servers for mix in mixes)
        if is_as_stack:
            specs = {name: services[name].inspect()["Spec"] for mix in mixes for name in mix.workers}
        else:
            mixes_workers = any(mix.state in (State.OLD_WORKERS, State.OLD_WEB) for mix in mixes)
            specs = self._mixes.worker_specs(self._tiers.workers if mixes_workers else ())
        is_span = all(mix.state.is_span for mix in mixes)
        workers = WorkerCopies(self._cluster, self._release, self._background.jobs, specs)
        copies: list[SwarmCopy] = []

        def check_copies() -> None:
            workers.check()
            for copy in copies:
                copy.check()

        self._mixes.close()
        await_removed_copies(self._cluster)
        self._sweeps.logs.begin_mix()
        with contextlib.ExitStack() as running:
            running.callback(self._trials.forget_effects, state)
            try:
                count = needs_servers + bool(is_span and servers)
                copies += [running.enter_context(self._mixes.separate_copy(servers)) for _ in range(count)]
                running.enter_context(workers.running())
                target, other, *_ = *(copy.address for copy in copies), "", ""
                setting = Setting(target, True, workers.release_locks, check_copies, other)
                for _ in range(_CONTROL_SWEEPS):
                    if failed and is_span:
                        self._trials.span(state, setting, is_copy_old=False)
                    elif failed:
                        self._trials.sweep(state, clock.now(), setting)
                    cells = judge(self._sweeps.rows)
                    failed = [cell for cell in failed if recurs(cell, state, cells)]
            except CopyFailed as error:
                for name in (name for name, service in services.items() if service.name == error.crashed):
                    example = Example(f"crashed: {error}")
                    self._sweeps.rows.append(failure(state, Subject(Aspect.EXIT, name), CRASHED, example, Weight.PROOF))
                raise
        return failed

    def _on_exit(self, mix: Mix, error: CopyFailed, *, has_started: bool) -> None:
        """Record the exit of a copied version as a result. Raises the error if it is a failure of the set-up."""
        copied = {self._release.services[name].name: name for name in (*mix.servers, *mix.workers)}
        name = copied.get(error.crashed)
        is_old = self._sweeps.reached[-1] is not State.ROLLED_BACK
        if name is None or not (has_started or is_old):
            raise error
        is_worker = name in mix.workers
        subject = Subject(Aspect.EXIT, name, is_worker=is_worker, lacks_overlap=not (mix.has_overlap or is_worker))
        if has_started:
            example = Example(f"crashed: {error}", version="old" if is_old else "new")
            self._sweeps.rows.append(failure(mix.state, subject, CRASHED, example, Weight.PROOF))
            return
        self._failed_starts.setdefault(subject, mix)
        if self._mixes.use_spare(mix):
            self._sweep_mix(mix, keeps_copy=True)
        else:
            if not is_worker:
                self._unstarted[mix.servers] = subject
            self._unswept[mix.state] = subject

    def _starts_again(self, subject: Subject, mix: Mix) -> bool:
        """Start the old version without other copies. If it exits, record that, with the new one as the control."""
        name = subject.name
        old = self._exit_at_start(subject, mix.servers, self._mixes.worker_specs(mix.workers).get(name))
        if old is None:
            return True
        if self._exit_at_start(subject, (), self._release.services[name].inspect()["Spec"]) is None:
            example = Example(f"cannot start after the release: {old}", version="old")
            self._sweeps.rows.append(failure(State.ROLLBACK, subject, CANNOT_START, example, Weight.HINT))
        else:
            reason = f"a rollback of {name} was not tested: neither version starts beside its running tasks ({old})"
            self._sweeps.rows.append(gap(State.ROLLBACK, subject, reason))
        return False

    def _exit_at_start(self, subject: Subject, servers: tuple[str, ...], worker: Spec | None) -> CopyFailed | None:
        """Start a copy with the old version of these servers, or with this worker, and return its failure."""
        self._mixes.close()
        await_removed_copies(self._cluster)
        try:
            if subject.is_worker and worker:
                copies = WorkerCopies(self._cluster, self._release, self._background.jobs, {subject.name: worker})
                with copies.running():
                    copies.check()
            else:
                with self._mixes.separate_copy(servers) as copy:
                    copy.check()
        except CopyFailed as error:
            if not error.crashed:
                raise
            return error
        return None

    def _prepare(self) -> list[Mix]:
        """Start the first copies, and repeat the control meanwhile."""
        mixes = self._mixes
        workers = self._background.roles.workers
        live = self._sweeps.reached[-1]
        is_rolled_back = live is State.ROLLED_BACK
        tiers = mixes.find_tiers(workers, self._graph, is_rolled_back=is_rolled_back, is_held=self._release.is_held)
        self._tiers = tiers
        if mixes.left_out:
            reason = "a data store is not copied, nor a server that the requests do not reach"
            self._sweeps.limits.append(f"the versions of {format_paths(mixes.left_out)} were not mixed: {reason}")
        for caller, callee in unmixed_pairs(tiers):
            reason = f"{caller} calls {callee}, but their versions were not mixed in both directions"
            self._sweeps.rows.append(gap(State.NEW, Subject(Aspect.MIX, f"{caller} and {callee}"), reason))
        planned = plan_mixes(
            tiers,
            is_rolled_back=is_rolled_back,
            needs_old_web=bool(self._trials.refusals),
            can_span=bool(self._trials.tasks_to_span()),
        )
        self._sweeps.mixed = {mix.state: mix.services for mix in planned if mix.services}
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
        self._sweeps.end_states()
        return planned
