"""Allocation and release of task addresses, virtual IPs and per-node blocks on service networks."""

from ipaddress import IPv4Address, IPv4Network

import pytest

from orchestrator.admission.service_admission import admit_rollback
from orchestrator.assignments.network_configuration import services_with_endpoints
from orchestrator.control.allocator.addresses import AddressPool
from orchestrator.control.allocator.allocator import FIRST_NODE_TIMEOUT_S
from orchestrator.control.allocator.allocator import reconcile as allocate
from orchestrator.control.allocator.networks import attachment_prefix_length, free_subnet
from orchestrator.control.loop import STATE_CONTROLLERS, reconcile
from orchestrator.model.cluster import Cluster
from orchestrator.model.errors import AlreadyExists, FailedPrecondition, Forbidden, NotFound
from orchestrator.model.network import Network
from orchestrator.model.node import NodeState
from orchestrator.model.replacing import replace
from orchestrator.model.service import (
    EndpointMode,
    EndpointSpec,
    NetworkReference,
    Placement,
    PortConfig,
    Service,
    ServiceSpec,
)
from orchestrator.model.session import NodeObservation
from orchestrator.model.task import TaskState
from orchestrator.state.actions import (
    CreateNetwork,
    RemoveNetwork,
    RemoveService,
    RollbackService,
    SetDesiredState,
    SetNodeState,
    UpdateService,
)
from tests.support.builders import Scene, make_node, make_spec
from tests.support.whole_configuration import balanced_services, configuration_for


def a_network(name: str = "front", number: int = 1, **options: object) -> Network:
    return Network(f"{name}-id", name, f"10.1.{number}.0/24", 4100 + number, **options)  # type: ignore[arg-type]


def on(*networks: str, **options: object) -> ServiceSpec:
    references = tuple(NetworkReference(f"{name}-id") for name in networks)
    return make_spec(networks=references, **options)  # type: ignore[arg-type]


@pytest.fixture
def scene() -> Scene:
    scene = Scene([make_node("n1"), make_node("n2")])
    settle(scene)
    scene.apply(CreateNetwork(a_network()), CreateNetwork(a_network("back", 2)))
    return scene


def settle(scene: Scene) -> None:
    for _ in range(10):
        plan = reconcile(scene.context, STATE_CONTROLLERS)
        if not plan.actions:
            return
        scene.apply(*plan.actions)
    raise AssertionError("the allocator does not come to rest")


def serve(scene: Scene, service: Service) -> None:
    """Reconcile until converged, and report all tasks of the service as running."""
    settle(scene)
    for task in scene.state.tasks_of_service(service.id):
        if task.is_live and task.status.state < TaskState.RUNNING:
            scene.report(task.id, TaskState.RUNNING)
    settle(scene)


def test_a_task_has_an_address_and_its_service_a_virtual_one_on_each_network(scene: Scene) -> None:
    service = scene.create(on("front", "back", ports=(PortConfig(80, 8080),)))
    settle(scene)
    given = scene.state.service(service.id).virtual_ips
    assert [network_id for network_id, _ in given] == [scene.state.ingress.id, "front-id", "back-id"]  # type: ignore[union-attr]
    assert all(address.endswith("/24") for _, address in given)
    (task,) = scene.state.tasks_of_service(service.id)
    assert [attachment.network_id for attachment in task.attachments] == ["front-id", "back-id", given[0][0]]
    virtual = {network_id: address.partition("/")[0] for network_id, address in given}
    assert {a.network_id: a.virtual_ip for a in task.attachments} == virtual


def test_dns_round_robin_has_no_virtual_address(scene: Scene) -> None:
    service = scene.create(replace(on("front"), endpoint=EndpointSpec(EndpointMode.DNSRR)))
    serve(scene, service)
    assert scene.state.service(service.id).virtual_ips == ()
    assert balanced_services(scene.state) == ()
    (reached,) = services_with_endpoints(scene.state)
    assert [endpoint.address_on("front-id") for endpoint in reached.endpoints] == [
        task.attachments[0].address for task in scene.state.tasks_of_service(service.id)
    ]


def test_a_node_has_a_gateway_only_while_it_has_tasks_on_the_network(scene: Scene) -> None:
    service = scene.create(on("front"))
    serve(scene, service)
    (task,) = scene.state.tasks_of_service(service.id)
    carrying = [node.id for node in scene.state.nodes.values() if "front-id" in dict(node.gateways)]
    assert carrying == [task.node_id]
    configuration = configuration_for(scene.state, task.node_id)
    assert [network.name for network in configuration.networks] == ["front", "ingress"]
    scene.apply(RemoveService(service.id))
    scene.report(task.id, TaskState.SHUTDOWN)
    settle(scene)
    assert all("front-id" not in dict(node.gateways) for node in scene.state.nodes.values())


def test_every_node_gets_its_own_block_of_an_attachable_network(scene: Scene) -> None:
    scene.apply(CreateNetwork(a_network("open", 3, attachable=True)))
    service = scene.create(on("open", replicas=30))
    settle(scene)
    shares = [IPv4Network(dict(node.standalone_ip_ranges)["open-id"]) for node in scene.state.nodes.values()]
    assert [str(share) for share in shares] == ["10.1.3.248/29", "10.1.3.240/29"]
    for task in scene.state.tasks_of_service(service.id):
        assert not any(IPv4Address(task.attachments[0].address) in share for share in shares)
    (attached,) = [n for n in configuration_for(scene.state, "n1").networks if n.network_id == "open-id"]
    assert (attached.attachable, attached.standalone_ip_range) == (True, "10.1.3.248/29")


@pytest.mark.parametrize(
    ("subnet", "length"),
    [("10.0.0.0/16", 26), ("10.0.0.0/20", 26), ("10.0.0.0/24", 29), ("10.0.0.0/26", 29), ("10.0.0.0/28", 31)],
)
def test_the_block_size_follows_the_subnet_size(subnet: str, length: int) -> None:
    assert attachment_prefix_length(subnet) == length


def shares_of(network: Network, nodes: int) -> list[str]:
    """Each node's block for standalone containers; empty for a node without one."""
    scene = Scene([make_node(f"n{number}") for number in range(nodes)])
    settle(scene)
    scene.apply(CreateNetwork(network))
    settle(scene)
    return [dict(node.standalone_ip_ranges).get(network.id, "") for node in scene.state.nodes.values()]


def test_blocks_of_the_smallest_subnet_have_one_address_and_exclude_the_broadcast_address() -> None:
    network = replace(a_network(attachable=True), subnet="10.1.3.0/29")
    assert shares_of(network, 2) == ["10.1.3.6/32", "10.1.3.5/32"]


def test_blocks_are_within_the_ip_range() -> None:
    network = a_network(attachable=True, address_range="10.1.1.64/26")
    assert shares_of(network, 2) == ["10.1.1.120/29", "10.1.1.112/29"]


def test_allocation_respects_reserved_addresses_and_the_ip_range() -> None:
    reserved = (("nas", "10.1.1.133"),)
    network = a_network(gateway="10.1.1.130", address_range="10.1.1.128/29", reserved_addresses=reserved)
    scene = Scene([make_node("n1")])
    scene.apply(CreateNetwork(network))
    pool = AddressPool(scene.state, network)
    given = [pool.next() for _ in range(7)]
    assert given == [f"10.1.1.{number}" for number in (129, 131, 132, 134, 135, 128)] + [None]


def running_on(nodes: int, subnet: str, **options: object) -> tuple[int, int, Scene]:
    """(tasks of 20 that got an address, those of them on a node attached to the network, the converged scene)."""
    scene = Scene([make_node(f"n{number}") for number in range(1, nodes + 1)])
    settle(scene)
    scene.apply(CreateNetwork(replace(a_network(), subnet=subnet)))
    scene.create(on("front", replicas=20, **options))
    settle(scene)
    placed = [task for task in scene.state.tasks.values() if task.attachments]
    carrying = {node.id for node in scene.state.nodes.values() if "front-id" in dict(node.gateways)}
    return len(placed), sum(task.node_id in carrying for task in placed), scene


@pytest.mark.parametrize(
    ("nodes", "subnet", "options", "expected"),
    [
        # Of 16 addresses, the network, broadcast, gateway and virtual IP take four, which leaves 12.
        (4, "10.1.1.0/28", {}, 8),
        (1, "10.1.1.0/28", {}, 11),
        (20, "10.1.1.0/28", {}, 6),
        (4, "10.1.1.0/28", {"placement": Placement(("node.id==n1",))}, 11),
        (4, "10.1.1.0/29", {}, 2),
    ],
)
def test_on_a_small_network_as_many_tasks_run_as_fit_beside_their_nodes(
    nodes: int, subnet: str, options: dict[str, object], expected: int
) -> None:
    with_address, on_carrying_nodes, scene = running_on(nodes, subnet, **options)
    assert (with_address, on_carrying_nodes) == (expected, expected)
    waiting = [task for task in scene.state.tasks.values() if not task.attachments]
    assert len(waiting) == 20 - expected
    assert all(task.status.error.startswith("could not find an available IP address") for task in waiting)


def test_on_a_full_network_a_terminated_task_frees_an_address_for_its_successor() -> None:
    expected, _, scene = running_on(4, "10.1.1.0/28")
    for _ in range(6):
        ended = next(task for task in scene.state.tasks.values() if task.attachments and task.is_live)
        scene.report(ended.id, TaskState.RUNNING)
        scene.report(ended.id, TaskState.FAILED)
        scene.now += 10
        settle(scene)
        live = [task for task in scene.state.tasks.values() if task.attachments and task.is_live]
        carrying = {node.id for node in scene.state.nodes.values() if "front-id" in dict(node.gateways)}
        assert len(live) == expected
        assert {task.node_id for task in live} <= carrying


def test_attachment_blocks_leave_a_gateway_for_every_node() -> None:
    scene = Scene([make_node(f"n{number}") for number in range(8)])
    settle(scene)
    scene.apply(CreateNetwork(replace(a_network(attachable=True), subnet="10.1.1.0/28")))
    settle(scene)
    assert all("front-id" in dict(node.gateways) for node in scene.state.nodes.values())


def test_a_gateway_does_not_reuse_a_recently_released_task_address(scene: Scene) -> None:
    service = scene.create(on("front"))
    serve(scene, service)
    (task,) = scene.state.tasks_of_service(service.id)
    (attachment,) = task.attachments
    scene.report(task.id, TaskState.FAILED)
    settle(scene)
    gateways = [address for node in scene.state.nodes.values() for _, address in node.gateways]
    assert gateways
    assert attachment.address not in gateways


def test_gateways_are_allocated_outside_the_ip_range() -> None:
    network = a_network(address_range="10.1.1.128/29")
    scene = Scene([make_node("n1")])
    scene.apply(CreateNetwork(network))
    pool = AddressPool(scene.state, network)
    assert [pool.next_gateway(), pool.next_gateway(), pool.next()] == ["10.1.1.2", "10.1.1.3", "10.1.1.129"]


def test_reuse_of_a_released_address_is_delayed(scene: Scene) -> None:
    first = scene.create(on("front"))
    settle(scene)
    address = scene.state.service(first.id).virtual_ips
    scene.apply(RemoveService(first.id))
    settle(scene)
    second = scene.create(on("front", name="other"))
    settle(scene)
    assert scene.state.service(second.id).virtual_ips != address


def test_leaving_a_network_keeps_the_virtual_address_until_the_last_task_there_terminates(scene: Scene) -> None:
    service = scene.create(on("front", "back"))
    serve(scene, service)
    virtual = dict(balanced_services(scene.state)[0].virtual_ips)
    assert sorted(virtual) == ["back-id", "front-id"]
    current = scene.state.service(service.id)
    scene.apply(UpdateService(service.id, current.version, on("front")))
    settle(scene)
    assert [key for key, _ in scene.state.service(service.id).virtual_ips] == ["front-id"]
    (balanced,) = balanced_services(scene.state)
    assert dict(balanced.virtual_ips) == virtual
    # The service rejoins before the old task is gone, and gets back the virtual IP that its clients use.
    current = scene.state.service(service.id)
    scene.apply(UpdateService(service.id, current.version, on("front", "back")))
    settle(scene)
    given = {key: address.partition("/")[0] for key, address in scene.state.service(service.id).virtual_ips}
    assert given == virtual


def test_existing_tasks_get_a_virtual_address_that_is_allocated_later(scene: Scene) -> None:
    service = scene.create(replace(on("front"), endpoint=EndpointSpec(EndpointMode.DNSRR)))
    serve(scene, service)
    current = scene.state.service(service.id)
    scene.apply(UpdateService(service.id, current.version, on("front")))
    settle(scene)
    (before,) = balanced_services(scene.state)
    assert before.virtual_ips
    scene.apply(RemoveService(service.id))
    (after,) = balanced_services(scene.state)
    assert (after.virtual_ips, after.draining) == (before.virtual_ips, before.endpoints)


def test_a_removed_service_is_reached_by_its_address_while_it_drains(scene: Scene) -> None:
    service = scene.create(on("front"))
    serve(scene, service)
    (before,) = balanced_services(scene.state)
    scene.apply(RemoveService(service.id))
    (after,) = balanced_services(scene.state)
    assert (after.endpoints, after.virtual_ips) == ((), before.virtual_ips)
    assert after.draining == before.endpoints


def test_a_rollback_to_a_removed_network_is_rejected(scene: Scene) -> None:
    service = scene.create(on("back"))
    scene.apply(UpdateService(service.id, service.version, on("front")), RemoveNetwork("back-id"))
    with pytest.raises(NotFound, match="network back-id not found"):
        scene.apply(RollbackService(service.id))
    with pytest.raises(NotFound, match="network back-id not found"):
        admit_rollback(scene.state, scene.state.service(service.id))


def test_a_removed_network_remains_until_its_last_task_terminates(scene: Scene) -> None:
    service = scene.create(on("front"))
    serve(scene, service)
    (task,) = scene.state.tasks_of_service(service.id)
    with pytest.raises(FailedPrecondition, match=f"network front-id is in use by service {service.id}"):
        scene.apply(RemoveNetwork("front-id"))
    scene.apply(RemoveService(service.id))
    scene.apply(RemoveNetwork("front-id"))
    settle(scene)
    assert "front-id" in [network.network_id for network in configuration_for(scene.state, task.node_id).networks]
    assert scene.state.network_named("front") is None
    # The network's name is available again, but its subnet is not.
    with pytest.raises(Forbidden, match="Pool overlaps"):
        scene.apply(CreateNetwork(a_network("other", 1)))
    scene.apply(CreateNetwork(Network("new-id", "front", "10.1.9.0/24", 4200)))
    with pytest.raises(NotFound):
        scene.create(on("front", name="late"))
    scene.record_heartbeats()
    scene.apply(*reconcile(scene.context).actions)
    scene.report(task.id, TaskState.SHUTDOWN)
    settle(scene)
    assert sorted(network.name for network in scene.state.networks.values()) == ["back", "front", "ingress"]
    assert "front-id" not in scene.state.networks


def test_a_network_is_in_use_by_a_desired_task(scene: Scene) -> None:
    service = scene.create(on("front"))
    serve(scene, service)
    (task,) = scene.state.tasks_of_service(service.id)
    current = scene.state.service(service.id)
    scene.apply(UpdateService(service.id, current.version, on("back")))
    with pytest.raises(FailedPrecondition, match=f"network front-id is in use by task {task.id}"):
        scene.apply(RemoveNetwork("front-id"))
    scene.apply(SetDesiredState(task.id, TaskState.SHUTDOWN))
    scene.apply(RemoveNetwork("front-id"))


def test_the_ingress_network_can_be_removed_and_recreated_but_is_not_recreated_automatically(scene: Scene) -> None:
    mesh = scene.state.ingress
    assert mesh is not None
    with pytest.raises(AlreadyExists, match="already present"):
        scene.apply(CreateNetwork(a_network("second", 7, ingress=True)))
    scene.apply(RemoveNetwork(mesh.id))
    settle(scene)
    assert scene.state.ingress is None
    scene.apply(CreateNetwork(a_network("second", 7, ingress=True)))
    settle(scene)
    assert all("second-id" in dict(node.gateways) for node in scene.state.nodes.values())


def test_a_free_subnet_contains_no_node_address() -> None:
    assert free_subnet(Cluster("c"), [], ["10.0.0.7", "10.0.1.9"]) == "10.0.2.0/24"


def test_a_free_subnet_avoids_host_subnets_if_possible() -> None:
    assert free_subnet(Cluster("c"), [], ["192.168.1.7"], ["10.0.0.0/23", "192.168.1.0/24"]) == "10.0.2.0/24"
    assert free_subnet(Cluster("c"), [], ["10.0.0.7"], ["10.0.0.0/8"]) == "10.0.1.0/24"


def test_ingress_allocation_waits_for_the_host_subnets_of_the_first_node() -> None:
    scene = Scene([make_node("n1", state=NodeState.UNKNOWN)])
    plan = allocate(scene.context)
    assert (plan.actions, plan.wake_at) == ((), scene.now + FIRST_NODE_TIMEOUT_S)

    scene.observations["n1"] = NodeObservation(scene.now, subnets=("10.0.0.0/24",))
    scene.apply(SetNodeState("n1", NodeState.READY))
    [made] = allocate(scene.context).actions
    assert isinstance(made, CreateNetwork)
    assert made.network.subnet == "10.0.1.0/24"
