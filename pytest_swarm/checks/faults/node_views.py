"""Reads what a node really does for a service: its containers, its DNS response, and where its ports lead.

The functions raise `inspection_errors()`.
"""

from __future__ import annotations

import contextlib
import json
import socket
import time
from collections.abc import Collection, Iterator, Mapping, Sequence
from concurrent.futures import ThreadPoolExecutor
from typing import Any

from pytest_swarm.cluster.local import Cluster
from pytest_swarm.cluster.node import Node
from pytest_swarm.cluster.node_program import NodeProgram
from pytest_swarm.cluster.services.conditions import ApiObject
from pytest_swarm.cluster.services.task_ports import socket_tables
from pytest_swarm.runtime.host.engine_client import SERVICE_LABEL, TASK_ID_LABEL
from pytest_swarm.runtime.nested import lookup

_LOOKUP = ("pytest_swarm.cluster.dns.probe", "pytest_swarm.cluster.dns.lookup")
_LOOKUP_SECONDS = 10.0
_CONNECT_SECONDS = 1.0
_ARRIVAL_SECONDS = 0.1
"""A connection that is forwarded to a remote engine arrives after `connect` has returned."""
_THREADS = 8


def task_containers(containers: Sequence[Mapping[str, Any]], service_id: str) -> set[str]:
    """Return the task IDs of the service's containers."""
    labels = (container["Labels"] for container in containers)
    return {own[TASK_ID_LABEL] for own in labels if own.get(SERVICE_LABEL) == service_id}


def resolve(
    node: Node, containers: Sequence[Mapping[str, Any]], networks: Collection[str], name: str
) -> list[str] | None:
    """Return the addresses that a container on one of the networks gets; None if the node has no such container."""
    for container in containers:
        if not set(networks).isdisjoint(lookup(container, "NetworkSettings.Networks") or ()):
            pid = node.client.api.inspect_container(container["Id"])["State"]["Pid"]
            with contextlib.closing(NodeProgram(node, pid, _LOOKUP)) as program:
                program.send({"pid": pid, "name": name})
                return list(json.loads(program.receive(_LOOKUP_SECONDS)))
    return None


def tables_of(cluster: Cluster, tasks: Sequence[ApiObject]) -> dict[str, str]:
    """Return the kernel's socket tables of each task, by its ID."""
    with ThreadPoolExecutor(_THREADS) as threads:
        tables = threads.map(lambda task: socket_tables(cluster, task), tasks)
        return {task["ID"]: table for task, table in zip(tasks, tables, strict=True)}


@contextlib.contextmanager
def open_connections(node: Node, port: int, count: int) -> Iterator[None]:
    """Keep connections to a published port open. They send nothing, so the service may speak any protocol."""
    address = node.forward(port)
    with contextlib.ExitStack() as connections:
        for _ in range(count):
            with contextlib.suppress(OSError):  # it then arrives at no task
                connections.enter_context(socket.create_connection(address, _CONNECT_SECONDS))
        time.sleep(_ARRIVAL_SECONDS)
        yield
