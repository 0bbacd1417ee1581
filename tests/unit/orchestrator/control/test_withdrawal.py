"""Withdrawal from the load balancers, acknowledged by every live node."""

import pytest

from orchestrator.control import withdrawal
from orchestrator.model.node import NodeState
from orchestrator.model.replacing import replace
from orchestrator.model.service import PortConfig, PublishMode, RestartPolicy
from orchestrator.model.task import EndpointState, Task, TaskState
from orchestrator.state.actions import (
    ConfirmWithdrawal,
    ReleaseEndpoint,
    RemoveNode,
    RemoveService,
    SetDesiredState,
    SetNodeState,
)
from tests.support.builders import Scene, make_node, make_running_task, make_spec


def a_scene(labels: dict[str, str] | None = None, ports: tuple[PortConfig, ...] = ()) -> tuple[Scene, Task]:
    """Three nodes, and a task on n1 whose withdrawal has just started and is not acknowledged yet."""
    scene = Scene([make_node("n1"), make_node("n2"), make_node("n3")])
    scene.create(make_spec(labels=labels, ports=ports))
    task = make_running_task(scene, "web-id", node_id="n1")
    scene.record_heartbeats()
    scene.apply(SetDesiredState(task.id, TaskState.SHUTDOWN))
    return scene, scene.state.task(task.id)


def actions(scene: Scene) -> tuple[object, ...]:
    return withdrawal.reconcile(scene.context).actions


def test_waits_until_the_last_live_node_has_acknowledged() -> None:
    scene, task = a_scene()
    assert actions(scene) == ()
    scene.record_heartbeats("n1", "n2")
    assert actions(scene) == ()
    scene.record_heartbeats("n3")
    assert actions(scene) == (ConfirmWithdrawal(task.id),)


def test_a_node_that_is_down_is_not_waited_for() -> None:
    scene, task = a_scene()
    scene.record_heartbeats("n1", "n2")
    scene.apply(SetNodeState("n3", NodeState.DOWN))
    assert actions(scene) == (ConfirmWithdrawal(task.id),)


def test_a_live_node_that_has_not_reported_to_a_new_leader_is_waited_for() -> None:
    scene, _ = a_scene()
    scene.record_heartbeats()
    del scene.observations["n2"]
    assert actions(scene) == ()


def test_releases_when_no_node_has_connections_left() -> None:
    scene, task = a_scene()
    scene.apply(ConfirmWithdrawal(task.id))
    scene.record_heartbeats("n1", "n3")
    scene.record_heartbeats("n2", flows=((task.id, 2),))
    plan = withdrawal.reconcile(scene.context)
    assert plan.actions == ()
    assert plan.wake_at == scene.state.task(task.id).withdrawn_at + 60.0
    scene.record_heartbeats("n2")
    assert actions(scene) == (ReleaseEndpoint(task.id),)


@pytest.mark.parametrize(
    ("mode", "labels", "seconds"),
    [
        (PublishMode.HOST, {}, 1.0),
        (PublishMode.HOST, {"swarm.withdraw": "off"}, 0.0),
        (PublishMode.INGRESS, {}, 0.0),
        (PublishMode.HOST, {"swarm.host-port-notice": "15s"}, 15.0),
    ],
)
def test_external_load_balancers_get_time_to_leave_a_host_port(
    mode: PublishMode, labels: dict[str, str], seconds: float
) -> None:
    scene, task = a_scene(labels, (PortConfig(80, 8080, publish_mode=mode),))
    scene.apply(ConfirmWithdrawal(task.id))
    scene.record_heartbeats()
    if seconds:
        plan = withdrawal.reconcile(scene.context)
        assert (plan.actions, plan.wake_at) == ((), task.withdrawn_at + seconds)
        scene.now += seconds
        scene.record_heartbeats()
    assert actions(scene) == (ReleaseEndpoint(task.id),)


def test_a_task_that_has_exited_gets_no_host_port_notice() -> None:
    scene, task = a_scene(ports=(PortConfig(80, 8080, publish_mode=PublishMode.HOST),))
    scene.apply(ConfirmWithdrawal(task.id))
    scene.report(task.id, TaskState.FAILED)
    assert scene.state.task(task.id).endpoint is EndpointState.RELEASED
    assert withdrawal.reconcile(scene.context).wake_at is None


def test_only_the_tasks_own_node_counts_if_clients_retry() -> None:
    """Other nodes see a busy client's packets, but not whether a request is in flight."""
    scene, task = a_scene({"swarm.drain-idle": "0s"})
    scene.apply(ConfirmWithdrawal(task.id))
    scene.record_heartbeats("n1", "n2", flows=((task.id, 2),))
    scene.record_heartbeats("n3")
    assert actions(scene) == ()
    scene.record_heartbeats("n1")
    assert actions(scene) == (ReleaseEndpoint(task.id),)


@pytest.mark.parametrize(("own_flows", "is_released"), [(0, True), (1, False)])
def test_only_the_tasks_own_node_counts_if_it_has_connections_that_are_never_idle(own_flows, is_released) -> None:
    scene, task = a_scene()
    scene.apply(ConfirmWithdrawal(task.id))
    scene.record_heartbeats("n2", "n3", flows=((task.id, 2),))
    scene.record_heartbeats("n1", flows=((task.id, own_flows),))
    assert actions(scene) == ()
    scene.observations["n1"] = replace(scene.observations["n1"], never_idle=(task.id,))
    assert actions(scene) == ((ReleaseEndpoint(task.id),) if is_released else ())


def test_releases_when_the_drain_times_out() -> None:
    scene, task = a_scene({"swarm.drain-timeout": "10s"})
    scene.apply(ConfirmWithdrawal(task.id))
    scene.record_heartbeats("n2", "n3", flows=((task.id, 1),))
    scene.record_heartbeats("n1", flows=((task.id, 2),))
    scene.now += 9.9
    assert actions(scene) == ()
    scene.now += 0.2
    assert actions(scene) == (ReleaseEndpoint(task.id, dropped_connections=2),)


def test_a_task_on_a_down_node_drains_while_it_has_connections() -> None:
    """Found by simulation, seed 842: a node marked DOWN for a late acknowledgement was still serving connections."""
    scene, task = a_scene()
    scene.apply(ConfirmWithdrawal(task.id), SetNodeState("n1", NodeState.DOWN))
    scene.record_heartbeats("n2", "n3")
    scene.record_heartbeats("n1", flows=((task.id, 1),))
    assert actions(scene) == ()
    scene.record_heartbeats("n1")
    assert actions(scene) == (ReleaseEndpoint(task.id),)


def test_stale_connection_reports_of_a_dead_node_do_not_block_a_drain() -> None:
    scene, task = a_scene()
    scene.apply(ConfirmWithdrawal(task.id), SetNodeState("n3", NodeState.DOWN))
    scene.record_heartbeats("n3", flows=((task.id, 1),))
    scene.now += 15.0
    scene.record_heartbeats("n1", "n2")
    assert actions(scene) == (ReleaseEndpoint(task.id),)


def mark_all_down(scene: Scene) -> None:
    scene.apply(*(SetNodeState(node_id, NodeState.DOWN) for node_id in ("n1", "n2", "n3")))


def test_nothing_is_confirmed_while_all_nodes_are_down_and_the_tasks_node_reports() -> None:
    scene, task = a_scene()
    behind = scene.state.network_revision - 1
    mark_all_down(scene)
    scene.record_heartbeats("n1")
    scene.record_heartbeats("n2", "n3", revision=behind)
    assert actions(scene) == ()
    assert withdrawal.reconcile(scene.context).wake_at == task.withdrawn_at + 60.0
    scene.apply(SetNodeState("n1", NodeState.READY))
    assert actions(scene) == (ConfirmWithdrawal(task.id),)


def test_down_nodes_block_a_withdrawal_for_at_most_the_drain_timeout() -> None:
    scene, task = a_scene()
    mark_all_down(scene)
    scene.now += 60.0
    scene.record_heartbeats("n1")
    assert actions(scene) == (ConfirmWithdrawal(task.id),)


@pytest.mark.parametrize("own_node_reports", [False, True])
def test_missing_reports_release_nothing_before_the_drain_timeout(own_node_reports: bool) -> None:
    scene, task = a_scene()
    scene.apply(ConfirmWithdrawal(task.id))
    mark_all_down(scene)
    scene.observations.clear()
    if own_node_reports:
        scene.record_heartbeats("n1", revision=task.withdrawn_revision - 1)
    plan = withdrawal.reconcile(scene.context)
    assert (plan.actions, plan.wake_at) == ((), task.withdrawn_at + 60.0)
    scene.now += 60.0
    assert actions(scene) == (ReleaseEndpoint(task.id),)


def test_a_reporting_node_without_the_withdrawal_blocks_the_release() -> None:
    scene, task = a_scene()
    scene.apply(ConfirmWithdrawal(task.id), SetNodeState("n3", NodeState.DOWN))
    scene.record_heartbeats("n1", "n2")
    scene.record_heartbeats("n3", revision=task.withdrawn_revision - 1)
    assert actions(scene) == ()
    scene.record_heartbeats("n3")
    assert actions(scene) == (ReleaseEndpoint(task.id),)


def test_a_task_whose_node_was_removed_is_released() -> None:
    scene, task = a_scene()
    scene.apply(ConfirmWithdrawal(task.id), SetNodeState("n1", NodeState.DOWN), RemoveNode("n1"))
    scene.record_heartbeats("n2", "n3")
    assert actions(scene) == (ReleaseEndpoint(task.id),)


@pytest.mark.parametrize(
    ("labels", "endpoint"),
    [({"swarm.withdraw": "off"}, EndpointState.WITHDRAWING), ({"swarm.drain": "off"}, EndpointState.DRAINING)],
)
def test_each_safeguard_can_be_disabled(labels: dict[str, str], endpoint: EndpointState) -> None:
    scene, task = a_scene(labels)
    if endpoint is EndpointState.DRAINING:
        scene.apply(ConfirmWithdrawal(task.id))
    assert len(actions(scene)) == 1


def test_without_withdrawal_the_drain_needs_only_the_acknowledgement_of_the_tasks_node() -> None:
    """Otherwise the drain would still wait for the other nodes' acknowledgements."""
    scene, task = a_scene({"swarm.withdraw": "off"})
    scene.apply(ConfirmWithdrawal(task.id))
    assert actions(scene) == ()
    scene.record_heartbeats("n1", flows=((task.id, 1),))
    assert actions(scene) == ()
    scene.record_heartbeats("n1")
    assert actions(scene) == (ReleaseEndpoint(task.id),)
    scene.record_heartbeats("n2", flows=((task.id, 1),))
    assert actions(scene) == ()


def test_tasks_of_a_removed_service_keep_their_safeguard_labels() -> None:
    scene, task = a_scene({"swarm.withdraw": "off"})
    scene.apply(RemoveService("web-id"))
    assert actions(scene) == (ConfirmWithdrawal(task.id),)


def test_an_invalid_label_leaves_the_safeguard_enabled() -> None:
    scene, _ = a_scene({"swarm.withdraw": "perhaps"})
    assert actions(scene) == ()


def test_an_unhealthy_task_drains_for_at_most_the_restart_delay() -> None:
    scene = Scene([make_node("n1"), make_node("n2")])
    scene.create(make_spec(restart=RestartPolicy(delay=5.0)))
    task = make_running_task(scene, "web-id", node_id="n1")
    scene.report(task.id, TaskState.FAILED, is_running_unhealthy=True)
    scene.record_heartbeats()
    scene.apply(ConfirmWithdrawal(task.id))
    scene.record_heartbeats("n1", flows=((task.id, 1),))
    scene.now += 4.9
    assert actions(scene) == ()
    scene.now += 0.2
    assert actions(scene) == (ReleaseEndpoint(task.id, dropped_connections=1),)
