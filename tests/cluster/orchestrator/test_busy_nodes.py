"""Services are unaffected by a busy machine: interface churn, image loads and service changes.

BUSY_SECONDS sets the duration.
"""

from __future__ import annotations

import io
import os
import secrets
import tarfile
import threading
import time
from collections.abc import Callable, Sequence
from concurrent.futures import ThreadPoolExecutor

import pytest

from pytest_swarm import Load
from pytest_swarm.cluster.local import Cluster
from pytest_swarm.cluster.node import Node
from pytest_swarm.cluster.services.service import Service
from tests.cluster.command_line import read
from tests.cluster.conftest import COMMAND, IMAGE, QUICK

pytestmark = [pytest.mark.cluster, pytest.mark.soak]

SECONDS = float(os.environ.get("BUSY_SECONDS", "600"))
IMAGE_BYTES = 200_000_000
RATE = 5.0
# Each addition and deletion interrupts a concurrent netlink dump of the interfaces.
INTERFACES = (
    "end=$(($(date +%s) + {seconds:.0f})); while [ $(date +%s) -lt $end ]; do "
    "ip link add busy0 type bridge && ip link add busy1 type veth peer busy2 && "
    "ip link del busy1 && ip link del busy0 || exit 1; done"
)


def test_a_busy_cluster_has_no_restart_election_or_loss(
    swarm: Cluster, deploy: Callable[..., Service], load: Load
) -> None:
    web = deploy(replicas=3, env=QUICK)
    terms = {node.name: term(node) for node in managers(swarm)}
    daemons = {node.name: daemon(node) for node in swarm.nodes}
    stop = threading.Event()

    with (
        load(web, rate=RATE, duration=SECONDS, targets="all-nodes", expect_change=False) as run,
        ThreadPoolExecutor() as pool,
    ):
        interfaces = pool.submit(change_interfaces, swarm.leader)
        images = pool.submit(load_images, swarm.nodes, stop)
        deadline = time.monotonic() + SECONDS - 30
        rounds = 0
        try:
            while time.monotonic() < deadline:
                create_and_remove_service(swarm, rounds)
                rounds += 1
        finally:
            stop.set()
        interfaces.result()

    print(f"{rounds} services were created and removed, {images.result()} images of {IMAGE_BYTES:,} bytes were loaded")  # noqa: T201
    assert rounds > 0
    assert {node.name: daemon(node) for node in swarm.nodes} == daemons
    assert {node.name: term(node) for node in managers(swarm)} == terms
    assert run.lost == 0, run.explain()


def create_and_remove_service(swarm: Cluster, number: int) -> None:
    """Create and remove a service with its own network. Any failed API request raises."""
    network = swarm.api.create_network(f"busy-{number}", driver="overlay")
    image, networks = f"{IMAGE}:1", [network["Id"]]
    service = swarm.deploy(image, name=f"busy-{number}", command=COMMAND, replicas=4, publish={}, networks=networks)
    service.remove()
    swarm.api.remove_network(network["Id"])


def change_interfaces(node: Node) -> None:
    node.run_command(["sh", "-c", INTERFACES.format(seconds=SECONDS - 30)])


def load_images(nodes: Sequence[Node], stop: threading.Event) -> int:
    """Keep the disk busy, node after node; returns how many images were loaded."""
    count = 0
    while not stop.is_set():
        node = nodes[count % len(nodes)]
        archive = io.BytesIO()
        with tarfile.open(fileobj=archive, mode="w") as files:
            entry = tarfile.TarInfo("filler")
            entry.size = IMAGE_BYTES
            files.addfile(entry, io.BytesIO(secrets.token_bytes(IMAGE_BYTES)))
        node.client.api.import_image_from_data(archive.getvalue(), repository="busy", tag="1")
        node.client.images.remove("busy:1", force=True)
        count += 1
    return count


def managers(swarm: Cluster) -> list[Node]:
    return [node for node in swarm.nodes if node.client.info()["Swarm"]["ControlAvailable"]]


def term(node: Node) -> int:
    """The Raft term, which each election increments."""
    api = node.client.api
    return int(api.get(f"{api.base_url}/debug/swarm").json()["consensus"]["term"])


def daemon(node: Node) -> str:
    """The process id of the node's `swarmd`."""
    return read(node, "pgrep", "-f", "^python3 -m orchestrator$").strip()
