"""A node that sends heartbeats but applies no network revision is declared down before the old tasks stop."""

import pytest

from orchestrator.control import node_liveness
from orchestrator.control.plan import EMPTY_PLAN
from orchestrator.model.node import NodeState
from orchestrator.model.service import PortConfig, Service, UpdateState
from orchestrator.model.task import Task
from orchestrator.state.actions import CreateService, UpdateService
from tests.fakes.simulated_agent import SimulatedAgent
from tests.fakes.simulated_cluster import SimulatedCluster
from tests.support.builders import make_spec

STUCK = "node4"
PORTS = (PortConfig(80, 8080),)
"""Every node load-balances a published port, so the service affects all nodes."""
SETTLED_S, UPDATED_S, RECOVERED_S, DAEMON_DOWNTIME_S = 20.0, 300.0, 30.0, 28.0
"""Each of the three tasks waits for its full drain timeout, because the stuck node reports no connection counts."""


def update_with_stuck_node(patch: pytest.MonkeyPatch) -> tuple[SimulatedCluster, list[NodeState]]:
    """Update a service while one node applies no network configuration.

    Returns the cluster, and that node's state each time a running container was stopped.
    """
    cluster = SimulatedCluster(seed=1)
    cluster.propose((CreateService(Service("web-id", make_spec(image="good:1", replicas=3, ports=PORTS), 0)),))
    cluster.clock.run_until(cluster.clock.now + SETTLED_S)
    states: list[NodeState] = []
    check = cluster.invariants.before_stop

    def before_stop(task: Task) -> None:
        states.append(cluster.state.nodes[STUCK].state)
        check(task)

    for agent in cluster.agents.values():
        patch.setattr(agent, "_before_stop", before_stop)
    patch.setattr(cluster.agents[STUCK], "_apply_network", lambda: None)
    service = cluster.state.service("web-id")
    cluster.propose((UpdateService(service.id, service.version, make_spec(image="good:2", replicas=3, ports=PORTS)),))
    cluster.clock.run_until(cluster.clock.now + UPDATED_S)
    return cluster, states


def test_update_completes_without_the_stuck_node(monkeypatch: pytest.MonkeyPatch) -> None:
    cluster, states_at_stops = update_with_stuck_node(monkeypatch)

    status = cluster.state.service("web-id").update_status
    assert status is not None
    assert status.state is UpdateState.COMPLETED
    assert set(states_at_stops) == {NodeState.DOWN}
    assert "did not acknowledge network revision" in cluster.state.nodes[STUCK].message


def test_stuck_node_is_ready_again_after_catching_up(monkeypatch: pytest.MonkeyPatch) -> None:
    cluster, _ = update_with_stuck_node(monkeypatch)
    agent = cluster.agents[STUCK]

    monkeypatch.setattr(agent, "_apply_network", SimulatedAgent._apply_network.__get__(agent))
    agent._apply_network()
    cluster.clock.run_until(cluster.clock.now + RECOVERED_S)

    assert cluster.state.nodes[STUCK].is_ready
    assert agent.heartbeat.revision == cluster.state.network_revision


def test_update_blocks_if_the_stuck_node_is_not_declared_down(monkeypatch: pytest.MonkeyPatch) -> None:
    monkeypatch.setattr(node_liveness, "_check_acknowledgement", lambda *_: EMPTY_PLAN)

    cluster, states_at_stops = update_with_stuck_node(monkeypatch)

    status = cluster.state.service("web-id").update_status
    assert status is not None
    assert status.state is UpdateState.UPDATING
    assert states_at_stops == []


@pytest.mark.parametrize("is_leader", [False, True])
def test_tasks_are_not_stopped_while_a_node_with_a_restarting_daemon_routes_to_them(is_leader: bool) -> None:
    cluster = SimulatedCluster(seed=1)
    cluster.propose((CreateService(Service("web-id", make_spec(image="good:1", replicas=3, ports=PORTS), 0)),))
    cluster.clock.run_until(cluster.clock.now + SETTLED_S)
    agent = cluster.agents[STUCK]
    was_routed_to: list[bool] = []
    for each in cluster.agents.values():
        each._before_stop = lambda task: was_routed_to.append(task.id in agent.routes)

    service = cluster.state.service("web-id")
    cluster.propose((UpdateService(service.id, service.version, make_spec(image="good:2", replicas=3, ports=PORTS)),))
    cluster.clock.run_until(cluster.clock.now + 0.03)
    if is_leader:
        cluster.change_leader(gap=1.0)
    cluster.restart_agent(STUCK, after=DAEMON_DOWNTIME_S)
    cluster.clock.run_until(cluster.clock.now + UPDATED_S)

    assert was_routed_to == [False] * 3


@pytest.mark.parametrize("is_leader", [False, True])
def test_node_keeps_its_tasks_while_its_daemon_is_down_for_half_a_minute(is_leader: bool) -> None:
    """The tasks keep serving. During an update, one of them may be the last replica of its service."""
    cluster = SimulatedCluster(seed=1)
    cluster.clock.run_until(cluster.clock.now + SETTLED_S)
    cluster.propose((CreateService(Service("web-id", make_spec(image="good:1", replicas=4, ports=PORTS), 0)),))
    cluster.clock.run_until(cluster.clock.now + SETTLED_S)
    before = set(cluster.state.tasks)
    assert any(task.node_id == STUCK for task in cluster.state.tasks.values())

    if is_leader:
        cluster.change_leader(gap=1.0)
    cluster.restart_agent(STUCK, after=DAEMON_DOWNTIME_S)
    cluster.clock.run_until(cluster.clock.now + 2 * DAEMON_DOWNTIME_S)

    assert set(cluster.state.tasks) == before


@pytest.mark.parametrize("is_updating", [False, True], ids=["at rest", "in an update"])
def test_the_only_node_keeps_its_tasks_while_its_own_agent_is_too_slow_to_report(is_updating: bool) -> None:
    """On a starved machine, the agent loses its session with the leader in the same process."""
    cluster = SimulatedCluster(seed=1, nodes=1)
    cluster.propose((CreateService(Service("db-id", make_spec(name="db", image="good:1", replicas=1), 0)),))
    cluster.clock.run_until(cluster.clock.now + SETTLED_S)
    (db_task,) = cluster.state.tasks
    cluster.propose((CreateService(Service("web-id", make_spec(image="good:1", replicas=2, ports=PORTS), 0)),))
    cluster.clock.run_until(cluster.clock.now + SETTLED_S)
    if is_updating:
        web = cluster.state.service("web-id")
        cluster.propose((UpdateService(web.id, web.version, make_spec(image="good:2", replicas=2, ports=PORTS)),))
        deadline = cluster.clock.now + SETTLED_S
        while not cluster.state.withdrawn_tasks and cluster.clock.now < deadline:
            cluster.clock.run_until(cluster.clock.now + 0.001)
        assert cluster.state.withdrawn_tasks

    cluster.break_session("node1", after=DAEMON_DOWNTIME_S)
    cluster.clock.run_until(cluster.clock.now + UPDATED_S)

    assert [task.id for task in cluster.state.tasks_of_service("db-id") if task.is_live] == [db_task]
    status = cluster.state.service("web-id").update_status
    assert (status is not None and status.state is UpdateState.COMPLETED) == is_updating
