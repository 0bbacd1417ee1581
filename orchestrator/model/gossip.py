"""The inputs of gossip: the members, and the keys that encrypt their datagrams."""

from msgspec import Struct

from orchestrator.model.network import Peer

GOSSIP_PORT = 7946
"""UDP port of every node. Docker's own number."""


class GossipKey(Struct, frozen=True):
    """One key of the cluster, as managers keep it."""

    secret: str
    """At least 256 random bits as text. The actual key is derived from it."""
    made_at: float
    """Seconds since the epoch."""


class Keyring(Struct, frozen=True):
    """The keys as nodes hold them: in memory only."""

    cluster_id: str = ""
    secrets: tuple[str, ...] = ()
    """Datagrams are sealed with the first and opened with any. Empty = no node probes."""


class GossipConfiguration(Struct, frozen=True):
    """All that one node needs to probe the others, never a difference."""

    node_id: str
    address: str
    """IPv4 address where this node listens and from which it sends."""
    keyring: Keyring
    members: tuple[Peer, ...]
    """All other nodes of the cluster."""
    in_use: bool = True
    """Whether this node has a task, or sends to one: only then does it matter how soon a death is known."""
