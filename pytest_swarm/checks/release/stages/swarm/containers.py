"""Observes and pauses the containers of background workers and stores."""

from __future__ import annotations

import contextlib
import time
from collections.abc import Iterable, Sequence
from typing import NamedTuple

from pytest_swarm.cluster.local import Cluster
from pytest_swarm.cluster.node import Node
from pytest_swarm.cluster.services.conditions import is_running
from pytest_swarm.cluster.services.submission import api_errors

_SAMPLE_SECONDS = 0.5
_BUSY_SHARE = 0.1
"""The share of one core above which a worker is considered to be starting, or running a job."""


class WorkerContainer(NamedTuple):
    node: Node
    id: str
    task: str

    def cpu_seconds(self) -> float:
        stats = self.node.client.api.stats(self.id, stream=False, one_shot=True)
        return float(stats["cpu_stats"]["cpu_usage"]["total_usage"]) / 1e9

    def signal_all(self, name: str) -> None:
        """Send a signal to each of the container's processes, ignoring any that exit meanwhile."""
        pids = [row[0] for row in self.node.client.api.top(self.id, "-e -o pid")["Processes"] or ()]
        self.node.run_command(["sh", "-c", f'kill -{name} "$@"; exit 0', "sh", *pids])


def containers_of(cluster: Cluster, service_ids: Iterable[str]) -> list[WorkerContainer]:
    tasks = [task for key in service_ids for task in cluster.api.tasks(filters={"service": key}) if is_running(task)]
    return [
        WorkerContainer(
            cluster.node(cluster.node_of(task).name), task["Status"]["ContainerStatus"]["ContainerID"], task["ID"]
        )
        for task in tasks
    ]


def is_any_busy(containers: Sequence[WorkerContainer]) -> bool:
    """Whether any worker uses the CPU: the only sign, in any language, that one without a healthcheck is starting."""
    if not containers:
        return False
    before = [container.cpu_seconds() for container in containers]
    time.sleep(_SAMPLE_SECONDS)
    used = [container.cpu_seconds() - earlier for container, earlier in zip(containers, before, strict=True)]
    return max(used) > _BUSY_SHARE * _SAMPLE_SECONDS


def is_any_runnable(containers: Iterable[WorkerContainer]) -> bool:
    """Whether a process computes, or waits for the CPU or the disk. That does not depend on the machine's speed."""
    processes = (row for node, key, _ in containers for row in node.client.api.top(key, "-e -o pid,stat")["Processes"])
    return any(state.startswith(("R", "D")) for _, state in processes)


def pause(containers: Iterable[WorkerContainer]) -> None:
    """Keep these workers from taking jobs. `docker pause` would mark their tasks as unhealthy."""
    for container in containers:
        container.signal_all("STOP")


def resume(containers: Iterable[WorkerContainer]) -> None:
    for container in containers:
        with contextlib.suppress(*api_errors(RuntimeError)):  # its task has ended
            container.signal_all("CONT")
