"""The leader's handling of demotions and departures, on a single manager's store."""

import asyncio
from collections.abc import Awaitable, Callable

import pytest

from orchestrator.manager import leaving
from orchestrator.manager.leaving import LeaveHandler
from orchestrator.manager.roles import RoleManager
from orchestrator.model.cluster import Cluster
from orchestrator.model.container import ContainerSpec
from orchestrator.model.errors import FailedPrecondition, InvalidArgument, Unavailable
from orchestrator.model.node import Node, NodeDescription, NodeRole, NodeSpec, NodeState
from orchestrator.model.replacing import replace
from orchestrator.model.service import Service, ServiceSpec, TaskSpec
from orchestrator.model.task import Task, TaskState, TaskStatus
from orchestrator.state import actions as act
from tests.fakes.memory_store import MemoryStore
from tests.support import virtual_time
from tests.support.until import until

DEADLINE_S = 20.0
SPEC = TaskSpec(ContainerSpec("web:1"))


class Rig:
    """Three managers, the first of which leads, and one worker."""

    def __init__(self) -> None:
        self.store = MemoryStore("10.1.0.1")
        self.removed: list[str] = []
        self.refusals: list[Exception] = []
        self.stubborn: set[str] = set()
        self.voters = ["10.1.0.2", "10.1.0.3"]
        self.keeper = RoleManager(self.store, self._remove, lambda: list(self.voters))
        self.leaving = LeaveHandler(self.store, self.keeper.demote)

    async def _remove(self, address: str) -> None:
        if self.refusals:
            raise self.refusals.pop(0)
        if address in self.stubborn:
            raise FailedPrecondition("loss of quorum")
        self.removed.append(address)
        if address in self.voters:
            self.voters.remove(address)

    async def initialize(self) -> None:
        roles = (NodeRole.MANAGER, NodeRole.MANAGER, NodeRole.MANAGER, NodeRole.WORKER)
        await self.store.propose(
            (
                act.CreateCluster(Cluster("c")),
                *(
                    act.AddNode(
                        Node(
                            f"n{number}",
                            NodeSpec(role=role),
                            NodeDescription(f"h{number}"),
                            f"10.1.0.{number}",
                            role=role,
                            state=NodeState.READY,
                        )
                    )
                    for number, role in enumerate(roles, 1)
                ),
            )
        )

    async def set_desired_role(self, node_id: str, role: NodeRole) -> None:
        node = self.store.state.node(node_id)
        await self.store.propose((act.UpdateNodeSpec(node_id, node.version, replace(node.spec, role=role)),))

    def role(self, node_id: str) -> NodeRole:
        return self.store.state.node(node_id).role


def run(scenario: Callable[[Rig], Awaitable[None]], *, keeping: bool = True) -> None:
    async def live() -> None:
        rig = Rig()
        await rig.initialize()
        keeper = asyncio.create_task(rig.keeper.run()) if keeping else None
        try:
            async with asyncio.timeout(DEADLINE_S):
                await scenario(rig)
        finally:
            if keeper is not None:
                keeper.cancel()
                await asyncio.gather(keeper, return_exceptions=True)

    virtual_time.run(live())


def test_a_demoted_manager_is_removed_from_raft_and_becomes_a_worker() -> None:
    async def scenario(rig: Rig) -> None:
        await rig.set_desired_role("n2", NodeRole.WORKER)
        await until(lambda: rig.role("n2") is NodeRole.WORKER)
        assert rig.removed == ["10.1.0.2"]

    run(scenario)


def test_the_leader_is_demoted_last() -> None:
    async def scenario(rig: Rig) -> None:
        await rig.set_desired_role("n1", NodeRole.WORKER)
        await rig.set_desired_role("n3", NodeRole.WORKER)
        assert rig.removed == []
        keeper = asyncio.create_task(rig.keeper.run())
        await until(lambda: len(rig.removed) == 2)
        keeper.cancel()
        assert rig.removed == ["10.1.0.3", "10.1.0.1"]

    run(scenario, keeping=False)


def test_a_manager_that_is_promoted_again_meanwhile_is_not_demoted(monkeypatch: pytest.MonkeyPatch) -> None:
    async def scenario(rig: Rig) -> None:
        demote = rig.keeper.demote

        async def slowly(node: Node) -> None:
            await rig.set_desired_role("n3", NodeRole.MANAGER)
            await demote(node)

        monkeypatch.setattr(rig.keeper, "demote", slowly)
        for node_id in ("n2", "n3"):
            await rig.set_desired_role(node_id, NodeRole.WORKER)
        keeper = asyncio.create_task(rig.keeper.run())
        await asyncio.sleep(1)
        keeper.cancel()
        assert (rig.role("n2"), rig.role("n3")) == (NodeRole.WORKER, NodeRole.MANAGER)
        assert rig.removed == ["10.1.0.2"]

    run(scenario, keeping=False)


def test_a_failed_removal_is_retried(monkeypatch: pytest.MonkeyPatch) -> None:
    monkeypatch.setattr("orchestrator.manager.roles.RETRY_INTERVAL_S", 0.001)

    async def scenario(rig: Rig) -> None:
        rig.refusals = [FailedPrecondition("loss of quorum"), Unavailable("no majority")]
        await rig.set_desired_role("n2", NodeRole.WORKER)
        await until(lambda: rig.role("n2") is NodeRole.WORKER)

    run(scenario)


def test_a_failed_demotion_blocks_no_other(monkeypatch: pytest.MonkeyPatch) -> None:
    monkeypatch.setattr("orchestrator.manager.roles.RETRY_INTERVAL_S", 0.001)

    async def scenario(rig: Rig) -> None:
        rig.stubborn = {"10.1.0.2"}
        await rig.set_desired_role("n2", NodeRole.WORKER)
        await rig.set_desired_role("n3", NodeRole.WORKER)
        await until(lambda: rig.role("n3") is NodeRole.WORKER)
        assert rig.role("n2") is NodeRole.MANAGER
        rig.stubborn.clear()
        await until(lambda: rig.role("n2") is NodeRole.WORKER)

    run(scenario)


def test_a_stale_voter_is_removed(monkeypatch: pytest.MonkeyPatch) -> None:
    monkeypatch.setattr("orchestrator.manager.roles.RETRY_INTERVAL_S", 0.001)

    async def scenario(rig: Rig) -> None:
        # A promotion in progress: the node is already a voter, and will retry the remaining step.
        await rig.set_desired_role("n4", NodeRole.MANAGER)
        rig.voters.append("10.1.0.4")
        rig.store.elect()
        await asyncio.sleep(1)
        assert rig.removed == []
        rig.refusals = [Unavailable("no majority")]
        await rig.set_desired_role("n4", NodeRole.WORKER)
        await until(lambda: rig.removed == ["10.1.0.4"])
        assert rig.role("n4") is NodeRole.WORKER

    run(scenario)


def test_a_follower_demotes_no_manager() -> None:
    async def scenario(rig: Rig) -> None:
        await rig.set_desired_role("n2", NodeRole.WORKER)
        rig.store.depose()
        keeper = asyncio.create_task(rig.keeper.run())
        await asyncio.sleep(1)
        assert rig.removed == []
        rig.store.elect()
        await until(lambda: rig.removed == ["10.1.0.2"])
        keeper.cancel()

    run(scenario, keeping=False)


def test_a_leaving_node_is_released_once_its_tasks_have_terminated() -> None:
    async def scenario(rig: Rig) -> None:
        await rig.store.propose(
            (
                act.CreateService(Service("s", ServiceSpec("web", SPEC), 0)),
                act.CreateTask(Task("t", "s", "web", 1, SPEC, rig.store.state.index + 1)),
                act.AllocateTask("t", ()),
                act.AssignTask("t", "n4"),
                act.ReportTaskStatus("t", TaskStatus(TaskState.RUNNING)),
            )
        )
        going = asyncio.create_task(rig.leaving.drain("n4"))
        await asyncio.sleep(1)
        node = rig.store.state.node("n4")
        assert not going.done()
        assert (node.is_leaving, node.accepts_tasks, node.state) == (True, False, NodeState.READY)
        # The task is unhealthy, and still has an in-flight request.
        await rig.store.propose((act.ReportTaskStatus("t", TaskStatus(TaskState.FAILED, is_running_unhealthy=True)),))
        await asyncio.sleep(1)
        assert not going.done()
        await rig.store.propose((act.ReportTaskStatus("t", TaskStatus(TaskState.FAILED)),))
        await going
        assert rig.store.state.node("n4").state is NodeState.DOWN

    run(scenario)


def test_a_leaving_node_is_released_after_the_drain_timeout(monkeypatch: pytest.MonkeyPatch) -> None:
    monkeypatch.setattr(leaving, "DRAIN_TIMEOUT_S", 0.01)

    async def scenario(rig: Rig) -> None:
        await rig.store.propose(
            (
                act.CreateService(Service("s", ServiceSpec("web", SPEC), 0)),
                act.CreateTask(Task("t", "s", "web", 1, SPEC, rig.store.state.index + 1)),
                act.AllocateTask("t", ()),
                act.AssignTask("t", "n4"),
            )
        )
        await rig.leaving.drain("n4")
        assert rig.store.state.node("n4").state is NodeState.DOWN

    run(scenario)


def test_a_leaving_manager_is_removed_as_a_voter() -> None:
    async def scenario(rig: Rig) -> None:
        await rig.leaving.drain("n3")
        assert rig.removed == ["10.1.0.3"]
        assert rig.role("n3") is NodeRole.WORKER

    run(scenario, keeping=False)


def test_the_last_manager_cannot_leave() -> None:
    async def scenario(rig: Rig) -> None:
        await rig.leaving.drain("n2")
        await rig.leaving.drain("n3")
        with pytest.raises(FailedPrecondition, match="last manager"):
            await rig.leaving.drain("n1")

    run(scenario, keeping=False)


def test_a_previous_identity_that_cannot_be_retired_is_unchanged() -> None:
    async def scenario(rig: Rig) -> None:
        rig.stubborn = {"10.1.0.3"}
        with pytest.raises(FailedPrecondition, match="loss of quorum"):
            await rig.leaving.evict_stale_nodes("10.1.0.3", is_request_source=True)
        node = rig.store.state.node("n3")
        assert (node.is_leaving, node.state, node.role) == (False, NodeState.READY, NodeRole.MANAGER)

    run(scenario, keeping=False)


def test_a_rejoining_host_retires_its_previous_identity() -> None:
    async def scenario(rig: Rig) -> None:
        with pytest.raises(InvalidArgument, match="belongs to node h3, which is up"):
            await rig.leaving.evict_stale_nodes("10.1.0.3", is_request_source=False)
        assert rig.removed == []
        await rig.leaving.evict_stale_nodes("10.1.0.3", is_request_source=True)
        before = rig.store.state.node("n3")
        assert (before.is_leaving, before.state, before.role) == (True, NodeState.DOWN, NodeRole.WORKER)
        assert rig.removed == ["10.1.0.3"]
        commits = len(rig.store.batches)
        await rig.leaving.evict_stale_nodes("10.1.0.3", is_request_source=False)
        await rig.leaving.evict_stale_nodes("10.1.0.99", is_request_source=False)
        assert len(rig.store.batches) == commits

    run(scenario, keeping=False)
