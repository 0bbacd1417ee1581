"""A manager's Raft status, for troubleshooting."""

from msgspec import Struct, field


class PeerStatus(Struct, frozen=True):
    """This manager's view of a Raft peer."""

    address: str
    """The peer's Raft address, as "address:port"."""
    connected: bool
    recently_active: bool = field(name="answered")
    """Leader only: whether the peer has responded recently enough to count towards the quorum."""
    next_index: int
    """Leader only: the index of the next entry to send to the peer."""
    match_index: int
    """Leader only: the index of the last entry known to be replicated on the peer."""


class ConsensusStatus(Struct, frozen=True):
    """The Raft status of the local manager."""

    address: str
    is_leader: bool = field(name="leads")
    leader: str
    """The leader's "address:port"; empty if no leader is known."""
    term: int
    commit_index: int
    applied_index: int
    first_index: int
    """The index of the first log entry. Earlier entries are compacted into the snapshot."""
    last_index: int
    state_index: int
    """The number of batches that were applied successfully."""
    state_digest: str
    """A hash of the applied batches. Managers with the same `state_index` and different digests have diverged."""
    state_level: int
    """The feature level that all managers support (`state/levels.py`)."""
    state_corruption: str = field(name="state_damage")
    """Why the state is unusable; empty if it is intact."""
    is_ready: bool
    """Whether this manager has caught up with a leader at least once since it started."""
    election_timeout_remaining: float = field(name="election_in")
    """Seconds until the election timeout expires."""
    peers: tuple[PeerStatus, ...]
