"""Whom a load asks: nodes chosen once, or those that run a task, followed while the load runs.

Host-mode ports answer only where a task is. Who uses them learns from the managers where that is, as balancers do that
know Docker's API (Traefik's swarm provider), and so does the load: else what it lost would be that of a client who
goes on asking where a task once was.
"""

from __future__ import annotations

import contextlib
import dataclasses
import threading
from collections.abc import Mapping, Sequence
from pathlib import Path
from typing import TYPE_CHECKING, Any

from pytest_swarm.cluster.conditions import is_running
from pytest_swarm.host.writable import write_atomically
from pytest_swarm.load.settings import BadLoad, LoadSettings, Targets

if TYPE_CHECKING:
    from pytest_swarm.cluster.service import Service
    from pytest_swarm.cluster.swarm import Swarm
    from pytest_swarm.load.url import Destination

FILE_NAME = "targets"


class NodeTargets:
    """The targets of a load on a published port of a service, each HOST:PORT, in a file the load reads.

    Raises BadLoad for a port that the service does not publish; without one the first counts.
    """

    def __init__(self, cluster: Swarm, entrance: Service, wanted: Targets, port: int | None = None) -> None:
        self._port = _published(entrance, port)
        self._cluster = cluster
        self._entrance = entrance
        self._wanted = wanted
        self._names: Mapping[str, str] = {}
        self._path: Path | None = None
        self._current: list[str] = []
        self._lock = threading.Lock()
        self._following = contextlib.ExitStack()
        self.are_followed = wanted == "task-nodes" or entrance.deployment.publish_mode == "host"
        """Whether they change with the tasks."""

    @property
    def current(self) -> list[str]:
        """Those in the file now."""
        with self._lock:
            return list(self._current)

    def start(self, directory: Path) -> None:
        """Write them to FILE_NAME there; if tasks are followed, again on every change, until `stop`."""
        names = [node.name for node in self._cluster.nodes]
        if self.are_followed:
            self._names = {node_id: name for name, node_id in self._cluster.node_ids().items()}
            names = self._serving(self._entrance.tasks()) or names
        elif isinstance(self._wanted, tuple):
            names = list(self._wanted)
        elif self._wanted == "one-node":
            names = names[:1]
        with self._lock:
            self._path = directory / FILE_NAME
            self._write(names, self._path)
        if self.are_followed:
            self._following.enter_context(self._entrance.observer.follow(self._follow))

    def stop(self) -> None:
        """Write no more; without a start that does nothing."""
        with self._lock:
            self._path = None
        self._following.close()

    def _follow(self, tasks: Sequence[Mapping[str, Any]]) -> None:
        names = self._serving(tasks)
        with self._lock:
            # With none left the last ones are asked on.
            if names and self._path is not None:
                self._write(names, self._path)

    def _serving(self, tasks: Sequence[Mapping[str, Any]]) -> list[str]:
        # A node that joins later is not asked.
        node_ids = {task["NodeID"] for task in tasks if is_running(task)}
        names = sorted(name for node_id, name in self._names.items() if node_id in node_ids)
        return [name for name in names if name in self._wanted] if isinstance(self._wanted, tuple) else names

    def _write(self, names: Sequence[str], path: Path) -> None:
        targets = [f"{self._cluster.node(name).address}:{self._port}" for name in names]
        if targets == self._current:
            return
        # As a whole: the load reads it at any time.
        write_atomically(path, ",".join(targets))
        self._current = targets


def resolve_url(cluster: Swarm, entrance: Service, settings: LoadSettings) -> LoadSettings:
    """The settings with the port, and perhaps the node, that the URL and `connect_to` mean. Raises BadLoad.

    The URL's name is the proxy's affair: the load connects to the nodes.
    """
    place = settings.destination
    if place is None:
        return settings
    if place.is_elsewhere:
        nodes = {name: node.name for node in cluster.nodes for name in (node.name, node.address)}
        if place.host not in nodes:
            there_are = ", ".join(node.name for node in cluster.nodes)
            raise BadLoad(f"connect_to leads to {place.host}: expected a node, {there_are}, or no host at all")
        settings = dataclasses.replace(settings, targets=(nodes[place.host],))
    if settings.port is None:
        settings = dataclasses.replace(settings, port=port_of(place, entrance.published_ports, entrance.name))
    return settings


def port_of(place: Destination, ports: Sequence[int], name: str) -> int:
    """Which of a service's published ports is meant. Raises BadLoad if none is, or several may be."""
    if place.port in ports or not ports:
        return place.port
    if len(ports) == 1 and not place.is_said:
        return ports[0]
    there_are = " and ".join(map(str, ports))
    raise BadLoad(f"the URL leads to port {place.port}, and {name} publishes {there_are}: say which, with port=")


def _published(entrance: Service, wanted: int | None) -> int:
    ports = entrance.published_ports
    if not ports:
        raise BadLoad(f"the service {entrance.name} publishes no port: deploy it with publish={{8080: 8080}}")
    if wanted is not None and wanted not in ports:
        raise BadLoad(f"port is {wanted!r}: expected one that the service publishes, {' or '.join(map(str, ports))}")
    return ports[0] if wanted is None else wanted
