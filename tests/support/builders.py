"""Builders of model objects: a test passes the relevant fields, and the others have defaults."""

from collections.abc import Mapping, Sequence
from itertools import count

from orchestrator.control.plan import ReconcileContext
from orchestrator.control.slots import new_task
from orchestrator.model.cluster import Cluster, ClusterSpec
from orchestrator.model.container import ContainerSpec
from orchestrator.model.node import Availability, Node, NodeDescription, NodeRole, NodeSpec, NodeState
from orchestrator.model.service import (
    EndpointSpec,
    PortConfig,
    Resources,
    RestartPolicy,
    Service,
    ServiceMode,
    ServiceSpec,
    TaskSpec,
    UpdateConfig,
)
from orchestrator.model.session import MemoryUse, NodeObservation
from orchestrator.model.task import Task, TaskState, TaskStatus
from orchestrator.state.actions import (
    Action,
    AddNode,
    AllocateTask,
    AssignTask,
    Batch,
    CreateCluster,
    CreateService,
    CreateTask,
    ReportTaskStatus,
)
from orchestrator.state.apply import apply
from orchestrator.state.cluster_state import ClusterState
from orchestrator.state.levels import MAX_FEATURE_LEVEL


def make_node(
    node_id: str,
    *,
    role: NodeRole = NodeRole.WORKER,
    availability: Availability = Availability.ACTIVE,
    state: NodeState = NodeState.READY,
    labels: Mapping[str, str] | None = None,
    engine_labels: Mapping[str, str] | None = None,
    address: str = "10.9.0.1",
    resources: Resources | None = None,
    plugins: tuple[tuple[str, str], ...] = (),
    gateways: tuple[tuple[str, str], ...] = (),
) -> Node:
    """A node named after its ID; by default a ready worker."""
    return Node(
        id=node_id,
        spec=NodeSpec(role, availability, tuple(sorted((labels or {}).items()))),
        description=NodeDescription(
            hostname=f"host-{node_id}",
            engine_labels=tuple(sorted((engine_labels or {}).items())),
            resources=resources or Resources(4_000_000_000, 8 << 30),
            plugins=plugins,
        ),
        address=address,
        role=role,
        state=state,
        gateways=gateways,
    )


def make_spec(
    name: str = "web",
    *,
    image: str = "web:1",
    replicas: int | None = 1,
    mode: ServiceMode = ServiceMode.REPLICATED,
    labels: Mapping[str, str] | None = None,
    restart: RestartPolicy | None = None,
    update: UpdateConfig | None = None,
    rollback: UpdateConfig | None = None,
    ports: tuple[PortConfig, ...] = (),
    **task: object,
) -> ServiceSpec:
    """A service spec; additional keywords are passed to `TaskSpec`."""
    return ServiceSpec(
        name=name,
        task=TaskSpec(ContainerSpec(image), restart=restart, **task),  # type: ignore[arg-type]
        labels=tuple(sorted((labels or {}).items())),
        mode=mode,
        replicas=replicas if mode is ServiceMode.REPLICATED else None,
        update=update,
        rollback=rollback,
        endpoint=EndpointSpec(ports=ports) if ports else None,
    )


def make_service(spec: ServiceSpec | None = None, service_id: str = "") -> Service:
    """A service that has not been added to a cluster state."""
    spec = spec or make_spec()
    return Service(service_id or f"{spec.name}-id", spec, spec_version=0)


class Scene:
    """A cluster state with a manual clock, which a test changes step by step."""

    def __init__(self, nodes: Sequence[Node] = (), spec: ClusterSpec | None = None, now: float = 1000.0) -> None:
        self.state = ClusterState(MAX_FEATURE_LEVEL)
        self.now = now
        self.observations: dict[str, NodeObservation] = {}
        self.leader_since = now
        self._ids = count(1)
        self.apply(CreateCluster(Cluster("cluster", spec or ClusterSpec())), *map(AddNode, nodes))

    def apply(self, *actions: Action) -> None:
        """Commit a batch now."""
        apply(self.state, Batch(self.now, actions))

    def create(self, spec: ServiceSpec) -> Service:
        """Create a service and return the stored object."""
        service = make_service(spec)
        self.apply(CreateService(service))
        return self.state.service(service.id)

    def report(self, task_id: str, state: TaskState, *, is_running_unhealthy: bool = False) -> None:
        """Report a task state, as the task's node would."""
        self.apply(ReportTaskStatus(task_id, TaskStatus(state, at=self.now, is_running_unhealthy=is_running_unhealthy)))

    def start_task(self, task_id: str, node_id: str) -> None:
        """Bring a new task to RUNNING on the node."""
        self.apply(AllocateTask(task_id, ()), AssignTask(task_id, node_id))
        self.report(task_id, TaskState.RUNNING)

    def record_heartbeats(
        self,
        *node_ids: str,
        revision: int | None = None,
        flows: tuple[tuple[str, int], ...] = (),
        memory: MemoryUse | None = None,
    ) -> None:
        """Record a heartbeat that acknowledges `revision` (default: the latest) from these nodes (default: all)."""
        revision = self.state.network_revision if revision is None else revision
        for node_id in node_ids or tuple(self.state.nodes):
            self.observations[node_id] = NodeObservation(self.now, revision, flows, memory=memory)

    @property
    def context(self) -> ReconcileContext:
        """The current input of the control loops."""
        return ReconcileContext(
            self.state, self.now, lambda: f"id{next(self._ids):03}", dict(self.observations), self.leader_since
        )


def make_running_task(scene: Scene, service_id: str, node_id: str, slot: int | str = 1) -> Task:
    """Create a task of the service and bring it to RUNNING on the node."""
    service = scene.state.service(service_id)
    task = new_task(service, slot, scene.context.new_id)
    scene.apply(CreateTask(task))
    scene.start_task(task.id, node_id)
    return scene.state.task(task.id)
