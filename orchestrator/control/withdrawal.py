"""Task withdrawal: every ready node stops routing to the task, its connections close, and then it may be stopped.

Four components take a step each, and each step waits for the one before it:

1. `state/apply_task.py` begins the withdrawal, in the batch that shuts the task down or marks it unhealthy.
2. This module decides when all ready nodes have acknowledged it, and when the endpoint is released.
3. `Task.dispatched_state` withholds the desired state SHUTDOWN from the node until then.
4. Only the node sees requests that arrived at the last moment: `agent/task_rules.py` (`_drain_and_stop`) waits for
   their responses, and then stops the container.

Clients that look up tasks by name may cache a DNS response until its TTL expires. A task therefore stays that long
after the last response with its address, plus a margin to detect a last connection. Each node counts such clients among
the connections.

A host-mode port is behind none of our load balancers. An external load balancer learns of the withdrawal from the API
and cannot acknowledge it, so such a task keeps running for a fixed time.

In all other cases, the withdrawal waits for acknowledgements instead of a timer. A missing heartbeat is not an
acknowledgement: if every node seems to be down, the leader may be partitioned. Then only the drain timeout ends the
wait.
"""

from collections.abc import Mapping
from math import inf

from msgspec import Struct, field

from orchestrator.control.node_liveness import has_recent_heartbeat
from orchestrator.control.overlap import may_overlap
from orchestrator.control.plan import Plan, ReconcileContext, merged
from orchestrator.control.slots import restart_policy
from orchestrator.model.dns_records import DNS_CACHE_WAIT_S
from orchestrator.model.errors import InvalidArgument
from orchestrator.model.task import EndpointState, Task
from orchestrator.model.zero_loss import ZeroLossSettings, zero_loss_settings
from orchestrator.state.actions import ConfirmWithdrawal, ReleaseEndpoint
from orchestrator.state.cluster_state import ClusterState


def reconcile(context: ReconcileContext) -> Plan:
    """Confirm withdrawals that all ready nodes have acknowledged; release tasks without connections."""
    return WithdrawalController()(context)


class WithdrawalController:
    """Incremental `reconcile`, which avoids scanning every node on each heartbeat."""

    def __init__(self) -> None:
        self._reports = _Reports()

    def __call__(self, context: ReconcileContext) -> Plan:
        self._reports.reset(context)
        return merged(_advance(context, task, self._reports) for task in context.state.withdrawn_tasks)


class _ReportSummary(Struct):
    """The nodes' aggregated reports: acknowledged revisions, and connections to withdrawn tasks."""

    min_ready_revision: float = inf
    """The lowest network revision that a ready node has acknowledged; -1 if one has not reported yet."""
    min_reported_revision: float = inf
    """The lowest revision among nodes that send heartbeats, in any state, and unresponsive nodes whose hosts still
    route traffic. A node that was marked DOWN for a late acknowledgement still reports connections, and they count."""
    flows: dict[str, tuple[int, str]] = field(default_factory=dict)
    """By task id: the highest connection count that any node reports, and that node. The task's own node sees all
    connections, other nodes only those that they forward."""
    recently_resolved: set[str] = field(default_factory=set)
    """Ids of the tasks that a client may just have resolved by DNS."""
    do_all_report: bool = True
    """Whether every ready node has a recent heartbeat."""


def _summarize_reports(context: ReconcileContext) -> _ReportSummary:
    summary = _ReportSummary()
    for node in context.state.nodes.values():
        observation = context.observations.get(node.id)
        if node.is_ready:
            summary.min_ready_revision = min(
                summary.min_ready_revision, -1 if observation is None else observation.revision
            )
            # An unresponsive node may have returned the task in a DNS response just before its heartbeats stopped.
            summary.do_all_report &= has_recent_heartbeat(context, node.id)
        if observation is not None and has_recent_heartbeat(context, node.id):
            summary.min_reported_revision = min(summary.min_reported_revision, observation.revision)
            for task_id, count in observation.flows:
                summary.flows[task_id] = max(summary.flows.get(task_id, (0, "")), (count, node.id))
                if count and (observation.recently_resolved is None or task_id in observation.recently_resolved):
                    summary.recently_resolved.add(task_id)
        elif observation is not None and observation.still_routes_traffic:
            summary.min_reported_revision = min(summary.min_reported_revision, observation.revision)
    return summary


class _Reports:
    """The nodes' reports on withdrawals, aggregated lazily.

    The leader reconciles after every acknowledgement, so the nodes that blocked a withdrawal are cached: while one of
    them still does, no other node has to be checked. A stale entry costs time, never correctness.
    """

    def __init__(self) -> None:
        self._context: ReconcileContext
        self._summary: _ReportSummary | None = None
        self._unacked_nodes: list[str] = []
        """Ids of the ready nodes that had not acknowledged the most recently awaited revision."""
        self._flows: Mapping[str, tuple[int, str]] = {}
        """`_ReportSummary.flows` as of the last full scan."""

    def reset(self, context: ReconcileContext) -> None:
        """Use this context for subsequent queries."""
        self._context, self._summary = context, None

    @property
    def summary(self) -> _ReportSummary:
        """The aggregate over all nodes, computed on first use."""
        if self._summary is None:
            self._summary = _summarize_reports(self._context)
            self._flows = self._summary.flows
        return self._summary

    def has_pending_acks(self, revision: int) -> bool:
        """Whether a ready node has yet to acknowledge the revision."""
        while self._unacked_nodes and not _has_not_acked(self._context, self._unacked_nodes[-1], revision):
            self._unacked_nodes.pop()
        if not self._unacked_nodes and self.summary.min_ready_revision < revision:
            nodes = self._context.state.nodes
            self._unacked_nodes = [node_id for node_id in nodes if _has_not_acked(self._context, node_id, revision)]
            return True
        return bool(self._unacked_nodes)

    def is_connected(self, task_id: str) -> bool:
        """Whether a node has a connection to the task."""
        _, node_id = self._flows.get(task_id, (0, ""))
        return _reports_connection(self._context, node_id, task_id) or self.connections(task_id) > 0

    def connections(self, task_id: str) -> int:
        """The highest number of connections to the task that any node reports."""
        return self.summary.flows.get(task_id, (0, ""))[0]


def _has_not_acked(context: ReconcileContext, node_id: str, revision: int) -> bool:
    node, observation = context.state.nodes.get(node_id), context.observations.get(node_id)
    return node is not None and node.is_ready and (observation is None or observation.revision < revision)


def _reports_connection(context: ReconcileContext, node_id: str, task_id: str) -> bool:
    """Whether the node reports a connection to the task."""
    observation = context.observations.get(node_id)
    return (
        observation is not None
        and any(key == task_id and count for key, count in observation.flows)
        and has_recent_heartbeat(context, node_id)
    )


def settings_for(state: ClusterState, task: Task) -> ZeroLossSettings:
    """The task's safeguard settings: from its service's labels, or from its own once the service is removed."""
    service = state.services.get(task.service_id)
    try:
        return zero_loss_settings(service.spec.labels if service else task.labels)
    except InvalidArgument:
        # The state accepts any labels. If they are invalid, all safeguards are enabled.
        return ZeroLossSettings()


def effective_drain_timeout(state: ClusterState, task: Task) -> float:
    """The task's effective drain timeout, in seconds after the withdrawal.

    If an unhealthy task's replacement must wait for it to terminate, clients have no task in the meantime. The timeout
    is then capped at the restart delay, which the replacement waits for anyway.
    """
    timeout = settings_for(state, task).drain_timeout
    service = state.services.get(task.service_id)
    if not task.status.is_running_unhealthy or service is None or may_overlap(service):
        return timeout
    return min(timeout, restart_policy(task).effective_delay)


def _advance(context: ReconcileContext, task: Task, reports: _Reports) -> Plan:
    settings = settings_for(context.state, task)
    if task.endpoint is EndpointState.WITHDRAWING:
        return _confirm(context, task, settings, reports)
    if task.node_id not in context.state.nodes:
        return Plan((ReleaseEndpoint(task.id),))
    dropped_connections = 0
    if settings.drain and not _is_drained(context, task, settings, reports):
        deadline = task.withdrawn_at + effective_drain_timeout(context.state, task)
        if context.now < deadline:
            return Plan(wake_at=deadline)
        dropped_connections = reports.connections(task.id)
    release_at = _routable_until(context, task, settings, reports)
    if context.now < release_at:
        return Plan(wake_at=release_at)
    return Plan((ReleaseEndpoint(task.id, dropped_connections),))


def _routable_until(context: ReconcileContext, task: Task, settings: ZeroLossSettings, reports: _Reports) -> float:
    """Until when a client outside our load balancers may still route to the task, in seconds since the epoch."""
    if not settings.withdraw:
        return task.confirmed_at
    deregistration_delay = (
        settings.host_port_deregistration_delay if task.status.is_up and task.host_mode_ports else 0.0
    )
    dns_wait = DNS_CACHE_WAIT_S if _may_be_in_dns_cache(context, task, settings, reports) else 0.0
    return max(task.withdrawn_at + deregistration_delay, task.confirmed_at + dns_wait)


def _may_be_in_dns_cache(context: ReconcileContext, task: Task, settings: ZeroLossSettings, reports: _Reports) -> bool:
    """Whether a client may still have a cached DNS response with the task's address.

    Nodes count clients with such a response as connections, so none is left if the drain has waited for all nodes. If
    it has waited only for the task's own node, the others are checked here, for DNS responses alone.
    """
    if not context.state.has_dns_records(task):
        return False
    has_drained_clients = settings.drain and effective_drain_timeout(context.state, task) >= DNS_CACHE_WAIT_S
    if not has_drained_clients or not reports.summary.do_all_report:
        return True
    return _only_own_node_counts(context, task, settings) and task.id in reports.summary.recently_resolved


def _only_own_node_counts(context: ReconcileContext, task: Task, settings: ZeroLossSettings) -> bool:
    """Whether some connections do not delay the stop although they are busy. Other nodes cannot tell them apart.

    The task's node blocks their next requests if clients retry (`agent/task_runner.py`), and otherwise leaves those
    that are never idle to the server (`network/balancing/keep_alive_rules.py`).
    """
    observation = context.observations.get(task.node_id)
    return settings.clients_retry or (observation is not None and task.id in observation.never_idle)


def _confirm(context: ReconcileContext, task: Task, settings: ZeroLossSettings, reports: _Reports) -> Plan:
    if not settings.withdraw:
        return Plan((ConfirmWithdrawal(task.id),))
    if reports.has_pending_acks(task.withdrawn_revision):
        return Plan()
    if reports.summary.min_ready_revision == inf and has_recent_heartbeat(context, task.node_id):
        # No node is READY to acknowledge, but the task's node reports. Partitioned nodes may still serve clients.
        deadline = max(task.withdrawn_at, context.leader_since) + settings.drain_timeout
        if context.now < deadline:
            return Plan(wake_at=deadline)
    return Plan((ConfirmWithdrawal(task.id),))


def _is_drained(context: ReconcileContext, task: Task, settings: ZeroLossSettings, reports: _Reports) -> bool:
    """Whether the task's node and all reporting nodes have applied the withdrawal and have no connection to the task.

    The state of the task's node is irrelevant: one that was marked DOWN for a late acknowledgement still serves. Nodes
    that have not applied the withdrawal are waited for only if the `withdraw` safeguard is enabled.
    """
    if _only_own_node_counts(context, task, settings):
        has_connections = _reports_connection(context, task.node_id, task.id)
    else:
        has_connections = reports.is_connected(task.id)
    if has_connections or not has_recent_heartbeat(context, task.node_id):
        return False
    if not settings.withdraw:
        return context.observations[task.node_id].revision >= task.withdrawn_revision
    return min(reports.summary.min_ready_revision, reports.summary.min_reported_revision) >= task.withdrawn_revision
