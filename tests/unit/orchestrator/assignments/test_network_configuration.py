"""The configuration that each node's data plane and agent receive."""

import pytest

from orchestrator.assignments.network_configuration import tasks_for
from orchestrator.control import loop
from orchestrator.model.http_ingress import HttpPort
from orchestrator.model.network import Peer
from orchestrator.model.node import NodeState
from orchestrator.model.replacing import replace
from orchestrator.model.service import PortConfig
from orchestrator.model.task import TaskState
from orchestrator.state.actions import (
    AddNode,
    ConfirmWithdrawal,
    ReleaseEndpoint,
    RemoveService,
    SetNodeState,
    UpdateService,
)
from tests.support.builders import Scene, make_node, make_spec
from tests.support.whole_configuration import balanced_services, configuration_for


def a_scene() -> Scene:
    """Two nodes with one running task each. No node has acknowledged the current revision."""
    scene = Scene([make_node("n1", address="10.9.0.1"), make_node("n2", address="10.9.0.2")])
    scene.create(make_spec(replicas=2, ports=(PortConfig(80, 8080),)))
    decide(scene)
    for task in scene.state.tasks_of_service("web-id"):
        scene.report(task.id, TaskState.RUNNING)
    return scene


def decide(scene: Scene) -> None:
    scene.apply(*loop.reconcile(scene.context).actions)


def test_node_has_the_ingress_network_and_its_peers() -> None:
    scene = a_scene()
    configuration = configuration_for(scene.state, "n1")
    (network,) = configuration.networks
    assert (network.name, network.subnet, network.gateway) == ("ingress", "10.0.0.0/24", "10.0.0.2")
    assert [(peer.node_id, peer.address) for peer in configuration.peers] == [("n2", "10.9.0.2")]
    assert configuration.revision == scene.state.network_revision


def test_rejoined_host_is_a_single_peer_and_never_its_own() -> None:
    scene = Scene([make_node("z-old", address="10.9.0.1", state=NodeState.DOWN), make_node("n2", address="10.9.0.2")])
    scene.now += 1.0
    scene.apply(AddNode(make_node("n1", address="10.9.0.1")))
    assert configuration_for(scene.state, "n1").peers == (Peer("n2", "10.9.0.2"),)
    assert configuration_for(scene.state, "n2").peers == (Peer("n1", "10.9.0.1"),)
    scene.apply(SetNodeState("n1", NodeState.DOWN))
    assert configuration_for(scene.state, "n2").peers == (Peer("n1", "10.9.0.1"),)
    scene.apply(SetNodeState("z-old", NodeState.READY))
    assert configuration_for(scene.state, "n2").peers == (Peer("z-old", "10.9.0.1"),)


def test_every_node_balances_over_all_serving_tasks() -> None:
    scene = a_scene()
    (service,) = configuration_for(scene.state, "n2").services
    assert [port.published_port for port in service.ports] == [8080]
    tasks = scene.state.tasks_of_service("web-id")
    assert [endpoint.task_id for endpoint in service.endpoints] == sorted(task.id for task in tasks)
    assert {e.address for e in service.endpoints} == {task.attachments[0].address for task in tasks}


@pytest.mark.parametrize(
    ("before", "after", "deviating"),
    [
        ((PortConfig(8080, 80),), (PortConfig(9090, 80),), (("tcp", 80, 8080),)),
        ((PortConfig(8080),), (PortConfig(9090),), (("tcp", 30000, 8080),)),
        ((PortConfig(8080, 80),), (PortConfig(8080, 80), PortConfig(9090, 90)), (("tcp", 90, 0),)),
        # The task already listens on the target port, so it serves the new published port immediately.
        ((PortConfig(8080, 80),), (PortConfig(8080, 81),), ()),
        ((PortConfig(8080),), (PortConfig(8080, 81),), ()),
        ((PortConfig(8080, 80),), (PortConfig(8080, 80, "udp"),), (("udp", 80, 0),)),
    ],
)
def test_old_tasks_keep_their_target_ports_during_a_port_change(
    before: tuple[PortConfig, ...], after: tuple[PortConfig, ...], deviating: tuple[tuple[str, int, int], ...]
) -> None:
    scene = Scene([make_node("n1")])
    scene.create(make_spec(ports=before))
    decide(scene)
    (task,) = scene.state.tasks_of_service("web-id")
    scene.report(task.id, TaskState.RUNNING)
    scene.apply(UpdateService("web-id", scene.state.service("web-id").version, make_spec(ports=after)))
    decide(scene)
    (service,) = balanced_services(scene.state)
    (endpoint,) = service.endpoints
    assert (endpoint.task_id, endpoint.target_port_overrides) == (task.id, deviating)


@pytest.mark.parametrize(("value", "ports"), [("http", (HttpPort(80),)), ("unreadable", ())])
def test_label_assigns_ports_to_the_http_ingress(value: str, ports: tuple[HttpPort, ...]) -> None:
    scene = Scene([make_node("n1")])
    spec = make_spec(ports=(PortConfig(8080, 80),))
    scene.create(replace(spec, labels=(("swarm.ingress", value),)))
    decide(scene)
    (service,) = balanced_services(scene.state)
    assert service.http_ports == ports


def test_a_withdrawn_task_drains_and_gets_no_new_connections() -> None:
    scene = a_scene()
    service = scene.state.service("web-id")
    scene.apply(UpdateService(service.id, service.version, replace(service.spec, replicas=1)))
    decide(scene)
    (balanced,) = balanced_services(scene.state)
    assert (len(balanced.endpoints), len(balanced.draining)) == (1, 1)


def test_tasks_on_a_down_node_get_no_new_connections() -> None:
    scene = a_scene()
    scene.apply(SetNodeState("n1", NodeState.DOWN))
    (balanced,) = balanced_services(scene.state)
    assert [endpoint.node_id for endpoint in balanced.endpoints] == ["n2"]
    assert [endpoint.node_id for endpoint in balanced.terminating] == ["n1"]


def test_removed_service_keeps_draining() -> None:
    scene = a_scene()
    scene.apply(RemoveService("web-id"))
    (balanced,) = balanced_services(scene.state)
    assert (balanced.service_name, balanced.ports, balanced.endpoints) == ("web", (), ())
    assert len(balanced.draining) == 2


def test_released_task_lingers_until_it_terminates() -> None:
    scene = a_scene()
    first, second = scene.state.tasks_of_service("web-id")
    scene.apply(RemoveService("web-id"))
    for task in (first, second):
        scene.apply(ConfirmWithdrawal(task.id), ReleaseEndpoint(task.id))
    (balanced,) = balanced_services(scene.state)
    assert (balanced.draining, len(balanced.terminating)) == ((), 2)
    revision = scene.state.network_revision
    scene.report(first.id, TaskState.SHUTDOWN)
    (balanced,) = balanced_services(scene.state)
    assert [endpoint.task_id for endpoint in balanced.terminating] == [second.id]
    assert scene.state.network_revision > revision
    scene.report(second.id, TaskState.SHUTDOWN)
    assert balanced_services(scene.state) == ()


def test_node_receives_its_tasks_including_terminated_ones() -> None:
    scene = a_scene()
    (task,) = tasks_for(scene.state, "n1")
    scene.report(task.id, TaskState.FAILED)
    assert [known.id for known in tasks_for(scene.state, "n1")] == [task.id]
    assert tasks_for(scene.state, "nowhere") == ()
