"""Every change that can be made to the replicated state, as data.

A change is proposed as a batch of these actions; only a committed batch reaches `state.apply`. An action names objects
by id and carries what the proposer decided. `apply` derives the rest (versions, revisions, endpoint states), the same
on every manager.
"""

from typing import ClassVar

from msgspec import Struct, field

from orchestrator.model.cluster import Cluster, ClusterSpec, RootRotation
from orchestrator.model.files import ConfigObject, Secret
from orchestrator.model.gossip import GossipKey
from orchestrator.model.labels import Labels
from orchestrator.model.network import Network
from orchestrator.model.node import Node, NodeDescription, NodeRole, NodeSpec, NodeState, Reachability
from orchestrator.model.redaction import redacted_repr
from orchestrator.model.service import PortConfig, Service, ServiceSpec, UpdateStatus
from orchestrator.model.task import NetworkAttachment, Task, TaskState, TaskStatus


class Action(Struct, frozen=True):
    """A single state change. `state/apply.py` maps each action to its handler."""


# The cluster -----------------------------------------------------------------------------------------------


class CreateCluster(Action, frozen=True):
    """Initialize the cluster; rejected if it already exists."""

    cluster: Cluster


class UpdateClusterSpec(Action, frozen=True):
    """`docker swarm update`; rejected unless `version` is current."""

    version: int
    spec: ClusterSpec


class RotateJoinTokens(Action, frozen=True):
    """Replace one or both join tokens; None keeps the current token."""

    worker_token: str | None = None
    manager_token: str | None = None


class SetUnlockKey(Action, frozen=True):
    """Set the autolock key that encrypts the managers' keys at rest; "" disables autolock."""

    __repr__ = redacted_repr("unlock_key")

    unlock_key: str


class BeginRootRotation(Action, frozen=True):
    """Start a root CA rotation, which reissues all certificates. It supersedes a rotation in progress."""

    rotation: RootRotation


class AbortRootRotation(Action, frozen=True):
    """Cancel the rotation and keep the current root CA."""


class FinishRootRotation(Action, frozen=True):
    """Switch to the new root CA and its join tokens, once it has issued every node's certificate."""

    ca_certificate: str
    """The new root certificate. The action is rejected if another rotation has started since."""
    worker_token: str
    manager_token: str


class RotateGossipKeys(Action, frozen=True):
    """Replace the gossip encryption keys; rejected unless the current keys equal `expected_keys`."""

    expected_keys: tuple[GossipKey, ...] = field(name="before")
    keys: tuple[GossipKey, ...]


class BumpRevisions(Action, frozen=True):
    """Advance versions and revisions by `by`, starting with this batch. Must be the batch's first action.

    A manager that forces a new cluster may lack the latest changes, whose revisions nodes have already seen. A node's
    acknowledgement of a lost revision must not count for a new revision with the same number.
    """

    wire_name: ClassVar[str] = "LeapRevisions"

    by: int


class RaiseLevel(Action, frozen=True):
    """Raise the feature level once all managers support it (`state/levels.py`). Must be the batch's only action."""

    level: int


# Nodes -----------------------------------------------------------------------------------------------------


class AddNode(Action, frozen=True):
    """A node joined."""

    node: Node


class UpdateNodeSpec(Action, frozen=True):
    """`docker node update`; rejected unless `version` is current."""

    node_id: str
    version: int
    spec: NodeSpec


class SetNodeDescription(Action, frozen=True):
    """Record the description and address that a node registered with."""

    wire_name: ClassVar[str] = "DescribeNode"

    node_id: str
    description: NodeDescription
    address: str


class SetNodeState(Action, frozen=True):
    """Record a node's liveness, as determined by `control/node_liveness.py`."""

    node_id: str
    state: NodeState
    message: str = ""


class SetNodeRole(Action, frozen=True):
    """Record that the node's observed role now matches its desired role."""

    node_id: str
    role: NodeRole


class SetReachability(Action, frozen=True):
    """A manager has become reachable or unreachable."""

    node_id: str
    reachability: Reachability


class SetNodeGateway(Action, frozen=True):
    """Record the address allocated to the node's bridge on a network."""

    node_id: str
    network_id: str
    address: str
    standalone_ip_range: str = field(default="", name="attachment_range")
    """For attachable networks: the subnet from which the node's engine allocates addresses."""


class RemoveNodeGateway(Action, frozen=True):
    """Release the node's addresses on a network that it is no longer attached to."""

    node_id: str
    network_id: str


class BeginLeaving(Action, frozen=True):
    """Start draining a node that is leaving the swarm."""

    node_id: str


class SetNodeShuttingDown(Action, frozen=True):
    """Record that the node's host is shutting down, which drains the node, or that it has booted again."""

    wire_name: ClassVar[str] = "NoteShutdown"

    node_id: str
    is_shutting_down: bool
    message: str = ""


class RemoveNode(Action, frozen=True):
    """`docker node rm`; rejected while the node is up, unless forced."""

    node_id: str
    force: bool = False


# Networks --------------------------------------------------------------------------------------------------


class CreateNetwork(Action, frozen=True):
    """Create a network whose subnet and VNI are already allocated."""

    network: Network


class RemoveNetwork(Action, frozen=True):
    """Remove a network; rejected while a service uses it. Nodes stay attached until its last task has terminated."""

    network_id: str


# Secrets and configs ---------------------------------------------------------------------------------------


class CreateSecret(Action, frozen=True):
    """Create a secret with an encrypted payload; rejected if the name is in use."""

    secret: Secret


class UpdateSecretLabels(Action, frozen=True):
    """Replace a secret's labels, its only mutable field; rejected unless `version` is current."""

    secret_id: str
    version: int
    labels: Labels


class RemoveSecret(Action, frozen=True):
    """Remove a secret; rejected while a service references it."""

    secret_id: str


class CreateConfig(Action, frozen=True):
    """Create a config; rejected if the name is in use."""

    config: ConfigObject


class UpdateConfigLabels(Action, frozen=True):
    """Replace a config's labels, its only mutable field; rejected unless `version` is current."""

    config_id: str
    version: int
    labels: Labels


class RemoveConfig(Action, frozen=True):
    """Remove a config; rejected while a service references it."""

    config_id: str


# Services --------------------------------------------------------------------------------------------------


class CreateService(Action, frozen=True):
    """Create a service; rejected if the name or a published port is in use."""

    service: Service


class UpdateService(Action, frozen=True):
    """Replace a service's spec; rejected unless `version` is current."""

    service_id: str
    version: int
    spec: ServiceSpec
    is_redeploy: bool = field(default=False, name="repeats")
    """Whether the update redeploys the current version. If so, the rollback target does not change."""


class RollbackService(Action, frozen=True):
    """Roll back to the previous spec, for a user (who sets `version`) or the updater (`expected_spec_versions`)."""

    service_id: str
    version: int | None = None
    expected_spec_versions: tuple[int, int] | None = field(default=None, name="between")
    """(current spec version, previous spec version) as the updater read them; the action is rejected on a mismatch."""
    message: str = "rollback in progress"


class SetUpdateStatus(Action, frozen=True):
    """Record the updater's progress; rejected if a user has updated the service since."""

    service_id: str
    spec_version: int
    """The spec version that this progress belongs to."""
    status: UpdateStatus


class AllocateService(Action, frozen=True):
    """Record a service's allocated published ports and virtual IPs."""

    service_id: str
    ports: tuple[PortConfig, ...]
    virtual_ips: tuple[tuple[str, str], ...] = field(default=(), name="virtual_addresses")


class RemoveService(Action, frozen=True):
    """Remove a service; its tasks are withdrawn, drained, stopped and reaped."""

    service_id: str


# Tasks -----------------------------------------------------------------------------------------------------


class CreateTask(Action, frozen=True):
    """Create a task in state NEW."""

    task: Task


class AllocateTask(Action, frozen=True):
    """Record a task's allocated addresses: NEW -> PENDING."""

    task_id: str
    attachments: tuple[NetworkAttachment, ...]


class AssignTask(Action, frozen=True):
    """Record the node that the scheduler chose: PENDING -> ASSIGNED."""

    task_id: str
    node_id: str
    assigned_generic_resources: tuple[tuple[str, str], ...] = field(default=(), name="claims")
    """(kind, name or count) of the node's generic resources that are assigned to the task."""


class SetPendingReason(Action, frozen=True):
    """Record why the allocator found no address, or the scheduler no node, for a task."""

    wire_name: ClassVar[str] = "ExplainPending"

    task_id: str
    error: str


class SetDesiredState(Action, frozen=True):
    """Advance a task's desired state, which is monotonic."""

    task_id: str
    state: TaskState


class ReportTaskStatus(Action, frozen=True):
    """Record a task status that its agent reported."""

    task_id: str
    status: TaskStatus


class MarkTaskLost(Action, frozen=True):
    """Mark a task as terminal when no agent can: it was never assigned, or its node is permanently gone."""

    wire_name: ClassVar[str] = "LoseTask"

    task_id: str
    state: TaskState
    message: str


class ConfirmWithdrawal(Action, frozen=True):
    """Every ready node has acknowledged the revision without this task: withdrawing -> draining."""

    task_id: str


class ReleaseEndpoint(Action, frozen=True):
    """The task has no connections left, or the drain timeout has expired: draining -> released."""

    task_id: str
    dropped_connections: int = field(default=0, name="cut_off")
    """The number of connections that were still open at the timeout."""


class RemoveTask(Action, frozen=True):
    """Remove a terminated task."""

    task_id: str


class Batch(Struct, frozen=True):
    """Actions that are applied atomically, with the proposer's timestamp."""

    at: float
    """Seconds since the epoch, by the proposer's clock."""
    actions: tuple[Action, ...]
