"""Runs the stops and replacements of a rehearsal.

A stop uses private copies of the services, and no orchestrator takes part in it: new connections go to the stack's own
tasks, and the copy gets its signal at once. So no drain or delay can hide a fault.
"""

from __future__ import annotations

import dataclasses
import time
from collections import defaultdict
from collections.abc import Collection, Iterable, Mapping, Sequence

from msgspec.structs import replace

from pytest_swarm.analysis.audits.rehearsal import RehearsalOutcome, RehearsedService, RehearsedStop, StopKind
from pytest_swarm.analysis.causes.fixes import Advice
from pytest_swarm.analysis.responses.changes import format_paths
from pytest_swarm.checks.release.errors import sweep_errors
from pytest_swarm.checks.release.probes.locust.files import LocustFiles
from pytest_swarm.checks.release.stages.swarm.blueprint import Blueprint
from pytest_swarm.checks.release.stages.swarm.stage import SwarmStage
from pytest_swarm.checks.release.steps.rehearsal import decisions
from pytest_swarm.checks.release.steps.rehearsal.copy_stop import StoppedCopy, known_advice, stop_copy
from pytest_swarm.checks.release.steps.rehearsal.decisions import Server, StepFailure
from pytest_swarm.cluster.local import Cluster
from pytest_swarm.cluster.services.conditions import is_live, is_running
from pytest_swarm.cluster.services.service_spec import Spec, stop_grace_seconds, with_forced_update
from pytest_swarm.cluster.services.task_ports import speaks_http_on
from pytest_swarm.cluster.services.update_limits import without_drain
from pytest_swarm.measure.service_load import ServiceLoad
from pytest_swarm.runtime import clock
from pytest_swarm.runtime.one_line import one_line
from pytest_swarm.stack.client.versions import CopyFailed
from pytest_swarm.stack.copies import SwarmCopy, logged_error
from pytest_swarm.stack.release import Release
from pytest_swarm.stack.rollout import update_timeout
from swarm_loadgen.sweep.messages import Step

_PAUSE_SECONDS = 0.2
_RECONNECT_SECONDS = 10.0
"""How long the clients may still fail after a task has been replaced."""
_MIN_SWEEPS = 2
_EXAMPLES = 4
_UNREACHED = "no request of the Locust file reached its copy"


class Rehearser:
    """Rehearses the next update of each server that needs it. The load's users must have ended before `run`."""

    def __init__(
        self,
        cluster: Cluster,
        release: Release,
        load: ServiceLoad,
        files: LocustFiles,
        stage: SwarmStage,
        failing: Collection[str],
    ) -> None:
        """`failing` are the Locust tasks that fail on the new version even without a stop."""
        self.tasks = decisions.passing_tasks(files.new_tasks, failing)
        self._left_out = tuple(task for task in files.new_tasks if task not in self.tasks)
        self._cluster = cluster
        self._release = release
        self._load = load
        self._files = files
        self._stage = stage
        self._graph = stage.graph
        self._entrance = stage.entrance
        self._full_names = {name: service.name for name, service in release.services.items()}
        self._new = Blueprint(new=frozenset({*release.changes, *release.added}))
        self._stops: dict[Server, list[RehearsedStop]] = defaultdict(list)
        self._obstacles: dict[Server, str] = {}
        self._advice: dict[Server, Advice] = {}
        has_streams = decisions.keeps_connections_open(files.new_control.steps)
        servers = decisions.servers_to_rehearse(
            self._graph, self._entrance, self._new.new, self._speaks_http, has_streams=has_streams
        )
        self.servers = list(servers)

    def run(self, *, is_rolled_back: bool) -> None:
        together = decisions.stoppable_together([server for server in self.servers if server.needs_stop], self._graph)
        for _ in range(decisions.MAX_STOPS + 1 + bool(together)):
            undecided = [server for server in self.servers if server.needs_stop and self._outcome(server) is None]
            if undecided:
                self._stop_copies(undecided, together)
            together = []
        for server in filter(self._needs_replacement, self.servers):
            self._replace(server, is_rolled_back=is_rolled_back)

    def results(self, obstacle: str | None) -> Iterable[RehearsedService]:
        """`obstacle` is why the rehearsal did not run."""
        for server in reversed(self.servers):
            outcome = self._outcome(server) or RehearsalOutcome.UNTESTED
            reason = self._obstacles.get(server) or obstacle or "none of its stops met an open connection"
            fix, settings = self._advice.get(server, ("", ()))
            yield RehearsedService(
                service=server.name,
                full_name=self._full_names[server.name],
                outcome=outcome,
                is_stop_judged=server.is_stop_judged,
                speaks_http=server.speaks_http,
                clients=server.clients,
                is_called_directly=server.is_called_directly,
                not_tested=reason if outcome is RehearsalOutcome.UNTESTED else "",
                stops=tuple(self._stops[server]),
                left_out=self._left_out,
                fix=fix,
                fixes=tuple(settings),
            )

    def _outcome(self, server: Server) -> RehearsalOutcome | None:
        if server in self._obstacles:
            return RehearsalOutcome.UNTESTED
        return decisions.outcome_of(self._stops[server], needs_connections=server.is_stop_judged)

    def _needs_replacement(self, server: Server) -> bool:
        if server in self._obstacles:  # copies could not test its clients, but the stack's own tasks can
            return not server.is_stop_judged
        return server.is_called_directly and self._outcome(server) in (None, RehearsalOutcome.PASSED)

    def _speaks_http(self, name: str) -> bool:
        service = self._release.services[name]
        ports = {call.port for call in self._graph.calls_to(name)}
        if service is self._load.entrance:
            if self._load.workload.scheme == "https":
                return True
            ports = {service.deployment.publish[self._load.workload.port or service.published_ports[0]]}
        task = next(filter(is_running, service.tasks()), None)
        return task is None or all(speaks_http_on(self._cluster, task, port) for port in ports)

    def _stop_copies(self, servers: Sequence[Server], together: Sequence[Server]) -> None:
        """Start one copy of the way to these servers, and stop them: first some `together`, and then in turn."""
        remaining = [server for server in servers if server not in together]
        try:
            with self._stage.enter(self._blueprint(servers)) as site:
                copy = site.servers
                assert copy is not None
                if together and not self._stop_together(copy, together):
                    return
                while remaining:
                    stop = self._stop(copy, remaining[0])
                    self._stops[remaining.pop(0)].append(stop)
                    if stop.failing_afterwards:  # the next stop needs a copy that works
                        return
        except sweep_errors() as error:
            self._obstacles[remaining[0] if remaining else servers[-1]] = one_line(error)

    def _blueprint(self, servers: Sequence[Server]) -> Blueprint:
        targets = {name for server in servers for name in (server.name, *server.clients)}
        path = tuple(self._graph.between(self._entrance, targets))
        return dataclasses.replace(self._new, label=f"a copy of {servers[0].name}", servers=path)

    def _spec_of(self, name: str) -> Spec:
        return self._stage.spec_of(name, self._new)

    def _stop(self, copy: SwarmCopy, server: Server) -> RehearsedStop:
        """Stop the copy of a server. Raises CopyFailed if the stop can show nothing."""
        files = self._files
        full_name = self._full_names[server.name]
        grace = stop_grace_seconds(self._spec_of(server.name))
        tasks = decisions.tasks_to_repeat(files.new_control.steps, self.tasks)
        # A repetition has a control: the copy, or so many users, may fail without any stop.
        has_failed_before = any(stop.failed for stop in self._stops[server])
        if has_failed_before and (failures := self._failures(self._without_stop(copy, tasks))):
            raise CopyFailed(f"its copy also fails without a stop: {failures[0].text}")
        if has_failed_before:
            durations = [step.ended - step.began for step in files.new_control.steps if not step.is_cut]
            slowest = max(durations, default=0.0)
            self._advice[server] = known_advice(self._cluster, copy.containers[full_name], slowest, grace)
        with files.repeating(tasks, copy.address) as steps:
            if server.name != self._entrance and full_name not in copy.reached_services():
                raise CopyFailed(_UNREACHED)
            files.redirect_repetitions("" if server.name == self._entrance else copy.address)
            stopped = stop_copy(copy, full_name, grace)
        failures = self._failures(steps)
        caused = decisions.caused_by_stop(failures, server, withdrawn=stopped.withdrawn, signalled=stopped.signalled)
        abandoned = caused if server.is_stop_judged else []
        lasting = self._lasting_failures(copy.address) if server.clients else []
        copies = {name: copy.ids.get(service.name) for name, service in self._release.services.items()}
        return self._with_failures(_as_rehearsed(stopped), abandoned, lasting, copies, stopped.signalled)

    def _stop_together(self, copy: SwarmCopy, servers: Sequence[Server]) -> bool:
        """Return whether the clients have followed all of these. If not, only single stops can name the culprit."""
        stops = {}
        with self._files.repeating(decisions.tasks_to_repeat(self._files.new_control.steps, self.tasks), copy.address):
            reached = copy.reached_services()
            self._files.redirect_repetitions(copy.address)
            for server in servers:
                if (full_name := self._full_names[server.name]) in reached:
                    stops[server] = stop_copy(copy, full_name, stop_grace_seconds(self._spec_of(server.name)))
                else:
                    self._obstacles[server] = _UNREACHED
        if self._lasting_failures(copy.address):
            return False
        for server, stopped in stops.items():
            self._stops[server].append(_as_rehearsed(stopped))
        return True

    def _without_stop(self, copy: SwarmCopy, tasks: Sequence[str]) -> list[Step]:
        with self._files.repeating(tasks, copy.address) as steps:
            self._files.redirect_repetitions(copy.address)
        return steps

    def _replace(self, server: Server, *, is_rolled_back: bool) -> None:
        if is_rolled_back:
            self._obstacles[server] = "the new version of its clients no longer runs"
            return
        if self._left_out:
            self._obstacles[server] = "the experiments for the failing Locust tasks need its tasks as they are"
            return
        try:
            self._stops[server].append(self._replace_tasks(server))
            self._obstacles.pop(server, None)
        except sweep_errors() as error:
            self._obstacles[server] = one_line(error)

    def _replace_tasks(self, server: Server) -> RehearsedStop:
        """Let the orchestrator replace the stack's own tasks, under the service's policy."""
        services = self._release.services
        service = services[server.name]
        self._cluster.progress(f"replacing the tasks of {server.name}, which {format_paths(server.clients)} calls")
        labels = service.inspect()["Spec"].get("Labels") or {}
        old_tasks = [task["ID"] for task in service.tasks() if is_live(task)]
        # After a drain, `swarmd` would serve the old addresses for 30 s, and so hide a client that never looks again.
        service.reconfigure(lambda spec: without_drain(with_forced_update(spec)))
        try:
            service.wait_converged(superseded=old_tasks, timeout=update_timeout(service))
        finally:
            service.reconfigure(lambda spec: {**spec, "Labels": labels})
        replaced = clock.now()
        clients = {name: services[name].id for name in server.clients}
        stop = RehearsedStop(kind=StopKind.REPLACEMENT)
        return self._with_failures(stop, [], self._lasting_failures(""), clients, replaced)

    def _lasting_failures(self, target: str) -> list[StepFailure]:
        """Sweep until nothing fails, or the clients have had time to reconnect. Return what has failed each time."""
        deadline = time.monotonic() + _RECONNECT_SECONDS
        lasting = self._failures(self._files.run_once(target, self._left_out))
        sweeps = 1
        while lasting and (sweeps < _MIN_SWEEPS or time.monotonic() < deadline):
            time.sleep(_PAUSE_SECONDS)
            kinds = {failure.kind for failure in lasting}
            lasting = [
                failure
                for failure in self._failures(self._files.run_once(target, self._left_out))
                if failure.kind in kinds
            ]
            sweeps += 1
        return lasting

    def _failures(self, steps: Sequence[Step]) -> list[StepFailure]:
        return list(decisions.failures_in(steps, self._files.new_control))

    def _with_failures(
        self,
        stop: RehearsedStop,
        abandoned: Sequence[StepFailure],
        lasting: Sequence[StepFailure],
        service_ids: Mapping[str, str | None],
        since: float,
    ) -> RehearsedStop:
        """Add the failures, and the errors that these services have logged since then."""
        if not (abandoned or lasting):
            return stop
        logged = []
        for name, key in service_ids.items():
            if key and (line := logged_error(self._cluster, key, self._spec_of(name), since)):
                logged.append((name, line))
        examples = dict.fromkeys(failure.text for failure in lasting or abandoned)
        return replace(
            stop,
            abandoned=len(abandoned),
            failing_afterwards=len(lasting),
            failures=tuple(examples)[:_EXAMPLES],
            logged=tuple(logged),
        )


def _as_rehearsed(stopped: StoppedCopy) -> RehearsedStop:
    return RehearsedStop(
        signal=stopped.signal,
        exit_seconds=round(stopped.exited - stopped.signalled, 3),
        exit_code=stopped.exit_code,
        connections=stopped.connections,
    )
