"""The cluster record: its settings and join secrets."""

from msgspec import Struct, field

from orchestrator.model.gossip import GossipKey
from orchestrator.model.hiding import shown_without
from orchestrator.model.labels import Labels
from orchestrator.model.network import DEFAULT_DATA_PATH_PORT

DEFAULT_ADDRESS_POOLS = ("10.0.0.0/8",)
DEFAULT_SUBNET_SIZE = 24
"""Prefix length of the networks cut from the address pools."""
SHORTEST_HEARTBEAT_S = 0.1


class ClusterSpec(Struct, frozen=True):
    """`docker swarm update` settings. Durations in seconds; defaults are swarm mode's.

    Of those for the consensus only `snapshot_interval` has an effect. The others are kept for the tools that set them.
    """

    name: str = "default"
    labels: Labels = ()
    task_history_limit: int = 5
    heartbeat_period: float = 5.0
    node_certificate_expiry: float = 2160 * 3600.0
    snapshot_interval: int = 10000
    keep_old_snapshots: int = 0
    log_entries_for_slow_followers: int = 500
    election_tick: int = 10
    heartbeat_tick: int = 1
    auto_lock_managers: bool = False
    force_rotate: int = 0
    """Whenever this number changes, the user wants a new root certificate."""
    signing_certificate: str = ""
    """PEM of the root the user chose; its key is in `Cluster` alone."""

    @property
    def beat(self) -> float:
        """Seconds between heartbeats. Docker accepts periods of nanoseconds; we raise them to a usable minimum."""
        return max(self.heartbeat_period, SHORTEST_HEARTBEAT_S)


class RootRotation(Struct, frozen=True):
    """The next root. It becomes the cluster's as soon as every node has a certificate that it issued."""

    __repr__ = shown_without("ca_key")

    ca_certificate: str
    """PEM."""
    ca_key: str
    """PEM."""
    cross_signed: str
    """PEM of the new root, signed by the old one. Nodes that trust the old root accept the new one by it."""
    digest: str
    """The hash by which join tokens name the root."""
    issuer_public_key: str
    """As in `NodeTrust`, of the new root."""


class Cluster(Struct, frozen=True):
    """The one cluster record."""

    __repr__ = shown_without("ca_key", "unlock_key")

    id: str
    spec: ClusterSpec = field(default_factory=ClusterSpec)
    ca_certificate: str = ""
    """PEM of the root certificate."""
    ca_key: str = ""
    """PEM of the root key: never leaves the managers."""
    worker_token: str = ""
    manager_token: str = ""
    gossip_keys: tuple[GossipKey, ...] = ()
    """At most two, the one to seal with first; `control/gossip_keys.py` rotates them."""
    default_address_pools: tuple[str, ...] = ()
    """Where networks get their subnets from; empty = `DEFAULT_ADDRESS_POOLS`."""
    subnet_size: int = DEFAULT_SUBNET_SIZE
    data_path_port: int = DEFAULT_DATA_PATH_PORT
    unlock_key: str = ""
    """What managers' keys are sealed under on their disks; "" while they are not."""
    rotation: RootRotation | None = None
    """None while the root is not being replaced."""
    has_had_ingress: bool = False
    """Whether the mesh's network was ever made. It is made once: a user who removes it may want none."""
    created_at: float = 0.0
    updated_at: float = 0.0
    version: int = 0

    @property
    def issuer_certificate(self) -> str:
        """PEM of the root that issues new certificates: the next root, if the root is being replaced."""
        return self.rotation.ca_certificate if self.rotation else self.ca_certificate
