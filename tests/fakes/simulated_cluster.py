"""A cluster on a simulated clock: the real state and control loops, and the real dispatcher's and agents' rules.

Containers, kernels, the network between the nodes and elections are simulated.

The messages of a session arrive in order after a delay. A lost message ends the session, as with TCP, and the next
session resends everything. Tests supply the user operations and the faults.
"""

from collections import deque
from collections.abc import Callable, Sequence
from dataclasses import dataclass, field
from itertools import chain
from random import Random

from orchestrator.agent.agent import SHUTDOWN_POLL_INTERVAL_S
from orchestrator.assignments.network_configuration import tasks_for
from orchestrator.control.loop import Reconciler
from orchestrator.control.plan import Plan, ReconcileContext
from orchestrator.manager.access_rules import is_member
from orchestrator.manager.agent_session_rules import AgentSession
from orchestrator.manager.dispatch_rules import DispatcherCore, Observations, Proposals
from orchestrator.manager.host_prober import PROBE_INTERVAL_S, PROBE_WINDOW_S, should_probe
from orchestrator.model.cluster import Cluster
from orchestrator.model.errors import ClusterError
from orchestrator.model.node import Node, NodeDescription, NodeRole, NodeSpec
from orchestrator.model.replacing import replace
from orchestrator.model.service import Resources
from orchestrator.model.session import AgentMessage, Assignments, AssignmentsDelta, Hello, HostProbe
from orchestrator.state.actions import Action, AddNode, Batch, CreateCluster
from orchestrator.state.apply import apply
from orchestrator.state.cluster_state import ClusterState
from orchestrator.state.levels import MAX_FEATURE_LEVEL
from tests.fakes.invariants import Invariants
from tests.fakes.simulated_agent import Conditions, SimulatedAgent
from tests.fakes.simulated_clock import SimulatedClock
from tests.support.whole_configuration import configuration_for

MANAGERS = 3


@dataclass(slots=True, eq=False)
class _Session:
    """Both ends of an agent session, and the link between them."""

    agent: SimulatedAgent
    leader_side: AgentSession
    term: int
    last_arrival_at_leader: float = 0.0
    last_arrival_at_agent: float = 0.0
    received: deque[AgentMessage] = field(default_factory=deque)
    """Messages that the leader has not processed yet."""
    is_committing: bool = False
    push_is_due: bool = False
    pushed_at: float = 0.0


class SimulatedCluster:
    """The nodes, the leader, and the sessions between them."""

    def __init__(self, seed: int, nodes: int = 4) -> None:
        self.random = Random(seed)
        self.clock = SimulatedClock()
        self.state = ClusterState(MAX_FEATURE_LEVEL)
        self.conditions = Conditions()
        self.message_loss = 0.0
        """The probability that a message is lost, which ends its session."""
        self.agents: dict[str, SimulatedAgent] = {}
        self.invariants = Invariants(self.state, self.clock, self.agents)
        self.has_leader = True
        self.leader_since = self.clock.now
        self.plan = Plan()
        """The leader's last plan."""
        self.refused = 0
        """The number of batches rejected as stale."""
        self.after_commit: list[Callable[[Batch], None]] = []
        """Called with each batch that has been applied."""
        self._isolated_until: dict[str, float] = {}
        self._reconcile = Reconciler()
        self._term = 0
        self._ids = 0
        self._observations = Observations()
        self._dispatch = DispatcherCore(
            lambda: self.state,
            lambda: self.clock.now,
            self._observations,
            populate=lambda _, assignments: assignments,
            wake_controllers=self._wake,
        )
        self._sessions: dict[str, _Session] = {}
        self._committed_at = 0.0
        self._is_reconciling = False
        self._bootstrap(nodes)

    # Test interface ----------------------------------------------------------------------------------------

    def new_id(self) -> str:
        """An ID; IDs sort in creation order."""
        self._ids += 1
        return f"id{self._ids:06d}"

    def propose(self, actions: Sequence[Action], done: Callable[[ClusterError | None], None] | None = None) -> None:
        """Commit a batch after a short delay, in call order. The batch is lost if the leader changes first."""
        term = self._term
        at = self.clock.now
        self._committed_at = max(self._committed_at, at + self.random.uniform(0.004, 0.02))

        def commit() -> None:
            if self._term != term or not self.has_leader:
                return
            error = self._apply(Batch(at, tuple(actions)))
            if done is not None:
                done(error)

        self.clock.call_at(self._committed_at, commit)

    def change_leader(self, gap: float) -> None:
        """Lose the leader, its in-memory state and all sessions; a new leader is elected after `gap` seconds."""
        self._term += 1
        self.has_leader = False
        self._is_reconciling = False
        for node_id in list(self._sessions):
            self.break_session(node_id)
        self.clock.call_later(gap, self._elected)

    def kill(self, node_id: str) -> None:
        """Power off a node."""
        self.break_session(node_id, reconnect=False)
        self.agents[node_id].die()
        self._probe_machine(node_id, until=self.clock.now + PROBE_WINDOW_S)

    def shut_down(self, node_id: str, is_off: Callable[[], object]) -> None:
        """Shut a node down gracefully: wait for its tasks to move, power it off, then call `is_off`."""
        agent = self.agents[node_id]
        agent.is_shutting_down = True
        agent.assignments = replace(agent.assignments, may_shut_down=False)
        self.break_session(node_id)

        def power_off_when_drained() -> None:
            if agent.assignments.may_shut_down:
                self.kill(node_id)
                is_off()
            elif agent.is_shutting_down:
                self.clock.call_later(SHUTDOWN_POLL_INTERVAL_S, power_off_when_drained)

        power_off_when_drained()

    def revive(self, node_id: str) -> None:
        """Power a node on."""
        agent = self.agents[node_id]
        if not agent.alive:
            agent.boot()
            self._connect_soon(agent)

    def restart_agent(self, node_id: str, after: float | None = None) -> None:
        """Restart the node's agent, `after` seconds later if given. Containers and load balancers keep running."""
        self.agents[node_id].restart()
        self.break_session(node_id, after=after)
        if after is not None:
            self._probe_machine(node_id, until=self.clock.now + after)

    def isolate(self, node_id: str, seconds: float) -> None:
        """Cut the node off from the leader. Its agent and its containers keep running."""
        self._isolated_until[node_id] = max(self._isolated_until.get(node_id, 0.0), self.clock.now + seconds)
        if node_id in self._sessions:
            self.break_session(node_id)
        self._probe_machine(node_id, until=self.clock.now + seconds)

    def break_session(self, node_id: str, reconnect: bool = True, after: float | None = None) -> None:
        """Close the node's session; the agent reconnects, `after` seconds later if given."""
        self._sessions.pop(node_id, None)
        if reconnect:
            self._connect_soon(self.agents[node_id], after)

    # The leader --------------------------------------------------------------------------------------------

    def _probe_machine(self, node_id: str, until: float) -> None:
        """Simulate the leader's periodic probe of whether an unresponsive node's machine is up."""
        node = self.state.nodes.get(node_id)
        if self.clock.now >= until or node is None:
            return
        responds = self.agents[node_id].alive and not self._is_isolated(node_id)
        probe_result = HostProbe.REFUSED if responds else HostProbe.NO_RESPONSE
        machine = probe_result if should_probe(self._context(), node) else None
        if self._observations.record_host_probe(node_id, self.clock.now, machine):
            self._wake()
        self.clock.call_later(PROBE_INTERVAL_S, lambda: self._probe_machine(node_id, until))

    def _is_isolated(self, node_id: str) -> bool:
        return self.clock.now < self._isolated_until.get(node_id, 0.0)

    def _bootstrap(self, nodes: int) -> None:
        members = [
            Node(
                id=f"node{number}",
                spec=NodeSpec(role=NodeRole.MANAGER if number <= MANAGERS else NodeRole.WORKER),
                description=NodeDescription(f"host{number}", resources=Resources(4_000_000_000, 8 << 30)),
                address=f"10.9.0.{number}",
                role=NodeRole.MANAGER if number <= MANAGERS else NodeRole.WORKER,
            )
            for number in range(1, nodes + 1)
        ]
        apply(self.state, Batch(self.clock.now, (CreateCluster(Cluster("cluster")), *map(AddNode, members))))
        for node in members:
            agent = SimulatedAgent(
                node, self.clock, self.random, self._from_agent, self.invariants.before_stop, self.conditions
            )
            self.agents[node.id] = agent
            self._connect_soon(agent)
        self._wake()

    def _elected(self) -> None:
        self.has_leader = True
        self.leader_since = self.clock.now
        self._observations.clear()
        self._committed_at = self.clock.now
        self._wake()

    def _wake(self) -> None:
        if self._is_reconciling or not self.has_leader:
            return
        self._is_reconciling = True
        term = self._term
        self.clock.call_later(0.004, lambda: self._run_reconciler(term))

    def _wake_for(self, plan: Plan) -> None:
        """Wake for a plan's timer unless a later plan has replaced it, as the leader loop does."""
        if plan is self.plan:
            self._wake()

    def _context(self) -> ReconcileContext:
        return ReconcileContext(self.state, self.clock.now, self.new_id, self._observations.by_node, self.leader_since)

    def _run_reconciler(self, term: int) -> None:
        if self._term != term:
            return
        context = self._context()
        self.plan = self._reconcile(context)
        if self.plan.actions:
            self.invariants.record_decisions(self.plan)
            self.propose(self.plan.actions, lambda error: self._on_plan_applied(term, error))
            return
        self.invariants.check_against_full_reconciliation(context, self.plan)
        self._is_reconciling = False
        if self.plan.wake_at is not None:
            self.clock.call_at(self.plan.wake_at, lambda plan=self.plan: self._wake_for(plan))  # type: ignore[misc]

    def _on_plan_applied(self, term: int, error: ClusterError | None) -> None:
        if self._term == term:
            self._is_reconciling = False
            if error is not None:
                self.refused += 1
            self._wake()

    def _apply(self, batch: Batch) -> ClusterError | None:
        try:
            with self.invariants.watch(batch):
                apply(self.state, batch)
        except ClusterError as error:
            return error
        for listener in self.after_commit:
            listener(batch)
        for session in self._sessions.values():
            self._push_soon(session)
        self._wake()
        return None

    # Sessions ----------------------------------------------------------------------------------------------

    def _connect_soon(self, agent: SimulatedAgent, after: float | None = None) -> None:
        boots = agent.boots
        delay = self.random.uniform(0.05, 2.0) if after is None else after

        def connect() -> None:
            if agent.boots != boots or not agent.alive or agent.node_id in self._sessions:
                return
            if not self.has_leader or self._is_isolated(agent.node_id) or not is_member(self.state, agent.node_id):
                self._connect_soon(agent)
                return
            hello = agent.hello()
            session = self._sessions[agent.node_id] = _Session(agent, AgentSession(agent.node_id), self._term)
            self._send_to_leader(session, hello)
            self._push_soon(session)
            self._send_heartbeats(session)

        self.clock.call_later(delay, connect)

    def _send_heartbeats(self, session: _Session) -> None:
        """Exchange heartbeats once per period."""
        if not self._is_current(session):
            return
        self._send_to_leader(session, session.agent.heartbeat)
        period = self._dispatch.heartbeat_period
        if session.pushed_at <= self.clock.now - period:
            self._push(session, is_heartbeat_due=True)
        self.clock.call_later(period * self.random.uniform(0.9, 1.1), lambda: self._send_heartbeats(session))

    def _from_agent(self, agent: SimulatedAgent, message: AgentMessage) -> None:
        session = self._sessions.get(agent.node_id)
        if session is not None:
            self._send_to_leader(session, message)

    def _send_to_leader(self, session: _Session, message: AgentMessage) -> None:
        session.last_arrival_at_leader = max(
            session.last_arrival_at_leader, self.clock.now + self.random.uniform(0.001, 0.03)
        )
        self.clock.call_at(session.last_arrival_at_leader, lambda: self._receive(session, message))

    def _receive(self, session: _Session, message: AgentMessage) -> None:
        if self._is_delivered(session):
            session.received.append(message)
            self._process_messages(session)

    def _process_messages(self, session: _Session) -> None:
        """Process messages in order, each after the previous message's proposals have been committed."""
        while session.received and not session.is_committing and self._is_current(session):
            message, node_id = session.received.popleft(), session.agent.node_id
            if isinstance(message, Hello):
                self._commit(session, self._dispatch.register(node_id, message))
            else:
                self._commit(session, self._dispatch.receive(node_id, message))

    def _commit(self, session: _Session, proposals: Proposals) -> None:
        actions = next(proposals, None)
        if actions is None:
            session.is_committing = False
            return

        def done(error: ClusterError | None) -> None:
            # Retry the actions one by one, so that a rejected action does not block the others.
            retries = [(action,) for action in actions] if error and len(actions) > 1 else []
            self._commit(session, chain(retries, proposals))
            self._process_messages(session)

        session.is_committing = True
        self.propose(actions, done)

    def _push_soon(self, session: _Session) -> None:
        if not session.push_is_due:
            session.push_is_due = True
            self.clock.call_later(0.001, lambda: self._push(session))

    def _push(self, session: _Session, *, is_heartbeat_due: bool = False) -> None:
        session.push_is_due = False
        if not self._is_current(session):
            return
        while not self._dispatch.sync_catalog():
            pass
        assignments = self._dispatch.next_assignments(session.leader_side, is_heartbeat_due=is_heartbeat_due)
        if assignments is not None:
            session.pushed_at = self.clock.now
            session.last_arrival_at_agent = max(
                session.last_arrival_at_agent, self.clock.now + self.random.uniform(0.001, 0.03)
            )
            node_id = session.agent.node_id
            expected = Assignments(tasks_for(self.state, node_id), configuration_for(self.state, node_id), 0.0, ())
            self.clock.call_at(session.last_arrival_at_agent, lambda: self._deliver(session, assignments, expected))

    def _deliver(self, session: _Session, assignments: Assignments | AssignmentsDelta, expected: Assignments) -> None:
        if not self._is_delivered(session):
            return
        if session.agent.receive(assignments, session.term):
            self.invariants.check_assignments(session.agent, expected)
        else:
            self.break_session(session.agent.node_id)

    def _is_delivered(self, session: _Session) -> bool:
        if not self._is_current(session):
            return False
        if self.random.random() < self.message_loss:
            self.break_session(session.agent.node_id)
            return False
        return True

    def _is_current(self, session: _Session) -> bool:
        return self._sessions.get(session.agent.node_id) is session
