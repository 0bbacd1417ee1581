"""Concurrent reports are committed in one batch."""

import asyncio

import pytest

from orchestrator.manager.broadcaster import MAX_BATCHING_DELAY_S, AssignmentBroadcaster, batching_delay
from orchestrator.manager.group_commit import IN_FLIGHT_MAX, GroupCommit
from orchestrator.model.cluster import Cluster
from orchestrator.model.errors import Unavailable
from orchestrator.model.node import Node, NodeDescription, NodeSpec, NodeState
from orchestrator.state.actions import AddNode, CreateCluster, SetNodeState
from tests.fakes.memory_store import MemoryStore


class SlowStore(MemoryStore):
    """A store that commits after one event loop iteration."""

    async def propose(self, actions, *, at=None) -> None:
        await asyncio.sleep(0)
        await super().propose(actions, at=at)


async def a_store() -> SlowStore:
    store = SlowStore()
    nodes = [AddNode(Node(f"n{n}", NodeSpec(), NodeDescription(""), f"10.1.0.{n}")) for n in range(1, 101)]
    await store.propose((CreateCluster(Cluster("c1")), *nodes))
    store.batches.clear()
    return store


def test_reports_are_batched_and_a_rejected_one_blocks_no_other() -> None:
    async def scenario() -> None:
        store = await a_store()
        commits = GroupCommit(store)
        ids = [f"n{number}" for number in range(1, 101)]
        ids[50] = "unknown"
        several = [SetNodeState(key, NodeState.READY) for key in ids[45:]]
        await asyncio.gather(
            *(commits.propose((SetNodeState(key, NodeState.READY),)) for key in ids[:45]), commits.propose(several)
        )
        assert IN_FLIGHT_MAX < len(store.batches) < 25
        assert sum(node.is_ready for node in store.state.nodes.values()) == 99

    asyncio.run(scenario())


def test_every_proposal_fails_without_a_quorum() -> None:
    async def scenario() -> None:
        store = await a_store()
        commits = GroupCommit(store)
        store.depose()
        for _ in range(2):
            with pytest.raises(Unavailable):
                await commits.propose((SetNodeState("n1", NodeState.READY),))

    asyncio.run(scenario())


def test_a_round_after_an_idle_period_notifies_all_agents_immediately() -> None:
    async def scenario() -> None:
        notified: list[int] = []
        parts = iter([False, False, True, True])
        rounds = AssignmentBroadcaster(
            lambda: next(parts), lambda: [lambda n=n: not notified.append(n) for n in range(50)]
        )
        task = asyncio.create_task(rounds.run())
        rounds.request()
        for _ in range(20):
            await asyncio.sleep(0)
        assert notified == list(range(50))
        task.cancel()

    asyncio.run(scenario())


def test_the_pause_between_rounds_grows_with_the_number_of_agents() -> None:
    pauses = [batching_delay(took, agents) for took, agents in ((0.05, 4), (0.05, 100), (5.0, 1000))]
    assert pauses == [0.004, 0.05, MAX_BATCHING_DELAY_S]
