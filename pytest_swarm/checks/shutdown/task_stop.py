"""Runs the probe on the node of a task, and adds what the node's engine saw of the stop."""

from __future__ import annotations

import base64
import contextlib
import dataclasses
import json
from collections.abc import Iterable, Mapping
from concurrent.futures import ThreadPoolExecutor
from typing import Any

import msgspec

from pytest_swarm.analysis.load_settings.settings import MAX_STOP_SECONDS
from pytest_swarm.analysis.task_lifetimes import DEFAULT_STOP_SIGNAL
from pytest_swarm.checks.shutdown.confirmation import FIRST_ATTEMPT, StopVariation
from pytest_swarm.checks.shutdown.observation import SUSPENSION_SECONDS, ObservedStop
from pytest_swarm.checks.shutdown.traffic import CandidateRequests
from pytest_swarm.cluster.node import Node
from pytest_swarm.cluster.node_program import invocation
from pytest_swarm.cluster.services.service_spec import stop_grace_seconds
from pytest_swarm.cluster.swarm import ShutdownNotTested
from pytest_swarm.runtime.host.engine_client import engine_errors, using_stream
from swarm_loadgen import strict_response

_EXIT_EVENT_SECONDS = 10.0
_TIMEOUTS_PER_STOP = 8
_PROBE_MODULES = (
    "sockets",
    "processes",
    "exchange",
    "dependencies",
    "suspensions",
    "choice",
    "clients",
    "placement",
    "pause",
    "stop",
)
_PREPARATION_SECONDS = 30.0
_WITHOUT_SUSPENSIONS_SECONDS = 0.2
"""The latency above which a route needs no suspensions: they would only add time."""
_REMEDIES = {
    "port": "Publish the port that the task listens on, or set the port. A slow start needs a healthcheck.",
    "route": "Set the path to a route that the task serves, or expect that status.",
    "protocol": "Set the port and the scheme on which it speaks HTTP/1.1. If it has none, remove the key abandoned.",
    "limit": "Set the path to a route without a rate limit, such as the health route.",
}


@dataclasses.dataclass(frozen=True)
class RunningTask:
    """A task and its container on a node."""

    node: Node
    container: Mapping[str, Any]
    """The container as `docker inspect` shows it, with the image's configuration merged in."""
    grace: float
    start_seconds: float
    """How long the task may still need until it serves requests."""

    @classmethod
    def of(cls, task: Mapping[str, Any], node: Node, start_seconds: float) -> RunningTask:
        container_id = task["Status"].get("ContainerStatus", {}).get("ContainerID")
        if not container_id:
            raise ShutdownNotTested("the orchestrator names no container for the task")
        container = node.client.api.inspect_container(container_id)
        return cls(node, container, stop_grace_seconds({"TaskTemplate": task["Spec"]}), start_seconds)

    @property
    def stop_signal(self) -> str:
        return str(self.container["Config"].get("StopSignal") or DEFAULT_STOP_SIGNAL)


def stop(task: RunningTask, traffic: CandidateRequests, attempt: StopVariation = FIRST_ATTEMPT) -> ObservedStop:
    """Stop the task, and return what that did to its requests. Raises ShutdownNotTested."""
    filters = {"container": task.container["Id"], "event": ["kill", "die"]}
    events = task.node.client.api.events(filters=filters, decode=True)
    with ThreadPoolExecutor(1, "shutdown") as threads:
        try:
            exit_event = threads.submit(_read_exit, events)
            observation = _run_probe(task, _plan(task, traffic, attempt))
            with contextlib.suppress(TimeoutError, *engine_errors()):  # the exit code only adds to the explanation
                observation = msgspec.structs.replace(observation, **exit_event.result(_EXIT_EVENT_SECONDS))
        finally:
            with contextlib.suppress(*engine_errors()), using_stream():
                events.close()
    if observation.was_killed and task.grace > MAX_STOP_SECONDS:
        reason = f"the task was still running {MAX_STOP_SECONDS:g} s after {observation.signal}"
        raise ShutdownNotTested(reason, remedy="Test it with a shorter grace period.")
    return msgspec.structs.replace(
        observation, longest_request=traffic.longest_request, path_reuses_connections=traffic.reuses_connections
    )


def _read_exit(events: Iterable[Mapping[str, Any]]) -> dict[str, Any]:
    """Return the exit code, and whether the orchestrator also signalled the task: the probe causes no `kill` event."""
    seen: dict[str, Any] = {}
    for event in events:
        if event["Action"] == "die":
            code = event["Actor"]["Attributes"].get("exitCode")
            return {**seen, "exit_code": None if code is None else int(code)}
        seen["was_signalled_again"] = True
    return seen


def _plan(task: RunningTask, traffic: CandidateRequests, attempt: StopVariation) -> dict[str, Any]:
    grace = min(task.grace, MAX_STOP_SECONDS)
    requests = [
        {
            "scheme": route.request.scheme,
            "method": route.method,
            "path": route.path,
            "headers": dict(route.request.headers),
            "body": None if route.request.body is None else base64.b64encode(route.request.body).decode("ascii"),
            "tls_name": route.request.server_name or "",
            "expect": sorted(route.request.expect),
        }
        for route in traffic.routes
    ]
    return {
        "pid": task.container["State"]["Pid"],
        "signal": attempt.server_signal or task.stop_signal,
        "signals_server": bool(attempt.server_signal),
        "is_second_opinion": attempt.is_second_opinion,
        "lead_seconds": attempt.lead_seconds,
        "asks_for_rejection": attempt.asks_for_rejection,
        "first_request": attempt.first_request,
        "at_dependency": attempt.at_dependency and task.container["HostConfig"]["NetworkMode"] != "host",
        "control_seconds": attempt.control_seconds,
        "suspends_until_grace": attempt.suspends_until_grace,
        "suspends_only_head": attempt.suspends_only_head,
        "suspension_seconds": traffic.longest_request or min(SUSPENSION_SECONDS, grace / 2),
        "longest_request": traffic.longest_request,
        "slow_seconds": _WITHOUT_SUSPENSIONS_SECONDS,
        "grace": grace,
        "start_seconds": task.start_seconds,
        "port": traffic.port,
        "requests": requests,
        "own": traffic.own,
        "accepts_any_status": traffic.accepts_any_status,
        "timeout": traffic.timeout,
        "deadline": task.start_seconds + _TIMEOUTS_PER_STOP * traffic.timeout + 2 * grace + _PREPARATION_SECONDS,
    }


def _run_probe(task: RunningTask, plan: Mapping[str, Any]) -> ObservedStop:
    if not plan["pid"]:
        raise ShutdownNotTested("the task exited before it was stopped")
    modules = [strict_response.__name__, *(f"{__package__}.probe.{name}" for name in _PROBE_MODULES)]
    arguments, environment = invocation(modules)
    command = ["nsenter", f"--net=/proc/{plan['pid']}/ns/net", "python3", *arguments]
    # Command lines are logged, and the plan's headers may hold secrets.
    environment["PLAN"] = json.dumps(plan)
    status, output = task.node.container.exec_run(command, environment=environment)
    last_line = output.decode(errors="replace").strip().rpartition("\n")[2]
    if status != 0 or not last_line.startswith("{"):
        raise ShutdownNotTested(f"the probe on {task.node.name} exited with status {status}: {last_line}".rstrip(": "))
    result = json.loads(last_line)
    if "reason" in result:
        raise ShutdownNotTested(result["reason"], remedy=_REMEDIES.get(result["remedy"], ""))
    return msgspec.convert(result["observation"], ObservedStop)
