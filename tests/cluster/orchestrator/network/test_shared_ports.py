"""Resources that a node shares: ports with other programs, and the VXLAN port with other machines."""

import socket
import threading

import pytest

from orchestrator.model.replacing import replace
from orchestrator.network.balancing.port_claims import PortClaims
from orchestrator.network.data_plane import KernelDataPlane
from tests.cluster.orchestrator.network.namespaces import in_namespace, ip, run
from tests.cluster.orchestrator.network.rig import PUBLISHED_PORT, Rig, eventually, missing_for_rig, query_task
from tests.cluster.orchestrator.network.task_server import TARGET_PORT

INTRUDER = "02:00:00:00:00:99"
MISSING = missing_for_rig()
pytestmark = pytest.mark.skipif(bool(MISSING), reason=MISSING)


def test_port_in_use_by_another_program_is_not_taken_over(cluster: Rig) -> None:
    node, task = cluster.nodes[0], cluster.tasks[0]
    node.apply(replace(cluster.configuration(node, [task]), services=()))
    program = in_namespace(node.name, lambda: socket.create_server(("", PUBLISHED_PORT)))

    def serve_once() -> None:
        connection, _ = program.accept()
        with connection:
            connection.recv(16)
            connection.sendall(b"the program")

    server_thread = threading.Thread(target=serve_once)
    server_thread.start()
    with program:
        node.apply(cluster.configuration(node, [task]))
        assert query_task(cluster.client, node.address) == "the program"
        server_thread.join()
        [warning] = node.data_plane.warnings
        assert warning.startswith(f"WARNING: swarmd: port {PUBLISHED_PORT}/tcp of service web is not served")

    def is_served() -> bool:
        try:
            return query_task(cluster.client, node.address) == task.endpoint.task_id
        except OSError:
            return False

    assert eventually(is_served)
    assert not node.data_plane.warnings


def test_mesh_keeps_its_port_across_a_restart(cluster: Rig) -> None:
    node, task = cluster.nodes[1], cluster.tasks[0]
    node.apply(cluster.configuration(node, [task]))
    with in_namespace(node.name, lambda: socket.create_server(("", PUBLISHED_PORT))):
        node.restart()
        node.apply(cluster.configuration(node, [task]))
        assert query_task(cluster.client, node.address) == task.endpoint.task_id


def test_host_mode_port_of_a_task_can_move_to_the_mesh(cluster: Rig) -> None:
    async def task_ports() -> frozenset[tuple[str, int]]:
        return frozenset({("tcp", PUBLISHED_PORT)})

    node, task = cluster.nodes[2], cluster.tasks[0]
    node.apply(replace(cluster.configuration(node, [task]), services=()))
    node.submit(node.data_plane.close()).result()
    node.data_plane = KernelDataPlane(node.bridge_networks, ports=PortClaims(task_ports))
    with in_namespace(node.name, lambda: socket.create_server(("", PUBLISHED_PORT))):
        node.apply(cluster.configuration(node, [task]))
        assert query_task(cluster.client, node.address) == task.endpoint.task_id


def test_vxlan_packets_are_accepted_only_from_nodes(cluster: Rig) -> None:
    node = cluster.nodes[0]

    def learned_addresses() -> str:
        """The MAC addresses that the node's bridge has learned."""
        return run("bridge", "-n", node.name, "fdb", "show")

    device = ("link", "add", "intruder", "address", INTRUDER, "type", "vxlan", "id", "4096", "dstport", "4789")
    ip("-n", cluster.client, *device, "remote", node.address)
    ip("-n", cluster.client, "address", "add", "10.0.1.99/24", "dev", "intruder")
    ip("-n", cluster.client, "link", "set", "intruder", "up")

    def send_to_task() -> None:
        with socket.socket(socket.AF_INET, socket.SOCK_DGRAM) as sender:
            sender.sendto(b"who", (cluster.tasks[0].endpoint.address, TARGET_PORT))

    in_namespace(cluster.client, send_to_task)
    assert eventually(lambda: any("from 10.99.0.100 are dropped" in warning for warning in node.data_plane.warnings))
    assert INTRUDER not in learned_addresses()

    in_namespace(node.name, lambda: run("nft", "flush", "table", "ip", "swarm_tunnels"))
    in_namespace(cluster.client, send_to_task)
    assert eventually(lambda: INTRUDER in learned_addresses()), (
        "the frame would not have arrived without the guard either"
    )
