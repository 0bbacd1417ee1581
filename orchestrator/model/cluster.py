"""The cluster record: its settings and join secrets."""

from msgspec import Struct, field

from orchestrator.model.gossip import GossipKey
from orchestrator.model.labels import Labels
from orchestrator.model.network import DEFAULT_DATA_PATH_PORT
from orchestrator.model.redaction import redacted_repr

DEFAULT_ADDRESS_POOLS = ("10.0.0.0/8",)
DEFAULT_SUBNET_SIZE = 24
"""Prefix length of the subnets that are allocated from the address pools."""
MIN_HEARTBEAT_PERIOD_S = 0.1


class ClusterSpec(Struct, frozen=True):
    """`docker swarm update` settings. Durations are in seconds; defaults are swarm mode's.

    `snapshot_interval` is the only Raft setting with an effect. The others are stored for the tools that set them.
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
    """A change of this counter requests a root CA rotation."""
    signing_certificate: str = ""
    """PEM of the root CA certificate that the user supplied. Its key is stored only in `Cluster`."""

    @property
    def effective_heartbeat_period(self) -> float:
        """Seconds between heartbeats. Docker accepts periods of nanoseconds, so a usable minimum is enforced."""
        return max(self.heartbeat_period, MIN_HEARTBEAT_PERIOD_S)


class RootRotation(Struct, frozen=True):
    """A pending root CA rotation. It completes once every node has a certificate issued by the new root."""

    __repr__ = redacted_repr("ca_key")

    ca_certificate: str
    """PEM."""
    ca_key: str
    """PEM."""
    cross_signed: str
    """PEM of the new root, cross-signed by the old root, so that nodes that trust the old root accept the new one."""
    digest: str
    """The hash that identifies the root in join tokens."""
    issuer_public_key: str
    """The new root's public key, encoded as in `NodeTrust`."""


class Cluster(Struct, frozen=True):
    """The singleton cluster object."""

    __repr__ = redacted_repr("ca_key", "unlock_key")

    id: str
    spec: ClusterSpec = field(default_factory=ClusterSpec)
    ca_certificate: str = ""
    """PEM of the root certificate."""
    ca_key: str = ""
    """PEM of the root CA key, which never leaves the managers."""
    worker_token: str = ""
    manager_token: str = ""
    gossip_keys: tuple[GossipKey, ...] = ()
    """At most two keys; the first is the primary, used for encryption. `control/gossip_keys.py` rotates them."""
    default_address_pools: tuple[str, ...] = ()
    """The pools from which subnets are allocated; empty = `DEFAULT_ADDRESS_POOLS`."""
    subnet_size: int = DEFAULT_SUBNET_SIZE
    data_path_port: int = DEFAULT_DATA_PATH_PORT
    unlock_key: str = ""
    """The key that encrypts the managers' keys at rest; "" while autolock is off."""
    rotation: RootRotation | None = None
    """None unless a root CA rotation is in progress."""
    has_had_ingress: bool = False
    """Whether the ingress network was ever created. It is not recreated, because a user may remove it on purpose."""
    created_at: float = 0.0
    updated_at: float = 0.0
    version: int = 0

    @property
    def issuer_certificate(self) -> str:
        """PEM of the root that issues new certificates: the new root during a rotation."""
        return self.rotation.ca_certificate if self.rotation else self.ca_certificate
