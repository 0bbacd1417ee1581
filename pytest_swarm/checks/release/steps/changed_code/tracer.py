"""Sweeps instrumented copies of the new version. Whatever fails there only leaves the changed code unknown."""

from __future__ import annotations

import contextlib
import dataclasses
import time
from collections.abc import Iterator, Mapping, Set

from pytest_swarm.analysis.audits.collection import Audits
from pytest_swarm.analysis.audits.release.changed_code import ChangedCodeAudit
from pytest_swarm.analysis.audits.release.states import State
from pytest_swarm.checks.release.errors import sweep_errors
from pytest_swarm.checks.release.observers.jobs.background import BackgroundWork, may_be_running
from pytest_swarm.checks.release.observers.jobs.brokers.probe.job import Fate
from pytest_swarm.checks.release.observers.jobs.job_watch import JobWatch
from pytest_swarm.checks.release.observers.order import Asset
from pytest_swarm.checks.release.stages.swarm.blueprint import Blueprint
from pytest_swarm.checks.release.stages.swarm.containers import WorkerContainer, containers_of
from pytest_swarm.checks.release.stages.swarm.site import SwarmSite
from pytest_swarm.checks.release.steps.changed_code.coverage import FileChange, HookReports, changes_of
from pytest_swarm.checks.release.steps.changed_code.traces import Traces, runtimes_in
from pytest_swarm.checks.release.steps.step import LaterStep, SweptRelease
from pytest_swarm.cluster.node import Node
from pytest_swarm.cluster.services.service_spec import Spec, pinned_image_of
from pytest_swarm.runtime.nested import lookup
from pytest_swarm.runtime.one_line import one_line
from pytest_swarm.runtime.waiting import DeadlineExceeded, Done, NotYet, wait_until
from pytest_swarm.stack.client.versions import JOB_SECONDS, CopyFailed
from pytest_swarm.stack.release import new_spec_of
from swarm_loadgen.masking import Mask

_JOBS_SECONDS = 15.0
_REPORT_SECONDS = 3.0
_STOP_SECONDS = 1.0
_POLL_SECONDS = 0.15
_MAX_SWEEPS = 3


class Tracer(LaterStep):
    needs = frozenset({Asset.MIXES, Asset.OBSERVERS})
    awaits = frozenset({Asset.CRAWLS})
    disturbs = frozenset({Asset.LEDGER})

    def __init__(self, swept: SweptRelease) -> None:
        super().__init__(swept)
        self._cluster = swept.stack.cluster
        self._background = swept.stack.observer(BackgroundWork)
        self._roles = self._background.roles
        self._changed = frozenset({*self._release.changes, *self._release.added})
        self._changes: list[FileChange] = []
        self._traces = Traces(self._changes)
        self._reports = HookReports({})
        self._runtimes: dict[str, set[str]] = {}
        """Those of the changed files that each changed service runs."""
        self._doubts: dict[str, str] = {}
        """Why a service may have run a line without a report."""
        self._failure = ""
        self._servers = Blueprint("a traced copy", new=self._changed, instrument=self._instrumented)
        self._result: ChangedCodeAudit | None = None

    def prepare(self) -> None:
        """Create the copies of the servers."""
        if self._release.names is None:  # only a git ref shows what has changed
            return
        facts = self._cluster.stack_facts[self._stack.load.service.deployment.stack]
        self._changes = changes_of(facts.changed_sources)
        self._traces = Traces(self._changes)
        with self._attempt():
            if obstacle := self._obstacle_to_copies():
                raise CopyFailed(obstacle)
            # A further sweep would only delay the failure, and change the data that the experiments need.
            if self._swept.probes.tasks.failing():
                raise CopyFailed("requests fail on the new version")
            self._find_runtimes()
            if servers := self._runtimes.keys() - self._roles.workers:
                self._prepare_servers(servers)

    def run(self) -> None:
        if self._runtimes and not self._failure:
            self._cluster.progress("finding out which changed code runs")
            with self._attempt(), self._cluster.progress.durations.of("finding out which changed code runs"):
                self._trace()
        if self._release.names is not None:
            self._result = self._audit()

    def audits(self) -> Audits:
        return Audits(changed_code=self._result)

    def close(self) -> None:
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

    def _prepare_servers(self, servers: Set[str]) -> None:
        graph = self._stage.graph
        path = graph.between(self._stage.entrance, servers)
        for name in servers:
            if name not in path or any(call.caller not in path for call in graph.calls_to(name)):
                self._doubts[name] = f"a copy of {name} cannot get all its requests"
        self._servers = dataclasses.replace(self._servers, servers=tuple(path))
        if not self._roles.both:  # or else it would take jobs that are judged
            self._stage.prepare(self._servers)

    def _trace(self) -> None:
        self._swept.end_load()
        with self._stage.enter(self._servers) as servers:
            if servers.address:
                self._exercise(servers.address)
                self._read()
            # A worker's start takes the longest.
            if not self._has_run_all():
                self._trace_the_rest(servers)
        if not self._has_run_all():
            self._swept.wait_for(Asset.CRAWLS)
            if any(order.plan for order in self._swept.twins.plans):
                self._trace_generated_requests()

    def _has_run_all(self) -> bool:
        return self._reports.has_run_all(number for number, change in enumerate(self._changes) if change.runtime)

    def _trace_generated_requests(self) -> None:
        """They may go only to a twin."""
        self._doubts = self._doubts_so_far()
        self._traces.begin_again()
        with self._swept.twins.running(State.NEW, self._instrumented) as twin:
            for order in self._swept.twins.plans:
                twin.crawl(order)
            time.sleep(JOB_SECONDS if self._runtimes.keys() & self._roles.workers else 0)
            self._read()

    def _trace_the_rest(self, servers: SwarmSite) -> None:
        """Run the jobs, the healthchecks and the stops."""
        jobs = self._background.jobs.continued()
        names = tuple(self._runtimes.keys() & self._roles.workers)
        blueprint = Blueprint(workers=names, new=self._changed, instrument=self._instrumented, suffix="traced")
        with self._stage.enter(blueprint, jobs) as workers:
            containers = dict(workers.workers.containers if workers.workers else {})
            for name in self._runtimes:
                if key := servers.service_ids.get(name):
                    jobs.add_copy(key, name)
                    containers.update((name, each) for each in containers_of(self._cluster, [key]))
            if names or self._roles.both:
                self._cause_jobs(jobs, servers.address)
                self._read()
            workers.check()
            servers.check()
            if self._audit().functions(ran=False):
                self._probe_and_stop(containers)

    def _exercise(self, target: str) -> None:
        for probe in self._swept.probes:
            probe.exercise(target)

    def _cause_jobs(self, jobs: JobWatch, target: str) -> None:
        """Sweep until the copies have ended all the jobs of one sweep. A paused worker may still get some."""

        def have_ended() -> Done[set[str]] | NotYet:
            own = [each for each in jobs.refresh() if each.job.enqueued >= since and each.is_due]
            diverted = {each.service for each in own if each.worker and not each.worker.is_copy} & self._runtimes.keys()
            of_copies = [each for each in own if each.service not in diverted]
            is_running = any(each.fate is Fate.WAITING or may_be_running(each) for each in of_copies)
            return NotYet("they are waiting or running") if is_running else Done(diverted)

        schedulers = set(map(jobs.producer_of, jobs.deliveries))
        unobserved = (self._roles.unobserved - schedulers) & self._runtimes.keys()
        for _ in range(_MAX_SWEEPS):
            since = jobs.brokers.tables.mark()
            self._exercise(target)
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

    def _doubts_so_far(self) -> dict[str, str]:
        return {name: f"{name} did not report what it ran" for name in self._silent()} | self._doubts

    def _audit(self) -> ChangedCodeAudit:
        doubts = self._doubts_so_far()
        redact = Mask.of(self._cluster.confidential).clean
        files = []
        for number, change in enumerate(self._changes):
            # The file is another service's if only that has loaded it.
            users = {*self._reports.loaded.get(number, doubts), *self._silent()}
            own = (doubts[name] for name in doubts if name in users and change.runtime in self._runtimes.get(name, ()))
            files.append(change.traced(number, self._reports, self._failure or next(own, ""), redact))
        return ChangedCodeAudit(files=tuple(files))

    def _instrumented(self, name: str, spec: Spec, node: Node) -> Spec:
        return self._traces.instrumented(name, spec, node) if name in self._runtimes else spec

    @contextlib.contextmanager
    def _attempt(self) -> Iterator[None]:
        try:
            yield
        except sweep_errors() as error:
            self._failure = one_line(error)
