"""The options of a replica, and PySyncObj's configuration for them."""

from collections.abc import Callable
from enum import Enum
from pathlib import Path
from typing import Any

from msgspec import Struct, field
from pysyncobj import SyncObjConf

from orchestrator.raft.background_journal import BackgroundJournal, Job, run_inline
from orchestrator.raft.cluster_clock import ClusterClock
from orchestrator.raft.entry_cipher import EntryCipher, NoCipher
from orchestrator.raft.journal import MemoryJournal
from orchestrator.raft.snapshot_serializer import SnapshotSerializer


class RaftTiming(Struct, frozen=True):
    """All Raft timeouts, in seconds.

    A healthy leader stays leader if: `election_timeout_min` > 3 x `heartbeat_period`; `check_quorum_timeout` >=
    `election_timeout_max`, so that a leader does not step down before its followers time out; `connection_timeout` > 3
    x `keepalive_period` and >= `election_timeout_max`.

    A leader that hangs for `election_timeout_min` minus one heartbeat period is deposed. A follower may hang for
    `connection_timeout`: it reads the messages that are queued before it checks its timers.
    """

    tick_period: float = 0.05
    """The polling period while work is in progress. Messages and proposals are handled immediately, and heartbeats and
    elections have exact timers."""
    heartbeat_period: float = 0.25
    election_timeout_min: float = 0.85
    election_timeout_max: float = 1.6
    """A follower campaigns after a random time between these two without a message from the leader."""
    failover_election_jitter: float = 0.15
    """When the connection to the leader breaks, a follower campaigns after a random fraction of this delay."""
    check_quorum_timeout: float = 1.8
    """A leader steps down when no quorum has responded for this long (CheckQuorum)."""
    connection_timeout: float = 2.0
    """A connection is closed when nothing has arrived for this long. It is also the time limit for opening one."""
    connection_retry: float = 0.1
    keepalive_period: float = 0.45
    """Slightly less than two heartbeat periods, because keepalives are sent together with a heartbeat response."""
    compaction_period: float = 300.0
    compaction_entries: int = 10_000
    """A snapshot replaces the log when it has this many entries, or after `compaction_period`.

    This is Docker's default. The cluster's settings may differ.
    """


BATCH_SIZE_MAX = 4 * 2**20
"""Maximum size of an encoded batch; thousands of tasks fit."""
MESSAGE_SIZE_MAX = 4 * BATCH_SIZE_MAX
_SOCKET_BUFFER_SIZE = 2**18
_QUEUE_SIZE = 1000
_SINGLE_NODE_ELECTION_TIMEOUT = 0.004
_NEVER = 1e9


class StartMode(Enum):
    """How a manager starts, which determines its first election timeout."""

    SINGLE = "single"
    """There is no other manager: this one elects itself immediately."""
    JOINING = "joining"
    """The manager joins a running cluster: it waits indefinitely for the leader, and does not campaign."""
    RESTARTING = "restarting"
    """The manager restarts as a member: it waits one election timeout."""


class ReplicaOptions(Struct, frozen=True):
    node_id: str
    """The "address:port" that identifies this manager."""
    peers: tuple[str, ...]
    start_mode: StartMode
    transport: Callable[..., Any]
    """Called with (replica, own node, other nodes); returns a PySyncObj transport."""
    timing: RaftTiming = field(default_factory=RaftTiming)
    journal: BackgroundJournal = field(default_factory=lambda: BackgroundJournal(MemoryJournal()))
    """The replica owns and closes the journal."""
    snapshot_path: Path | None = None
    """Where snapshots are kept; None keeps them in memory."""
    run_in_background: Callable[[Job], None] = run_inline
    """Runs a job that writes a snapshot, inline or in the background."""
    cipher: EntryCipher | NoCipher = field(default_factory=NoCipher)
    """Encrypts batches and snapshots."""
    clock: ClusterClock = field(default_factory=ClusterClock)
    before_flush: Callable[[Any], None] = lambda replica: None
    """Called with the replica before each journal flush. Writes that it enqueues are durable before any later message
    is sent."""


def configuration(options: ReplicaOptions) -> Any:
    timing = options.timing
    shortest, longest = {
        StartMode.SINGLE: (_SINGLE_NODE_ELECTION_TIMEOUT, _SINGLE_NODE_ELECTION_TIMEOUT * 2),
        StartMode.JOINING: (_NEVER, _NEVER * 2),
        StartMode.RESTARTING: (timing.election_timeout_min, timing.election_timeout_max),
    }[options.start_mode]
    return SyncObjConf(
        autoTick=False,
        bindAddress=options.node_id,
        bindRetryTime=1e-9,
        maxBindRetries=1,
        raftMinTimeout=shortest,
        raftMaxTimeout=longest,
        # PySyncObj validates these ratios to the election timeouts. `_make_transport` sets the real values.
        appendEntriesPeriod=min(timing.heartbeat_period, shortest / 4),
        connectionTimeout=max(timing.connection_timeout, longest),
        # With batching, a proposal would wait for the next heartbeat.
        appendEntriesUseBatch=False,
        leaderFallbackTimeout=timing.check_quorum_timeout,
        connectionRetryTime=timing.connection_retry,
        # PySyncObj splits a longer entry wrongly when its length is just below a multiple of this.
        appendEntriesBatchSizeBytes=MESSAGE_SIZE_MAX,
        sendBufferSize=_SOCKET_BUFFER_SIZE,
        recvBufferSize=_SOCKET_BUFFER_SIZE,
        commandsWaitLeader=False,
        commandsQueueSize=_QUEUE_SIZE,
        dynamicMembershipChange=True,
        useFork=False,
        logCompactionMinEntries=timing.compaction_entries,
        logCompactionMinTime=timing.compaction_period,
        journalFile=options.journal,
        fullDumpFile=None if options.snapshot_path is None else str(options.snapshot_path),
        # Any value but None keeps PySyncObj from adding the replica's attributes to a snapshot.
        serializer=None if options.snapshot_path is None else SnapshotSerializer,
        deserializer=None if options.snapshot_path is None else SnapshotSerializer,
    )
