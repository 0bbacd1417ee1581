"""Decides what the leader sends to its nodes, when, and which reports it accepts.

`dispatcher.py` runs this over WebSockets, and the simulated cluster over a simulated network. Changes to commit are
yielded as batches of actions. The caller commits each batch before requesting the next.

Pure: no clock, no sockets.
"""

from collections.abc import Callable, Iterator, Sequence

from orchestrator.assignments.network_configuration import node_local_configuration
from orchestrator.control.gossip_keys import keyring
from orchestrator.manager.agent_session_rules import AgentSession
from orchestrator.manager.catalog_rules import Catalog
from orchestrator.model.network import NetworkConfiguration, is_ipv4
from orchestrator.model.node import Node, NodeTrust
from orchestrator.model.replacing import replace
from orchestrator.model.session import (
    AgentMessage,
    Assignments,
    AssignmentsDelta,
    Heartbeat,
    Hello,
    HostProbe,
    NodeObservation,
    StatusReport,
    TrustUpdate,
)
from orchestrator.model.task import TaskStatus
from orchestrator.state.actions import Action, ReportTaskStatus, SetNodeDescription, SetNodeShuttingDown
from orchestrator.state.cluster_state import ClusterState
from orchestrator.state.levels import LASTING_UPDATES_LEVEL, SHUTDOWN_LEVEL

NO_REVISION = -1
"""A network revision before the first one."""
SHUTTING_DOWN = "the machine is shutting down"

Proposals = Iterator[Sequence[Action]]
"""Batches to commit in order. An action that the state rejects is skipped without affecting the others."""


class Observations:
    """Each node's latest report to the leader. Kept in memory, and rebuilt by each new leader."""

    def __init__(self) -> None:
        self.by_node: dict[str, NodeObservation] = {}
        """A node that has not reported during this term is absent."""
        self._levels: dict[str, int] = {}

    def record_level(self, node_id: str, level: int) -> None:
        """Record the feature level that the node supports: see `state/levels.py`."""
        self._levels[node_id] = level

    def level_of(self, node_id: str) -> int | None:
        """The node's feature level; None if it has not opened a session yet."""
        return self._levels.get(node_id)

    def record_heartbeat(self, node_id: str, heartbeat: Heartbeat, now: float, period: float = 0.0) -> bool:
        """Record a heartbeat; returns whether anything but its time differs from the previous one.

        The next heartbeat is due within `period` seconds. A new period also counts as a change, because a controller's
        timer for the node is still based on the old period.
        """
        before = self.by_node.get(node_id)
        observation = before or NodeObservation(now)
        was_unresponsive = observation.host_probe is not None
        self.by_node[node_id] = replace(
            observation,
            last_seen=now,
            revision=heartbeat.revision,
            flows=heartbeat.flows,
            period=period,
            memory=heartbeat.memory,
            recently_resolved=heartbeat.recently_resolved,
            never_idle=heartbeat.never_idle,
            host_probe=None,
            daemon_exited=False,
            resumed_at=now if was_unresponsive else observation.resumed_at,
        )
        if before is None or before.recently_resolved != heartbeat.recently_resolved:
            return True
        reported = (heartbeat.revision, heartbeat.flows, heartbeat.never_idle, period, heartbeat.memory is None)
        return (before.revision, before.flows, before.never_idle, before.period, before.memory is None) != reported

    def record_hello(self, node_id: str, hello: Hello) -> None:
        """Record what a node reports once per session: its host subnets."""
        self.by_node[node_id] = replace(self.by_node[node_id], subnets=hello.subnets)

    def record_host_probe(self, node_id: str, probed_at: float, host_probe: HostProbe | None) -> bool:
        """Record the result of probing an unresponsive node's host, or None if not probed; True if it changed.

        The node's next heartbeat clears the result.
        """
        observation = self.by_node.get(node_id) or NodeObservation(0.0)
        # The daemon counts as restarting until its first heartbeat.
        daemon_exited = host_probe is HostProbe.REFUSED or (
            host_probe is HostProbe.CONNECTED and observation.daemon_exited
        )
        updated = replace(observation, host_probe=host_probe, daemon_exited=daemon_exited)
        if observation.last_seen >= probed_at or updated == observation:
            return False
        self.by_node[node_id] = updated
        return True

    def fast_forward(self, node_id: str, revision_range: tuple[int, int]) -> bool:
        """Advance the node's acknowledged revision to the end of the range if it is in the range; True if advanced.

        All revisions in the range are identical for the node, so they are not sent to it.
        """
        observation = self.by_node.get(node_id)
        if observation is None or not revision_range[0] <= observation.revision < revision_range[1]:
            return False
        self.by_node[node_id] = replace(observation, revision=revision_range[1])
        return True

    def clear(self) -> None:
        """Discard all observations at the start of a new term."""
        self.by_node.clear()
        self._levels.clear()


class DispatcherCore:
    """The sessions of one leader. `state` and `now` return the current state and time.

    `populate` adds the parts of a node's assignments that need a manager's keys and addresses in addition to the state.
    """

    def __init__(
        self,
        state: Callable[[], ClusterState],
        now: Callable[[], float],
        observations: Observations,
        *,
        populate: Callable[[str, Assignments], Assignments],
        wake_controllers: Callable[[], None],
    ) -> None:
        self._state = state
        self._now = now
        self._observations = observations
        self._populate = populate
        self._wake_controllers = wake_controllers
        self._catalog = Catalog()
        self._equivalent_revisions: dict[str, tuple[int, int]] = {}
        """`AgentSession.equivalent_revisions` by node id."""

    @property
    def heartbeat_period(self) -> float:
        """The maximum interval between messages in each direction of a session, in seconds."""
        return self._state().settings.effective_heartbeat_period

    def sync_catalog(self) -> bool:
        """Update the catalog that all sessions share. Call this until it returns True before sending assignments.

        Each call processes one chunk, so that the caller can yield to the event loop in between.
        """
        return self._catalog.sync(self._state())

    def next_assignments(self, session: AgentSession, *, is_heartbeat_due: bool) -> AssignmentsDelta | None:
        """The message to send now: the changes, or a heartbeat once per period. None if nothing is due."""
        delta = session.next(self._catalog, self._state(), self._other_fields_for, is_heartbeat_due=is_heartbeat_due)
        self._equivalent_revisions[session.node_id] = session.equivalent_revisions
        if self._observations.fast_forward(session.node_id, session.equivalent_revisions):
            self._wake_controllers()
        return delta

    def register(self, node_id: str, hello: Hello) -> Proposals:
        """Register a session from its first message, which `is_valid_hello` has validated."""
        self._observations.record_level(node_id, hello.level)
        yield (SetNodeDescription(node_id, hello.description, hello.address),)
        yield from self._record_shutdown(node_id, hello.is_shutting_down)
        yield from self._record_statuses(node_id, hello.statuses)
        # This comes last: a heartbeat can make the node READY, and its task statuses must be committed by then.
        self._handle_heartbeat(node_id, Heartbeat(hello.revision, hello.flows))
        self._observations.record_hello(node_id, hello)

    def receive(self, node_id: str, message: AgentMessage) -> Proposals:
        """Handle a heartbeat, a status report or a certificate report. Other messages are ignored."""
        if isinstance(message, Heartbeat):
            self._handle_heartbeat(node_id, message)
        elif isinstance(message, StatusReport):
            yield from self._record_statuses(node_id, message.statuses)
        elif isinstance(message, TrustUpdate):
            yield from self._record_trust(node_id, message.trust)

    def _handle_heartbeat(self, node_id: str, heartbeat: Heartbeat) -> None:
        if heartbeat.revision > self._state().network_revision:
            # The revision comes from a log that this manager lacks, for example after a restore from an old backup.
            heartbeat = replace(heartbeat, revision=NO_REVISION)
        since, until = self._equivalent_revisions.get(node_id, (0, 0))
        if since <= heartbeat.revision < until:
            heartbeat = replace(heartbeat, revision=until)
        has_changed = self._observations.record_heartbeat(node_id, heartbeat, self._now(), self.heartbeat_period)
        node = self._state().nodes.get(node_id)
        if has_changed or node is None or not node.is_ready:
            self._wake_controllers()

    def _record_statuses(self, node_id: str, statuses: Sequence[tuple[str, TaskStatus]]) -> Proposals:
        tasks = self._state().tasks
        if self._state().level < LASTING_UPDATES_LEVEL:
            statuses = [(key, replace(each, run_seconds=None, is_node_fault=False)) for key, each in statuses]
        reports = [
            ReportTaskStatus(task_id, status)
            for task_id, status in statuses
            if task_id in tasks and tasks[task_id].node_id == node_id and tasks[task_id].status != status
        ]
        if reports:
            yield reports

    def _record_shutdown(self, node_id: str, is_shutting_down: bool) -> Proposals:
        """Record the shutdown flag. The first hello after a boot clears it, so the node accepts tasks again."""
        state = self._state()
        node = state.nodes.get(node_id)
        if state.level >= SHUTDOWN_LEVEL and node is not None and node.is_shutting_down != is_shutting_down:
            yield (SetNodeShuttingDown(node_id, is_shutting_down, SHUTTING_DOWN if is_shutting_down else ""),)

    def _record_trust(self, node_id: str, trust: NodeTrust) -> Proposals:
        node = self._state().nodes.get(node_id)
        if node is not None:
            yield (SetNodeDescription(node_id, replace(node.description, trust=trust), node.address),)

    def _other_fields_for(self, node_id: str) -> Assignments:
        """The node's assignments without the parts for which `AssignmentsDelta` has separate fields."""
        state = self._state()
        node = state.nodes.get(node_id)
        assignments = Assignments(
            tasks=(),
            network=node_local_configuration(state, node) if node else NetworkConfiguration(),
            heartbeat_period=self.heartbeat_period,
            managers=(),
            certificate_role=node.certificate_role if node else None,
            role=node.role if node else None,
            keyring=keyring(state),
            may_shut_down=_may_shut_down(state, node) if state.level >= SHUTDOWN_LEVEL else None,
        )
        return self._populate(node_id, assignments)


def _may_shut_down(state: ClusterState, node: Node | None) -> bool:
    return node is not None and node.is_shutting_down and not node.is_ready and not state.has_active_tasks(node.id)


def coalesce_reports(messages: Sequence[AgentMessage]) -> tuple[AgentMessage, ...]:
    """Coalesce consecutive status reports, keeping each task's last status. Message order is preserved."""
    found: list[AgentMessage] = []
    for message in messages:
        if found and isinstance(message, StatusReport) and isinstance(found[-1], StatusReport):
            found[-1] = StatusReport(tuple(dict((*found[-1].statuses, *message.statuses)).items()))
        else:
            found.append(message)
    return tuple(found)


def is_valid_hello(node_id: str, message: object) -> bool:
    """Whether the message is this node's hello, with valid addresses: every node programs them into its kernel."""
    if not isinstance(message, Hello) or message.node_id != node_id:
        return False
    return all(
        is_ipv4(address) for address in (message.address, message.description.data_path_address or message.address)
    )
