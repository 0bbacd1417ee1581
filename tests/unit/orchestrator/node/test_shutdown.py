"""A machine shutdown drains the node. The nodes are real, except for their engines and kernels."""

import asyncio
from pathlib import Path

import pytest

from orchestrator.manager import dispatch_rules
from orchestrator.model.node import NodeState
from orchestrator.model.task import TaskState
from orchestrator.node.swarm_node import SwarmNode
from orchestrator.state.actions import CreateService
from orchestrator.state.cluster_state import ClusterState
from orchestrator.state.levels import MAX_FEATURE_LEVEL
from tests.support.builders import make_service, make_spec
from tests.support.until import until
from tests.unit.orchestrator.node.swarm_of_nodes import DEADLINE_S, Nodes, cluster_of, nodes, ready

pytestmark = pytest.mark.integration


def state_of(node: SwarmNode) -> ClusterState:
    assert node.manager is not None
    return node.manager.state


def placed(manager: SwarmNode) -> list[str]:
    """The hosts on which tasks run."""
    state = state_of(manager)
    running = [task.node_id for task in state.tasks.values() if task.status.state is TaskState.RUNNING]
    return sorted(state.node(node_id).description.hostname for node_id in running)


async def a_swarm_with_a_service(swarm: Nodes) -> tuple[SwarmNode, SwarmNode]:
    """A manager and a worker, each with one task."""
    first = await swarm.bootstrap()
    second = await swarm.join(2, cluster_of(first).worker_token)
    await until(lambda: ready(first) == 2 and state_of(first).level == MAX_FEATURE_LEVEL)
    assert first.manager is not None
    await first.manager.propose((CreateService(make_service(make_spec(replicas=2))),))
    await until(lambda: placed(first) == ["n1", "n2"])
    return first, second


@pytest.mark.parametrize("leaving", [1, 2])
def test_tasks_move_away_and_the_node_accepts_tasks_after_its_restart(leaving: int, tmp_path: Path) -> None:
    async def scenario() -> None:
        async with nodes(tmp_path) as swarm:
            first, _ = await a_swarm_with_a_service(swarm)
            node_id = swarm.running[leaving].local.node_id
            await swarm.running[leaving].drain_for_shutdown(DEADLINE_S)
            assert placed(first) == [f"n{3 - leaving}"] * 2
            assert state_of(first).node(node_id).state is NodeState.DOWN
            await swarm.restart(leaving)
            await until(lambda: ready(swarm.running[1]) == 2 and state_of(swarm.running[1]).node(node_id).accepts_tasks)

    asyncio.run(scenario())


def test_shutdown_does_not_wait_for_managers_without_drain_support(
    tmp_path: Path, monkeypatch: pytest.MonkeyPatch
) -> None:
    monkeypatch.setattr(dispatch_rules, "SHUTDOWN_LEVEL", MAX_FEATURE_LEVEL + 1)

    async def scenario() -> None:
        async with nodes(tmp_path) as swarm:
            first, second = await a_swarm_with_a_service(swarm)
            await asyncio.wait_for(second.drain_for_shutdown(10 * DEADLINE_S), DEADLINE_S)
            assert placed(first) == ["n1", "n2"]

    asyncio.run(scenario())
