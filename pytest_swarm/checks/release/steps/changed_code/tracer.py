"""Sweeps instrumented copies of the new version. Whatever fails there only leaves the changed code unknown."""

from __future__ import annotations

import contextlib
import copy
import time
from collections.abc import Callable, Iterator, Mapping, Set

from pytest_swarm.analysis.audits.release.changed_code import ChangedCodeAudit
from pytest_swarm.checks.release.errors import sweep_errors
from pytest_swarm.checks.release.observers.jobs.brokers.probe.job import Fate
from pytest_swarm.checks.release.observers.jobs.job_watch import JobWatch
from pytest_swarm.checks.release.schedules.under_load.sweeps import ReleaseSweeps
from pytest_swarm.checks.release.stages.swarm.call_graph import CallGraph
from pytest_swarm.checks.release.stages.swarm.containers import WorkerContainer, containers_of
from pytest_swarm.checks.release.stages.swarm.mixes import await_copy
from pytest_swarm.checks.release.stages.swarm.worker_copies import WorkerCopies
from pytest_swarm.checks.release.steps.changed_code.coverage import HookReports, changes_of
from pytest_swarm.checks.release.steps.changed_code.traces import Traces, runtimes_in
from pytest_swarm.cluster.services.service_spec import Spec, pinned_image_of
from pytest_swarm.measure.observers.task_spans import name_in_stack
from pytest_swarm.runtime import clock
from pytest_swarm.runtime.nested import lookup
from pytest_swarm.runtime.one_line import one_line
from pytest_swarm.runtime.waiting import DeadlineExceeded, Done, NotYet, wait_until
from pytest_swarm.stack.client.versions import JOB_SECONDS, CopyFailed
from pytest_swarm.stack.copies import RequestPath, SwarmCopy, node_of
from pytest_swarm.stack.release import new_spec_of
from swarm_loadgen.masking import Mask

_JOBS_SECONDS = 15.0
_REPORT_SECONDS = 3.0
_STOP_SECONDS = 1.0
_POLL_SECONDS = 0.15
_MAX_SWEEPS = 3


class Tracer:
    """Call `prepare`, `run` and `close`, after the load's users have ended. No method raises a sweep's error."""

    def __init__(self, sweeps: ReleaseSweeps) -> None:
        self._sweeps = sweeps
        self._cluster = sweeps.cluster
        release = self._release = sweeps.release
        self._roles = sweeps.background.roles
        self._changed = {*release.changes, *release.added}
        self._changes = changes_of(sweeps.cluster.stack_facts[sweeps.load.service.deployment.stack].changed_sources)
        self._traces = Traces(self._changes)
        self._reports = HookReports({})
        self._runtimes: dict[str, set[str]] = {}
        """Those of the changed files that each changed service runs."""
        self._doubts: dict[str, str] = {}
        """Why a service may have run a line without a report."""
        self._failure = ""
        self._servers: SwarmCopy | None = None

    def prepare(self, calls: Callable[[], CallGraph], obstacle: str | None) -> None:
        """Create the copies of the servers, which start while another step runs."""
        with self._attempt():
            if obstacle:
                raise CopyFailed(obstacle)
            self._find_runtimes()
            if servers := self._runtimes.keys() - self._roles.workers:
                self._create_servers(servers, calls())

    def run(self) -> ChangedCodeAudit:
        if self._runtimes and not self._failure:
            self._cluster.progress("finding out which changed code runs")
            with self._attempt(), self._cluster.progress.durations.of("finding out which changed code runs"):
                self._trace()
        return self._audit()

    def close(self) -> None:
        if self._servers is not None:
            self._servers.close()
        self._traces.close()

    def _find_runtimes(self) -> None:
        wanted = {change.runtime for change in self._changes} - {""}
        images = {name: pinned_image_of(new_spec_of(self._release, name)) for name in self._changed}
        for name in sorted(self._changed) if wanted else ():
            if found := runtimes_in(containers_of(self._cluster, [self._release.services[name].id]), wanted):
                self._runtimes[name] = found
        # A worker may be a loop in a shell, which starts its runtime only sometimes.
        of_image = {images[name]: found for name, found in self._runtimes.items()}
        for name in self._changed & self._roles.workers:
            if images[name] in of_image:
                self._runtimes.setdefault(name, of_image[images[name]])

    def _create_servers(self, servers: Set[str], graph: CallGraph) -> None:
        load = self._sweeps.load
        path = graph.between(name_in_stack(load.entrance), servers)
        for name in servers:
            if name not in path or any(call.caller not in path for call in graph.calls_to(name)):
                self._doubts[name] = f"a copy of {name} cannot get all its requests"
        if path:
            services = [self._release.services[name] for name in path]
            specs = {service.name: self._spec_of(name) for name, service in zip(path, services, strict=True)}
            copied = RequestPath(self._cluster, services, specs, {}, load.workload)
            self._servers = SwarmCopy(copied, "a traced copy", is_new=True)
            if not self._roles.both:  # or else it would take jobs that are judged
                self._servers.start()

    def _trace(self) -> None:
        sweeps = self._sweeps
        sweeps.files.wait_for_users()
        sweeps.guard.await_recovery()
        sweeps.end_states()
        # The release's own ledger of jobs must not see these.
        jobs = copy.copy(sweeps.background.jobs)
        servers = self._servers
        target = ""
        if servers is not None:
            if not servers.ids:
                servers.start()
            await_copy(servers, sweeps.load.entrance, sweeps.load.workload)
            target = servers.address
            sweeps.files.exercise(target)
            self._read()
        # A worker's start takes the longest.
        if self._reports.has_run_all(number for number, change in enumerate(self._changes) if change.runtime):
            return
        specs = {name: self._spec_of(name) for name in self._runtimes.keys() & self._roles.workers}
        workers = WorkerCopies(self._cluster, self._release, jobs, specs, "traced")
        with workers.running():
            containers = dict(workers.containers)
            for name in self._runtimes:
                if servers and (key := servers.ids.get(self._release.services[name].name)):
                    jobs.add_copy(key, name)
                    containers.update((name, each) for each in containers_of(self._cluster, [key]))
            if specs or self._roles.both:
                self._cause_jobs(jobs, target)
                self._read()
            workers.check()
            if servers is not None:
                servers.check()
            if self._audit().functions(ran=False):
                self._probe_and_stop(containers)

    def _cause_jobs(self, jobs: JobWatch, target: str) -> None:
        """Sweep until the copies have ended all the jobs of one sweep. A paused worker may still get some."""

        def have_ended() -> Done[set[str]] | NotYet:
            own = [each for each in jobs.refresh() if each.job.enqueued >= since and each.is_due]
            diverted = {each.service for each in own if each.worker and not each.worker.is_copy} & self._runtimes.keys()
            is_running = any(
                each.fate in (Fate.WAITING, Fate.RUNNING)
                or (each.fate is Fate.UNKNOWN and not each.ended and clock.now() < each.job.taken + JOB_SECONDS)
                for each in own
                if each.service not in diverted
            )
            return NotYet("they are waiting or running") if is_running else Done(diverted)

        schedulers = set(map(jobs.producer_of, jobs.deliveries))
        unobserved = (self._roles.unobserved - schedulers) & self._runtimes.keys()
        for _ in range(_MAX_SWEEPS):
            since = clock.now()
            self._sweeps.files.exercise(target)
            time.sleep(JOB_SECONDS if unobserved else _POLL_SECONDS)
            diverted = wait_until(have_ended, what="the jobs", timeout=_JOBS_SECONDS, interval=_POLL_SECONDS)
            if not diverted:
                break
        self._doubts |= {name: f"the copy of {name} may not have got its jobs" for name in diverted | unobserved}

    def _probe_and_stop(self, containers: Mapping[str, WorkerContainer]) -> None:
        """Run the healthcheck and the stop of each copy, which the stack's own tasks have had too."""
        for name, (node, key, _) in containers.items():
            spec = new_spec_of(self._release, name)
            image = node.client.api.inspect_image(pinned_image_of(spec))
            test = lookup(spec, "TaskTemplate.ContainerSpec.Healthcheck.Test")
            test = test or lookup(image, "Config.Healthcheck.Test")
            if test and test[1:]:
                command = ["/bin/sh", "-c", *test[1:]] if test[0] == "CMD-SHELL" else test[1:]
                node.client.api.exec_start(node.client.api.exec_create(key, command), detach=True)
        time.sleep(_STOP_SECONDS / 2)
        self._read()
        for node, key, _ in containers.values():
            node.client.api.kill(key, node.client.api.inspect_container(key)["Config"].get("StopSignal") or "TERM")
        time.sleep(_STOP_SECONDS)
        self._reports = self._traces.read()

    def _read(self) -> None:
        def have_reported() -> Done[None] | NotYet:
            self._reports = self._traces.read()
            return NotYet("a hook is silent") if any(self._silent()) else Done(None)

        self._traces.round += 1
        with contextlib.suppress(DeadlineExceeded):  # the audit says so
            wait_until(have_reported, what="the hooks", timeout=_REPORT_SECONDS, interval=_POLL_SECONDS)

    def _silent(self) -> Iterator[str]:
        for name in self._traces.folders:
            if not all(self._reports.is_complete(name, each, self._traces.round) for each in self._runtimes[name]):
                yield name

    def _audit(self) -> ChangedCodeAudit:
        doubts = {name: f"{name} did not report what it ran" for name in self._silent()} | self._doubts
        redact = Mask.of(self._cluster.confidential).clean
        files = []
        for number, change in enumerate(self._changes):
            own = (doubts[name] for name in doubts if change.runtime in self._runtimes.get(name, ()))
            files.append(change.traced(number, self._reports, self._failure or next(own, ""), redact))
        return ChangedCodeAudit(files=tuple(files))

    def _spec_of(self, name: str) -> Spec:
        service = self._release.services[name]
        spec = new_spec_of(self._release, name) if name in self._changed else service.inspect()["Spec"]
        if name not in self._runtimes:
            return spec
        names = {key: node for node, key in self._cluster.node_ids().items()}
        return self._traces.instrumented(name, spec, self._cluster.node(names[node_of(service)]))

    @contextlib.contextmanager
    def _attempt(self) -> Iterator[None]:
        try:
            yield
        except sweep_errors() as error:
            self._failure = one_line(error)
