"""What the leader accepts from its agents and sends to them, tested without sockets."""

from collections.abc import Sequence

from orchestrator.manager.agent_session_rules import AgentSession
from orchestrator.manager.dispatch_rules import DispatcherCore, Observations, Proposals
from orchestrator.model.cluster import Cluster
from orchestrator.model.container import ContainerSpec
from orchestrator.model.errors import ClusterError
from orchestrator.model.node import Availability, Node, NodeDescription, NodeSpec, NodeState
from orchestrator.model.replacing import replace
from orchestrator.model.service import Service, ServiceSpec, TaskSpec
from orchestrator.model.session import Assignments, AssignmentsDelta, Heartbeat, Hello, StatusReport
from orchestrator.model.task import Task, TaskState, TaskStatus
from orchestrator.state import actions as act
from orchestrator.state.apply import apply
from orchestrator.state.cluster_state import ClusterState
from orchestrator.state.levels import LASTING_UPDATES_LEVEL, MAX_FEATURE_LEVEL, SHUTDOWN_LEVEL

S = TaskState
SPEC = TaskSpec(ContainerSpec("web:1"))


class Leader:
    """A dispatch over a state with two tasks on the node n1."""

    def __init__(self) -> None:
        self.state = ClusterState()
        self.observations = Observations()
        self.woken = 0
        self.dispatch = DispatcherCore(
            lambda: self.state,
            lambda: 100.0,
            self.observations,
            populate=lambda _, assignments: assignments,
            wake_controllers=self._wake,
        )
        self.commit([act.CreateCluster(Cluster("c1"))])
        self.commit([act.AddNode(Node("n1", NodeSpec(), NodeDescription("n1"), "10.1.0.5"))])
        self.commit([act.CreateService(Service("s1", ServiceSpec("web", SPEC), 0))])
        version = self.state.service("s1").spec_version
        for number in (1, 2):
            task = Task(f"t{number}", "s1", "web", number, SPEC, version)
            self.commit([act.CreateTask(task), act.AllocateTask(task.id, ()), act.AssignTask(task.id, "n1")])

    def _wake(self) -> None:
        self.woken += 1

    def commit(self, actions: Sequence[act.Action]) -> bool:
        try:
            apply(self.state, act.Batch(100.0, tuple(actions)))
        except ClusterError:
            return False
        return True

    def commit_all(self, proposals: Proposals) -> list[int]:
        """Commit everything; returns the sizes of the batches."""
        sizes = []
        for actions in proposals:
            assert self.commit(actions)
            sizes.append(len(actions))
        return sizes

    def next_message(
        self, session: AgentSession, *, is_heartbeat_due: bool = False
    ) -> Assignments | AssignmentsDelta | None:
        while not self.dispatch.sync_catalog():
            pass
        return self.dispatch.next_assignments(session, is_heartbeat_due=is_heartbeat_due)

    def status(self, task_id: str) -> TaskState:
        return self.state.task(task_id).status.state


LAN = ("192.168.1.0/24",)


def report(**states: TaskState) -> tuple[tuple[str, TaskStatus], ...]:
    return tuple((task_id, TaskStatus(state)) for task_id, state in states.items())


def test_a_hello_counts_as_a_heartbeat_only_after_its_statuses_are_committed() -> None:
    leader = Leader()
    hello = Hello("n1", NodeDescription("n1"), "10.1.0.5", revision=7, statuses=report(t1=S.RUNNING), subnets=LAN)
    proposals = leader.dispatch.register("n1", hello)
    assert leader.commit(next(proposals))
    assert leader.commit(next(proposals))
    assert leader.observations.by_node == {}
    assert leader.commit_all(proposals) == []
    assert leader.observations.by_node["n1"].revision == 7
    assert leader.woken == 1
    leader.commit_all(leader.dispatch.receive("n1", Heartbeat(8)))
    assert leader.observations.by_node["n1"].subnets == LAN


def test_a_revision_from_the_future_is_not_an_acknowledgement() -> None:
    """The manager was restored from an old backup, and the node has seen later revisions since."""
    leader = Leader()
    for revision, counts in ((leader.state.network_revision, True), (leader.state.network_revision + 1, False)):
        leader.commit_all(leader.dispatch.receive("n1", Heartbeat(revision)))
        assert (leader.observations.by_node["n1"].revision >= 0) is counts


def test_only_changed_statuses_of_the_nodes_own_tasks_are_proposed() -> None:
    leader = Leader()
    assert leader.commit_all(leader.dispatch.receive("n2", StatusReport(report(t1=S.FAILED)))) == []
    assert leader.commit_all(leader.dispatch.receive("n1", StatusReport(report(t1=S.RUNNING)))) == [1]
    assert leader.commit_all(leader.dispatch.receive("n1", StatusReport(report(t1=S.RUNNING)))) == []


def test_a_second_hello_is_ignored() -> None:
    leader = Leader()
    assert leader.commit_all(leader.dispatch.receive("n1", Hello("n1", NodeDescription("other"), "10.1.0.9"))) == []


def test_an_unchanged_heartbeat_does_not_wake_the_controllers() -> None:
    leader = Leader()
    leader.commit([act.SetNodeState("n1", leader.state.node("n1").state.READY)])
    for heartbeat in (Heartbeat(1), Heartbeat(1), Heartbeat(2)):
        leader.commit_all(leader.dispatch.receive("n1", heartbeat))
    assert leader.woken == 2


def test_a_host_may_shut_down_once_its_tasks_have_terminated() -> None:
    leader = Leader()
    leader.state.level = MAX_FEATURE_LEVEL
    node = leader.state.node("n1")
    leader.commit([act.SetNodeState("n1", NodeState.READY)])
    leader.commit([act.UpdateNodeSpec("n1", leader.state.node("n1").version, replace(node.spec, labels=(("a", "b"),)))])
    hello = Hello("n1", node.description, node.address)

    def may_shut_down(hello: Hello) -> bool | None:
        leader.commit_all(leader.dispatch.register("n1", hello))
        first = leader.next_message(AgentSession(hello.node_id))
        assert isinstance(first, AssignmentsDelta)
        assert first.other_fields is not None
        return first.other_fields.may_shut_down

    assert may_shut_down(hello) is False
    assert may_shut_down(replace(hello, is_shutting_down=True)) is False
    leaving = leader.state.node("n1")
    assert (leaving.evicts_tasks, leaving.accepts_tasks, leaving.reported_state) == (True, False, NodeState.DOWN)
    assert leaving.spec.availability is Availability.ACTIVE
    leader.commit_all(leader.dispatch.receive("n1", StatusReport(report(t1=S.SHUTDOWN, t2=S.SHUTDOWN))))
    assert may_shut_down(replace(hello, is_shutting_down=True)) is False
    leader.commit([act.SetNodeState("n1", NodeState.DOWN, leaving.message)])
    assert may_shut_down(replace(hello, is_shutting_down=True)) is True
    # The host has rebooted.
    assert may_shut_down(hello) is False
    assert not leader.state.node("n1").evicts_tasks


def test_the_shutdown_flag_is_ignored_below_its_feature_level() -> None:
    leader = Leader()
    leader.state.level = SHUTDOWN_LEVEL - 1
    hello = Hello("n1", NodeDescription("n1"), "10.1.0.5", is_shutting_down=True)
    assert leader.commit_all(leader.dispatch.register("n1", hello)) == [1]
    assert not leader.state.node("n1").is_shutting_down
    first = leader.next_message(AgentSession(hello.node_id))
    assert isinstance(first, AssignmentsDelta)
    assert first.other_fields is not None
    assert first.other_fields.may_shut_down is None


def test_how_a_task_ended_is_not_stored_below_its_feature_level() -> None:
    leader = Leader()
    leader.state.level = LASTING_UPDATES_LEVEL - 1
    ended = TaskStatus(S.FAILED, run_seconds=3.0, is_node_fault=True)

    assert leader.commit_all(leader.dispatch.receive("n1", StatusReport((("t1", ended),)))) == [1]

    assert leader.state.task("t1").status == TaskStatus(S.FAILED)
