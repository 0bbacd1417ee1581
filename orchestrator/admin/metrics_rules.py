"""A node's metrics for Prometheus, under the names that Docker Engine uses. Pure.

The metrics for Raft, drains and queued requests exist only in `swarmd`.
"""

from collections import Counter
from collections.abc import Iterable, Iterator, Mapping

from msgspec import Struct
from prometheus_client.core import CounterMetricFamily, Metric
from prometheus_client.core import GaugeMetricFamily as Gauge

from orchestrator.model.consensus import ConsensusStatus
from orchestrator.model.node import NodeState
from orchestrator.model.task import TaskState
from orchestrator.state.cluster_state import ClusterState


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


class Snapshot(Struct, frozen=True):
    """Metrics in the form of a collector, which `prometheus_client.generate_latest` takes."""

    metrics: Iterable[Metric]

    def collect(self) -> Iterable[Metric]:
        return self.metrics


def _by_state(name: str, documentation: str, counts: Mapping[str, int]) -> Metric:
    metric = Gauge(name, documentation, labels=["state"])
    for state, count in counts.items():
        metric.add_metric([state], count)
    return metric


def node_metrics(node_id: str, swarm_id: str, *, is_manager: bool, queued: int) -> Iterator[Metric]:
    """The metrics of every node."""
    if node_id:
        info = Gauge("swarm_node_info", "Information related to the swarm", labels=["node_id", "swarm_id"])
        info.add_metric([node_id, swarm_id], 1)
        yield info
    yield Gauge("swarm_node_manager", "Whether this node is a manager or not", int(is_manager))
    yield Gauge("swarm_ingress_held_requests", "Requests waiting for a task at this node's HTTP ingress", queued)


def manager_metrics(state: ClusterState, drains: DrainTimeouts, *, is_leader: bool) -> Iterator[Metric]:
    """A manager's metrics of the swarm's objects."""
    yield Gauge("swarm_manager_leader", "Indicates if this manager node is a leader", int(is_leader))
    nodes = Counter(node.reported_state for node in state.nodes.values())
    by_state = {str(each): nodes[each] for each in sorted(NodeState)}
    yield _by_state("swarm_manager_nodes", "The number of nodes", by_state)
    tasks = Counter(task.status.state for task in state.tasks.values())
    by_state = {each.name.lower(): tasks[each] for each in TaskState}
    yield _by_state("swarm_manager_tasks_total", "The number of tasks in the cluster object store", by_state)
    for kind in ("services", "networks", "secrets", "configs"):
        help_text = f"The number of {kind} in the cluster object store"
        yield Gauge(f"swarm_manager_{kind}_total", help_text, len(getattr(state, kind)))
    help_text = "Tasks that were stopped with open connections because their drain timed out"
    yield CounterMetricFamily("swarm_manager_drain_timeouts_total", help_text, drains.timeouts)
    help_text = "Connections that were open when a drain timed out"
    yield CounterMetricFamily("swarm_manager_connections_cut_off_total", help_text, drains.connections)


def raft_metrics(status: ConsensusStatus) -> Iterator[Metric]:
    """A manager's Raft metrics."""
    yield Gauge("swarm_raft_leader_known", "Whether this manager knows a leader", int(bool(status.leader)))
    yield Gauge("swarm_raft_term", "The current Raft term; each election increments it", status.term)
    yield Gauge("swarm_raft_committed_index", "Index of the last committed Raft entry", status.commit_index)
    yield Gauge("swarm_raft_applied_index", "Index of the last applied Raft entry", status.applied_index)
    peers = Counter(peer.connected for peer in status.peers)
    by_state = {"connected": peers[True], "disconnected": peers[False]}
    yield _by_state(
        "swarm_raft_peers", "The number of other managers, by their state as seen from this manager", by_state
    )


def queued_requests(statistics: str, server: str) -> int:
    """How many requests wait at the servers of this name, in haproxy's output of `show stat`."""
    header, *rows = (line.split(",") for line in statistics.lstrip("# ").splitlines() if "," in line)
    name, current = header.index("svname"), header.index("scur")
    return sum(int(row[current] or 0) for row in rows if row[name] == server)
