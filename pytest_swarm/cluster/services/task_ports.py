"""Reads on which ports a service's tasks listen. Local clusters only."""

from __future__ import annotations

import contextlib
import functools
import re
from collections.abc import Callable, Sequence, Set

from pytest_swarm.analysis.single_instances import STORE_PORTS
from pytest_swarm.cluster.services.conditions import ApiObject, is_live, is_running, state_of
from pytest_swarm.cluster.services.convergence import PlacementWatch, Unschedulable
from pytest_swarm.cluster.services.exposed_ports import exposed_ports
from pytest_swarm.cluster.services.listening_ports import SOCKET_TABLES, listening_ports
from pytest_swarm.cluster.services.service import Service
from pytest_swarm.cluster.services.task_failures import changed_at
from pytest_swarm.cluster.services.task_scripts import run_script
from pytest_swarm.cluster.swarm import Swarm
from pytest_swarm.runtime import clock
from pytest_swarm.runtime.host.engine_client import engine_errors
from pytest_swarm.runtime.waiting import DeadlineExceeded, Done, NotYet, wait_until

DEFAULT_PORT = 8080
_LISTEN_SECONDS = 10.0
"""How long a running task may take to open its ports."""
_CONNECT = 'timeout 1 nsenter --net --target $1 bash -c "</dev/tcp/127.0.0.1/$2" 2>/dev/null; '
_CONNTRACK = "nsenter --net --target $1 conntrack -L -p tcp"
_HEAD = r'exec 3<>/dev/tcp/127.0.0.1/$0 && printf "HEAD / HTTP/1.0\r\n\r\n" >&3 && head -c 5 <&3'
_RESPONSE_START = 'timeout 2 nsenter --net --target $1 bash -c "$3" $2 2>/dev/null; true'


def expected_port(exposed: Sequence[int]) -> int:
    """Return the port to publish before any task has run."""
    return exposed[0] if exposed and DEFAULT_PORT not in exposed else DEFAULT_PORT


def serving_port(
    exposed: Sequence[int], listening: Set[int], speaks_http: Callable[[int], bool], *, is_starting: bool
) -> int | None:
    """Return the port to publish for a running task, or None while a lower exposed port may still open."""
    for port in exposed:
        if port in listening and (len(exposed) == 1 or speaks_http(port)):
            return port
        if port not in listening and is_starting:
            return None
    return exposed[0]


def observed_port(cluster: Swarm, service: Service, exposed: Sequence[int], timeout: float) -> int:
    """Return where a new service serves. The default port wins: an image may inherit `exposed` from its base."""

    def observed() -> Done[int] | NotYet:
        tasks = service.tasks()
        # A running task's error only names a published port on which it does not listen.
        if any(not is_live(task) or (task["Status"].get("Err") and not is_running(task)) for task in tasks):
            return Done(expected_port(exposed))
        task = next((task for task in tasks if state_of(task) in ("starting", "running")), None)
        if task is not None:
            listening = listening_ports(socket_tables(cluster, task))
            if DEFAULT_PORT in listening:
                return Done(DEFAULT_PORT)
            is_starting = clock.now() < changed_at(task) + _LISTEN_SECONDS
            is_http = functools.partial(speaks_http_on, cluster, task)
            if is_running(task) and (port := serving_port(exposed, listening, is_http, is_starting=is_starting)):
                return Done(port)
        return NotYet(f"no running task listens on port {exposed[0]} or {DEFAULT_PORT}")

    with contextlib.suppress(DeadlineExceeded, *engine_errors()):
        return wait_until(observed, what=f"service {service.name} to listen", timeout=timeout, interval=0.3)
    return expected_port(exposed)


def listens(cluster: Swarm, service: Service, states: Sequence[str] = ("running",)) -> bool:
    """Whether a task of the service accepts connections from other containers."""
    started = (task for task in service.tasks() if state_of(task) in states)
    return any(listening_ports(socket_tables(cluster, task)) for task in started)


def client_ports(exposed: Sequence[int], container: ApiObject) -> set[int]:
    """Return the ports of which a ready store has opened one; none if any port counts.

    RabbitMQ opens the ports of its cluster long before that of its clients. A command or a variable may move that.
    """
    settings = " ".join(word for key in ("Command", "Args", "Env") for word in container.get(key) or ())
    usual = STORE_PORTS.intersection(exposed)
    named = {int(number) for number in re.findall(r"\b\d{2,5}\b", settings)}
    return {*usual, *named.difference(exposed)} if usual else set()


def wait_until_listening(cluster: Swarm, service: Service, timeout: float, *, is_store: bool = False) -> None:
    """Wait until a new service listens, or one of its tasks has ended. Whatever needs it reports if it does neither.

    Raises Unschedulable.
    """
    placement = PlacementWatch(cluster, f"service {service.name} cannot start")
    wanted = set[int]()
    if is_store:
        container = service.inspect()["Spec"]["TaskTemplate"]["ContainerSpec"]
        wanted = client_ports(exposed_ports(cluster, container["Image"]), container)

    def has_started() -> Done[None] | NotYet:
        tasks = service.tasks()
        placement.check(tasks)
        started = [task for task in tasks if state_of(task) in ("starting", "running")]
        ports = (port for task in started for port in listening_ports(socket_tables(cluster, task)))
        if not all(map(is_live, tasks)) or any(port in wanted or not wanted for port in ports):
            return Done(None)
        return NotYet("its port for clients is not open" if wanted else "it listens on no port")

    try:
        if service.deployment.replicas:
            wait_until(has_started, what=f"service {service.name} to listen", timeout=timeout, interval=0.3)
    except Unschedulable:
        raise
    except DeadlineExceeded:
        return


def socket_tables(cluster: Swarm, task: ApiObject, *, connect_to: int = 0) -> str:
    """Return the task's socket tables, or "" if it has no process. `connect_to` first gets an empty connection."""
    return run_script(cluster, task, _CONNECT + SOCKET_TABLES if connect_to else SOCKET_TABLES, str(connect_to))


def connection_tables(cluster: Swarm, task: ApiObject) -> str:
    """Return the task's socket tables and its own conntrack table, or "" if one cannot be read."""
    return run_script(cluster, task, f"{SOCKET_TABLES} && {_CONNTRACK}")


def speaks_http_on(cluster: Swarm, task: ApiObject, port: int) -> bool:
    # Redis takes a Host header for an attack. Without one, a web server still responds.
    return run_script(cluster, task, _RESPONSE_START, str(port), _HEAD).startswith("HTTP/")
