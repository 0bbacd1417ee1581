"""A node's Prometheus metrics."""

from collections.abc import Iterable

from prometheus_client import Metric, generate_latest

from orchestrator.admin.metrics_rules import DrainTimeouts, Snapshot, manager_metrics, node_metrics, queued_requests
from orchestrator.model.task import TaskState
from orchestrator.state.actions import ConfirmWithdrawal, ReleaseEndpoint, SetDesiredState
from tests.support.builders import Scene, make_node, make_running_task, make_spec

STATISTICS = """\
# pxname,svname,qcur,qmax,scur,smax,
hold60-0,hold,0,0,3,9,
hold60-0,task-8080,0,0,7,9,
hold60-1,hold,0,0,1,1,
hold60-1,BACKEND,0,0,11,11,
"""


def exposition(metrics: Iterable[Metric]) -> str:
    return generate_latest(Snapshot(metrics)).decode()


def test_tasks_are_counted_by_state() -> None:
    scene = Scene([make_node("n1")])
    make_running_task(scene, scene.create(make_spec()).id, "n1")
    text = exposition(manager_metrics(scene.state, DrainTimeouts(), is_leader=True))
    lines = text.splitlines()
    assert "swarm_manager_leader 1.0" in lines
    assert 'swarm_manager_tasks_total{state="running"} 1.0' in lines
    assert 'swarm_manager_tasks_total{state="failed"} 0.0' in lines
    assert "swarm_manager_services_total 1.0" in lines


def test_drain_timeout_is_counted_once() -> None:
    scene = Scene([make_node("n1")])
    task = make_running_task(scene, scene.create(make_spec()).id, "n1")
    drains = DrainTimeouts()
    drains.update(scene.state)
    scene.apply(SetDesiredState(task.id, TaskState.SHUTDOWN))
    scene.apply(ConfirmWithdrawal(task.id))
    scene.apply(ReleaseEndpoint(task.id, dropped_connections=2))
    for _ in range(2):
        drains.update(scene.state)
        assert (drains.timeouts, drains.connections) == (1, 2)
    text = exposition(manager_metrics(scene.state, drains, is_leader=True))
    assert "# TYPE swarm_manager_drain_timeouts_total counter\nswarm_manager_drain_timeouts_total 1.0\n" in text


def test_held_requests_are_the_sessions_of_the_hold_server() -> None:
    assert queued_requests(STATISTICS, "hold") == 4
    text = exposition(node_metrics("n1", "s1", is_manager=False, queued=4))
    assert 'swarm_node_info{node_id="n1",swarm_id="s1"} 1.0\n' in text
    assert "swarm_ingress_held_requests 4.0\n" in text
