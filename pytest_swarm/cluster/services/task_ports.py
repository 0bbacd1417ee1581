"""Reads which ports an image exposes, and on which ones its tasks listen. Local clusters only."""

from __future__ import annotations

import contextlib
from typing import cast

from pytest_swarm.cluster.node import Node
from pytest_swarm.cluster.services.conditions import ApiObject, is_live, is_running, state_of
from pytest_swarm.cluster.services.listening_ports import listening_ports
from pytest_swarm.cluster.services.service import Service
from pytest_swarm.cluster.services.task_failures import changed_at
from pytest_swarm.cluster.swarm import Swarm
from pytest_swarm.runtime import clock
from pytest_swarm.runtime.host.engine_client import engine_errors
from pytest_swarm.runtime.nested import lookup
from pytest_swarm.runtime.waiting import DeadlineExceeded, Done, NotYet, wait_until

DEFAULT_PORT = 8080
_LISTEN_SECONDS = 10.0
"""How long a running task may take to show that it listens on the default port after all."""
_TABLES = "cat /proc/$1/net/tcp && { cat /proc/$1/net/tcp6 || true; }"
_CONNECT = 'timeout 1 nsenter --net --target $1 bash -c "</dev/tcp/127.0.0.1/$2" 2>/dev/null; '


def exposed_port(cluster: Swarm, image: str) -> int:
    """Return the image's only exposed TCP port, or else the default."""
    ports = []
    with contextlib.suppress(*engine_errors()):  # the tasks report a missing image
        exposed = (cluster.api.inspect_image(image).get("Config") or {}).get("ExposedPorts") or {}
        ports = [name.removesuffix("/tcp") for name in exposed if not name.endswith(("/udp", "/sctp"))]
    return int(ports[0]) if len(ports) == 1 and ports[0].isdecimal() else DEFAULT_PORT


def socket_tables(cluster: Swarm, task: ApiObject, *, connect_to: int = 0) -> str:
    """Return the task's socket tables, or "" if it has no process. `connect_to` first gets an empty connection."""
    with contextlib.suppress(*engine_errors(), LookupError, RuntimeError, ValueError):
        node = cast(Node, cluster.node_of(task))
        if node.is_down:
            return ""
        pid = lookup(task, "Status.ContainerStatus.PID")
        if not pid:  # the status of a task that is still starting may lack its container
            container = node.client.api.containers(filters={"label": f"com.docker.swarm.task.id={task['ID']}"})[0]
            pid = node.client.api.inspect_container(container["Id"])["State"]["Pid"]
        script = _CONNECT + _TABLES if connect_to else _TABLES
        return node.read_command(["sh", "-c", script, "sh", str(pid), str(connect_to)])
    return ""


def listens_on_default_port(cluster: Swarm, service: Service, exposed: int, timeout: float) -> bool:
    """Whether a new service contradicts its image, which may have inherited the `exposed` port from its base."""

    def observed() -> Done[bool] | NotYet:
        tasks = service.tasks()
        if any(not is_live(task) or task["Status"].get("Err") for task in tasks):
            return Done(False)
        for task in [task for task in tasks if state_of(task) in ("starting", "running")][:1]:
            ports = listening_ports(socket_tables(cluster, task))
            if DEFAULT_PORT in ports:
                return Done(True)
            if is_running(task) and (exposed in ports or clock.now() > changed_at(task) + _LISTEN_SECONDS):
                return Done(False)
        return NotYet(f"no running task listens on port {exposed} or {DEFAULT_PORT}")

    with contextlib.suppress(DeadlineExceeded, *engine_errors()):
        return wait_until(observed, what=f"service {service.name} to listen", timeout=timeout, interval=0.3)
    return False
