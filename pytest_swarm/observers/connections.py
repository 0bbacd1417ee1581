"""Follows where the nodes lead the connections of a load: their connection tracking tells, as it happens.

Most services keep no log of their requests. A table that is read now and then would lack short connections that were
reset, and be long where there are many.
"""

from __future__ import annotations

import contextlib
import dataclasses
import secrets
import time
from collections import Counter
from collections.abc import Iterable, Mapping, Sequence
from concurrent.futures import ThreadPoolExecutor
from typing import TYPE_CHECKING, Any

from pytest_swarm.analysis.connection_tracking import Flow, TaskPlace, parse_flow, trace
from pytest_swarm.host.engine_client import engine_errors
from pytest_swarm.load.launcher import has_local_network
from pytest_swarm.load.settings import LONGEST_SECONDS
from swarm_loadgen.record import ClientRecord

if TYPE_CHECKING:
    from pytest_swarm.cluster.node import Node
    from pytest_swarm.cluster.service import Service
    from pytest_swarm.cluster.swarm import Swarm

_LONGEST_FOLLOWED = int(LONGEST_SECONDS) + 600
_MOST_BLOCKS = 200_000
"""Of 512 bytes: how long a node's file may become."""
_NAME_BYTES = 6
_LATE_SECONDS = 0.3
"""How late the kernel's last news may come."""
_ERRORS: tuple[type[Exception], ...] = (OSError, RuntimeError, ValueError)


class ConnectionFollower:
    """Follows the connections to a service's port and the tasks of that service, between `start` and `finish`."""

    def __init__(self, cluster: Swarm, service: Service, port: int) -> None:
        self._cluster = cluster
        self._service = service
        self._port = port
        self._is_on_node = service.deployment.publish_mode == "host"
        self._node_names: Mapping[str, str] = {}
        self._tasks: dict[str, TaskPlace] = {}
        self._flows: list[Flow] = []
        self._logs: list[_NodeLog] = []
        self._following = contextlib.ExitStack()

    def start(self) -> None:
        """Begin on every node. One that cannot be followed tells nothing."""
        self._node_names = {node_id: name for name, node_id in self._cluster.node_ids().items()}
        self._note(self._service.tasks())
        self._following.enter_context(self._service.observer.follow(self._note))
        if has_local_network(self._cluster) and not self._is_on_node:
            self._logs = [_NodeLog(node, self._port) for node in self._cluster.nodes]
            with ThreadPoolExecutor(len(self._logs)) as pool:
                list(pool.map(_NodeLog.start, self._logs))

    def stop(self) -> None:
        """Follow no more; a second time it does nothing."""
        self._following.close()
        logs, self._logs = self._logs, []
        if logs:
            time.sleep(_LATE_SECONDS)
            with ThreadPoolExecutor(len(logs)) as pool:
                self._flows = [flow for flows in pool.map(_NodeLog.end, logs) for flow in flows]

    def tasks_of(self, records: Iterable[ClientRecord]) -> dict[str, TaskPlace]:
        """The task of each request, as far as it is known."""
        shared = Counter(node.address for node in self._cluster.nodes)
        # All nodes of a swarm may be reached at one address, of a balancer that is nobody's.
        nodes = {node.address: node.name for node in self._cluster.nodes if shared[node.address] == 1}
        return trace(records, self._flows, list(self._tasks.values()), nodes, is_on_node=self._is_on_node)

    def _note(self, tasks: Sequence[Mapping[str, Any]]) -> None:
        now = time.time()
        for task in tasks:
            # One that is to stop may serve for long.
            if task["Status"]["State"] == "running":
                known = self._tasks.get(task["ID"])
                place = dataclasses.replace(known, finished=now) if known else self._place(task, now)
                self._tasks[task["ID"]] = place

    def _place(self, task: Mapping[str, Any], now: float) -> TaskPlace:
        slot = task.get("Slot") or task["NodeID"]
        attachments = task.get("NetworksAttachments") or ()
        return TaskPlace(
            task=f"{self._service.name}.{slot}.{task['ID']}",
            node=self._node_names.get(task["NodeID"], ""),
            image=str(task["Spec"]["ContainerSpec"]["Image"]).partition("@")[0],
            addresses=frozenset(each.partition("/")[0] for one in attachments for each in one.get("Addresses") or ()),
            started=now,
            finished=now,
        )


class _NodeLog:
    """What one node notes of new connections to a port, in a file of its own, between `start` and `end`."""

    def __init__(self, node: Node, port: int) -> None:
        self._node = node
        self._port = port
        self._file = f"/tmp/connections-{secrets.token_hex(_NAME_BYTES)}"
        self._process = ""

    def start(self) -> None:
        """Begin. It would end by itself, if nobody were left to end it."""
        follow = f"conntrack -E -e NEW -p tcp --orig-port-dst {self._port} -o timestamp"
        limit = f"ulimit -f {_MOST_BLOCKS}; timeout {_LONGEST_FOLLOWED}"
        with contextlib.suppress(*_ERRORS, *engine_errors()):
            self._process = self._run(f"{limit} {follow} >{self._file} 2>/dev/null </dev/null & echo $!").strip()

    def end(self) -> list[Flow]:
        """End it and return what it has noted; nothing if the node has died meanwhile."""
        if not self._process or self._node.is_down:
            return []
        # After a restart of the node another process may have its number.
        is_it = f'[ "$(cat /proc/{self._process}/comm)" = timeout ]'
        with contextlib.suppress(*_ERRORS, *engine_errors()):
            noted = self._run(f"{is_it} && kill {self._process}; cat {self._file}; rm -f {self._file}")
            flows = (parse_flow(line, self._node.name) for line in noted.splitlines())
            return [flow for flow in flows if flow is not None]
        return []

    def _run(self, script: str) -> str:
        return self._node.run_command(["sh", "-c", script])
