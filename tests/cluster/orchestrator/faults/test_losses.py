"""Lost requests and surviving cluster state when nodes and daemons die under the article's load."""

from __future__ import annotations

import json
import time
from collections.abc import Callable
from concurrent.futures import ThreadPoolExecutor
from contextlib import ExitStack, closing
from pathlib import Path

import pytest
from docker.errors import APIError

from pytest_swarm import Load
from pytest_swarm.cluster.local import Cluster
from pytest_swarm.cluster.node import Node
from pytest_swarm.cluster.services.service import Service
from pytest_swarm.runtime.waiting import Done, NotYet, wait_until
from tests.cluster.conftest import QUICK
from tests.cluster.orchestrator.faults import keep_connections
from tests.cluster.orchestrator.faults.tasks import (
    REPLACED_SECONDS,
    containers,
    mesh_addresses,
    mesh_rules,
    others,
    report,
    running,
    spread_over_all_nodes,
    updating,
    wait_running,
)
from tests.consistency.cluster_target import ClusterTarget
from tests.consistency.digests import wait_digests
from tests.consistency.docker_client import DockerClient

pytestmark = pytest.mark.cluster

REFUSED_SECONDS = 5.0
RECOVERY_SECONDS = 15.0
"""From the restart of the manager that restores quorum until writes succeed: 4 s on an idle machine."""
RESET_SECONDS = 45.0
"""A node is marked down after 10 to 15 s, and TCP retransmits after 13 or 26 s."""
DETECTION_SECONDS = 10.0
"""Shorter than the managers need to mark a node down, so any change by then comes from gossip."""


def wait_balanced(node: Node, address: str) -> None:
    """Wait until the node load-balances new connections to this address.

    A running task joins each node's mesh a moment later, when that node applies the leader's network revision.
    """

    def attempt() -> Done[None] | NotYet:
        return Done(None) if f"dnat to {address}:" in mesh_rules(node) else NotYet("it is not an endpoint")

    wait_until(attempt, what=f"{address} in the balancer of {node.name}", timeout=DETECTION_SECONDS)


def wait_excluded(node: Node, address: str) -> None:
    """Wait until the node sends no new connection to this address."""

    def attempt() -> Done[None] | NotYet:
        return NotYet("it is an endpoint") if f"dnat to {address}:" in mesh_rules(node) else Done(None)

    wait_until(attempt, what=f"{address} excluded from the balancer of {node.name}", timeout=DETECTION_SECONDS)


def wait_no_leader(node: Node) -> None:
    """Wait until a write is refused because there is no leader.

    A write that was in flight to the leader when it died gets a different error, because its outcome is unknown.
    """

    def attempt() -> Done[None] | NotYet:
        with pytest.raises(APIError) as refusal:
            node.client.api.create_config("without-a-majority", b"x")
        message = str(refusal.value)
        return Done(None) if "The swarm does not have a leader" in message else NotYet(message)

    wait_until(attempt, what=f"{node.name} to report that there is no leader", timeout=REPLACED_SECONDS)


def wait_writes(node: Node) -> None:
    """Wait until a write is acknowledged."""

    def write() -> Done[None] | NotYet:
        try:
            node.client.api.create_config("with-a-majority-again", b"x")
        except APIError as error:
            return NotYet(str(error))
        return Done(None)

    wait_until(write, what=f"{node.name} to accept a write", timeout=REPLACED_SECONDS)


def test_services_respond_without_a_quorum(swarm: Cluster, deploy: Callable[..., Service], load: Load) -> None:
    if swarm.managers != 3:
        pytest.skip("requires three managers")
    leader = swarm.leader
    survivor, *dying = sorted(swarm.nodes[:3], key=lambda node: node is leader)
    living = others(swarm, *dying)
    web = deploy(replicas=2, constraints=[f"node.hostname!={node.name}" for node in dying])

    with load(web, users=5, requests=None, targets=living) as run, swarm.kill(dying[0]), swarm.kill(dying[1]) as second:
        started = time.monotonic()
        wait_no_leader(survivor)
        refused = time.monotonic() - started
        returned = time.monotonic()
        second.end()
        wait_writes(survivor)
        recovery = time.monotonic() - returned
        web.scale(3)

    report(f"no quorum: refused within {refused:.1f} s, recovered {recovery:.1f} s after one manager returned", run)
    assert refused < REFUSED_SECONDS
    assert recovery < RECOVERY_SECONDS
    assert run.lost == 0, run.explain()
    assert run.duplicates == 0, run.explain()


@pytest.mark.usefixtures("docker_may_lose")
def test_a_worker_dies_under_load(swarm: Cluster, deploy: Callable[..., Service], load: Load) -> None:
    web, worker, before = spread_over_all_nodes(swarm, deploy)
    survivors = others(swarm, worker)

    with load(web, requests=None, targets=survivors, connect_timeout=2.0) as run:
        with swarm.kill(worker):
            wait_running(web, 4, on=survivors)
        web.wait_converged()

    report("worker killed", run)
    assert run.duplicates == 0, run.explain()
    assert not set(before) & set(running(web, on=others(swarm)))


@pytest.mark.weekly
def test_a_killed_worker_loses_only_its_in_flight_requests(
    swarm: Cluster, deploy: Callable[..., Service], load: Load
) -> None:
    if swarm.engine.name == "docker":
        pytest.skip("Docker's swarm mode keeps an unresponsive node in the mesh until it is marked down")
    worker = swarm.nodes[-1]
    survivors = [node for node in swarm.nodes if node is not worker]
    web = deploy(replicas=4)
    (address,) = mesh_addresses(web, worker)
    for node in survivors:
        wait_balanced(node, address)

    with load(web, requests=None, targets=others(swarm, worker)) as run, swarm.kill(worker) as death:
        for node in survivors:
            wait_excluded(node, address)

    entries = run.ledger.entries
    duration = max(e.record.finished for e in entries) - min(e.record.scheduled for e in entries)
    share = len(entries) / duration / 4
    late = [entry for entry in run.ledger.losses if entry.record.scheduled > death.started]
    report("worker killed", run)
    print(f"of {run.lost} lost {len(late)} were sent later; one second's share is {share:.1f}")  # noqa: T201
    assert len(late) <= share + 1, run.explain()
    assert run.duplicates == 0, run.explain()


def test_keep_alive_connections_to_an_isolated_worker_are_reset_when_it_is_down(
    swarm: Cluster, deploy: Callable[..., Service]
) -> None:
    """The reset arrives long before the client's own timeout, or TCP's 15 minutes.

    A killed node's kernel still closes its connections; a machine without power or network does not.
    """
    worker, client, entry = swarm.nodes[-1], *swarm.nodes[:2]
    web = deploy(replicas=4, env={**QUICK, "NODE": "{{.Node.Hostname}}"})
    trigger = f"/tmp/{web.id}"  # the node belongs to this test
    script = Path(keep_connections.__file__).read_text()
    command = ["python3", "-c", script, entry.address, str(web.published_ports[0]), "12", trigger]

    with ThreadPoolExecutor(1) as pool:
        output = pool.submit(client.run_command, command)
        wait_until(lambda: exists(client, f"{trigger}.ready"), what="twelve connections", timeout=30.0)
        with swarm.isolate(worker, limit=REPLACED_SECONDS):
            client.run_command(["touch", trigger])
            ends = [(name, outcome, round(seconds, 1)) for name, outcome, seconds in json.loads(output.result())]

    print(f"connections and how they ended: {ends}")  # noqa: T201
    to_worker = [(outcome, seconds) for name, outcome, seconds in ends if name == worker.name]
    assert to_worker, "no connection led to the worker"
    assert all(outcome == "ConnectionResetError" and seconds < RESET_SECONDS for outcome, seconds in to_worker)
    assert all(outcome == "ok" for name, outcome, _ in ends if name != worker.name)


def exists(node: Node, path: str) -> Done[None] | NotYet:
    """Whether the node has the file."""
    return Done(None) if node.container.exec_run(["test", "-e", path])[0] == 0 else NotYet(f"no {path}")


@pytest.mark.weekly
def test_the_daemon_of_the_leader_dies_during_an_update(
    swarm: Cluster, deploy: Callable[..., Service], load: Load
) -> None:
    """Another manager takes over, or the same one after its restart. Its node keeps load-balancing meanwhile."""
    if swarm.engine.name == "docker":
        pytest.skip("Docker's swarm mode has no daemon of its own")
    web = deploy(replicas=2)

    with load(web, users=5, requests=None, targets="all-nodes") as run, updating(swarm, web) as update:
        fault = swarm.kill_swarmd(swarm.leader)
        leader = swarm.wait_for_leader()
        seconds = update.result().seconds
        fault.heal()

    report(f"the next leader is {leader.name}, and the update took {seconds:.1f} s", run)
    assert run.lost == 0, run.explain()
    assert run.duplicates == 0, run.explain()


def test_killed_daemons_lose_nothing(swarm: Cluster, deploy: Callable[..., Service], load: Load) -> None:
    if swarm.engine.name == "docker":
        pytest.skip("Docker's swarm mode has no daemon of its own")
    web = deploy(replicas=3)
    before = containers(swarm, web)

    with load(web, requests=None, targets="all-nodes") as run:
        for node in swarm.nodes:
            swarm.kill_swarmd(node).heal()

    report("every swarmd killed", run)
    assert run.lost == 0, run.explain()
    assert containers(swarm, web) == before


@pytest.mark.usefixtures("docker_may_lose")
def test_a_service_recovers_from_a_killed_engine(swarm: Cluster, deploy: Callable[..., Service], load: Load) -> None:
    web = deploy(replicas=3)
    before = containers(swarm, web)

    with load(web, requests=None, targets="all-nodes") as run:
        swarm.kill_engine(web.nodes()[-1]).heal()
        web.wait_converged()

    report("engine killed", run)
    print(f"{len(before & containers(swarm, web))} of {len(before)} containers survived")  # noqa: T201
    assert run.duplicates == 0, run.explain()


@pytest.mark.weekly
def test_all_nodes_die_at_once(swarm: Cluster, deploy: Callable[..., Service], load: Load) -> None:
    web = deploy(replicas=3)
    identities = {node["ID"] for node in swarm.api.nodes()}
    spec = web.inspect()["Spec"]

    faults = [swarm.kill(node) for node in swarm.nodes]
    swarm.heal()
    web.wait_converged()

    print(f"all nodes: down for {max(fault.seconds for fault in faults):.1f} s")  # noqa: T201
    assert {node["ID"] for node in swarm.api.nodes()} == identities
    assert web.inspect()["Spec"] == spec
    with load(web, requests=40, targets="all-nodes", expect_change=False) as run:
        pass
    assert run.lost == 0, run.explain()
    target = ClusterTarget(swarm)
    if target.reports_state:
        with ExitStack() as opened:
            clients = {name: DockerClient(target.socket(name)) for name in target.managers}
            for client in clients.values():
                opened.enter_context(closing(client))
            digests = wait_digests(clients)
        assert len(set(digests.values())) == 1, f"the managers differ: {digests}"
