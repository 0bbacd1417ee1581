"""The loop that runs the controllers and commits their plans."""

import asyncio
import contextlib
from collections.abc import AsyncIterator, Callable

import pytest

from orchestrator import clock
from orchestrator.control.plan import Plan, ReconcileContext
from orchestrator.manager.dispatch_rules import Observations
from orchestrator.manager.leader_loop import BATCH_BYTES_MAX, LeaderLoop
from orchestrator.model.cluster import Cluster
from orchestrator.model.node import Node, NodeDescription, NodeSpec
from orchestrator.model.session import Heartbeat
from orchestrator.state.actions import AddNode, CreateCluster, SetNodeDescription
from orchestrator.state.codec import encode_batch
from tests.fakes.memory_store import MemoryStore

DEADLINE_S = 20.0


def node(node_id: str) -> Node:
    return Node(node_id, NodeSpec(), NodeDescription(node_id), "10.1.0.9")


class Deciders:
    """Returns the test's plans, one per call, and then empty plans."""

    def __init__(self, *plans: Plan) -> None:
        self.plans = list(plans)
        self.situations: list[ReconcileContext] = []
        self.called = asyncio.Event()

    def reconcile(self, context: ReconcileContext) -> Plan:
        self.situations.append(context)
        self.called.set()
        return self.plans.pop(0) if self.plans else Plan()

    async def wait_calls(self, number: int) -> None:
        async with asyncio.timeout(DEADLINE_S):
            while len(self.situations) < number:
                self.called.clear()
                await self.called.wait()


@contextlib.asynccontextmanager
async def running(store: MemoryStore, controllers: Deciders, observations: Observations) -> AsyncIterator[LeaderLoop]:
    loop = LeaderLoop(store, observations, controllers.reconcile)
    task = asyncio.create_task(loop.run())
    try:
        yield loop
    finally:
        task.cancel()
        await asyncio.gather(task, return_exceptions=True)


async def initialized_store(now: Callable[[], float] = clock.now) -> MemoryStore:
    store = MemoryStore(clock=now)
    await store.propose((CreateCluster(Cluster("c1")),))
    return store


def check(scenario: Callable[[], object]) -> None:
    asyncio.run(scenario())  # type: ignore[arg-type]


def test_a_plan_is_committed_and_the_controllers_run_again() -> None:
    async def scenario() -> None:
        store = await initialized_store()
        controllers = Deciders(Plan((AddNode(node("n1")),)))
        async with running(store, controllers, Observations()):
            await controllers.wait_calls(2)
            assert "n1" in store.state.nodes

    check(scenario)


def test_a_rejected_plan_has_no_effect_and_the_controllers_run_again() -> None:
    async def scenario() -> None:
        store = await initialized_store()
        refused = Plan((AddNode(node("n1")), SetNodeDescription("unknown", NodeDescription("x"), "10.1.0.2")))
        controllers = Deciders(refused)
        async with running(store, controllers, Observations()):
            await controllers.wait_calls(2)
            assert not store.state.nodes

    check(scenario)


def test_a_plan_is_applied_with_the_time_of_its_decision() -> None:
    async def scenario() -> None:
        store = MemoryStore(clock=lambda: 0.0)
        await store.propose((CreateCluster(Cluster("c1")),))
        controllers = Deciders(Plan((AddNode(node("n1")),)))
        async with running(store, controllers, Observations()):
            await controllers.wait_calls(2)
            assert store.state.node("n1").created_at == controllers.situations[0].now

    check(scenario)


def test_a_plan_too_large_for_one_batch_is_split() -> None:
    nodes = [node(f"n{number:04}{'x' * 4000}") for number in range(1500)]

    def missing(context: ReconcileContext) -> Plan:
        return Plan(tuple(AddNode(each) for each in nodes if each.id not in context.state.nodes))

    async def scenario() -> None:
        store = await initialized_store()
        done = asyncio.Event()
        store.subscribe(lambda: done.set() if len(store.state.nodes) == len(nodes) else None)
        loop = asyncio.create_task(LeaderLoop(store, Observations(), missing).run())
        async with asyncio.timeout(DEADLINE_S):
            await done.wait()
        loop.cancel()
        await asyncio.gather(loop, return_exceptions=True)
        assert list(store.state.nodes) == [each.id for each in nodes]
        assert max(len(encode_batch(batch)) for batch in store.batches) <= BATCH_BYTES_MAX

    check(scenario)


def test_the_controllers_run_again_at_the_wake_up_time() -> None:
    async def scenario() -> None:
        # The loop sleeps by the monotonic clock; the wall clock may be stepped back meanwhile.
        store = await initialized_store(clock.monotonic)
        soon = clock.monotonic() + 0.05
        controllers = Deciders(Plan(wake_at=soon))
        async with running(store, controllers, Observations()):
            await controllers.wait_calls(2)
            assert controllers.situations[1].now > soon - 0.001  # the event loop rounds

    check(scenario)


def test_only_the_leader_runs_the_controllers_and_it_starts_without_observations() -> None:
    async def scenario() -> None:
        store, observations, controllers = await initialized_store(), Observations(), Deciders()
        store.depose()
        async with running(store, controllers, observations):
            await asyncio.sleep(0)
            assert not controllers.situations
            observations.record_heartbeat("n1", Heartbeat(3), clock.now())
            store.elect()
            await controllers.wait_calls(1)
            assert not controllers.situations[0].observations
            assert controllers.situations[0].leader_since <= clock.now()

    check(scenario)


def test_a_controller_exception_is_logged_and_the_loop_continues(caplog: pytest.LogCaptureFixture) -> None:
    class Faulty(Deciders):
        def reconcile(self, context: ReconcileContext) -> Plan:
            plan = super().reconcile(context)
            if len(self.situations) == 1:
                raise RuntimeError("a fault")
            return plan

    async def scenario() -> None:
        store = await initialized_store()
        controllers = Faulty(Plan(), Plan((AddNode(node("n1")),)))
        async with running(store, controllers, Observations()):
            await controllers.wait_calls(3)
            assert "n1" in store.state.nodes

    check(scenario)
    (record,) = caplog.records
    assert record.exc_info is not None
    assert record.getMessage() == "control loop failed"


@pytest.mark.parametrize("steps", range(6))
def test_cancellation_is_not_lost_during_a_simultaneous_state_change(steps: int) -> None:
    async def scenario() -> None:
        controllers, store = Deciders(Plan(wake_at=clock.now() + 2 * DEADLINE_S)), await initialized_store()
        loop = LeaderLoop(store, Observations(), controllers.reconcile)
        task = asyncio.create_task(loop.run())
        await controllers.wait_calls(1)
        await asyncio.sleep(0)
        loop.wake()
        for _ in range(steps):
            await asyncio.sleep(0)
        task.cancel()
        ended, _ = await asyncio.wait([task], timeout=DEADLINE_S / 2)
        assert ended

    asyncio.run(scenario())


def test_a_persistent_controller_problem_is_logged_once(caplog: pytest.LogCaptureFixture) -> None:
    async def scenario() -> None:
        controllers = Deciders(Plan(errors=("no way",)), Plan(errors=("no way",)))
        async with running(await initialized_store(), controllers, Observations()) as loop:
            await controllers.wait_calls(1)
            loop.wake()
            await controllers.wait_calls(2)

    check(scenario)
    assert [record.getMessage() for record in caplog.records] == ["skipped a controller: no way"]
