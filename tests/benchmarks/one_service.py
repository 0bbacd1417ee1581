"""Helpers for the cost benchmarks: the service that they change, and the resource usage of a node's processes."""

from __future__ import annotations

import re
import time
from collections.abc import Callable
from typing import Any

from pytest_swarm.cluster.local import Cluster
from pytest_swarm.cluster.node import Node
from pytest_swarm.cluster.services.conditions import is_running
from pytest_swarm.cluster.services.service_spec import Spec
from pytest_swarm.cluster.services.submission import send_spec, submit
from pytest_swarm.runtime.host.engine_client import SERVICE_LABEL
from pytest_swarm.runtime.waiting import Done, NotYet, wait_until
from tests.cluster.conftest import COMMAND, IMAGE

POLL_SECONDS = 0.02
TIMEOUT_SECONDS = 90.0


def template(version: int) -> dict[str, Any]:
    """The task template of the sample service, which exits immediately on SIGTERM."""
    return {"ContainerSpec": {"Image": f"{IMAGE}:{version}", "Command": COMMAND}}


def mode(replicas: int) -> dict[str, Any]:
    """A replicated service."""
    return {"Replicated": {"Replicas": replicas}}


def change(swarm: Cluster, service_id: str, changed: Callable[[Spec], Spec]) -> None:
    """Change a service, retrying if the cluster has modified it concurrently."""

    def attempt() -> None:
        current = swarm.api.inspect_service(service_id)
        send_spec(swarm.api, service_id, changed(current["Spec"]), current["Version"]["Index"])

    submit(attempt, what="the change", timeout=TIMEOUT_SECONDS)


def until_running(swarm: Cluster, service_id: str, replicas: int, began: float, image: str = "") -> float:
    """Seconds from `began` until exactly `replicas` tasks run, all with the image if one is given."""

    def attempt() -> Done[float] | NotYet:
        tasks = swarm.api.tasks(filters={"service": service_id})
        active = [task for task in tasks if task["Status"]["State"] in ("starting", "running")]
        good = [
            task for task in active if is_running(task) and task["Spec"]["ContainerSpec"]["Image"].startswith(image)
        ]
        if len(good) == replicas == len(active):
            return Done(time.monotonic() - began)
        return NotYet(f"{len(good)} of {replicas} run, {len(active)} are there")

    return wait_until(attempt, what=f"{replicas} tasks", timeout=TIMEOUT_SECONDS, interval=POLL_SECONDS)


def wait_gone(swarm: Cluster, service_id: str) -> None:
    """Wait until no node has a container of the service."""
    filters = {"label": f"{SERVICE_LABEL}={service_id}"}

    def attempt() -> Done[None] | NotYet:
        left = [node.name for node in swarm.nodes if node.client.api.containers(all=True, filters=filters)]
        return NotYet(f"containers are left on {', '.join(left)}") if left else Done(None)

    wait_until(attempt, what="the containers to be removed", timeout=TIMEOUT_SECONDS, interval=0.05)


PATTERNS = {"dockerd": "dockerd --host", "swarmd": "-m orchestrator", "haproxy": "haproxy -D"}


def usage(node: Node, name: str) -> tuple[int, float]:
    """(bytes of memory, seconds of CPU) of a process of the node."""
    script = f"pid=$(pgrep -of -- '{PATTERNS[name]}') && cat /proc/$pid/status /proc/$pid/stat && getconf CLK_TCK"
    output = node.run_command(["sh", "-c", script])
    resident = re.search(r"VmRSS:\s+(\d+) kB", output)
    assert resident is not None, output
    *_, stat, ticks = output.strip().splitlines()
    user, system = stat.rpartition(")")[2].split()[11:13]
    return int(resident[1]) * 1024, (int(user) + int(system)) / int(ticks)
