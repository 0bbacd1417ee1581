"""A node's metrics in the Prometheus text format, under the names that Docker Engine uses. Pure.

The metrics for Raft, drains and queued requests exist only in `swarmd`.
"""

from collections import Counter
from collections.abc import Iterable, Iterator, Mapping

from msgspec import Struct

from orchestrator.model.consensus import ConsensusStatus
from orchestrator.model.node import NodeState
from orchestrator.model.task import TaskState
from orchestrator.state.cluster_state import ClusterState

CONTENT_TYPE = "text/plain; version=0.0.4; charset=utf-8"
GAUGE, COUNTER = "gauge", "counter"


class DrainTimeouts(Struct):
    """Counts the drains that timed out since `swarmd` started. A task is counted only while it is in the state."""

    timeouts: int = 0
    connections: int = 0
    last_mutation: int = 0
    counted: frozenset[str] = frozenset()

    def update(self, state: ClusterState) -> None:
        """Count the new timeouts among the changes since the last call."""
        changed = state.services_changed_since(self.last_mutation)
        self.last_mutation = state.mutations
        for service_id in changed:
            for task in state.tasks_of_service(service_id):
                if task.dropped_connections and task.id not in self.counted:
                    self.counted |= {task.id}
                    self.timeouts += 1
                    self.connections += task.dropped_connections
        self.counted = frozenset(task_id for task_id in sorted(self.counted) if task_id in state.tasks)


class Metric(Struct, frozen=True):
    """A metric family: its name, help text, and values by label set."""

    name: str
    help: str
    values: Mapping[str, float]
    type: str = GAUGE


def exposition(metrics: Iterable[Metric]) -> str:
    """The response body of `GET /metrics`."""
    return "".join(f"{line}\n" for metric in metrics for line in _lines(metric))


def _lines(metric: Metric) -> Iterator[str]:
    yield f"# HELP {metric.name} {metric.help}"
    yield f"# TYPE {metric.name} {metric.type}"
    for labels, value in metric.values.items():
        yield f"{metric.name}{f'{{{labels}}}' if labels else ''} {value:.17g}"


def node_metrics(node_id: str, swarm_id: str, *, is_manager: bool, queued: int) -> Iterator[Metric]:
    """The metrics of every node."""
    if node_id:
        labels = f'node_id="{node_id}",swarm_id="{swarm_id}"'
        yield Metric("swarm_node_info", "Information related to the swarm", {labels: 1})
    yield Metric("swarm_node_manager", "Whether this node is a manager or not", {"": int(is_manager)})
    yield Metric("swarm_ingress_held_requests", "Requests waiting for a task at this node's HTTP ingress", {"": queued})


def manager_metrics(state: ClusterState, drains: DrainTimeouts, *, is_leader: bool) -> Iterator[Metric]:
    """A manager's metrics of the swarm's objects."""
    yield Metric("swarm_manager_leader", "Indicates if this manager node is a leader", {"": int(is_leader)})
    nodes = Counter(node.reported_state for node in state.nodes.values())
    by_state = {f'state="{each}"': nodes[each] for each in sorted(NodeState)}
    yield Metric("swarm_manager_nodes", "The number of nodes", by_state)
    tasks = Counter(task.status.state for task in state.tasks.values())
    by_state = {f'state="{each.name.lower()}"': tasks[each] for each in TaskState}
    yield Metric("swarm_manager_tasks_total", "The number of tasks in the cluster object store", by_state)
    for kind in ("services", "networks", "secrets", "configs"):
        help_text = f"The number of {kind} in the cluster object store"
        yield Metric(f"swarm_manager_{kind}_total", help_text, {"": len(getattr(state, kind))})
    help_text = "Tasks that were stopped with open connections because their drain timed out"
    yield Metric("swarm_manager_drain_timeouts_total", help_text, {"": drains.timeouts}, COUNTER)
    help_text = "Connections that were open when a drain timed out"
    yield Metric("swarm_manager_connections_cut_off_total", help_text, {"": drains.connections}, COUNTER)


def raft_metrics(status: ConsensusStatus) -> Iterator[Metric]:
    """A manager's Raft metrics."""
    yield Metric("swarm_raft_leader_known", "Whether this manager knows a leader", {"": int(bool(status.leader))})
    yield Metric("swarm_raft_term", "The current Raft term; each election increments it", {"": status.term})
    yield Metric("swarm_raft_committed_index", "Index of the last committed Raft entry", {"": status.commit_index})
    yield Metric(
        "swarm_raft_applied_index",
        "Index of the last Raft entry that this manager has applied",
        {"": status.applied_index},
    )
    peers = Counter(peer.connected for peer in status.peers)
    by_state = {'state="connected"': peers[True], 'state="disconnected"': peers[False]}
    yield Metric("swarm_raft_peers", "The number of other managers, by their state as seen from this manager", by_state)


def queued_requests(statistics: str, server: str) -> int:
    """How many requests wait at the servers of this name, in haproxy's output of `show stat`."""
    header, *rows = (line.split(",") for line in statistics.lstrip("# ").splitlines() if "," in line)
    name, current = header.index("svname"), header.index("scur")
    return sum(int(row[current] or 0) for row in rows if row[name] == server)
