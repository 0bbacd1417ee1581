"""From nothing to a cluster whose nodes are all Ready: network, nodes in parallel, swarm init and joins.

No node waits for another that it does not need: the first founds the swarm while the others still start.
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
from pathlib import Path
from typing import TYPE_CHECKING

from pytest_swarm.cluster.conditions import nodes_ready
from pytest_swarm.cluster.engines import Engine
from pytest_swarm.cluster.node import BootPlan as BootPlan
from pytest_swarm.cluster.node import Node, NodePlan, start_node
from pytest_swarm.host.ownership import DIRECTORY_LABEL
from pytest_swarm.host.subnets import SUBNETS, dynamic_range, free_subnets, gateway_of, node_address, parse_routes
from pytest_swarm.runtime.errors import ExpectedError
from pytest_swarm.runtime.progress import Progress
from pytest_swarm.runtime.signals import ending_before_interrupts
from pytest_swarm.runtime.waiting import DeadlineExceeded, Done, NotYet, wait_until

if TYPE_CHECKING:
    import docker
    from docker.models.networks import Network

MANAGEMENT_PORT = 2377
NODE_ANSWERS_SECONDS = 180.0
"""On two cores that have much else to do, eight nodes that start together take over a minute."""
READY_SECONDS = 120.0
_SUBNET_ATTEMPTS = 5


@dataclasses.dataclass(frozen=True)
class BootTimes:
    """How long each step of the boot took, in seconds, from the first container start until all nodes were Ready."""

    containers: float
    answering: float
    joined: float
    ready: float

    @property
    def total(self) -> float:
        return self.containers + self.answering + self.joined + self.ready


@dataclasses.dataclass(frozen=True)
class Booted:
    """The raw parts of a running cluster; the managers come first."""

    nodes: tuple[Node, ...]
    network: Network
    times: BootTimes
    docker_version: str
    """That of the Docker daemon in the nodes."""


def node_names(count: int) -> tuple[str, ...]:
    """n1 and so on."""
    return tuple(f"n{number}" for number in range(1, count + 1))


def boot(plan: BootPlan, progress: Progress) -> Booted:
    """Boot a cluster. Raises DeadlineExceeded, or docker.errors.APIError for what an engine refused."""
    network = _create_network(plan)
    progress(f"starting {len(plan.names)} nodes")
    began = time.monotonic()
    is_over = threading.Event()
    with (
        contextlib.ExitStack() as unfinished,
        ThreadPoolExecutor(len(plan.names)) as pool,
        # After an error or Ctrl-C, the threads would go on waiting for nodes that are about to be removed.
        contextlib.ExitStack() as leaving,
    ):
        leaving.callback(is_over.set)
        nodes = tuple(pool.map(start_node, _node_plans(plan, network)))
        for node in nodes:
            unfinished.callback(node.close)
        started = time.monotonic()
        answers = [pool.submit(_answering_since, node, plan.engine, is_over) for node in nodes]
        if not plan.is_bare:
            form_swarm(nodes, answers, plan.managers, pool, progress)
        answering = max(answer.result() for answer in answers)
        joined = ready = answering
        if not plan.is_bare:
            joined = time.monotonic()
            wait_until_ready(nodes[0], len(nodes), plan.managers)
            ready = time.monotonic()
        version = docker_version(nodes[0])
        unfinished.pop_all()
    times = BootTimes(started - began, answering - started, joined - answering, ready - joined)
    return Booted(nodes, network, times, version)


def docker_version(node: Node) -> str:
    """Ask a node for the version of its Docker daemon."""
    return str(node.client.api.version()["Version"])


def wait_until_ready(manager: Node, nodes: int, managers: int, timeout: float = READY_SECONDS) -> None:
    """Wait until a manager says that all nodes are Ready and its fellow managers reachable."""
    from docker.errors import DockerException

    def condition() -> Done[None] | NotYet:
        try:
            return nodes_ready(manager.client.api.nodes(), nodes, managers)
        except (DockerException, OSError) as error:
            # An answer that tells why not, or none because the node's daemon starts again.
            return NotYet(str(getattr(error, "explanation", None) or error))

    wait_until(condition, what=f"{nodes} nodes Ready", timeout=timeout, interval=0.05)


def _create_network(plan: BootPlan) -> Network:
    """Create the cluster's internal network on a subnet that nothing else uses."""
    from docker.errors import APIError
    from docker.types import IPAMConfig, IPAMPool

    candidates = free_subnets(_taken_subnets(plan.host), random.randrange(SUBNETS))
    for attempt, subnet in enumerate(candidates, start=1):
        pool = IPAMPool(subnet=str(subnet), iprange=str(dynamic_range(subnet)), gateway=gateway_of(subnet))
        try:
            # An interrupted request would still make the network, perhaps after everything was removed.
            with ending_before_interrupts():
                return plan.host.networks.create(
                    plan.owner.name,
                    driver="bridge",
                    # No route leaves an internal network: traffic to an address that is gone dies on the bridge.
                    internal=True,
                    ipam=IPAMConfig(pool_configs=[pool]),
                    labels={**plan.owner.labels, **plan.labels, DIRECTORY_LABEL: str(plan.directory)},
                )
        except APIError as error:
            # Another run may have taken the subnet in the meantime; anything else will not get better.
            if attempt == _SUBNET_ATTEMPTS or "overlaps" not in str(error.explanation):
                raise
    raise ExpectedError("no free subnet for a cluster is left: remove old ones with pytest-swarm-cleanup")


def _taken_subnets(host: docker.DockerClient) -> list[ipaddress.IPv4Network]:
    routes = Path("/proc/net/route")
    taken = parse_routes(routes.read_text()) if routes.exists() else []
    for network in host.api.networks():
        for pool in (network.get("IPAM") or {}).get("Config") or []:
            subnet = ipaddress.ip_network(pool["Subnet"], strict=False)
            if isinstance(subnet, ipaddress.IPv4Network):
                taken.append(subnet)
    return taken


def _node_plans(plan: BootPlan, network: Network) -> list[NodePlan]:
    (pool,) = network.attrs["IPAM"]["Config"]
    subnet = ipaddress.IPv4Network(pool["Subnet"])
    return [
        NodePlan(plan, network, name, node_address(subnet, number)) for number, name in enumerate(plan.names, start=1)
    ]


def prepare_node(node: Node, engine: Engine, is_over: threading.Event | None = None) -> None:
    """Wait until a started node's API answers, and ready it for use.

    Raises DeadlineExceeded, also when `is_over` is set meanwhile: then nobody needs the node any more.
    """

    def answers() -> Done[None] | NotYet:
        if is_over is not None and is_over.is_set():
            raise DeadlineExceeded(f"API of {node.name}: given up")
        answer = node.answers()
        if isinstance(answer, NotYet) and node.has_ended():
            raise DeadlineExceeded(f"API of {node.name}: the node's container has ended")
        return answer

    try:
        wait_until(answers, what=f"API of {node.name}", timeout=NODE_ANSWERS_SECONDS, interval=0.2)
    except DeadlineExceeded as error:
        raise DeadlineExceeded(f"{error}; the node's log ends: {node.log_tail()}") from None
    if engine.boot_command:
        node.run_command([*engine.boot_command])


def _answering_since(node: Node, engine: Engine, is_over: threading.Event) -> float:
    prepare_node(node, engine, is_over)
    return time.monotonic()


def form_swarm(
    nodes: Sequence[Node], answers: Sequence[Future[float]], managers: int, pool: ThreadPoolExecutor, progress: Progress
) -> None:
    """Found and join a swarm, each node as soon as it answers."""
    first = nodes[0]
    answers[0].result()
    progress("joining the nodes to a swarm")
    listen = f"0.0.0.0:{MANAGEMENT_PORT}"
    first.client.api.init_swarm(advertise_addr=first.address, listen_addr=listen)
    tokens = first.client.api.inspect_swarm()["JoinTokens"]

    def join(node: Node, answer: Future[float], role: str) -> None:
        answer.result()
        node.client.api.join_swarm(
            [f"{first.address}:{MANAGEMENT_PORT}"], tokens[role], listen_addr=listen, advertise_addr=node.address
        )

    # Each new manager changes the quorum: one after another. Workers change nothing.
    others = list(zip(nodes, answers, strict=True))
    workers = [pool.submit(join, *each, "Worker") for each in others[managers:]]
    for each in others[1:managers]:
        join(*each, "Manager")
    for worker in workers:
        worker.result()
