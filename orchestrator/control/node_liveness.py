"""Determines which nodes are up, from the heartbeats that the leader has received.

The leader keeps the times in memory and proposes only state changes. A node is READY only when its data plane holds no
endpoint that was withdrawn while it was away: withdrawals wait for READY nodes alone.
"""

from collections.abc import Iterator, Sequence
from math import inf

from orchestrator.control.plan import NOTHING, Plan, Situation, earliest, merged
from orchestrator.control.slots import is_overdue
from orchestrator.model.cluster import Cluster
from orchestrator.model.node import Node, NodeRole, NodeState, Reachability
from orchestrator.model.session import Machine
from orchestrator.model.task import EndpointState, Task, TaskState
from orchestrator.state.actions import Action, LoseTask, SetNodeState, SetReachability
from orchestrator.state.cluster_state import ClusterState

GRACE_PERIODS = 3
"""Heartbeat periods without a word until a node is down (swarmkit `dispatcher.go`, defaultGracePeriodMultiplier)."""
GRACE_PERIODS_WITHOUT_MACHINE = 2
"""The same for a node whose machine answers no connection either. Two heartbeats that are missing could be an accident,
if they were all that is known."""
RETURN_S = 15.0
"""The least time that a new leader gives nodes to find it. Each manager that does not answer costs an agent 6 s at most
if it held a session there, 5 s if it begins one. Swarmkit doubles the grace, because its agents wait up to 8 s before
they try again (`dispatcher/nodes.go`). An update that the old leader's node holds up waits this long, too."""
ACKNOWLEDGE_DEADLINE_S = 20.0
"""How long a node that still reports may hold up a withdrawal."""
ORPHAN_AFTER_S = 24 * 3600.0
"""When the tasks of a node that stays down are given up (swarmkit defaultNodeDownPeriod)."""


def reconcile(situation: Situation) -> Plan:
    """Propose what has changed: nodes READY or DOWN, managers reachable or not, tasks lost with a node."""
    withdrawing = [task for task in situation.state.leaving_tasks if task.endpoint is EndpointState.WITHDRAWING]
    return merged(judge(situation, node, withdrawing) for node in situation.state.nodes.values())


class NodeWatch:
    """`reconcile` from heartbeat to heartbeat, mostly without a look at every node.

    A healthy node may be silent until a moment that each heartbeat can only put off. Before the first such moment, only
    those nodes are looked at that were not healthy, or that have changed.
    """

    def __init__(self) -> None:
        self._basis: tuple[ClusterState, Cluster | None, float] | None = None
        """The state, the cluster's settings, and when this manager began to lead. Any other makes it begin anew."""
        self._mutations = 0
        """The latest write to the state that it knows of."""
        self._look_at_all_at = inf
        self._doubtful: dict[str, None] = {}
        """Ids of the nodes to look at each time."""

    def __call__(self, situation: Situation) -> Plan:
        """As `reconcile`, though it may want to look again sooner."""
        state = situation.state
        withdrawing = [task for task in state.leaving_tasks if task.endpoint is EndpointState.WITHDRAWING]
        due = acknowledge_by(situation, withdrawing)
        if situation.now >= due:
            # Then it matters what each node has acknowledged.
            return reconcile(situation)
        basis = (state.base, state.base.cluster, situation.leading_since)
        if basis != self._basis or situation.now >= self._look_at_all_at:
            self._basis, self._look_at_all_at = basis, inf
            self._doubtful = dict.fromkeys(state.nodes)
        self._doubtful.update(dict.fromkeys(state.nodes_changed_since(self._mutations)))
        if state.base is state:
            self._mutations = state.mutations
        looks = list(self._look(situation))
        wake_at = min(due, self._look_at_all_at)
        plan = merged((*looks, Plan(wake_at=None if wake_at == inf else wake_at)))
        if not plan.actions:
            return plan
        # What there is to do is to be in the order of the nodes.
        doubtful = [node for node in state.nodes.values() if node.id in self._doubtful]
        return Plan(merged(judge(situation, node) for node in doubtful).actions, plan.wake_at)

    def _look(self, situation: Situation) -> Iterator[Plan]:
        for node_id in list(self._doubtful):
            node = situation.state.nodes.get(node_id)
            deadline = None if node is None else well_until(situation, node)
            if node is not None and deadline is None:
                yield judge(situation, node)
                continue
            if deadline is not None:
                self._look_at_all_at = min(self._look_at_all_at, deadline)
            if situation.state.base is situation.state:
                # What a draft says of the node may never become true.
                del self._doubtful[node_id]


def is_heard(situation: Situation, node_id: str) -> bool:
    """Whether the leader has heard from the node within the grace, whatever its state."""
    node = situation.state.nodes.get(node_id)
    deadline = None if node is None else _heard_until(situation, node)
    return deadline is not None and situation.now < deadline


def heard_at(situation: Situation, node: Node) -> float | None:
    """When this leader last heard from the node; None if it has not yet."""
    seen = situation.observations.get(node.id)
    return None if seen is None or seen.last_heard < situation.leading_since else seen.last_heard


def beat_of(situation: Situation, node: Node) -> float:
    """The node's heartbeat period. A shorter one counts from its next heartbeat on: it may not know of it yet."""
    seen = situation.observations.get(node.id)
    return (seen.period if seen else 0.0) or situation.state.settings.beat


def well_until(situation: Situation, node: Node) -> float | None:
    """Until when a healthy node may be silent whatever its machine answers; None when it needs a closer look."""
    seen, cluster = situation.observations.get(node.id), situation.state.cluster
    if seen is None or cluster is None or seen.period not in (0.0, cluster.spec.beat):
        # With its next heartbeat, a node may begin to send them more often. Then its deadline may come sooner.
        return None
    if not node.is_ready or node.is_shutting_down:
        return None
    if node.role is NodeRole.MANAGER and node.reachability is not Reachability.REACHABLE:
        return None
    heard = heard_at(situation, node)
    deadline = -inf if heard is None else heard + GRACE_PERIODS_WITHOUT_MACHINE * beat_of(situation, node)
    return deadline if situation.now < deadline else None


def judge(situation: Situation, node: Node, withdrawing: Sequence[Task] = ()) -> Plan:
    """What there is to say of one node. `withdrawing` are all tasks whose withdrawal it may have to acknowledge."""
    if node.has_left:
        return _gone(situation, node)
    heard_until = _heard_until(situation, node)
    was_heard = heard_until is not None
    found_by = max(situation.leading_since, node.created_at) + _grace(situation, node, least=RETURN_S)
    deadline = found_by if heard_until is None else heard_until
    if situation.now >= deadline:
        return _silent(situation, node)
    actions: list[Action] = []
    if was_heard and node.role is NodeRole.MANAGER and node.reachability is not Reachability.REACHABLE:
        actions.append(SetReachability(node.id, Reachability.REACHABLE))
    if node.is_ready and node.is_shutting_down and has_handed_over(situation.state, node):
        # From now on nobody waits for its word, so it may go.
        return Plan((*actions, SetNodeState(node.id, NodeState.DOWN, node.message)), deadline)
    overdue = _overdue(situation, node, withdrawing) if withdrawing else NOTHING
    if node.is_ready and overdue.actions:
        return Plan((*actions, *overdue.actions), deadline)
    if was_heard and not node.is_ready and not node.is_shutting_down and _is_caught_up(situation, node):
        actions.append(SetNodeState(node.id, NodeState.READY))
    return Plan(tuple(actions), earliest((deadline, overdue.wake_at)))


def _heard_until(situation: Situation, node: Node) -> float | None:
    """When the node will have been silent for too long; None if this leader has not heard from it yet."""
    heard = heard_at(situation, node)
    return None if heard is None else heard + _grace(situation, node)


def _grace(situation: Situation, node: Node, least: float = 0.0) -> float:
    """How long a node may be silent. `least` is for one whose machine answers, or was not asked."""
    beat, seen = beat_of(situation, node), situation.observations.get(node.id)
    if seen is not None and seen.machine is Machine.SILENT:
        return GRACE_PERIODS_WITHOUT_MACHINE * beat
    return max(GRACE_PERIODS * beat, least)


def _silent(situation: Situation, node: Node) -> Plan:
    seen = situation.observations.get(node.id)
    actions: list[Action] = []
    # While a daemon starts again, its node's tasks serve: others in their place would only cost a gap.
    if node.state is not NodeState.DOWN and not (seen and seen.lacks_daemon):
        actions.append(SetNodeState(node.id, NodeState.DOWN, "heartbeat failure"))
    if node.role is NodeRole.MANAGER and node.reachability is not Reachability.UNREACHABLE:
        actions.append(SetReachability(node.id, Reachability.UNREACHABLE))
    if node.state is not NodeState.DOWN:
        return Plan(tuple(actions))
    # `updated_at` is when it went down, or later: a change by the operator restarts the wait.
    orphaned_at = node.updated_at + ORPHAN_AFTER_S
    running = [task for task in situation.state.tasks_on_node(node.id) if _may_run(task.status.state)]
    if running and situation.now >= orphaned_at:
        actions.extend(LoseTask(task.id, TaskState.ORPHANED, "node is down for too long") for task in running)
    return Plan(tuple(actions), orphaned_at if running and situation.now < orphaned_at else None)


def _gone(situation: Situation, node: Node) -> Plan:
    """It has left: nothing more will be heard from it, nor of tasks that it did not end."""
    left = [task for task in situation.state.tasks_on_node(node.id) if _may_run(task.status.state)]
    return Plan(tuple(LoseTask(task.id, TaskState.ORPHANED, "node left the swarm") for task in left))


def _may_run(state: TaskState) -> bool:
    return TaskState.ASSIGNED <= state <= TaskState.RUNNING


def _overdue(situation: Situation, node: Node, withdrawing: Sequence[Task]) -> Plan:
    """Declare a node down that reports, but does not apply the network revision that a withdrawal waits for."""
    observation = situation.observations.get(node.id)
    if observation is None or not node.is_ready:
        return NOTHING
    held_up = _held_up(observation.revision, withdrawing)
    if not held_up:
        return NOTHING
    deadline = acknowledge_by(situation, held_up)
    if situation.now < deadline:
        return Plan(wake_at=deadline)
    revision = min(held_up, key=lambda task: task.withdrawn_at).withdrawn_revision
    message = f"did not acknowledge network revision {revision}"
    return Plan((SetNodeState(node.id, NodeState.DOWN, message),))


def _held_up(revision: int, withdrawing: Sequence[Task]) -> list[Task]:
    """The tasks whose withdrawal waits for a node that has this revision."""
    return [task for task in withdrawing if revision < task.withdrawn_revision]


def acknowledge_by(situation: Situation, held_up: Sequence[Task]) -> float:
    """When their withdrawals must have been acknowledged.

    A new leader gives every node time to find it and to hear of the revision.
    """
    begun = min((task.withdrawn_at for task in held_up), default=inf)
    return max(begun, situation.leading_since) + ACKNOWLEDGE_DEADLINE_S


def _is_caught_up(situation: Situation, node: Node) -> bool:
    """Whether the node's balancers hold no withdrawn endpoint, and nothing from before it went away."""
    seen, state = situation.observations.get(node.id), situation.state
    revision = max(state.withdrawn_revision, min(node.version, state.network_revision))
    return seen is not None and seen.revision >= revision


def has_handed_over(state: ClusterState, node: Node) -> bool:
    """Whether the node has no task in hand, and each that takes over from one of its tasks runs, or does not get there.

    If the machine is the only manager, nobody would let a prepared task begin meanwhile, or send clients to it.
    """
    if state.has_tasks_in_hand(node.id):
        return False
    return not any(_is_coming(_successor(state, task)) for task in state.tasks_on_node(node.id))


def _successor(state: ClusterState, task: Task) -> Task | None:
    """The next task of its slot. What came after that one is another matter: tasks may fail again and again."""
    slot = [other for other in state.tasks_of_service(task.service_id) if other.slot == task.slot]
    later = slot[slot.index(task) + 1 :] if task.slot else []
    return later[0] if later else None


def _is_coming(task: Task | None) -> bool:
    if task is None or not task.is_live or is_overdue(task):
        return False
    return task.status.state < TaskState.RUNNING and not task.status.is_unplaceable
