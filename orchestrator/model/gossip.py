"""The inputs of gossip: the members, and the keys that encrypt their datagrams."""

from msgspec import Struct, field

from orchestrator.model.network import Peer

GOSSIP_PORT = 7946
"""The UDP port for gossip on every node, as in Docker."""


class GossipKey(Struct, frozen=True):
    """A gossip encryption key, as managers store it."""

    secret: str
    """At least 256 random bits as text, from which the encryption key is derived."""
    created_at: float = field(name="made_at")
    """Creation time, in seconds since the epoch."""


class Keyring(Struct, frozen=True):
    """A node's gossip keys, held only in memory."""

    cluster_id: str = ""
    secrets: tuple[str, ...] = ()
    """The first key encrypts datagrams; any key decrypts them. Empty = probing is disabled."""


class GossipConfiguration(Struct, frozen=True):
    """The complete configuration that a node needs to probe its peers, never a delta."""

    node_id: str
    address: str
    """The IPv4 address on which this node listens and from which it sends."""
    keyring: Keyring
    members: tuple[Peer, ...]
    """All other nodes of the cluster."""
    has_workload: bool = True
    """Whether this node runs a task or routes traffic to one. Fast failure detection matters only in that case."""
