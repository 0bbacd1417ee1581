"""Decides what the leader sends to its nodes, when, and which reports it accepts.

`dispatcher.py` runs this over WebSockets, and the simulated cluster over a simulated network. Changes to commit are
yielded as batches of actions. The caller commits each batch before requesting the next.

Pure: no clock, no sockets.
"""

from collections.abc import Callable, Iterator, Sequence

from orchestrator.assignments.network_configuration import own_networks
from orchestrator.control.gossip_keys import keyring
from orchestrator.manager.agent_session_rules import AgentSession
from orchestrator.manager.catalog_rules import Catalog
from orchestrator.model.network import NetworkConfiguration, is_ipv4
from orchestrator.model.node import Node, NodeTrust
from orchestrator.model.replacing import replace
from orchestrator.model.session import (
    AgentMessage,
    Assignments,
    Certified,
    Difference,
    Heartbeat,
    Hello,
    Machine,
    NodeObservation,
    StatusReport,
)
from orchestrator.model.task import TaskStatus
from orchestrator.state.actions import Action, DescribeNode, NoteShutdown, ReportTaskStatus
from orchestrator.state.cluster_state import ClusterState
from orchestrator.state.levels import SHUTDOWNS

UNKNOWN = -1
"""A network revision before the first one."""
SHUTTING_DOWN = "the machine is shutting down"

Proposals = Iterator[Sequence[Action]]
"""Batches to commit, one after another. An action that the state refuses is left out, and the others count."""


class Observations:
    """What the leader last heard from each node: kept in memory, and learned anew by each leader."""

    def __init__(self) -> None:
        self.by_node: dict[str, NodeObservation] = {}
        """A node that was not heard since this manager leads is absent."""
        self._levels: dict[str, int] = {}

    def note_level(self, node_id: str, level: int) -> None:
        """Note which changes the node's version understands: see `state/levels.py`."""
        self._levels[node_id] = level

    def level_of(self, node_id: str) -> int | None:
        """What `note_level` noted; None for a node that has no session yet."""
        return self._levels.get(node_id)

    def heard(self, node_id: str, heartbeat: Heartbeat, now: float, period: float = 0.0) -> bool:
        """Note a heartbeat; returns whether it says more than that the node lives.

        The node is to be heard again within `period` seconds. A changed period is news too: a decider that waits for
        the node to fall silent still waits by the old one.
        """
        before = self.by_node.get(node_id)
        self.by_node[node_id] = replace(
            before or NodeObservation(now),
            last_heard=now,
            revision=heartbeat.revision,
            flows=heartbeat.flows,
            period=period,
            memory=heartbeat.memory,
            resolved=heartbeat.resolved,
            machine=None,
            lacks_daemon=False,
        )
        if before is None or before.resolved != heartbeat.resolved:
            return True
        said = (heartbeat.revision, heartbeat.flows, period, heartbeat.memory is None)
        return (before.revision, before.flows, before.period, before.memory is None) != said

    def note_hello(self, node_id: str, hello: Hello) -> None:
        """Note what a node says once a session: the networks that its interfaces are on, and what it counts."""
        self.by_node[node_id] = replace(
            self.by_node[node_id],
            subnets=hello.subnets,
            counts_askers=hello.counts_askers,
            counts_all_askers=hello.counts_all_askers,
        )

    def note_machine(self, node_id: str, asked_at: float, machine: Machine | None) -> bool:
        """Note what the machine of a silent node answers, None if it is not asked; returns whether that is news.

        The node's next heartbeat ends it.
        """
        seen = self.by_node.get(node_id) or NodeObservation(0.0)
        # A daemon that listens again is about to be heard.
        lacks_daemon = machine is Machine.REFUSES or (machine is Machine.CONNECTS and seen.lacks_daemon)
        noted = replace(seen, machine=machine, lacks_daemon=lacks_daemon)
        if seen.last_heard >= asked_at or noted == seen:
            return False
        self.by_node[node_id] = noted
        return True

    def keeps_up(self, node_id: str, unchanged: tuple[int, int]) -> bool:
        """Take every revision in that span for the last one, if the node has said one of them; returns whether it has.

        They are the same to the node, so it is not told of them one by one.
        """
        seen = self.by_node.get(node_id)
        if seen is None or not unchanged[0] <= seen.revision < unchanged[1]:
            return False
        self.by_node[node_id] = replace(seen, revision=unchanged[1])
        return True

    def forget(self) -> None:
        """A new term of office begins: nothing has been heard in it yet."""
        self.by_node.clear()
        self._levels.clear()


class Dispatch:
    """The sessions of one leader. `state` and `now` give what they are at the moment of the call.

    `complete` adds to a node's assignments what the state alone does not give: it takes a manager's keys and addresses.
    """

    def __init__(
        self,
        state: Callable[[], ClusterState],
        now: Callable[[], float],
        observations: Observations,
        *,
        complete: Callable[[str, Assignments], Assignments],
        wake_deciders: Callable[[], None],
    ) -> None:
        self._state = state
        self._now = now
        self._observations = observations
        self._complete = complete
        self._wake_deciders = wake_deciders
        self._catalog = Catalog()
        self._unchanged: dict[str, tuple[int, int]] = {}
        """`AgentSession.unchanged` by node id."""

    @property
    def heartbeat_period(self) -> float:
        """Seconds within which each side of a session is to be heard."""
        return self._state().settings.beat

    def follow(self) -> bool:
        """Take note of the state, for all sessions at once; to be called until it returns true, before they are told.

        It does a part of the work at a time, so that an event loop can do something else in between.
        """
        return self._catalog.follow(self._state())

    def next_assignments(self, session: AgentSession, *, is_period_over: bool) -> Assignments | Difference | None:
        """What to send now: what has changed, or once a period anything at all. None: nothing."""
        difference = session.next(self._catalog, self._state(), self._rest_for, is_period_over=is_period_over)
        self._unchanged[session.node_id] = session.unchanged
        if self._observations.keeps_up(session.node_id, session.unchanged):
            self._wake_deciders()
        if difference is None or session.assembly is None:
            return difference
        return session.assembly.take(difference)

    def greet(self, node_id: str, hello: Hello) -> Proposals:
        """Take the first message of a session, which `begins_session` has let pass."""
        self._observations.note_level(node_id, hello.level)
        yield (DescribeNode(node_id, hello.description, hello.address),)
        yield from self._note_shutdown(node_id, hello.is_shutting_down)
        yield from self._take_statuses(node_id, hello.statuses)
        # Last: a node that was heard may be called ready, and its tasks must be known by then.
        self._hear(node_id, Heartbeat(hello.revision, hello.flows))
        self._observations.note_hello(node_id, hello)

    def receive(self, node_id: str, message: AgentMessage) -> Proposals:
        """Take a later message: a heartbeat, statuses or a new certificate. All others mean nothing here."""
        if isinstance(message, Heartbeat):
            self._hear(node_id, message)
        elif isinstance(message, StatusReport):
            yield from self._take_statuses(node_id, message.statuses)
        elif isinstance(message, Certified):
            yield from self._note_trust(node_id, message.trust)

    def _hear(self, node_id: str, heartbeat: Heartbeat) -> None:
        if heartbeat.revision > self._state().network_revision:
            # It comes from a history that this manager lacks, as after an old copy of its folder was put back by hand.
            heartbeat = replace(heartbeat, revision=UNKNOWN)
        since, until = self._unchanged.get(node_id, (0, 0))
        if since <= heartbeat.revision < until:
            heartbeat = replace(heartbeat, revision=until)
        is_news = self._observations.heard(node_id, heartbeat, self._now(), self.heartbeat_period)
        node = self._state().nodes.get(node_id)
        if is_news or node is None or not node.is_ready:
            self._wake_deciders()

    def _take_statuses(self, node_id: str, statuses: Sequence[tuple[str, TaskStatus]]) -> Proposals:
        tasks = self._state().tasks
        news = [
            ReportTaskStatus(task_id, status)
            for task_id, status in statuses
            if task_id in tasks and tasks[task_id].node_id == node_id and tasks[task_id].status != status
        ]
        if news:
            yield news

    def _note_shutdown(self, node_id: str, is_shutting_down: bool) -> Proposals:
        """The first hello after a boot does not say it any more, so the node then takes tasks again."""
        state = self._state()
        node = state.nodes.get(node_id)
        if state.level >= SHUTDOWNS and node is not None and node.is_shutting_down != is_shutting_down:
            yield (NoteShutdown(node_id, is_shutting_down, SHUTTING_DOWN if is_shutting_down else ""),)

    def _note_trust(self, node_id: str, trust: NodeTrust) -> Proposals:
        node = self._state().nodes.get(node_id)
        if node is not None:
            yield (DescribeNode(node_id, replace(node.description, trust=trust), node.address),)

    def _rest_for(self, node_id: str) -> Assignments:
        """The node's assignments without all that `Difference` has in fields of its own."""
        state = self._state()
        node = state.nodes.get(node_id)
        assignments = Assignments(
            tasks=(),
            network=own_networks(state, node) if node else NetworkConfiguration(),
            heartbeat_period=self.heartbeat_period,
            managers=(),
            certified_role=node.certified_role if node else None,
            role=node.role if node else None,
            keyring=keyring(state),
            may_shut_down=_may_shut_down(state, node) if state.level >= SHUTDOWNS else None,
        )
        return self._complete(node_id, assignments)


def _may_shut_down(state: ClusterState, node: Node | None) -> bool:
    return node is not None and node.is_shutting_down and not node.is_ready and not state.has_tasks_in_hand(node.id)


def merged(messages: Sequence[AgentMessage]) -> tuple[AgentMessage, ...]:
    """The messages in order, but consecutive reports as one: of several statuses of a task the last counts."""
    found: list[AgentMessage] = []
    for message in messages:
        if found and isinstance(message, StatusReport) and isinstance(found[-1], StatusReport):
            found[-1] = StatusReport(tuple(dict((*found[-1].statuses, *message.statuses)).items()))
        else:
            found.append(message)
    return tuple(found)


def begins_session(node_id: str, message: object) -> bool:
    """Whether the message is the node's own hello, with addresses in it: they go into every node's kernel."""
    if not isinstance(message, Hello) or message.node_id != node_id:
        return False
    return all(is_ipv4(address) for address in (message.address, message.description.data_path or message.address))
