"""Stops tasks of one version of a service until the result is confirmed, and returns it as an audit."""

from __future__ import annotations

import contextlib
import dataclasses
import secrets
import textwrap
from collections.abc import Iterator
from typing import Any, cast

from pytest_swarm.analysis.audits.shutdown import ShutdownAudit, TaskProcess, TaskStop
from pytest_swarm.analysis.fixes import Form
from pytest_swarm.cluster.conditions import AT_REST, is_running
from pytest_swarm.cluster.confidential import OutputFilter, secrets_in_spec
from pytest_swarm.cluster.node import Node
from pytest_swarm.cluster.service import Service
from pytest_swarm.cluster.service_copy import copy_spec, has_writable_volume
from pytest_swarm.cluster.service_spec import NAMESPACE_LABEL, Spec, image_of, stop_grace_seconds
from pytest_swarm.cluster.shutdown.advice import ServiceDefinition, fault_of
from pytest_swarm.cluster.shutdown.observation import ObservedStop
from pytest_swarm.cluster.shutdown.task_stop import RunningTask, stop
from pytest_swarm.cluster.shutdown.traffic import CandidateRequests
from pytest_swarm.cluster.swarm import ShutdownNotTested, Swarm
from pytest_swarm.runtime.errors import ExpectedError
from pytest_swarm.runtime.host.engine_client import engine_errors
from pytest_swarm.runtime.host.ownership import SERVICE_LABEL
from pytest_swarm.runtime.one_line import one_line
from pytest_swarm.runtime.waiting import DeadlineExceeded

START_SECONDS = 60.0
"""How long a new task may take to serve requests."""
_CONFIRMING_STOPS = 2
_COMMAND_WIDTH = 70


@dataclasses.dataclass(frozen=True)
class CheckedVersion:
    """A version of a service, and which tasks the check may stop."""

    service: Service
    spec: Spec
    """The service's specification with that version."""
    may_stop_tasks: bool = True
    """Whether the service's own tasks may be stopped. Otherwise only private copies are."""
    may_begin_with_copy: bool = True
    """A copy takes seconds to start. One that confirms a finding is always allowed."""
    start_seconds: float = START_SECONDS
    """How long the service's own tasks may still need until they serve requests."""


class ShutdownCheck:
    """One check of one version, on a local cluster."""

    def __init__(self, swarm: Swarm, subject: CheckedVersion, traffic: CandidateRequests) -> None:
        self._swarm = swarm
        self._subject = subject
        self._traffic = traffic
        self._uses_own_tasks = subject.may_stop_tasks
        self._container_config: dict[str, Any] = {}
        self._node_id = ""
        self.stopped_tasks: list[str] = []
        """The IDs of the service's own tasks that the check has stopped."""

    def run(self) -> ShutdownAudit:
        """Return the result, which has the reason if the shutdown could not be tested."""
        audit = ShutdownAudit(service=self._subject.service.name, image=image_of(self._subject.spec))
        progress = self._swarm.progress
        try:
            with progress.durations.of(f"shutdown of {audit.service}"):
                progress.update(f"testing the shutdown of {audit.image}")
                return self._audit(audit)
        except check_errors() as error:
            reason = OutputFilter(self._subject.spec, self._swarm.confidential).mask_known(one_line(error))
            return ShutdownAudit(service=audit.service, image=audit.image, not_tested=reason)
        finally:
            progress.clear()

    def _audit(self, named: ShutdownAudit) -> ShutdownAudit:
        stops = [self._stop()]
        first = stops[0]
        self._traffic = dataclasses.replace(self._traffic, port=first.port)
        while first.abandoned and not _is_confirmed(stops) and len(stops) <= _CONFIRMING_STOPS:
            self._swarm.progress.update(f"{named.image} abandoned requests: stopping another task to confirm that")
            stops.append(self._stop())
        redact = self._output_filter(first)
        fault = None
        if _is_confirmed(stops):
            fault = fault_of(first, self._stop_server(first), self._definition(), redact)
        route = self._traffic.routes[first.request]
        return ShutdownAudit(
            service=named.service,
            image=named.image,
            abandoned=first.abandoned if fault else 0,
            fault=fault,
            request=f"{route.method} {route.name or route.path.partition('?')[0]}",
            port=first.port,
            status=first.status,
            is_own_request=first.request < self._traffic.own,
            latency_seconds=first.latency,
            stops=tuple(map(_summarize, stops)),
            processes=tuple(_processes(first, redact)),
        )

    def _output_filter(self, stop: ObservedStop) -> OutputFilter:
        """The image and its scripts may give a process secrets that the service's specification does not have."""
        containers: list[Spec] = [{"Args": list(process.argv)} for process in stop.processes]
        containers.append({"Env": self._container_config.get("Env")})
        values = set(self._swarm.confidential)
        for container in containers:
            values.update(secrets_in_spec({"TaskTemplate": {"ContainerSpec": container}}))
        return OutputFilter(self._subject.spec, values)

    def _stop_server(self, first: ObservedStop) -> ObservedStop | None:
        """Signal the server itself, to see whether it or its launcher is at fault."""
        if first.launcher is None:
            return None
        known = first.server.known_server
        with contextlib.suppress(*check_errors()):  # the finding stands anyway
            return self._stop(known.signal if known else first.signal)
        return None

    def _stop(self, server_signal: str = "") -> ObservedStop:
        if (task := self._own_task()) is not None:
            observation = self._stop_task(task, server_signal)
            if observation.was_killed or not (observation.was_signalled_again and observation.abandoned):
                return observation
            # Many servers exit at once on a second signal. A copy has no healthcheck, so it gets only one.
            self._uses_own_tasks = False
        elif not (self._node_id or self._subject.may_begin_with_copy):
            raise ShutdownNotTested(
                "no task runs this version at the end; with the budget key abandoned, one is started"
            )
        with self._copy() as copy:
            return self._stop_task(copy, server_signal)

    def _stop_task(self, task: RunningTask, server_signal: str) -> ObservedStop:
        self._container_config = task.container["Config"]
        return stop(task, self._traffic, server_signal)

    def _own_task(self) -> RunningTask | None:
        wanted = self._subject.spec["TaskTemplate"]["ContainerSpec"]
        for task in self._reachable_tasks() if self._uses_own_tasks else ():
            if task["Spec"]["ContainerSpec"] != wanted:
                continue
            # The managers may not know yet that an earlier stop has ended it.
            with contextlib.suppress(*engine_errors()):
                running = RunningTask.of(task, self._node_of(task), self._subject.start_seconds)
                if running.container["State"]["Running"]:
                    self.stopped_tasks.append(task["ID"])
                    self._node_id = task["NodeID"]
                    return running
        return None

    def _reachable_tasks(self) -> Iterator[dict[str, Any]]:
        return (task for task in self._subject.service.tasks() if is_running(task) and not self._node_of(task).is_down)

    def _node_of(self, task: dict[str, Any]) -> Node:
        return cast(Node, self._swarm.node_of(task))

    @contextlib.contextmanager
    def _copy(self) -> Iterator[RunningTask]:
        """Start a task of this version that receives no other requests."""
        spec = self._subject.spec
        if not self._subject.may_stop_tasks and has_writable_volume(spec):
            raise ShutdownNotTested("its tasks must keep running, and a copy would write to their volume")
        self._node_id = self._node_id or self._usable_node()
        private = copy_spec(spec, f"stop-{secrets.token_hex(3)}", self._node_id, {SERVICE_LABEL: "shutdown"}, {})
        copy = self._swarm.service(self._swarm.create_service(private))
        try:
            copy.wait_converged(ends=AT_REST)
            task = next(filter(is_running, copy.tasks()), None)
            if task is None:
                raise ShutdownNotTested("a new task of this version exits at once")
            running = RunningTask.of(task, self._node_of(task), START_SECONDS)
            yield dataclasses.replace(running, grace=stop_grace_seconds(spec))
        finally:
            copy.remove()

    def _usable_node(self) -> str:
        """Return a node that runs the service, or did so: an earlier check may have stopped its only task."""
        tasks = [task for task in self._subject.service.tasks() if task.get("NodeID")]
        for task in sorted(tasks, key=is_running, reverse=True):
            if not self._node_of(task).is_down:
                return str(task["NodeID"])
        raise ShutdownNotTested("the service has no task")

    def _definition(self) -> ServiceDefinition:
        spec = self._subject.spec
        return ServiceDefinition(
            container_spec=spec["TaskTemplate"]["ContainerSpec"],
            container_config=self._container_config,
            grace=stop_grace_seconds(spec),
            form=Form.COMPOSE if NAMESPACE_LABEL in (spec.get("Labels") or {}) else Form.DEPLOY,
            engine=self._swarm.engine.name,
        )


def check_running_version(swarm: Swarm, service: Service, traffic: CandidateRequests) -> ShutdownAudit:
    """Test the version that a service runs, and wait until its tasks are replaced. Raises ShutdownNotTested."""
    spec = service.inspect()["Spec"]
    running = next(filter(is_running, service.tasks()), None)
    if running is None:
        raise ShutdownNotTested(f"the shutdown of {service.name} was not tested: it has no running task")
    restart = spec["TaskTemplate"].get("RestartPolicy") or {}
    is_replaced = restart.get("Condition", "any") == "any" and not restart.get("MaxAttempts")
    check = ShutdownCheck(
        swarm, CheckedVersion(service, {**spec, "TaskTemplate": running["Spec"]}, is_replaced), traffic
    )
    audit = check.run()
    if audit.not_tested:
        raise ShutdownNotTested(audit.headline)
    service.wait_converged(superseded=check.stopped_tasks, ends=AT_REST)
    return audit


def check_errors() -> tuple[type[Exception], ...]:
    """Return what leaves a shutdown untested. An active fault must not turn a passed test into an error."""
    return (ExpectedError, DeadlineExceeded, RuntimeError, LookupError, *engine_errors())


def _is_confirmed(stops: list[ObservedStop]) -> bool:
    return sum(bool(observation.abandoned) for observation in stops) > 1


def _summarize(observation: ObservedStop) -> TaskStop:
    return TaskStop(
        signal=observation.signal,
        exit_seconds=observation.exit_seconds,
        exit_code=observation.exit_code,
        was_killed=observation.was_killed,
        abandoned=observation.abandoned,
        completed=observation.completed,
        rejected=observation.rejected,
    )


def _processes(observation: ObservedStop, redact: OutputFilter) -> Iterator[TaskProcess]:
    for process in observation.processes:
        command = redact(" ".join(process.argv))
        shortened = textwrap.shorten(command, _COMMAND_WIDTH, placeholder=" ...") or process.program
        yield TaskProcess(pid=process.pid, parent=process.parent, command=shortened, listens=process.listens)
