"""Boots a cluster: creates the network, starts the nodes in parallel, and joins them to a swarm.

The first node initializes the swarm while the others are still starting.
"""

from __future__ import annotations

import contextlib
import dataclasses
import ipaddress
import random
import threading
import time
from collections.abc import Sequence
from concurrent.futures import Future, ThreadPoolExecutor
from typing import TYPE_CHECKING

from pytest_swarm.cluster.engines import Engine
from pytest_swarm.cluster.lifecycle.link import Link
from pytest_swarm.cluster.node import BootPlan as BootPlan
from pytest_swarm.cluster.node import Node, NodePlan, start_nodes
from pytest_swarm.cluster.services.conditions import nodes_ready
from pytest_swarm.cluster.services.submission import api_errors
from pytest_swarm.runtime.errors import ExpectedError
from pytest_swarm.runtime.host.containers import create_network
from pytest_swarm.runtime.host.ownership import DIRECTORY_LABEL
from pytest_swarm.runtime.host.subnets import (
    SUBNETS,
    dynamic_range,
    free_subnets,
    gateway_of,
    ipv4_pool,
    node_address,
    parse_routes,
)
from pytest_swarm.runtime.messages import counted
from pytest_swarm.runtime.one_line import one_line
from pytest_swarm.runtime.progress import Progress
from pytest_swarm.runtime.signals import defer_interrupts
from pytest_swarm.runtime.waiting import DeadlineExceeded, Done, NotYet, cancellable_pool, wait_until

if TYPE_CHECKING:
    import docker
    from docker.models.networks import Network

READY_SECONDS = 120.0
_NODE_START_SECONDS = 180.0  # eight nodes that start together on two busy cores take over a minute
MANAGEMENT_PORT = 2377
_SUBNET_ATTEMPTS = 5


@dataclasses.dataclass(frozen=True)
class BootTimes:
    """The duration of each boot step in seconds, from the first container start until all nodes were Ready."""

    containers: float
    answering: float  # until every node's API responded
    joined: float
    ready: float

    @property
    def total(self) -> float:
        return self.containers + self.answering + self.joined + self.ready


@dataclasses.dataclass(frozen=True)
class Booted:
    """The parts of a running cluster. Managers come first in `nodes`; `docker_version` is that of their daemons."""

    nodes: tuple[Node, ...]
    network: Network
    times: BootTimes
    docker_version: str
    link: Link

    def close(self) -> None:
        """Close the connections. The nodes keep running."""
        for node in self.nodes:
            node.close()
        self.link.close()


def node_names(count: int) -> tuple[str, ...]:
    return tuple(f"n{number}" for number in range(1, count + 1))


def boot(plan: BootPlan, progress: Progress) -> Booted:
    """Boot a cluster. Raises DeadlineExceeded, or docker.errors.APIError if an engine rejects a request."""
    progress(f"starting {counted(len(plan.names), 'node')}")
    with contextlib.ExitStack() as on_failure:
        link = Link(plan.host, plan.image, plan.owner, plan.names)
        on_failure.callback(link.close)
        booted = _boot_nodes(plan, link, _create_network(plan, link.routes()), progress)
        on_failure.pop_all()
    return booted


def _boot_nodes(plan: BootPlan, link: Link, network: Network, progress: Progress) -> Booted:
    began = time.monotonic()
    with contextlib.ExitStack() as on_failure, cancellable_pool(len(plan.names)) as (pool, cancelled):

        def prepare(node: Node) -> float:
            prepare_node(node, plan.engine, cancelled)
            return time.monotonic()

        nodes = start_nodes(_node_plans(plan, network, link))
        for node in nodes:
            on_failure.callback(node.close)
        started = time.monotonic()
        preparations = [pool.submit(prepare, node) for node in nodes]
        if not plan.is_bare:
            form_swarm(nodes, preparations, plan.managers, pool, progress)
        joined = ready = prepared = max(preparation.result() for preparation in preparations)
        if not plan.is_bare:
            joined = time.monotonic()
            wait_until_ready(nodes[0], len(nodes), plan.managers)
            ready = time.monotonic()
        version = docker_version(nodes[0])
        on_failure.pop_all()
    times = BootTimes(started - began, prepared - started, joined - prepared, ready - joined)
    return Booted(nodes, network, times, version, link)


def docker_version(node: Node) -> str:
    return str(node.client.api.version()["Version"])


def wait_until_ready(manager: Node, nodes: int, managers: int, timeout: float = READY_SECONDS) -> None:
    """Wait until `manager` reports all nodes as Ready and all managers as reachable."""

    def condition() -> Done[None] | NotYet:
        try:
            return nodes_ready(manager.client.api.nodes(), nodes, managers)
        except api_errors() as error:  # the node's daemon may be restarting
            return NotYet(one_line(error))

    wait_until(condition, what=f"{nodes} nodes to be Ready", timeout=timeout, interval=0.05)


def _create_network(plan: BootPlan, routes: str) -> Network:
    """Create the cluster's internal network on a subnet that neither the engine nor its machine's `routes` use."""
    from docker.errors import APIError
    from docker.types import IPAMConfig, IPAMPool

    candidates = free_subnets([*parse_routes(routes), *_used_subnets(plan.host)], random.randrange(SUBNETS))
    for attempt, subnet in enumerate(candidates, start=1):
        pool = IPAMPool(subnet=str(subnet), iprange=str(dynamic_range(subnet)), gateway=gateway_of(subnet))
        try:
            # An interrupted request would still create the network, possibly after the cleanup.
            with defer_interrupts():
                return create_network(
                    plan.host,
                    plan.owner.name,
                    driver="bridge",
                    # No route leaves an internal network, so traffic to a vanished address is dropped on the bridge.
                    internal=True,
                    ipam=IPAMConfig(pool_configs=[pool]),
                    labels={**plan.owner.labels, **plan.labels, DIRECTORY_LABEL: str(plan.directory)},
                )
        except APIError as error:
            # Another run may have taken the subnet in the meantime. Any other error is permanent.
            if attempt == _SUBNET_ATTEMPTS or "overlaps" not in str(error.explanation):
                raise
    raise ExpectedError("no free subnet is left for a cluster: remove old clusters with swarm-rollout clean")


def _used_subnets(host: docker.DockerClient) -> list[ipaddress.IPv4Network]:
    used = []
    for network in host.api.networks():
        for pool in (network.get("IPAM") or {}).get("Config") or []:
            subnet = ipaddress.ip_network(pool["Subnet"], strict=False)
            if isinstance(subnet, ipaddress.IPv4Network):
                used.append(subnet)
    return used


def _node_plans(plan: BootPlan, network: Network, link: Link) -> list[NodePlan]:
    subnet = ipaddress.IPv4Network(ipv4_pool(network.attrs)["Subnet"])
    numbered = enumerate(plan.names, start=1)
    return [NodePlan(plan, network, link, name, node_address(subnet, number)) for number, name in numbered]


def prepare_node(node: Node, engine: Engine, cancelled: threading.Event | None = None) -> None:
    """Wait until a started node's API responds, then run the engine's boot command.

    Raises DeadlineExceeded on timeout, if the node's container exits, or if `cancelled` is set.
    """

    def condition() -> Done[None] | NotYet:
        if cancelled is not None and cancelled.is_set():
            raise DeadlineExceeded(f"API of {node.name}: cancelled")
        result = node.answers()
        if isinstance(result, NotYet) and node.has_ended():
            raise DeadlineExceeded(f"API of {node.name}: the node's container has exited")
        return result

    try:
        wait_until(condition, what=f"API of {node.name}", timeout=_NODE_START_SECONDS)
    except DeadlineExceeded as error:
        raise DeadlineExceeded(f"{error}; the node's log ends: {node.log_tail()}") from None
    if engine.boot_command:
        node.run_command([*engine.boot_command])


def form_swarm(
    nodes: Sequence[Node], started: Sequence[Future[float]], managers: int, pool: ThreadPoolExecutor, progress: Progress
) -> None:
    """Initialize a swarm on the first node, and join each other node as soon as its future in `started` is done."""
    first = nodes[0]
    started[0].result()
    progress.detail("joining the nodes to a swarm")
    listen = f"0.0.0.0:{MANAGEMENT_PORT}"
    first.client.api.init_swarm(advertise_addr=first.address, listen_addr=listen)
    tokens = first.client.api.inspect_swarm()["JoinTokens"]

    def join(index: int, role: str) -> None:
        started[index].result()
        node = nodes[index]
        remotes = [f"{first.address}:{MANAGEMENT_PORT}"]
        node.client.api.join_swarm(remotes, tokens[role], listen_addr=listen, advertise_addr=node.address)

    # Each new manager changes the quorum, so managers join one at a time. Workers join in parallel.
    workers = [pool.submit(join, index, "Worker") for index in range(managers, len(nodes))]
    for index in range(1, min(managers, len(nodes))):
        join(index, "Manager")
    for worker in workers:
        worker.result()
