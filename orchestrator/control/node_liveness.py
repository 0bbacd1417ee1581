"""Determines which nodes are up, from the heartbeats that the leader has received.

The leader keeps the times in memory and proposes only state changes. A node is READY only when its data plane holds no
endpoint that was withdrawn while it was down: withdrawals wait for READY nodes alone.
"""

from collections.abc import Iterator, Sequence
from math import inf

from orchestrator.control.plan import EMPTY_PLAN, Plan, ReconcileContext, earliest, merged
from orchestrator.control.slots import missed_readiness_timeout
from orchestrator.model.cluster import Cluster
from orchestrator.model.node import Node, NodeRole, NodeState, Reachability
from orchestrator.model.session import HostProbe
from orchestrator.model.task import EndpointState, Task, TaskState
from orchestrator.state.actions import Action, MarkTaskLost, SetNodeState, SetReachability
from orchestrator.state.cluster_state import ClusterState

GRACE_PERIODS = 3
"""Missed heartbeat periods after which a node is down (swarmkit `dispatcher.go`, defaultGracePeriodMultiplier)."""
GRACE_PERIODS_HOST_DOWN = 2
"""The grace for a node whose host does not respond to a TCP probe either. Without the probe, two missed heartbeats
would not be enough evidence."""
RECONNECT_GRACE_S = 15.0
"""The minimum time that a new leader gives agents to reconnect. Each unresponsive manager costs an agent at most 6 s
with an open session, and 5 s when opening one. Swarmkit doubles the grace instead, because its agents back off for up
to 8 s (`dispatcher/nodes.go`). An update that is blocked by the old leader's node also waits this long."""
ACKNOWLEDGE_TIMEOUT_S = 20.0
"""How long a node that still sends heartbeats may block a withdrawal."""
MAX_ABSENCE_S = 40.0
"""How far a node's absence may extend that timeout, so that a daemon in a crash loop cannot block an update forever."""
ORPHAN_AFTER_S = 24 * 3600.0
"""Time in the DOWN state after which a node's tasks are orphaned (swarmkit's defaultNodeDownPeriod)."""


def reconcile(context: ReconcileContext) -> Plan:
    """Propose what has changed: nodes READY or DOWN, managers reachable or not, tasks lost with a node."""
    withdrawing = [task for task in context.state.withdrawn_tasks if task.endpoint is EndpointState.WITHDRAWING]
    return merged(reconcile_node(context, node, withdrawing) for node in context.state.nodes.values())


class NodeLivenessController:
    """Incremental `reconcile`, which avoids scanning every node on each heartbeat.

    A heartbeat can only extend a healthy node's deadline. Until the earliest such deadline, only the nodes that were
    unhealthy or have changed are checked.
    """

    def __init__(self) -> None:
        self._cache_key: tuple[ClusterState, Cluster | None, float] | None = None
        """(state, cluster object, start of leadership). A change of any of them forces a full scan."""
        self._mutations = 0
        """`ClusterState.mutations` at the last call."""
        self._full_scan_at = inf
        self._to_check: dict[str, None] = {}
        """Ids of the nodes to check on every call."""

    def __call__(self, context: ReconcileContext) -> Plan:
        """Return the same actions as `reconcile`; the wake-up time may be earlier."""
        state = context.state
        withdrawing = [task for task in state.withdrawn_tasks if task.endpoint is EndpointState.WITHDRAWING]
        due = acknowledge_deadline(context, withdrawing)
        if context.now >= due:
            # An acknowledgement is overdue, so every node's revision must be checked.
            return reconcile(context)
        cache_key = (state.base, state.base.cluster, context.leader_since)
        if cache_key != self._cache_key or context.now >= self._full_scan_at:
            self._cache_key, self._full_scan_at = cache_key, inf
            self._to_check = dict.fromkeys(state.nodes)
        self._to_check.update(dict.fromkeys(state.nodes_changed_since(self._mutations)))
        if state.base is state:
            self._mutations = state.mutations
        plans = list(self._check_nodes(context))
        wake_at = min(due, self._full_scan_at)
        plan = merged((*plans, Plan(wake_at=None if wake_at == inf else wake_at)))
        if not plan.actions:
            return plan
        # Emit the actions in node order, as `reconcile` does.
        checked = [node for node in state.nodes.values() if node.id in self._to_check]
        return Plan(merged(reconcile_node(context, node) for node in checked).actions, plan.wake_at)

    def _check_nodes(self, context: ReconcileContext) -> Iterator[Plan]:
        for node_id in list(self._to_check):
            node = context.state.nodes.get(node_id)
            deadline = None if node is None else healthy_until(context, node)
            if node is not None and deadline is None:
                yield reconcile_node(context, node)
                continue
            if deadline is not None:
                self._full_scan_at = min(self._full_scan_at, deadline)
            if context.state.base is context.state:
                # A draft may never be committed, so only the real state clears the mark.
                del self._to_check[node_id]


def has_recent_heartbeat(context: ReconcileContext, node_id: str) -> bool:
    """Whether the node's last heartbeat is within the grace period, regardless of the node's state."""
    node = context.state.nodes.get(node_id)
    deadline = None if node is None else _heartbeat_deadline(context, node)
    return deadline is not None and context.now < deadline


def last_heartbeat_at(context: ReconcileContext, node: Node) -> float | None:
    """When this leader received the node's last heartbeat; None if it has received none."""
    observation = context.observations.get(node.id)
    return None if observation is None or observation.last_seen < context.leader_since else observation.last_seen


def heartbeat_period_of(context: ReconcileContext, node: Node) -> float:
    """The node's heartbeat period. A shorter setting applies from its next heartbeat: it may not have received it."""
    observation = context.observations.get(node.id)
    return (observation.period if observation else 0.0) or context.state.settings.effective_heartbeat_period


def healthy_until(context: ReconcileContext, node: Node) -> float | None:
    """A healthy node's heartbeat deadline for any probe result; None if the node needs a full check."""
    observation, cluster = context.observations.get(node.id), context.state.cluster
    if (
        observation is None
        or cluster is None
        or observation.period not in (0.0, cluster.spec.effective_heartbeat_period)
    ):
        # The node may switch to a shorter period with its next heartbeat, which can make its deadline earlier.
        return None
    if not node.is_ready or node.is_shutting_down:
        return None
    if node.role is NodeRole.MANAGER and node.reachability is not Reachability.REACHABLE:
        return None
    heartbeat_at = last_heartbeat_at(context, node)
    deadline = (
        -inf if heartbeat_at is None else heartbeat_at + GRACE_PERIODS_HOST_DOWN * heartbeat_period_of(context, node)
    )
    return deadline if context.now < deadline else None


def reconcile_node(context: ReconcileContext, node: Node, withdrawing: Sequence[Task] = ()) -> Plan:
    """The liveness actions for one node. `withdrawing` has the tasks whose withdrawal it may have to acknowledge."""
    if node.has_left:
        return _handle_leave(context, node)
    expires_at = _heartbeat_deadline(context, node)
    has_reported = expires_at is not None
    reconnect_deadline = max(context.leader_since, node.created_at) + _grace(context, node, minimum=RECONNECT_GRACE_S)
    deadline = reconnect_deadline if expires_at is None else expires_at
    if context.now >= deadline:
        return EMPTY_PLAN if _is_alone(context.state, node) else _handle_timeout(context, node)
    actions: list[Action] = []
    if has_reported and node.role is NodeRole.MANAGER and node.reachability is not Reachability.REACHABLE:
        actions.append(SetReachability(node.id, Reachability.REACHABLE))
    if node.is_ready and node.is_shutting_down and is_drain_complete(context.state, node):
        # Withdrawals do not wait for a DOWN node's acknowledgement, so the host may now shut down.
        return Plan((*actions, SetNodeState(node.id, NodeState.DOWN, node.message)), deadline)
    overdue = _check_acknowledgement(context, node, withdrawing) if withdrawing else EMPTY_PLAN
    if node.is_ready and overdue.actions:
        return Plan((*actions, *overdue.actions), deadline)
    if has_reported and not node.is_ready and not node.is_shutting_down and _is_caught_up(context, node):
        actions.append(SetNodeState(node.id, NodeState.READY))
    return Plan(tuple(actions), earliest((deadline, overdue.wake_at)))


def _is_alone(state: ClusterState, node: Node) -> bool:
    """Whether the node is the only one, and so runs this leader.

    Its agent may be late on a starved machine, but the node is up. Marking it down would only restart all its tasks.
    """
    return len(state.nodes) == 1 and node.role is NodeRole.MANAGER


def _heartbeat_deadline(context: ReconcileContext, node: Node) -> float | None:
    """When the node's grace period expires; None if this leader has received no heartbeat from it."""
    heartbeat_at = last_heartbeat_at(context, node)
    return None if heartbeat_at is None else heartbeat_at + _grace(context, node)


def _grace(context: ReconcileContext, node: Node, minimum: float = 0.0) -> float:
    """The node's grace period. The minimum `minimum` applies only if its host responds or was not probed."""
    period, observation = heartbeat_period_of(context, node), context.observations.get(node.id)
    if observation is not None and observation.host_probe is HostProbe.NO_RESPONSE:
        return GRACE_PERIODS_HOST_DOWN * period
    return max(GRACE_PERIODS * period, minimum)


def _handle_timeout(context: ReconcileContext, node: Node) -> Plan:
    observation = context.observations.get(node.id)
    actions: list[Action] = []
    # Tasks keep serving while their daemon restarts; rescheduling them would only cause downtime.
    if node.state is not NodeState.DOWN and not (observation and observation.daemon_exited):
        actions.append(SetNodeState(node.id, NodeState.DOWN, "heartbeat failure"))
    if node.role is NodeRole.MANAGER and node.reachability is not Reachability.UNREACHABLE:
        actions.append(SetReachability(node.id, Reachability.UNREACHABLE))
    if node.state is not NodeState.DOWN:
        return Plan(tuple(actions))
    # `updated_at` is when the node went down, or later: an operator's change restarts the timer.
    orphaned_at = node.updated_at + ORPHAN_AFTER_S
    running = [task for task in context.state.tasks_on_node(node.id) if _may_run(task.status.state)]
    if running and context.now >= orphaned_at:
        actions.extend(MarkTaskLost(task.id, TaskState.ORPHANED, "node is down for too long") for task in running)
    return Plan(tuple(actions), orphaned_at if running and context.now < orphaned_at else None)


def _handle_leave(context: ReconcileContext, node: Node) -> Plan:
    """Orphan the remaining tasks of a node that has left: it will never report on them."""
    remaining = [task for task in context.state.tasks_on_node(node.id) if _may_run(task.status.state)]
    return Plan(tuple(MarkTaskLost(task.id, TaskState.ORPHANED, "node left the swarm") for task in remaining))


def _may_run(state: TaskState) -> bool:
    return TaskState.ASSIGNED <= state <= TaskState.RUNNING


def _check_acknowledgement(context: ReconcileContext, node: Node, withdrawing: Sequence[Task]) -> Plan:
    """Mark a node DOWN that sends heartbeats but does not apply the network revision that a withdrawal waits for."""
    observation = context.observations.get(node.id)
    if observation is None or not node.is_ready or _is_alone(context.state, node):
        return EMPTY_PLAN
    blocked = _blocked_withdrawals(observation.revision, withdrawing)
    if not blocked:
        return EMPTY_PLAN
    deadline = acknowledge_deadline(context, blocked)
    # A daemon that returns sends its first heartbeat before it has applied the revision, so its timeout restarts.
    restarted = min(observation.resumed_at + ACKNOWLEDGE_TIMEOUT_S, deadline + MAX_ABSENCE_S)
    deadline = max(deadline, restarted)
    if context.now < deadline:
        return Plan(wake_at=deadline)
    revision = min(blocked, key=lambda task: task.withdrawn_at).withdrawn_revision
    message = f"did not acknowledge network revision {revision}"
    return Plan((SetNodeState(node.id, NodeState.DOWN, message),))


def _blocked_withdrawals(revision: int, withdrawing: Sequence[Task]) -> list[Task]:
    """The tasks whose withdrawal waits for a node that has this revision."""
    return [task for task in withdrawing if revision < task.withdrawn_revision]


def acknowledge_deadline(context: ReconcileContext, blocked: Sequence[Task]) -> float:
    """The deadline for acknowledging the withdrawal of these tasks.

    It restarts with a new leader, so that every node has time to reconnect and receive the revision.
    """
    started_at = min((task.withdrawn_at for task in blocked), default=inf)
    return max(started_at, context.leader_since) + ACKNOWLEDGE_TIMEOUT_S


def _is_caught_up(context: ReconcileContext, node: Node) -> bool:
    """Whether the node's load balancers have no withdrawn endpoint, and no state from before the node went down."""
    observation, state = context.observations.get(node.id), context.state
    revision = max(state.withdrawn_revision, min(node.version, state.network_revision))
    return observation is not None and observation.revision >= revision


def is_drain_complete(state: ClusterState, node: Node) -> bool:
    """Whether the node has no active task, and each replacement of its tasks is running or is stuck.

    If the node is the only manager, no leader would start a prepared task or route traffic to it while the host is off.
    """
    if state.has_active_tasks(node.id):
        return False
    return not any(_is_starting(_successor(state, task)) for task in state.tasks_on_node(node.id))


def _successor(state: ClusterState, task: Task) -> Task | None:
    """The next task in the same slot. Later tasks are ignored, because the slot may be in a crash loop."""
    slot = [other for other in state.tasks_of_service(task.service_id) if other.slot == task.slot]
    later = slot[slot.index(task) + 1 :] if task.slot else []
    return later[0] if later else None


def _is_starting(task: Task | None) -> bool:
    if task is None or not task.is_live or missed_readiness_timeout(task):
        return False
    return task.status.state < TaskState.RUNNING and not task.status.is_unschedulable
