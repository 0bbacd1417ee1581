"""Traces each connection of a load to a task, using the nodes' conntrack events.

Most services do not log their requests. Polling the conntrack table instead would miss short connections that were
reset, and the table is large under load.
"""

from __future__ import annotations

import contextlib
import dataclasses
import secrets
import time
from collections import Counter
from collections.abc import Iterable, Mapping, Sequence
from concurrent.futures import ThreadPoolExecutor
from typing import Any

from pytest_swarm.analysis.connection_tracking import Flow, TaskPlace, parse_flow, trace
from pytest_swarm.analysis.load_settings.settings import MAX_LOAD_SECONDS
from pytest_swarm.cluster.inspection_errors import inspection_errors
from pytest_swarm.cluster.node import Node
from pytest_swarm.cluster.services.conditions import task_addresses
from pytest_swarm.cluster.services.service import Service
from pytest_swarm.cluster.swarm import Swarm
from pytest_swarm.load.launcher import has_local_network
from pytest_swarm.runtime import clock
from swarm_loadgen.record import ClientRecord

# Limits on the file size (in 512-byte blocks) and on the time end the recording even if this process dies.
_LIMITS = f"ulimit -f 200000; timeout {int(MAX_LOAD_SECONDS) + 600}"
_EVENT_DELAY_SECONDS = 0.3  # how long to wait for the last conntrack events


class ConnectionFollower:
    """Records a service's tasks and the connections to its port, between `start` and `stop`."""

    def __init__(self, cluster: Swarm, service: Service, port: int) -> None:
        self._cluster = cluster
        self._service = service
        self._port = port
        self._is_host_mode = service.deployment.publish_mode == "host"
        self._file = f"/tmp/connections-{secrets.token_hex(6)}"
        self._node_names: Mapping[str, str] = {}
        self._tasks: dict[str, TaskPlace] = {}
        self._flows: list[Flow] = []
        self._recorders: list[tuple[Node, str]] = []
        self._subscription = contextlib.ExitStack()

    def start(self) -> None:
        """Start recording on every node. Nodes on which that fails are skipped."""
        self._node_names = {node_id: name for name, node_id in self._cluster.node_ids().items()}
        self._on_tasks(self._service.tasks())
        self._subscription.enter_context(self._service.observer.listen(self._on_tasks))
        if has_local_network(self._cluster) and not self._is_host_mode:
            with ThreadPoolExecutor(len(self._cluster.nodes)) as pool:
                self._recorders = list(pool.map(self._start_recorder, self._cluster.nodes))

    def stop(self) -> None:
        """Stop recording. Idempotent."""
        self._subscription.close()
        recorders = self._recorders
        self._recorders = []
        if recorders:
            time.sleep(_EVENT_DELAY_SECONDS)
            with ThreadPoolExecutor(len(recorders)) as pool:
                self._flows = [flow for flows in pool.map(self._stop_recorder, recorders) for flow in flows]

    def tasks_of(self, records: Iterable[ClientRecord]) -> dict[str, TaskPlace]:
        """Return the task of each request for which it is known."""
        counts = Counter(node.address for node in self._cluster.nodes)
        # An address that several nodes share belongs to a load balancer, and identifies no node.
        nodes = {node.address: node.name for node in self._cluster.nodes if counts[node.address] == 1}
        return trace(records, self._flows, list(self._tasks.values()), nodes, is_on_node=self._is_host_mode)

    def _on_tasks(self, tasks: Sequence[Mapping[str, Any]]) -> None:
        now = clock.now()
        for task in tasks:
            # The desired state is ignored: a task that is shutting down may keep serving for a long time.
            if task["Status"]["State"] == "running":
                known = self._tasks.get(task["ID"])
                self._tasks[task["ID"]] = dataclasses.replace(known, finished=now) if known else self._locate(task, now)

    def _locate(self, task: Mapping[str, Any], now: float) -> TaskPlace:
        return TaskPlace(
            task=f"{self._service.name}.{task.get('Slot') or task['NodeID']}.{task['ID']}",
            node=self._node_names.get(task["NodeID"], ""),
            image=str(task["Spec"]["ContainerSpec"]["Image"]).partition("@")[0],
            addresses=task_addresses(task),
            started=now,
            finished=now,
        )

    def _start_recorder(self, node: Node) -> tuple[Node, str]:
        """Return the node and the recorder's PID, which is empty on failure."""
        follow = f"conntrack -E -e NEW -p tcp --orig-port-dst {self._port} -o timestamp"
        return node, _run(node, f"{_LIMITS} {follow} >{self._file} 2>/dev/null </dev/null & echo $!").strip()

    def _stop_recorder(self, recorder: tuple[Node, str]) -> list[Flow]:
        node, pid = recorder
        if not pid or node.is_down:
            return []
        # After a node restart, another process may have the PID.
        is_recorder = f'[ "$(cat /proc/{pid}/comm)" = timeout ]'
        output = _run(node, f"{is_recorder} && kill {pid}; cat {self._file}; rm -f {self._file}")
        with contextlib.suppress(ValueError):
            return [flow for line in output.splitlines() if (flow := parse_flow(line, node.name))]
        return []


def _run(node: Node, script: str) -> str:
    with contextlib.suppress(*inspection_errors()):
        return node.run_command(["sh", "-c", script])
    return ""
