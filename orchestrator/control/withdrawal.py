"""Task withdrawal: every live node stops routing to the task, its connections close, and then it may be stopped.

Four components take a step each, and each step waits for the one before it:

1. `state/apply_task.py` begins the withdrawal, in the batch that makes the task undesired or unhealthy.
2. This module decides when all live nodes have acknowledged it, and when the endpoint is released.
3. `Task.ordered_state` withholds the stop order from the node until then.
4. Only the node sees requests that arrived at the last moment: `agent/task_rules.py` (`_stop_unbalanced`) waits for
   their responses, and then stops the container.

Clients that look up tasks by name may cache a DNS response until its TTL expires. A task therefore stays that long
after the last response with its address, plus a moment to detect a last connection. Each node counts such clients among
the connections, unless it runs an older version.

A host-mode port is behind none of our balancers. An external load balancer learns of the withdrawal from the API and
cannot acknowledge it, so such a task keeps running for a fixed time.

Otherwise no timer guesses the withdrawal: nodes acknowledge it. Silence is not an acknowledgement: if every node seems
to be down, the leader may be the one that is cut off. Then only the drain timeout ends the wait.
"""

from collections.abc import Mapping
from math import inf

from msgspec import Struct, field

from orchestrator.control.node_liveness import is_heard
from orchestrator.control.overlap import may_overlap
from orchestrator.control.plan import Plan, Situation, merged
from orchestrator.control.slots import restart_policy
from orchestrator.model.errors import InvalidArgument
from orchestrator.model.names import NAMES_REST_S
from orchestrator.model.service import PublishMode
from orchestrator.model.task import EndpointState, Task
from orchestrator.model.zero_loss import ZeroLossSwitches, switches_of
from orchestrator.state.actions import ConfirmWithdrawal, ReleaseEndpoint
from orchestrator.state.cluster_state import ClusterState

HOST_PORT_NOTICE_S = 1.0
"""The time that an external load balancer gets to stop routing to a withdrawn task's host-mode port."""


def reconcile(situation: Situation) -> Plan:
    """Confirm withdrawals that all live nodes have acknowledged; release tasks without connections."""
    return WithdrawalWatch()(situation)


class WithdrawalWatch:
    """`reconcile` from heartbeat to heartbeat, mostly without a look at every node."""

    def __init__(self) -> None:
        self._reports = _Reports()

    def __call__(self, situation: Situation) -> Plan:
        self._reports.look(situation)
        return merged(_move_on(situation, task, self._reports) for task in situation.state.leaving_tasks)


class _Known(Struct):
    """What the nodes know of withdrawals, and of connections to withdrawn tasks."""

    live_revision: float = inf
    """The lowest network revision that a live node has acknowledged; -1 when one has said nothing yet."""
    heard_revision: float = inf
    """The lowest of all nodes that report, whatever their state, and of silent ones whose machines still balance. One
    that was declared down for being late still reports connections. They count as long as it does."""
    flows: dict[str, tuple[int, str]] = field(default_factory=dict)
    """By task id: the most connections to it that any one node sees, and that node. The task's own node sees all of
    them, other nodes only those that they forward."""
    resolved: set[str] = field(default_factory=set)
    """Ids of the tasks that a client may just have resolved by DNS."""
    all_count_askers: bool = True
    """Whether every node counts clients that have looked up the task (`Hello.counts_askers`)."""
    all_count_all_askers: bool = True
    """Whether that is also true where clients repeat their requests (`Hello.counts_all_askers`)."""


def _known_to(situation: Situation) -> _Known:
    known = _Known()
    for node in situation.state.nodes.values():
        seen = situation.observations.get(node.id)
        if node.is_ready:
            known.live_revision = min(known.live_revision, -1 if seen is None else seen.revision)
            # Whoever has fallen silent may have named the task just before.
            known.all_count_askers &= is_heard(situation, node.id)
            known.all_count_all_askers &= is_heard(situation, node.id)
        if seen is not None and is_heard(situation, node.id):
            known.all_count_askers &= seen.counts_askers
            known.all_count_all_askers &= seen.counts_all_askers
            known.heard_revision = min(known.heard_revision, seen.revision)
            for task_id, count in seen.flows:
                known.flows[task_id] = max(known.flows.get(task_id, (0, "")), (count, node.id))
                if count and (seen.resolved is None or task_id in seen.resolved):
                    known.resolved.add(task_id)
        elif seen is not None and seen.still_balances:
            known.heard_revision = min(known.heard_revision, seen.revision)
    return known


class _Reports:
    """What nodes report of withdrawals, found out only as far as somebody asks.

    The leader looks again whenever a node has acknowledged something. So the nodes that held up a withdrawal are
    remembered: while one of them still does, no other has to be looked at. What is outdated costs time, never
    correctness.
    """

    def __init__(self) -> None:
        self._situation: Situation
        self._known: _Known | None = None
        self._behind: list[str] = []
        """Ids of live nodes that had yet to acknowledge the last revision that was waited for."""
        self._flows: Mapping[str, tuple[int, str]] = {}
        """`_Known.flows`, when all nodes were last looked at."""

    def look(self, situation: Situation) -> None:
        """Answer by this situation from now on."""
        self._situation, self._known = situation, None

    @property
    def known(self) -> _Known:
        """From all nodes."""
        if self._known is None:
            self._known = _known_to(self._situation)
            self._flows = self._known.flows
        return self._known

    def is_awaited(self, revision: int) -> bool:
        """Whether a live node has yet to acknowledge the revision."""
        while self._behind and not _lacks(self._situation, self._behind[-1], revision):
            self._behind.pop()
        if not self._behind and self.known.live_revision < revision:
            nodes = self._situation.state.nodes
            self._behind = [node_id for node_id in nodes if _lacks(self._situation, node_id, revision)]
            return True
        return bool(self._behind)

    def is_connected(self, task_id: str) -> bool:
        """Whether a node has a connection to the task."""
        _, node_id = self._flows.get(task_id, (0, ""))
        return _sees(self._situation, node_id, task_id) or self.connections(task_id) > 0

    def connections(self, task_id: str) -> int:
        """The most that any one node has to the task."""
        return self.known.flows.get(task_id, (0, ""))[0]


def _lacks(situation: Situation, node_id: str, revision: int) -> bool:
    node, seen = situation.state.nodes.get(node_id), situation.observations.get(node_id)
    return node is not None and node.is_ready and (seen is None or seen.revision < revision)


def _sees(situation: Situation, node_id: str, task_id: str) -> bool:
    """Whether the node reports a connection to the task."""
    seen = situation.observations.get(node_id)
    return (
        seen is not None and any(key == task_id and count for key, count in seen.flows) and is_heard(situation, node_id)
    )


def switches_for(state: ClusterState, task: Task) -> ZeroLossSwitches:
    """The switches that hold for a task: those of its service, or, once that is gone, those it was made with."""
    service = state.services.get(task.service_id)
    try:
        return switches_of(service.spec.labels if service else task.labels)
    except InvalidArgument:
        # The state accepts any labels. Where they cannot be read, all safeguards are on.
        return ZeroLossSwitches()


def longest_drain(state: ClusterState, task: Task) -> float:
    """How many seconds after the withdrawal open connections may keep the task.

    If the replacement of a task that failed its health check waits for it to end, connections keep it no longer than
    the restart delay, which the replacement waits for anyway: meanwhile other clients find no task.
    """
    timeout = switches_for(state, task).drain_timeout
    service = state.services.get(task.service_id)
    if not task.status.still_runs or service is None or may_overlap(service):
        return timeout
    return min(timeout, restart_policy(task).delay_in_force)


def _move_on(situation: Situation, task: Task, reports: _Reports) -> Plan:
    switches = switches_for(situation.state, task)
    if task.endpoint is EndpointState.WITHDRAWING:
        return _confirm(situation, task, switches, reports)
    if task.node_id not in situation.state.nodes:
        return Plan((ReleaseEndpoint(task.id),))
    cut_off = 0
    if switches.drain and not _is_drained(situation, task, switches, reports):
        deadline = task.withdrawn_at + longest_drain(situation.state, task)
        if situation.now < deadline:
            return Plan(wake_at=deadline)
        cut_off = reports.connections(task.id)
    rests_until = max(_names_rest_until(situation.state, task, switches, reports), _notice_until(task, switches))
    if situation.now < rests_until:
        return Plan(wake_at=rests_until)
    return Plan((ReleaseEndpoint(task.id, cut_off),))


def _notice_until(task: Task, switches: ZeroLossSwitches) -> float:
    has_host_port = task.status.is_up and any(port.publish_mode is PublishMode.HOST for port in task.ports)
    return task.withdrawn_at + (HOST_PORT_NOTICE_S if has_host_port and switches.withdraw else 0.0)


def _names_rest_until(state: ClusterState, task: Task, switches: ZeroLossSwitches, reports: _Reports) -> float:
    """When no client can still use an answer that names the task, seconds since the epoch.

    Nodes count the clients that may among the connections. If the drain has waited for all of these, nobody can. Where
    clients repeat their requests, it has waited for the task's own node alone, so the others are looked at here: only
    for DNS responses, because a busy client's connections through their balancers never pause.
    """
    if not switches.withdraw or not state.is_on_named_network(task):
        return task.confirmed_at
    if switches.drain and longest_drain(state, task) >= NAMES_REST_S and _has_no_askers(task, switches, reports):
        return task.confirmed_at
    return task.confirmed_at + NAMES_REST_S


def _has_no_askers(task: Task, switches: ZeroLossSwitches, reports: _Reports) -> bool:
    if switches.repeats_requests:
        return reports.known.all_count_all_askers and task.id not in reports.known.resolved
    return reports.known.all_count_askers


def _confirm(situation: Situation, task: Task, switches: ZeroLossSwitches, reports: _Reports) -> Plan:
    if not switches.withdraw:
        return Plan((ConfirmWithdrawal(task.id),))
    if reports.is_awaited(task.withdrawn_revision):
        return Plan()
    if reports.known.live_revision == inf and is_heard(situation, task.node_id):
        # No node is up to acknowledge, though the task's own node reports. Others may still serve clients, unheard.
        deadline = max(task.withdrawn_at, situation.leading_since) + switches.drain_timeout
        if situation.now < deadline:
            return Plan(wake_at=deadline)
    return Plan((ConfirmWithdrawal(task.id),))


def _is_drained(situation: Situation, task: Task, switches: ZeroLossSwitches, reports: _Reports) -> bool:
    """Whether its own node, and every other that reports, knows of the withdrawal and has no connection to it.

    It does not matter whether its own node is up: one that was declared down for being late still serves. Nodes that do
    not know of the withdrawal are waited for only if the switch `withdraw` is on.

    Other nodes cannot tell a request in hand from one that comes right after the last answer. If clients repeat such
    requests, the task's own node holds them back (`agent/task_runner.py`), and it alone is asked.
    """
    sees_any = _sees(situation, task.node_id, task.id) if switches.repeats_requests else reports.is_connected(task.id)
    if sees_any or not is_heard(situation, task.node_id):
        return False
    if not switches.withdraw:
        return situation.observations[task.node_id].revision >= task.withdrawn_revision
    return min(reports.known.live_revision, reports.known.heard_revision) >= task.withdrawn_revision
