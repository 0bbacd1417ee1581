"""Deltas: the leader computes them, and the agent assembles them."""

import pytest

from orchestrator.assignments.network_configuration import tasks_for
from orchestrator.control.loop import reconcile
from orchestrator.manager.agent_session_rules import AgentSession
from orchestrator.manager.dispatch_rules import DispatcherCore, Observations
from orchestrator.model.assembly import AssignmentAssembler, MissedDelta
from orchestrator.model.network import Network
from orchestrator.model.service import NetworkReference, Placement, PortConfig
from orchestrator.model.session import AssignmentsDelta
from orchestrator.model.task import TaskState
from orchestrator.state.actions import CreateNetwork, RemoveService, SetDesiredState
from tests.support.builders import Scene, make_node, make_spec
from tests.support.whole_configuration import configuration_for

NODES = {"n1": "10.9.0.1", "n2": "10.9.0.2"}


class Cluster:
    """Two nodes, each with one service on its own network ("net-n1", "net-n2"). Both are on the ingress network."""

    def __init__(self) -> None:
        self.scene = Scene([make_node(node_id, address=address) for node_id, address in NODES.items()])
        self.dispatch = DispatcherCore(
            lambda: self.scene.state,
            lambda: self.scene.now,
            Observations(),
            populate=lambda _, assignments: assignments,
            wake_controllers=lambda: None,
        )
        self.sessions = {node_id: AgentSession(node_id) for node_id in NODES}
        self.assemblies = {node_id: AssignmentAssembler(node_id, address) for node_id, address in NODES.items()}
        for number, node_id in enumerate(NODES):
            network = Network(f"net-{node_id}", f"net-{node_id}", f"10.1.{number}.0/24", 5000 + number)
            self.scene.apply(CreateNetwork(network))
            self.run(f"on-{node_id}", node_id, networks=(NetworkReference(network.id),))

    def run(self, name: str, node_id: str, **options: object) -> None:
        """Run a service with two tasks on the node."""
        self.scene.create(make_spec(name, replicas=2, placement=Placement((f"node.id=={node_id}",)), **options))
        while actions := reconcile(self.scene.context).actions:
            self.scene.apply(*actions)
        for task in self.tasks(name):
            self.scene.report(task, TaskState.RUNNING)

    def tasks(self, name: str) -> list[str]:
        return [task.id for task in self.scene.state.tasks_of_service(f"{name}-id")]

    def next_message(self, node_id: str, *, is_heartbeat_due: bool = False) -> AssignmentsDelta | None:
        while not self.dispatch.sync_catalog():
            pass
        sent = self.dispatch.next_assignments(self.sessions[node_id], is_heartbeat_due=is_heartbeat_due)
        assert sent is None or isinstance(sent, AssignmentsDelta)
        return sent

    def sync(self, node_id: str) -> list[str]:
        """Deliver the next delta to the agent; returns the names of the services that the agent then has."""
        sent = self.next_message(node_id)
        assert sent is not None
        assignments = self.assemblies[node_id].apply(sent)
        whole = configuration_for(self.scene.state, node_id)
        assert assignments.tasks == tasks_for(self.scene.state, node_id)
        assert (assignments.network.dns_zones, assignments.network.peers) == (whole.dns_zones, whole.peers)
        assert set(assignments.network.services) <= set(whole.services)
        return [service.service_name for service in assignments.network.services]


def test_a_node_receives_the_services_on_its_networks_and_those_with_published_ports() -> None:
    cluster = Cluster()
    assert (cluster.sync("n1"), cluster.sync("n2")) == (["on-n1"], ["on-n2"])
    cluster.run("open", "n1", ports=(PortConfig(80, 8080),))
    assert (cluster.sync("n1"), cluster.sync("n2")) == (["on-n1", "open"], ["on-n2", "open"])
    cluster.scene.apply(RemoveService("open-id"))
    for task_id in cluster.tasks("open"):
        cluster.scene.report(task_id, TaskState.SHUTDOWN)
    assert cluster.sync("n2") == ["on-n2"]


def test_a_delta_is_computed_once_and_contains_only_the_change() -> None:
    cluster = Cluster()
    cluster.run("open", "n1", ports=(PortConfig(80, 8080),))
    cluster.sync("n1")
    cluster.sync("n2")
    first, second = cluster.tasks("open")
    cluster.scene.apply(SetDesiredState(first, TaskState.SHUTDOWN))
    sent = [cluster.next_message(node_id) for node_id in NODES]
    assert all(delta is not None for delta in sent)
    (change,), (same,) = (delta.services for delta in sent if delta)
    assert change is same
    assert [(place, endpoint.task_id) for place, endpoint in change.endpoints] == [("draining", first)]
    assert second not in str(change)


def test_an_idle_node_gets_empty_heartbeats_and_no_echo_of_its_reports() -> None:
    cluster = Cluster()
    cluster.sync("n1")
    assert cluster.next_message("n1") is None
    beat = cluster.next_message("n1", is_heartbeat_due=True)
    assert beat is not None
    assert (beat.services, beat.tasks, beat.other_fields, beat.nodes) == ((), (), None, None)
    cluster.scene.report(cluster.tasks("on-n1")[0], TaskState.RUNNING)
    assert cluster.next_message("n1") is None


@pytest.mark.parametrize("is_quiet", [True, False], ids=["at the next heartbeat", "at the next change"])
def test_a_lost_delta_is_detected(is_quiet: bool) -> None:
    cluster = Cluster()
    cluster.sync("n1")
    first, second = cluster.tasks("on-n1")
    cluster.scene.apply(SetDesiredState(first, TaskState.SHUTDOWN))
    assert cluster.next_message("n1") is not None
    if not is_quiet:
        cluster.scene.apply(SetDesiredState(second, TaskState.SHUTDOWN))
    following = cluster.next_message("n1", is_heartbeat_due=True)
    assert following is not None
    with pytest.raises(MissedDelta):
        cluster.assemblies["n1"].apply(following)


def test_a_session_that_fell_behind_gets_the_whole_service() -> None:
    cluster = Cluster()
    cluster.sync("n1")
    for task_id in cluster.tasks("on-n1"):
        cluster.scene.apply(SetDesiredState(task_id, TaskState.SHUTDOWN))
        cluster.next_message("n2")
    assert cluster.sync("n1") == ["on-n1"]


def test_nothing_is_sent_while_the_catalog_is_partially_updated(monkeypatch: pytest.MonkeyPatch) -> None:
    """A partial update would carry the previous revision, which the node has already acknowledged."""
    cluster = Cluster()
    cluster.sync("n1")
    for name in ("on-n1", "on-n2"):
        cluster.scene.apply(SetDesiredState(cluster.tasks(name)[0], TaskState.SHUTDOWN))
    monkeypatch.setattr("orchestrator.manager.catalog_rules.CHUNK_SIZE", 1)

    assert not cluster.dispatch.sync_catalog()
    assert cluster.dispatch.next_assignments(cluster.sessions["n1"], is_heartbeat_due=True) is None
    assert cluster.sync("n1") == ["on-n1"]


def test_a_change_is_never_sent_with_an_earlier_revision() -> None:
    """The node has acknowledged the previous revision, and would seem to have applied the change already."""
    cluster = Cluster()
    cluster.sync("n1")
    cluster.run("late", "n1", networks=(NetworkReference("net-n2"),))

    beat = cluster.dispatch.next_assignments(cluster.sessions["n1"], is_heartbeat_due=True)

    assert isinstance(beat, AssignmentsDelta)
    assert (beat.tasks, beat.other_fields, beat.services) == ((), None, ())
    assert cluster.sync("n1") == ["late", "on-n1", "on-n2"]
