"""When a node is marked READY or DOWN."""

import pytest

from orchestrator.control import node_liveness
from orchestrator.control.node_liveness import NodeLivenessController
from orchestrator.model.cluster import ClusterSpec
from orchestrator.model.node import NodeRole, NodeState, Reachability
from orchestrator.model.replacing import replace
from orchestrator.model.session import HostProbe, NodeObservation
from orchestrator.model.task import TaskState
from orchestrator.state.actions import (
    MarkTaskLost,
    RemoveTask,
    SetDesiredState,
    SetNodeShuttingDown,
    SetNodeState,
    SetReachability,
)
from tests.support.builders import Scene, make_node, make_running_task, make_spec

PERIOD = 5.0


def actions(scene: Scene) -> tuple[object, ...]:
    return node_liveness.reconcile(scene.context).actions


@pytest.mark.parametrize(
    ("machine", "periods"), [(HostProbe.NO_RESPONSE, 2), (HostProbe.CONNECTED, 3), (HostProbe.REFUSED, 3), (None, 3)]
)
@pytest.mark.parametrize("has_reported", [True, False])
def test_a_node_is_down_after_three_missed_heartbeats_or_two_if_its_host_is_unreachable(
    machine: HostProbe | None, periods: int, has_reported: bool
) -> None:
    scene = Scene([make_node("n1")])
    watch = NodeLivenessController()
    if has_reported:
        scene.record_heartbeats()
    assert watch(scene.context).actions == ()
    seen = scene.observations.get("n1", NodeObservation(0.0))
    scene.observations["n1"] = replace(seen, host_probe=machine)
    until = scene.now + periods * PERIOD
    while scene.now < until:
        plan = watch(scene.context)
        assert plan.actions == actions(scene) == ()
        assert plan.wake_at is not None
        assert scene.now < plan.wake_at <= until
        scene.now = plan.wake_at
    assert watch(scene.context).actions == actions(scene) == (SetNodeState("n1", NodeState.DOWN, "heartbeat failure"),)


def test_a_node_whose_daemon_restarts_keeps_its_tasks() -> None:
    """The tasks keep serving meanwhile, and may be their service's only ones."""
    manager = replace(make_node("n1", role=NodeRole.MANAGER), reachability=Reachability.REACHABLE)
    scene = Scene([manager, make_node("n2")])
    scene.record_heartbeats()
    observation = scene.observations["n1"]
    scene.now += 4 * PERIOD
    scene.record_heartbeats()
    scene.observations["n1"] = replace(observation, daemon_exited=True)
    assert actions(scene) == (SetReachability("n1", Reachability.UNREACHABLE),)

    scene.observations["n1"] = observation
    assert SetNodeState("n1", NodeState.DOWN, "heartbeat failure") in actions(scene)


@pytest.mark.parametrize(("period", "timeout"), [(10.0, 30.0), (PERIOD, 15.0), (1.0, 15.0)])
def test_a_new_leader_gives_nodes_a_minimum_time_to_reconnect(period: float, timeout: float) -> None:
    scene = Scene([make_node("n1")], ClusterSpec(heartbeat_period=period))
    scene.now = scene.leader_since + timeout - 0.1
    assert actions(scene) == ()
    scene.now += 0.1
    assert actions(scene) == (SetNodeState("n1", NodeState.DOWN, "heartbeat failure"),)


def test_heartbeats_from_an_earlier_term_are_ignored() -> None:
    scene = Scene([make_node("n1")])
    scene.record_heartbeats()
    scene.now += 20.0
    scene.leader_since = scene.now
    assert actions(scene) == ()


def test_a_node_becomes_ready_once_it_acknowledges_the_latest_withdrawal() -> None:
    scene = Scene([make_node("n1"), make_node("n2", state=NodeState.DOWN)])
    scene.create(make_spec())
    task = make_running_task(scene, "web-id", "n1")
    scene.apply(SetDesiredState(task.id, TaskState.SHUTDOWN))
    scene.record_heartbeats("n1")
    scene.record_heartbeats("n2", revision=scene.state.network_revision - 1)
    assert actions(scene) == ()
    scene.record_heartbeats("n2")
    assert actions(scene) == (SetNodeState("n2", NodeState.READY),)


def test_a_host_that_shuts_down_is_down_from_the_end_of_its_tasks_until_it_reboots() -> None:
    scene = Scene([make_node("n1")])
    scene.create(make_spec())
    task = make_running_task(scene, "web-id", "n1")
    scene.record_heartbeats()
    scene.apply(SetNodeShuttingDown("n1", is_shutting_down=True, message="shuts down"))
    assert actions(scene) == ()
    scene.report(task.id, TaskState.SHUTDOWN)
    assert actions(scene) == (SetNodeState("n1", NodeState.DOWN, "shuts down"),)
    scene.apply(*node_liveness.reconcile(scene.context).actions)
    scene.record_heartbeats()
    assert actions(scene) == ()
    scene.apply(SetNodeShuttingDown("n1", is_shutting_down=False))
    scene.record_heartbeats()
    assert actions(scene) == (SetNodeState("n1", NodeState.READY),)


def test_a_withdrawal_must_be_acknowledged_even_after_its_task_is_reaped() -> None:
    scene = Scene([make_node("n1"), make_node("n2", state=NodeState.DOWN)])
    scene.create(make_spec())
    task = make_running_task(scene, "web-id", "n1")
    behind = scene.state.network_revision
    scene.apply(SetDesiredState(task.id, TaskState.SHUTDOWN))
    scene.report(task.id, TaskState.SHUTDOWN)
    scene.apply(RemoveTask(task.id))
    scene.record_heartbeats("n1")
    scene.record_heartbeats("n2", revision=behind)
    assert actions(scene) == ()


def test_a_node_that_reports_but_never_acknowledges_is_declared_down() -> None:
    scene = Scene([make_node("n1"), make_node("n2")])
    scene.create(make_spec())
    task = make_running_task(scene, "web-id", "n1")
    behind = scene.state.network_revision
    scene.apply(SetDesiredState(task.id, TaskState.SHUTDOWN))
    revision = scene.state.network_revision
    scene.now += 19.9
    scene.record_heartbeats("n1")
    scene.record_heartbeats("n2", revision=behind)
    assert actions(scene) == ()
    scene.now += 0.1
    assert actions(scene) == (SetNodeState("n2", NodeState.DOWN, f"did not acknowledge network revision {revision}"),)


@pytest.mark.parametrize(("returns_after", "down_after"), [(25.0, 45.0), (55.0, 60.0)])
def test_a_daemon_that_returns_gets_time_to_acknowledge_within_a_limit(returns_after, down_after) -> None:
    scene = Scene([make_node("n1"), make_node("n2")])
    scene.create(make_spec())
    task = make_running_task(scene, "web-id", "n1")
    behind = scene.state.network_revision
    scene.apply(SetDesiredState(task.id, TaskState.SHUTDOWN))
    withdrawn_at = scene.now

    def actions_after(seconds):
        scene.now = withdrawn_at + seconds
        scene.record_heartbeats("n1")
        scene.observations["n2"] = NodeObservation(scene.now, behind, resumed_at=withdrawn_at + returns_after)
        assert NodeLivenessController()(scene.context).actions == actions(scene)
        return actions(scene)

    assert actions_after(returns_after) == ()
    assert actions_after(down_after - 0.1) == ()
    assert [action.state for action in actions_after(down_after)] == [NodeState.DOWN]


def test_a_new_leader_gives_nodes_time_to_acknowledge_an_old_withdrawal() -> None:
    scene = Scene([make_node("n1")])
    scene.create(make_spec())
    task = make_running_task(scene, "web-id", "n1")
    behind = scene.state.network_revision
    scene.apply(SetDesiredState(task.id, TaskState.SHUTDOWN))
    scene.now += 60.0
    scene.leader_since = scene.now
    scene.record_heartbeats(revision=behind)
    plan = node_liveness.reconcile(scene.context)
    assert (plan.actions, plan.wake_at) == ((), scene.now + 15.0)
    scene.now += 20.0
    scene.record_heartbeats(revision=behind)
    assert [type(action) for action in actions(scene)] == [SetNodeState]


def test_tasks_of_a_node_that_is_down_for_a_day_are_orphaned() -> None:
    scene = Scene([make_node("n1")])
    scene.create(make_spec())
    task = make_running_task(scene, "web-id", "n1")
    scene.apply(SetNodeState("n1", NodeState.DOWN))
    down_at = scene.now
    scene.now += 24 * 3600 - 1
    plan = node_liveness.reconcile(scene.context)
    assert (plan.actions, plan.wake_at) == ((), down_at + 24 * 3600)
    scene.now += 1
    assert actions(scene) == (MarkTaskLost(task.id, TaskState.ORPHANED, "node is down for too long"),)


def test_manager_reachability_follows_heartbeats() -> None:
    manager = replace(make_node("n1", role=NodeRole.MANAGER), reachability=Reachability.UNKNOWN)
    scene = Scene([manager, make_node("n2")])
    scene.record_heartbeats()
    assert actions(scene) == (SetReachability("n1", Reachability.REACHABLE),)
    scene.now += 3 * PERIOD
    assert SetReachability("n1", Reachability.UNREACHABLE) in actions(scene)
