"""Reports who holds up the stop of an old task, while the update still waits for it."""

from __future__ import annotations

import contextlib
import threading
from collections.abc import Iterator, Mapping, Sequence, Set

from pytest_swarm.analysis.connection_tracking import parse_track
from pytest_swarm.cluster.access import ServiceAccess
from pytest_swarm.cluster.node import Node
from pytest_swarm.cluster.services.conditions import ApiObject, is_live, stopping_tasks, task_addresses
from pytest_swarm.cluster.services.listening_ports import SOCKET_TABLES, client_addresses
from pytest_swarm.cluster.services.submission import api_errors
from pytest_swarm.cluster.services.update_limits import drain_notice
from pytest_swarm.runtime.nested import lookup

_POLL_SECONDS = 2.0
_LONG_POLLS = 5
"""An idle connection delays a stop for 5 s, and cached DNS records for 2.5 s."""
_OPEN_CONNECTIONS = ["conntrack", "-L", "-p", "tcp", "--state", "ESTABLISHED"]


@contextlib.contextmanager
def reporting_drains(services: Sequence[ServiceAccess]) -> Iterator[None]:
    """Print one notice for each service with a long drain during the block. Docker's swarm mode does not drain."""
    draining = [service for service in services if service.cluster.engine.name != "docker"]
    has_ended = threading.Event()
    watchers = [threading.Thread(target=_watch, args=(service, has_ended), daemon=True) for service in draining]
    for watcher in watchers:
        watcher.start()
    try:
        yield
    finally:
        has_ended.set()
        for watcher in watchers:
            watcher.join(_POLL_SECONDS)


def _watch(service: ServiceAccess, has_ended: threading.Event) -> None:
    polls: dict[str, int] = {}
    while not has_ended.wait(_POLL_SECONDS):
        with contextlib.suppress(*api_errors(RuntimeError)):  # the task may just have exited, or its node failed
            for task in stopping_tasks(service.tasks()):
                polls[task["ID"]] = polls.get(task["ID"], 0) + 1
                if polls[task["ID"]] >= _LONG_POLLS and (clients := _clients_of(service, task)):
                    spec = service.inspect()["Spec"]
                    if (spec.get("Labels") or {}).get("swarm.drain") != "off":
                        service.cluster.progress.note(drain_notice(spec, clients))
                    return


def _clients_of(service: ServiceAccess, task: ApiObject) -> list[str]:
    """Return the calling service of each open connection, or "" for any other client."""
    cluster = service.cluster
    node_ids = cluster.node_ids()
    node = next((node for node in cluster.nodes if node_ids.get(node.name) == task.get("NodeID")), None)
    pid = lookup(task, "Status.ContainerStatus.PID")
    if not isinstance(node, Node) or node.is_down or not pid:
        return []
    peers = client_addresses(node.run_command(["sh", "-c", SOCKET_TABLES, "sh", str(pid)]))
    names = {found["ID"]: found["Spec"]["Name"] for found in cluster.api.services()}
    owners = _owners_by_address(cluster.api.tasks(), names)
    live_nodes = [node for node in cluster.nodes if isinstance(node, Node) and not node.is_down]
    conntrack = "\n".join(node.try_command(_OPEN_CONNECTIONS)[1] for node in live_nodes)
    return name_clients(peers, conntrack, task_addresses(task), owners)


def name_clients(peers: Sequence[str], conntrack: str, addresses: Set[str], owners: Mapping[str, str]) -> list[str]:
    """Return the calling service of each connection to a task with these `addresses`, or "" for any other client.

    The peer of a connection through a virtual IP is the client's node. Only that node's conntrack table has the client.
    """
    tracks = filter(None, map(parse_track, conntrack.splitlines()))
    balanced = [track.client for track in tracks if track.endpoint in addresses and track.asked != track.endpoint]
    direct = [peer for peer in peers if peer in owners]
    clients = [*direct, *balanced] or peers
    return [owners.get(client, "") for client in clients]


def _owners_by_address(tasks: Sequence[ApiObject], names: Mapping[str, str]) -> dict[str, str]:
    return {
        address: names.get(task["ServiceID"], "") for task in filter(is_live, tasks) for address in task_addresses(task)
    }
