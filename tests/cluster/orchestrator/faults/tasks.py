"""Helpers that locate a service's tasks and their mesh addresses while nodes fail."""

from __future__ import annotations

import re
from collections.abc import Callable, Iterator
from concurrent.futures import Future, ThreadPoolExecutor
from contextlib import contextmanager

from docker.errors import DockerException

from pytest_swarm import LoadRun
from pytest_swarm.analysis.phases import Operation
from pytest_swarm.cluster.local import Cluster
from pytest_swarm.cluster.node import Node
from pytest_swarm.cluster.services.conditions import is_running
from pytest_swarm.cluster.services.service import Service
from pytest_swarm.runtime.host.engine_client import SERVICE_LABEL
from pytest_swarm.runtime.waiting import Done, NotYet, wait_until
from tests.cluster.command_line import read
from tests.cluster.conftest import NEXT_IMAGE

REPLACED_SECONDS = 60.0


def others(swarm: Cluster, *nodes: Node) -> tuple[str, ...]:
    """The names of all nodes but these."""
    return tuple(node.name for node in swarm.nodes if node not in nodes)


def report(what: str, run: LoadRun) -> None:
    """Print the figures of a run."""
    print(f"{what}: {run.ledger.sum_line()}; longest gap {run.longest_gap:.2f} s\n{run.explain()}")  # noqa: T201


def running(web: Service, image: str = "", *, on: tuple[str, ...]) -> list[str]:
    """The IDs of the running tasks on these nodes, optionally only those with this image."""
    ids = {node_id for name, node_id in web.cluster.node_ids().items() if name in on}
    return [
        task["ID"]
        for task in web.tasks()
        if is_running(task) and task["NodeID"] in ids and task["Spec"]["ContainerSpec"]["Image"].startswith(image)
    ]


def wait_running(web: Service, count: int, image: str = "", *, on: tuple[str, ...]) -> None:
    """Wait until at least `count` tasks run on these nodes."""

    def attempt() -> Done[None] | NotYet:
        try:
            found = len(running(web, image, on=on))
        except (DockerException, OSError) as error:  # a leader is being elected
            return NotYet(str(error))
        return Done(None) if found >= count else NotYet(f"{found} of {count} run")

    wait_until(attempt, what=f"{count} tasks on {', '.join(on)}", timeout=REPLACED_SECONDS)


@contextmanager
def updating(swarm: Cluster, web: Service) -> Iterator[Future[Operation]]:
    """Roll out a new image. The block starts once the first new task runs; its exit waits for the update."""
    with ThreadPoolExecutor(1) as pool:
        update = pool.submit(web.update, image=NEXT_IMAGE)
        wait_running(web, 1, NEXT_IMAGE, on=others(swarm))
        yield update
        update.result()


def spread_over_all_nodes(swarm: Cluster, deploy: Callable[..., Service]) -> tuple[Service, Node, list[str]]:
    """Deploy a task on every node. Return the service, the worker that will fail, and the IDs of its tasks."""
    worker = swarm.nodes[-1]
    web = deploy(replicas=4)
    before = running(web, on=(worker.name,))
    assert before
    return web, worker, before


def containers(swarm: Cluster, web: Service, *, on: tuple[str, ...] = ()) -> set[str]:
    """The ids of the service's containers on these nodes, by default all."""
    filters = {"label": f"{SERVICE_LABEL}={web.id}"}
    return {
        each["Id"]
        for node in swarm.nodes
        if not on or node.name in on
        for each in node.client.api.containers(filters=filters)
    }


def mesh_rules(node: Node) -> str:
    """The node's nftables rules for published ports."""
    return read(node, "nft", "list", "chain", "ip", "swarm", "services")


def mesh_addresses(service: Service, node: Node) -> list[str]:
    """The ingress network addresses of the service's tasks on this node."""
    task_ids = running(service, on=(node.name,))
    addresses: list[str] = [
        address.partition("/")[0]
        for task in service.tasks()
        if task["ID"] in task_ids
        for attachment in task.get("NetworksAttachments", ())  # absent for a host-mode port
        if attachment["Network"]["Spec"]["Name"] == "ingress"
        for address in attachment["Addresses"]
    ]
    assert all(re.fullmatch(r"[\d.]+", address) for address in addresses)
    return addresses
