"""Selects the nodes that receive a load's requests: a fixed set, or the nodes that currently run a task.

A host-mode port is open only on nodes with a task. Load balancers that use Docker's API (such as Traefik's swarm
provider) follow the tasks, and so does the load: otherwise it would count requests to nodes that a task has left.
That applies to new connections only: a keep-alive client uses an open one until the server closes it.
"""

from __future__ import annotations

import contextlib
import dataclasses
import threading
from collections.abc import Mapping, Sequence
from pathlib import Path
from typing import Any

from pytest_swarm.analysis.load_settings.keywords import TARGET_CHOICES, Targets
from pytest_swarm.analysis.load_settings.settings import BadLoad, LoadSettings
from pytest_swarm.analysis.load_settings.url import Destination
from pytest_swarm.cluster.lifecycle.link import LinkStall
from pytest_swarm.cluster.services.conditions import is_running
from pytest_swarm.cluster.services.service import Service
from pytest_swarm.cluster.swarm import Swarm
from pytest_swarm.runtime.host.writable import write_atomically
from pytest_swarm.runtime.messages import Message
from pytest_swarm.runtime.values import unexpected
from swarm_loadgen.config import DEAD_NODE_FILE
from swarm_loadgen.record import LOST_CLASSES, ClientRecord

FILE_NAME = "targets"
"""The file of HOST:PORT targets. It is written atomically, because the load generator reads it at any time."""
_CATCH_UP_SECONDS = 1.0
"""How long after a stall the targets may still be stale: the tasks are polled, and the file is copied."""


class NodeTargets:
    """Maintains the targets file for a published port (default: the first). Raises BadLoad for any other port.

    `entrance` is the service that receives the requests: the service under test, or a proxy in front of it.
    """

    def __init__(
        self, cluster: Swarm, entrance: Service, selection: Targets, port: int | None = None, file_name: str = FILE_NAME
    ) -> None:
        self._file_name = file_name
        self.published_ports = entrance.published_ports
        self._port = published_port(entrance, port)
        self._cluster = cluster
        self._entrance = entrance
        self._selection = selection
        self._names: Mapping[str, str] = {}
        self._path: Path | None = None
        self._lock = threading.Lock()
        self._subscription = contextlib.ExitStack()
        self.current: list[str] = []
        self.follows_tasks = selection == "task-nodes" or entrance.deployment.publish_mode == "host"

    def start(self, directory: Path) -> None:
        """Write the file. If the targets may change, rewrite it on every change until `stop`."""
        names = [node.name for node in self._cluster.nodes]
        if self.follows_tasks:
            self._names = {node_id: name for name, node_id in self._cluster.node_ids().items()}
            names = self._serving(self._entrance.tasks()) or names
        elif isinstance(self._selection, tuple):
            names = list(self._selection)
        elif self._selection == "one-node":
            names = self._survivors()[:1] or names[:1]
            self._subscription.enter_context(self._cluster.killed_nodes.notifying(self._on_kill))
        self._path = directory / self._file_name
        self._write(names)
        if self.follows_tasks:
            self._subscription.enter_context(self._entrance.observer.follow(self._on_tasks))

    def stop(self) -> None:
        with self._lock:
            self._path = None
        self._subscription.close()

    def _survivors(self) -> list[str]:
        return [node.name for node in self._cluster.nodes if node.name not in self._cluster.killed_nodes.names]

    def _on_kill(self, name: str) -> None:
        address = self._cluster.node(name).address
        path = self._path
        if path and self.current == [f"{address}:{self._port}"] and (names := self._survivors()):
            self._write(names[:1])
            write_atomically(path.with_name(DEAD_NODE_FILE), address)

    def _on_tasks(self, tasks: Sequence[Mapping[str, Any]]) -> None:
        if names := self._serving(tasks):  # without any task, keep the last targets
            self._write(names)

    def _serving(self, tasks: Sequence[Mapping[str, Any]]) -> list[str]:
        # A node that joins after `start` gets no requests.
        node_ids = {task["NodeID"] for task in tasks if is_running(task)}
        names = sorted(name for node_id, name in self._names.items() if node_id in node_ids)
        return [name for name in names if name in self._selection] if isinstance(self._selection, tuple) else names

    def _write(self, names: Sequence[str]) -> None:
        targets = [f"{self._cluster.node(name).address}:{self._port}" for name in names]
        with self._lock:
            if self._path is not None and targets != self.current:
                write_atomically(self._path, ",".join(targets))
                self.current = targets


def other_targets(cluster: Swarm, entrance: Service, selection: Targets) -> dict[int, NodeTargets]:
    """Return the targets of the ports that the test's other services publish."""
    return {
        port: NodeTargets(cluster, service, selection, port, f"{FILE_NAME}-{port}")
        for service in cluster.services
        for port in service.published_ports
        if port and port not in entrance.published_ports
    }


def stale_targets_reason(records: Sequence[ClientRecord], stalls: Sequence[LinkStall]) -> str:
    """Return why the losses of a load that follows the tasks prove nothing, or "".

    During a stall the update goes on, but the load keeps sending to the nodes that its tasks have left.
    """
    for stall in stalls:
        for record in records:
            sent = record.scheduled + record.lateness
            if record.request_class in LOST_CLASSES and stall.began <= sent <= stall.ended + _CATCH_UP_SECONDS:
                return (
                    "requests failed while the connection to the Docker Engine stalled for "
                    f"{stall.ended - stall.began:.0f} s, so the load could not follow the tasks"
                )
    return ""


def require_nodes(cluster: Swarm, names: Sequence[str]) -> None:
    """Raise BadLoad unless each name is a node's."""
    known = [node.name for node in cluster.nodes]
    for name in names:
        if name not in known:
            choices = ", ".join([*TARGET_CHOICES, *known])
            raise BadLoad(*unexpected("targets", name, f"one of {choices}").args)


def resolve_url(cluster: Swarm, entrance: Service, settings: LoadSettings) -> LoadSettings:
    """Return the settings with the port, and possibly the node, that the URL and `connect_to` select. Raises BadLoad.

    The load always connects to the nodes; only the proxy uses the URL's host name.
    """
    target = settings.destination
    if target is None:
        return settings
    if target.has_explicit_host:
        nodes = {name: node.name for node in cluster.nodes for name in (node.name, node.address)}
        if target.host not in nodes:
            template = "{name.connect_to} points to {host}: expected a node ({nodes}) or an empty host"
            raise BadLoad(Message(template, host=target.host, nodes=", ".join(node.name for node in cluster.nodes)))
        settings = dataclasses.replace(settings, targets=(nodes[target.host],))
    if settings.port is None:
        settings = dataclasses.replace(settings, port=port_of(target, entrance.published_ports, entrance.name))
    return settings


def port_of(target: Destination, ports: Sequence[int], service: str) -> int:
    """Return the published port that a URL refers to. Raises BadLoad if there is none, or it is ambiguous."""
    if target.port in ports or not ports:
        return target.port
    if len(ports) == 1 and not target.has_explicit_port:
        return ports[0]
    template = "the URL points to port {port}, but {service} publishes {ports}: choose one with {use.port}"
    raise BadLoad(Message(template, port=target.port, service=service, ports=" and ".join(map(str, ports))))


def published_port(entrance: Service, port: int | None) -> int:
    """Return the port, or by default the first published one. Raises BadLoad if it is not published."""
    ports = entrance.published_ports
    if not ports:
        raise BadLoad(f"the service {entrance.name} publishes no port: deploy it with publish={{8080: 8080}}")
    if port is not None and port not in ports:
        template = "{name.port} is {port!r}: expected one that the service publishes, {ports}"
        raise BadLoad(Message(template, port=port, ports=" or ".join(map(str, ports))))
    return ports[0] if port is None else port
