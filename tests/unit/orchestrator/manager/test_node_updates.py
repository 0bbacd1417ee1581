"""An operator's node update conflicts only with other operators' updates."""

import asyncio
from collections.abc import Awaitable, Callable, Sequence

import pytest

from orchestrator.manager import node_updates
from orchestrator.manager.node_updates import NodeUpdates
from orchestrator.model.cluster import Cluster
from orchestrator.model.errors import InvalidArgument, OutOfSequence
from orchestrator.model.node import Availability, Node, NodeDescription, NodeRole, NodeSpec, NodeState
from orchestrator.model.replacing import replace
from orchestrator.state.actions import Action, AddNode, CreateCluster, SetNodeRole, SetNodeState, UpdateNodeSpec
from orchestrator.state.levels import MIN_FEATURE_LEVEL
from tests.fakes.memory_store import MemoryStore
from tests.support import virtual_time

MANAGER = NodeSpec(role=NodeRole.MANAGER)


class Rig:
    """A leader and a worker."""

    def __init__(self) -> None:
        self.store = MemoryStore("10.1.0.1")
        self.voters: list[str] = []
        self.levels: dict[str, int] = {}
        self.updates = NodeUpdates(self.store, lambda: self.voters, self.levels.get)

    @property
    def worker(self) -> Node:
        return self.store.state.node("n2")

    async def commit_internal(self, action: Action) -> None:
        """Commit a change to the node that the orchestrator itself makes."""
        await self.store.propose((action,))
        await asyncio.sleep(0)


def run(scenario: Callable[[Rig], Awaitable[None]]) -> None:
    async def live() -> None:
        rig = Rig()
        nodes = (
            Node(f"n{number}", NodeSpec(role=role), NodeDescription("h"), f"10.1.0.{number}", role=role)
            for number, role in enumerate((NodeRole.MANAGER, NodeRole.WORKER), 1)
        )
        await rig.store.propose((CreateCluster(Cluster("c")), *map(AddNode, nodes)))
        await asyncio.sleep(0)
        await scenario(rig)
        rig.updates.close()

    virtual_time.run(live())


def drained(node: Node) -> UpdateNodeSpec:
    return UpdateNodeSpec(node.id, node.version, replace(node.spec, availability=Availability.DRAIN))


def test_an_orchestrator_write_does_not_conflict_with_a_node_update() -> None:
    async def scenario(rig: Rig) -> None:
        read = rig.worker
        await rig.commit_internal(SetNodeState("n2", NodeState.READY))
        await rig.commit_internal(SetNodeRole("n2", NodeRole.WORKER))
        await rig.updates.propose((drained(read),))
        assert rig.worker.spec.availability is Availability.DRAIN

    run(scenario)


def test_an_orchestrator_write_during_the_proposal_does_not_conflict(monkeypatch: pytest.MonkeyPatch) -> None:
    async def scenario(rig: Rig) -> None:
        propose, notes = rig.store.propose, 3

        async def overtaken(actions: Sequence[Action]) -> None:
            nonlocal notes
            if notes:
                notes -= 1
                await propose((SetNodeState("n2", NodeState.READY),))
            await propose(actions)

        monkeypatch.setattr(rig.store, "propose", overtaken)
        await rig.updates.propose((drained(rig.worker),))
        assert rig.worker.spec.availability is Availability.DRAIN

    run(scenario)


def test_another_operators_update_conflicts() -> None:
    async def scenario(rig: Rig) -> None:
        read = rig.worker
        await rig.updates.propose((drained(read),))
        await rig.commit_internal(SetNodeState("n2", NodeState.READY))
        with pytest.raises(OutOfSequence):
            await rig.updates.propose((UpdateNodeSpec("n2", read.version, read.spec),))
        with pytest.raises(OutOfSequence):
            await rig.updates.propose((UpdateNodeSpec("n2", rig.worker.version + 1, read.spec),))
        assert rig.worker.spec.availability is Availability.DRAIN

    run(scenario)


def test_a_promotion_returns_once_the_node_is_a_manager() -> None:
    async def scenario(rig: Rig) -> None:
        await rig.commit_internal(SetNodeState("n2", NodeState.READY))
        promotion = asyncio.create_task(rig.updates.propose((UpdateNodeSpec("n2", rig.worker.version, MANAGER),)))
        await asyncio.sleep(1)
        assert (promotion.done(), rig.worker.spec.role) == (False, NodeRole.MANAGER)
        rig.voters.append("10.1.0.2")
        await rig.commit_internal(SetNodeRole("n2", NodeRole.MANAGER))
        await asyncio.wait_for(promotion, 5.0)

    run(scenario)


def test_a_slow_promotion_returns_after_the_timeout(monkeypatch: pytest.MonkeyPatch) -> None:
    monkeypatch.setattr(node_updates, "PROMOTION_TIMEOUT_S", 0.01)

    async def scenario(rig: Rig) -> None:
        await rig.commit_internal(SetNodeState("n2", NodeState.READY))
        await rig.updates.propose((UpdateNodeSpec("n2", rig.worker.version, MANAGER),))
        assert (rig.worker.spec.role, rig.worker.role) == (NodeRole.MANAGER, NodeRole.WORKER)

    run(scenario)


def test_a_node_of_an_earlier_version_is_not_promoted() -> None:
    async def scenario(rig: Rig) -> None:
        rig.levels["n2"] = MIN_FEATURE_LEVEL
        with pytest.raises(InvalidArgument, match="node n2 has a version of swarmd that is too old for a manager"):
            await rig.updates.propose([UpdateNodeSpec("n2", rig.worker.version, MANAGER)])
        assert rig.worker.spec.role is NodeRole.WORKER
        await rig.updates.propose([drained(rig.worker)])

    run(scenario)
