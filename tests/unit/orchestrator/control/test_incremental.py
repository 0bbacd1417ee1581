"""Incrementally maintained results equal those of a full recomputation."""

from operator import attrgetter
from random import Random

import pytest

from orchestrator.control import node_liveness, withdrawal
from orchestrator.control.allocator.addresses import AddressPool
from orchestrator.control.allocator.addresses_in_use import AddressesInUse, AllocationKind
from orchestrator.control.loop import CONTROLLERS, reconcile
from orchestrator.control.node_liveness import NodeLivenessController
from orchestrator.control.scheduler import scheduler
from orchestrator.control.scheduler.filters import FILTERS
from orchestrator.control.scheduler.node_load import NodeLoad, load_of
from orchestrator.control.scheduler.node_loads import NodeLoads
from orchestrator.control.scheduler.ranking import rank
from orchestrator.control.withdrawal import WithdrawalController
from orchestrator.model.replacing import replace
from orchestrator.state.actions import AssignTask, Batch
from orchestrator.state.apply import apply
from orchestrator.state.cluster_state import ClusterState
from orchestrator.state.codec import decode_state, encode_state
from tests.support.builders import Scene
from tests.unit.orchestrator.control.random_scenes import steps_of

SEEDS = range(3)


def loads(state: ClusterState) -> object:
    view = state.view(NodeLoads)
    assert sorted(view.all(), key=attrgetter("join_order")) == list(view.all())
    return [replace(load, join_order=0) for load in view.all()], [load.node.id for load in view.least_loaded_first()]


def addresses(state: ClusterState) -> object:
    view = state.view(AddressesInUse)
    return [dict(view.on(network_id, use)) for network_id in state.networks for use in AllocationKind]


@pytest.mark.integration
@pytest.mark.parametrize("seed", SEEDS)
def test_materialized_views_of_a_state_and_its_drafts_match_a_rebuild(seed: int) -> None:
    for scene in steps_of(seed):
        plan = reconcile(scene.context)
        draft = scene.state.draft()
        apply(draft, Batch(scene.now, plan.actions))
        for state in (scene.state, draft):
            rebuilt = decode_state(encode_state(state))
            assert loads(state) == loads(rebuilt)
            assert addresses(state) == addresses(rebuilt)


@pytest.mark.integration
@pytest.mark.parametrize("seed", SEEDS)
def test_the_free_count_of_a_pool_equals_the_addresses_it_allocates(seed: int) -> None:
    for scene in steps_of(seed):
        pool = AddressPool(scene.state, scene.state.network("front-id"))
        free = pool.free
        allocated = list(iter(pool.next, None))
        assert len(set(allocated)) == free
        assert pool.free == 0


@pytest.mark.parametrize("seed", SEEDS)
def test_incremental_liveness_matches_a_full_scan(seed: int) -> None:
    watch = NodeLivenessController()
    for scene in steps_of(seed):
        seen, all_seen = watch(scene.context), node_liveness.reconcile(scene.context)
        assert seen.actions == all_seen.actions
        if not seen.actions and all_seen.wake_at is not None:
            assert scene.now < seen.wake_at <= all_seen.wake_at


@pytest.mark.integration
def test_incremental_withdrawal_matches_a_full_scan() -> None:
    """Nodes acknowledge late and in any order, and report connections."""
    found: list[object] = []
    for seed in range(12):
        random, watch = Random(seed), WithdrawalController()
        for scene in steps_of(seed):
            for _ in range(6):
                send_random_heartbeats(scene, random)
                plan = watch(scene.context)
                assert plan == withdrawal.reconcile(scene.context)
                found.append(plan.actions or len(scene.state.withdrawn_tasks))
    # Both outcomes must be covered: passes that produce actions, and passes that still wait for a node.
    assert sum(isinstance(each, tuple) for each in found) > 100
    assert sum(isinstance(each, int) and each > 0 for each in found) > 100


def send_random_heartbeats(scene: Scene, random: Random) -> None:
    newest, leaving = scene.state.network_revision, [task.id for task in scene.state.withdrawn_tasks]
    for node_id in random.sample(list(scene.state.nodes), random.randint(0, min(3, len(scene.state.nodes)))):
        flows = tuple((task_id, random.randint(1, 3)) for task_id in leaving if random.random() < 0.1)
        scene.record_heartbeats(node_id, revision=random.choice((newest, newest, newest - 1)), flows=flows)


@pytest.mark.integration
def test_each_task_gets_the_best_of_all_nodes() -> None:
    placed = 0
    for scene in (scene for seed in SEEDS for scene in steps_of(seed)):
        others = [decide for decide in CONTROLLERS if decide is not scheduler.reconcile]
        state = scene.state.draft()
        apply(state, Batch(scene.now, reconcile(scene.context, others).actions))
        nodes = {
            node.id: load_of(node, join_order, state.tasks_on_node(node.id))
            for join_order, node in enumerate(state.nodes.values())
        }
        for action in scheduler.reconcile(replace(scene.context, state=state)).actions:
            task = state.task(action.task_id)
            eligible = [load for load in nodes.values() if all(one.admits(load, task) for one in FILTERS)]
            if isinstance(action, AssignTask):
                if not task.node_id:
                    best = min(of_emptiest_branch(eligible, task), key=lambda load: rank(load, task, scene.now))
                    assert action.node_id == best.node.id
                    placed += 1
                nodes[action.node_id].place(task)
            else:
                assert not [load for load in eligible if task.node_id in ("", load.node.id)]
    assert placed > 25


def of_emptiest_branch(loads: list[NodeLoad], task) -> list[NodeLoad]:
    for label in task.spec.placement.spread:
        branches: dict[str, list[NodeLoad]] = {}
        for load in loads:
            value = dict(load.node.spec.labels).get(label.removeprefix("node.labels."), "")
            branches.setdefault(value, []).append(load)
        loads = min(branches.values(), key=lambda branch: sum(x.by_service.get(task.service_id, 0) for x in branch))
    return loads
