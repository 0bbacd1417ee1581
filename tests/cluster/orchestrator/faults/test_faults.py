"""Each fault has its documented effect on a real cluster, and healing removes it completely."""

from __future__ import annotations

import socket
import time

import pytest
from docker import DockerClient

from pytest_swarm.cluster.lifecycle.boot import MANAGEMENT_PORT
from pytest_swarm.cluster.local import Cluster
from pytest_swarm.cluster.node import Node
from pytest_swarm.cluster.services.conditions import parse_timestamp
from pytest_swarm.runtime.waiting import Done, NotYet, wait_until
from tests.cluster.command_line import read
from tests.cluster.orchestrator.faults.probes import connects, datagram_arrives, echoes, process

pytestmark = pytest.mark.cluster


def node_id(node: Node) -> str:
    return str(node.client.info()["Swarm"]["NodeID"])


def has_table(node: Node) -> bool:
    """Whether the node has the nftables table of the injected faults."""
    return "swarm_faults" in read(node, "nft", "list", "tables")


def followers(swarm: Cluster) -> list[Node]:
    leader = swarm.leader
    return [node for node in swarm.nodes[: swarm.managers] if node is not leader]


def test_killed_node_returns_with_the_same_id_and_address(swarm: Cluster) -> None:
    node = swarm.nodes[-1]
    before = node_id(node)

    with swarm.kill(node) as fault:
        node.container.reload()
        assert node.container.status == "exited"
        assert node.container.attrs["State"]["ExitCode"] == 137

    assert node_id(node) == before
    node.container.reload()
    (network,) = node.container.attrs["NetworkSettings"]["Networks"].values()
    assert network["IPAddress"] == node.address
    assert len(swarm.api.nodes()) == len(swarm.nodes)
    print(f"{node.name} was killed and responded again after {fault.seconds:.1f} s")  # noqa: T201


def test_paused_node_does_not_respond(swarm: Cluster) -> None:
    node = swarm.nodes[-1]
    swarm.pause(node)

    status, _ = swarm.nodes[0].container.exec_run(["true"])
    assert status == 0
    with pytest.raises(OSError, match="timed out"):
        DockerClient(base_url=f"unix://{swarm.directory}/{node.name}/docker.sock", version="1.41", timeout=1).ping()

    swarm.resume(node)
    assert node.client.ping()


def test_partition_blocks_every_port_in_both_directions(swarm: Cluster) -> None:
    one, other = followers(swarm)
    third = swarm.leader
    assert connects(one, other)

    with swarm.partition(one, other):
        assert not connects(one, other)
        assert not connects(other, one)
        assert not datagram_arrives(one, other)
        assert connects(one, third)
        assert one.client.ping()
        assert other.client.ping()

    assert connects(one, other)
    assert connects(other, one)
    assert not has_table(one)
    assert not has_table(other)


def test_one_way_partition_blocks_only_one_direction(swarm: Cluster) -> None:
    one, other = followers(swarm)

    with swarm.partition(one, other, one_way=True):
        assert not datagram_arrives(one, other)
        assert datagram_arrives(other, one)

    assert datagram_arrives(one, other)


def test_majority_elects_a_new_leader_when_the_leader_is_isolated(swarm: Cluster) -> None:
    leader = swarm.leader

    with swarm.isolate(leader):
        assert not any(connects(node, leader) for node in swarm.nodes if node is not leader)
        successor = swarm.leader
        assert successor is not leader

    assert sum((each.get("ManagerStatus") or {}).get("Leader", False) for each in leader.client.api.nodes()) == 1


def test_packet_loss_matches_the_configured_rate(swarm: Cluster) -> None:
    one, other = followers(swarm)
    assert echoes(one, other, 20) == 20

    with swarm.drop(30, one, other):
        received = echoes(one, other, 100)

    # Each echo crosses the lossy link twice: 49 of 100 on average, and outside these bounds once in a million runs.
    assert 25 <= received <= 74
    assert echoes(one, other, 20) == 20


def test_partition_survives_a_node_restart(swarm: Cluster) -> None:
    one, other = followers(swarm)

    with swarm.partition(one, other):
        with swarm.kill(one):
            pass
        assert has_table(one)
        assert not connects(one, other)
        assert not datagram_arrives(one, other)

    assert not has_table(one)


def test_killed_leader_is_replaced(swarm: Cluster) -> None:
    peer = socket.create_connection(swarm.leader.forward(MANAGEMENT_PORT), timeout=0.1)
    with peer, swarm.kill_leader() as fault:
        print(f"failover: {swarm.failover_seconds(fault):.2f} s")  # noqa: T201
        assert swarm.leader is not fault.node
        with pytest.raises(TimeoutError):  # a dead node closes no connection
            peer.recv(1)

    assert all((node.get("ManagerStatus") or {}).get("Reachability") != "unreachable" for node in swarm.api.nodes())


def test_killed_daemon_is_restarted(swarm: Cluster) -> None:
    if swarm.engine.name == "docker":
        pytest.skip("Docker's swarm mode has no daemon of its own")
    node = swarm.nodes[1]
    before = process(node, "-f", "^python3 -m orchestrator$")
    engine = process(node, "-x", "dockerd")

    with swarm.kill_swarmd(node):
        pass

    assert process(node, "-f", "^python3 -m orchestrator$") != before
    assert process(node, "-x", "dockerd") == engine


def test_killed_engine_is_restarted(swarm: Cluster) -> None:
    node = swarm.nodes[1]
    before = process(node, "-x", "dockerd")

    with swarm.kill_engine(node):
        pass

    assert process(node, "-x", "dockerd") != before
    assert node.client.info()["Swarm"]["LocalNodeState"] == "active"


def test_a_restarted_engine_keeps_a_network_that_has_a_virtual_ip(swarm: Cluster) -> None:
    network = swarm.create_network("backend")
    web = swarm.deploy("docker-swarm-test:1", command="/docker-swarm-test", replicas=1, networks=network)
    (node,) = web.nodes()

    swarm.kill_engine(node).heal()
    web.update(force=True, constraints=f"node.hostname == {node}")

    assert web.nodes() == [node]


def test_fault_ends_at_its_time_limit(swarm: Cluster) -> None:
    node = swarm.nodes[-1]
    fault = swarm.isolate(node, limit=1.0)
    assert has_table(node)

    wait_until(lambda: NotYet("the fault is active") if fault.is_active else Done(None), what="the limit", timeout=10)

    assert not has_table(node)
    assert 1.0 <= fault.seconds < 10.0


def test_heal_ends_all_faults(swarm: Cluster) -> None:
    swarm.kill(swarm.nodes[-1])
    swarm.pause(swarm.nodes[1])
    swarm.partition(swarm.nodes[0], swarm.nodes[2])
    names = [fault.name for fault in swarm.faults.active]

    swarm.heal()

    assert swarm.faults.active == ()
    assert [each.name for each in swarm.operations[-3:]] == names
    assert all(each.finished < float("inf") for each in swarm.operations)
    assert all(node.client.ping() for node in swarm.nodes)
    assert not any(has_table(node) for node in swarm.nodes)


def test_full_disk_rejects_writes(swarm: Cluster) -> None:
    node = swarm.nodes[-1]
    directory = swarm.engine.state_directory
    if node.container.exec_run(["mountpoint", "-q", directory])[0] != 0:
        pytest.skip("this machine has no loop devices")
    write = ["dd", "if=/dev/zero", f"of={directory}/probe", "bs=4096", "count=1"]

    with swarm.fill_disk(node):
        status, output = node.container.exec_run(write)
        assert status != 0
        assert b"No space left on device" in output
        # The host's disk and the engine's disk are unaffected.
        node.run_command(["dd", "if=/dev/zero", "of=/var/lib/docker/probe", "bs=4096", "count=1"])

    node.run_command(write)
    node.run_command(["rm", f"{directory}/probe", "/var/lib/docker/probe"])
    print(node.run_command(["df", "-h", directory]))  # noqa: T201


def test_cluster_clock_slews_after_a_wall_clock_jump(swarm: Cluster) -> None:
    if swarm.engine.name == "docker":
        pytest.skip("an engine in Go reads the machine's own clock")
    managers = swarm.nodes[: swarm.managers]
    faults = [swarm.skew_clock(node, 3600) for node in managers]
    before = [process(node, "-f", "^python3 -m orchestrator$") for node in managers]
    assert 0.2 < clock_gain(10.0, swarm) < 2.0, "expected 0.5 s: the slew rate is 5 %"
    for fault in faults:
        fault.heal()

    for node in managers:
        swarm.skew_clock(node, -600)
    assert -2.0 < clock_gain(10.0, swarm) < -0.2
    assert [process(node, "-f", "^python3 -m orchestrator$") for node in managers] == before


def clock_gain(seconds: float, swarm: Cluster) -> float:
    """How much the cluster clock gains on real time within this many seconds."""
    before = clock_offset(swarm)
    time.sleep(seconds)
    gained = clock_offset(swarm) - before
    print(f"the cluster's time gained {gained:.3f} s in {seconds:g} s")  # noqa: T201
    return gained


def clock_offset(swarm: Cluster) -> float:
    """The cluster clock's offset in seconds, measured with the timestamp of a new object."""
    sent_at = time.time()
    config = swarm.api.create_config("clock", b"x")
    received_at = time.time()
    created = parse_timestamp(swarm.api.inspect_config(config["ID"])["CreatedAt"])
    swarm.api.remove_config(config["ID"])
    return created - (sent_at + received_at) / 2
