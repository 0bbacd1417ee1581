"""The DNS records that each node receives."""

from collections.abc import Mapping
from typing import Any

import pytest

from orchestrator.control.withdrawal import DNS_CACHE_WAIT_S, reconcile
from orchestrator.model.container import ContainerSpec, DNSConfig
from orchestrator.model.dns_records import TTL_S, DnsClient, DnsZone, ServiceRecords
from orchestrator.model.network import Network
from orchestrator.model.node import NodeState
from orchestrator.model.replacing import replace
from orchestrator.model.service import EndpointMode, EndpointSpec, NetworkReference, Service
from orchestrator.model.task import EndpointState, NetworkAttachment, Task, TaskState, TaskStatus
from orchestrator.state.actions import (
    ConfirmWithdrawal,
    CreateNetwork,
    ReleaseEndpoint,
    ReportTaskStatus,
    SetDesiredState,
)
from orchestrator.state.levels import STARTED_DNS_LEVEL
from tests.support.builders import Scene, make_node, make_spec
from tests.support.whole_configuration import common_names, configuration_for, names_for

NET = Network("net1", "webnet", "10.0.1.0/24", 4097)
MESH = Network("mesh", "ingress", "10.0.0.0/24", 4096, ingress=True)


class DnsScene(Scene):
    """A two-node cluster with the network `webnet`, in which tests place tasks explicitly."""

    def __init__(self) -> None:
        gateways = (("mesh", "10.0.0.2"), ("net1", "10.0.1.2"))
        super().__init__([make_node("n1", gateways=gateways), make_node("n2", gateways=gateways[:1])])
        self.apply(CreateNetwork(MESH), CreateNetwork(NET))

    def service(
        self, name: str = "web", *, mode: EndpointMode = EndpointMode.VIP, labels: Mapping[str, str] | None = None
    ) -> Service:
        spec = make_spec(name, networks=(NetworkReference("net1", ("alias",)),), labels=labels or {})
        service = self.create(replace(spec, endpoint=EndpointSpec(mode)))
        with self.state.transaction():
            vips = (("mesh", "10.0.0.200/24"), ("net1", "10.0.1.200/24"))
            self.state.put(replace(service, virtual_ips=vips))
        return self.state.service(service.id)

    def task(self, service: Service, number: int, *, node: str = "n1", **fields: Any) -> Task:
        attachments = (
            NetworkAttachment("mesh", f"10.0.0.{number}"),
            NetworkAttachment("net1", f"10.0.1.{number}", ("alias", "own")),
        )
        task = Task(f"task{number}", service.id, service.name, number, service.spec.task, 0, node_id=node)
        task = replace(task, attachments=attachments, status=TaskStatus(TaskState.RUNNING))
        task = replace(task, endpoint=EndpointState.SERVING, labels=service.spec.labels)
        with self.state.transaction():
            self.state.put(replace(task, **fields))
        return self.state.task(task.id)

    @property
    def names(self) -> DnsZone:
        return common_names(self.state)["net1"]


def test_service_resolves_to_its_vip_and_serving_tasks() -> None:
    scene = DnsScene()
    web = scene.service()
    for number in (5, 4):
        scene.task(web, number)
    assert scene.names.services == (ServiceRecords("web", "10.0.1.200", ("10.0.1.4", "10.0.1.5"), ("alias",)),)
    assert [(task.name, task.aliases) for task in scene.names.tasks] == [
        ("web.4.task4", ("own",)),
        ("web.5.task5", ("own",)),
    ]


def test_dnsrr_service_has_no_vip() -> None:
    scene = DnsScene()
    scene.service(mode=EndpointMode.DNSRR)
    assert scene.names.services == (ServiceRecords("web", "", (), ("alias",)),)


@pytest.mark.parametrize(
    "fields",
    [
        {"endpoint": EndpointState.ABSENT},
        {"endpoint": EndpointState.WITHDRAWING},
        {"endpoint": EndpointState.DRAINING},
        {"endpoint": EndpointState.RELEASED},
    ],
)
def test_service_resolves_only_to_serving_tasks(fields: dict[str, EndpointState]) -> None:
    scene = DnsScene()
    scene.task(scene.service(), 4, **fields)
    assert scene.names.services[0].addresses == ()
    assert all(not task.aliases for task in scene.names.tasks)


def test_tasks_on_a_down_node_do_not_resolve() -> None:
    scene = DnsScene()
    scene.task(scene.service(), 4)
    with scene.state.transaction():
        scene.state.put(replace(scene.state.node("n1"), state=NodeState.DOWN))
    assert scene.names.services[0].addresses == ()


def test_draining_task_keeps_its_reverse_lookup_until_released() -> None:
    scene = DnsScene()
    web = scene.service()
    scene.task(web, 4, endpoint=EndpointState.DRAINING)
    scene.task(web, 5, endpoint=EndpointState.RELEASED)
    assert [(task.name, task.is_withdrawn) for task in scene.names.tasks] == [("web.4.task4", True)]


CONTAINER_ID = "0123456789abcdef0123456789abcdef"


def hostnames(scene: DnsScene) -> list[tuple[str, ...]]:
    return [task.hostnames for task in scene.names.tasks]


@pytest.mark.parametrize("endpoint", [EndpointState.ABSENT, EndpointState.SERVING])
def test_container_hostnames_resolve_before_the_task_serves(endpoint: EndpointState) -> None:
    scene = DnsScene()
    container = ContainerSpec("x", hostname="db-{{.Task.Slot}}")
    web = scene.service()
    spec = replace(web.spec.task, container=container)
    status = TaskStatus(TaskState.STARTING, container_id=CONTAINER_ID)
    scene.task(web, 4, spec=spec, status=status, endpoint=endpoint)
    scene.task(web, 5, status=status, endpoint=endpoint)
    assert hostnames(scene) == [("0123456789ab", "db-4"), ("0123456789ab",)]


@pytest.mark.parametrize("mode", list(EndpointMode))
def test_service_resolves_to_starting_tasks_while_none_serves(mode: EndpointMode) -> None:
    """A database's members become healthy only after they have discovered one another."""
    scene = DnsScene()
    db = scene.service(mode=mode)
    starting = TaskStatus(TaskState.STARTING, container_id=CONTAINER_ID, process_id=77)
    for number in (5, 4):
        scene.task(db, number, status=starting, endpoint=EndpointState.ABSENT)
    scene.task(db, 6, status=TaskStatus(TaskState.PREPARING), endpoint=EndpointState.ABSENT)
    scene.task(db, 7, status=starting, endpoint=EndpointState.WITHDRAWING)
    assert list(scene.names.services[0].addresses) == ["10.0.1.4", "10.0.1.5"]
    scene.apply(ReportTaskStatus("task5", replace(starting, state=TaskState.RUNNING)))
    assert list(scene.names.services[0].addresses) == ["10.0.1.5"]


@pytest.mark.parametrize("mode", list(EndpointMode))
@pytest.mark.parametrize("state", [TaskState.READY, TaskState.STARTING])
def test_service_does_not_resolve_to_an_unstarted_container(mode: EndpointMode, state: TaskState) -> None:
    scene = DnsScene()
    created = TaskStatus(state, container_id=CONTAINER_ID)
    scene.task(scene.service(mode=mode), 4, status=created, endpoint=EndpointState.ABSENT)
    assert scene.names.services[0].addresses == ()
    assert [task.is_unstarted for task in scene.names.tasks] == [True]
    assert [client.task_id for client in configuration_for(scene.state, "n1").dns_zones[0].clients] == ["task4"]


@pytest.mark.parametrize(("level", "bumps"), [(STARTED_DNS_LEVEL - 1, False), (STARTED_DNS_LEVEL, True)])
def test_container_start_bumps_the_network_revision_only_if_all_managers_do(level: int, bumps: bool) -> None:
    scene = DnsScene()
    scene.state.level = level
    starting = TaskStatus(TaskState.STARTING, container_id=CONTAINER_ID)
    scene.task(scene.service(), 4, status=starting, endpoint=EndpointState.ABSENT)
    before = scene.state.network_revision
    scene.apply(ReportTaskStatus("task4", replace(starting, process_id=77)))
    assert scene.names.services[0].addresses == ("10.0.1.4",)
    assert [task.is_unstarted for task in scene.names.tasks] == [False]
    assert (scene.state.network_revision > before) is bumps
    known = scene.state.network_revision
    scene.apply(ReportTaskStatus("task4", replace(starting, process_id=77, message="starting: no listener")))
    assert scene.state.network_revision == known


def test_task_without_a_container_has_no_hostnames() -> None:
    scene = DnsScene()
    web = scene.service()
    container = ContainerSpec("x", hostname="{{.No.Such}}")
    status = TaskStatus(TaskState.PREPARING)
    scene.task(web, 4, spec=replace(web.spec.task, container=container), status=status, endpoint=EndpointState.ABSENT)
    assert hostnames(scene) == [()]


def test_hostname_template_from_a_newer_version_is_skipped() -> None:
    scene = DnsScene()
    web = scene.service()
    container = ContainerSpec("x", hostname="{{.Not.Yet}}")
    status = TaskStatus(TaskState.RUNNING, container_id=CONTAINER_ID)
    scene.task(web, 4, spec=replace(web.spec.task, container=container), status=status)
    assert hostnames(scene) == [("0123456789ab",)]


def test_container_creation_bumps_the_network_revision_once() -> None:
    scene = DnsScene()
    scene.task(scene.service(), 4, status=TaskStatus(TaskState.PREPARING), endpoint=EndpointState.ABSENT)
    before = scene.state.network_revision
    ready = TaskStatus(TaskState.READY, container_id=CONTAINER_ID)
    scene.apply(ReportTaskStatus("task4", ready))
    assert hostnames(scene) == [("0123456789ab",)]
    assert scene.state.network_revision > before
    known = scene.state.network_revision
    scene.apply(ReportTaskStatus("task4", replace(ready, state=TaskState.STARTING)))
    assert scene.state.network_revision == known


def test_ingress_only_container_does_not_bump_the_network_revision() -> None:
    scene = DnsScene()
    on_mesh = (NetworkAttachment("mesh", "10.0.0.4"),)
    preparing = TaskStatus(TaskState.PREPARING)
    scene.task(scene.service(), 4, status=preparing, endpoint=EndpointState.ABSENT, attachments=on_mesh)
    before = scene.state.network_revision
    scene.apply(ReportTaskStatus("task4", TaskStatus(TaskState.READY, container_id=CONTAINER_ID)))
    assert scene.state.network_revision == before


def test_node_receives_zones_of_its_networks_with_its_local_clients() -> None:
    scene = DnsScene()
    web = scene.service()
    container = ContainerSpec("x", dns=DNSConfig(("9.9.9.9",)))
    scene.task(web, 4, spec=replace(web.spec.task, container=container))
    scene.task(web, 5, node="n2")
    (names,) = configuration_for(scene.state, "n1").dns_zones
    assert names.clients == (DnsClient("task4", "10.0.1.4", ("9.9.9.9",)),)
    assert len(names.tasks) == 2
    assert names_for(scene.state, scene.state.node("n2")) == ()


@pytest.mark.parametrize(
    ("networks", "is_internal_only"), [(("inner",), True), (("inner", "net1"), False), (("inner", "mesh"), False)]
)
def test_a_task_is_confined_where_all_its_networks_are_internal(
    networks: tuple[str, ...], is_internal_only: bool
) -> None:
    scene = DnsScene()
    scene.apply(CreateNetwork(Network("inner", "inner", "10.0.2.0/24", 4098, internal=True)))
    attachments = tuple(NetworkAttachment(network_id, f"10.0.{n}.5") for n, network_id in enumerate(networks))
    scene.task(scene.service(), 5, attachments=attachments)
    node = replace(scene.state.node("n1"), gateways=(("inner", "10.0.2.2"),))
    (names,) = names_for(scene.state, node)
    assert names.clients == (DnsClient("task5", "10.0.0.5", is_internal_only=is_internal_only),)


def test_ingress_network_has_no_dns_records() -> None:
    scene = DnsScene()
    scene.task(scene.service(), 4)
    assert list(common_names(scene.state)) == ["net1"]


def test_withdrawal_revision_removes_the_task_from_dns() -> None:
    scene = DnsScene()
    scene.task(scene.service(), 4)
    before = configuration_for(scene.state, "n1")
    scene.apply(SetDesiredState("task4", TaskState.SHUTDOWN))
    after = configuration_for(scene.state, "n1")
    assert after.revision > before.revision
    assert before.dns_zones[0].services[0].addresses == ("10.0.1.4",)
    assert after.dns_zones[0].services[0].addresses == ()


def withdrawn(scene: DnsScene, **labels: str) -> None:
    """Create a task, withdraw it, and have every node acknowledge the withdrawal."""
    scene.task(scene.service(labels=labels), 4)
    scene.apply(SetDesiredState("task4", TaskState.SHUTDOWN))
    scene.record_heartbeats()
    assert reconcile(scene.context).actions == (ConfirmWithdrawal("task4"),)
    scene.apply(ConfirmWithdrawal("task4"))


def test_release_waits_longer_than_the_dns_ttl() -> None:
    scene = DnsScene()
    withdrawn(scene, **{"swarm.drain": "off"})
    confirmed = scene.now
    assert reconcile(scene.context).actions == ()
    assert reconcile(scene.context).wake_at == confirmed + DNS_CACHE_WAIT_S
    # Resolvers with a one-second clock cache a response up to a second longer.
    assert DNS_CACHE_WAIT_S > TTL_S + 1.0
    scene.now = confirmed + DNS_CACHE_WAIT_S
    assert reconcile(scene.context).actions == (ReleaseEndpoint("task4"),)


def test_release_skips_the_ttl_wait_when_no_node_reports_a_dns_client() -> None:
    scene = DnsScene()
    withdrawn(scene)
    scene.record_heartbeats("n1", flows=(("task4", 1),))
    scene.record_heartbeats("n2")
    assert reconcile(scene.context).actions == ()
    scene.record_heartbeats()
    assert reconcile(scene.context).actions == (ReleaseEndpoint("task4"),)


@pytest.mark.parametrize("labels", [{"swarm.drain": "off"}, {"swarm.drain-timeout": "2s"}])
def test_ttl_wait_applies_when_the_drain_does_not_cover_dns_clients(labels: dict[str, str]) -> None:
    scene = DnsScene()
    withdrawn(scene, **labels)
    confirmed = scene.now
    scene.record_heartbeats()
    assert reconcile(scene.context).wake_at == confirmed + DNS_CACHE_WAIT_S


def test_with_retrying_clients_ttl_wait_lasts_only_while_another_node_reports_flows() -> None:
    scene = DnsScene()
    withdrawn(scene, **{"swarm.drain-idle": "0s"})
    confirmed = scene.now
    own = scene.state.task("task4").node_id
    other = next(node_id for node_id in scene.state.nodes if node_id != own)
    scene.record_heartbeats()
    scene.record_heartbeats(other, flows=(("task4", 1),))
    assert reconcile(scene.context).wake_at == confirmed + DNS_CACHE_WAIT_S
    scene.record_heartbeats(other)
    assert reconcile(scene.context).actions == (ReleaseEndpoint("task4"),)


@pytest.mark.parametrize(("resolved", "is_released"), [((), True), (("task4",), False)])
def test_load_balanced_connection_is_not_mistaken_for_a_dns_client(
    resolved: tuple[str, ...], is_released: bool
) -> None:
    """A proxy reaches a task through its node's load balancer when it uses the address of a terminated task."""
    scene = DnsScene()
    withdrawn(scene, **{"swarm.drain-idle": "0s"})
    other = next(node_id for node_id in scene.state.nodes if node_id != scene.state.task("task4").node_id)
    scene.record_heartbeats()
    scene.observations[other] = replace(scene.observations[other], flows=(("task4", 1),), recently_resolved=resolved)
    assert bool(reconcile(scene.context).actions) == is_released


def test_ttl_wait_applies_while_a_node_is_unresponsive() -> None:
    scene = DnsScene()
    withdrawn(scene)
    scene.record_heartbeats()
    scene.now += 60.0
    scene.record_heartbeats("n1")
    with scene.state.transaction():
        scene.state.put(replace(scene.state.task("task4"), confirmed_at=scene.now))
    assert reconcile(scene.context).wake_at == scene.now + DNS_CACHE_WAIT_S


def test_ttl_wait_applies_with_drain_disabled() -> None:
    scene = DnsScene()
    withdrawn(scene, **{"swarm.drain": "off"})
    assert reconcile(scene.context).actions == ()
    scene.now += DNS_CACHE_WAIT_S
    assert reconcile(scene.context).actions == (ReleaseEndpoint("task4"),)


def test_no_ttl_wait_with_withdrawal_disabled() -> None:
    scene = DnsScene()
    scene.task(scene.service(labels={"swarm.withdraw": "off"}), 4)
    scene.apply(SetDesiredState("task4", TaskState.SHUTDOWN))
    scene.record_heartbeats()
    scene.apply(ConfirmWithdrawal("task4"))
    assert reconcile(scene.context).actions == (ReleaseEndpoint("task4"),)


def test_open_connections_delay_release_beyond_the_ttl_wait() -> None:
    scene = DnsScene()
    withdrawn(scene)
    scene.now += DNS_CACHE_WAIT_S
    scene.record_heartbeats("n1", flows=(("task4", 1),))
    plan = reconcile(scene.context)
    assert (plan.actions, plan.wake_at) == ((), scene.state.task("task4").withdrawn_at + 60.0)
