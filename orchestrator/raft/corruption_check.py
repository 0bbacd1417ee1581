"""Detects when this manager's state diverges from the log, and replaces it with the leader's.

That happens if this version does not support an entry, cannot decrypt it, or fails to apply it, and if the state's
digest differs from the others' after the same entry. This manager then stops applying entries and never becomes leader.
Its log is intact, so it keeps storing entries and voting. Only an upgrade helps a manager that is too old. All others
request the leader's snapshot.

Followers send the digest with their responses, and the leader compares it with its own. If a majority differs from the
leader, the leader's state is wrong, and it steps down. Digests are sent only while the state's level is the highest
that this version supports: managers of two versions may hash different fields.
"""

import logging

from orchestrator.raft.entry_cipher import KeyMismatch
from orchestrator.raft.replica_base import Message, ReplicaBase
from orchestrator.raft.stable_node import StableNode
from orchestrator.state.levels import MAX_FEATURE_LEVEL, UnsupportedFeature
from orchestrator.supervision import Backoff

logger = logging.getLogger(__name__)

SNAPSHOT_REQUEST = "state_wanted"
"""Message type: a follower requests a snapshot that covers the log at least up to `index`."""
DIGEST_MISMATCH = "state_differs"
"""Message type: the leader sends a follower the correct `digest` after the entry `index`."""
DIGESTS_MAX = 1000
"""The number of recent entries whose digests are kept."""
BACKOFF_MIN_S, BACKOFF_MAX_S = 1.0, 60.0
"""Bounds of the backoff between snapshot requests."""


class ApplyHalted(Exception):
    """The entry was not applied, and nothing after it may be."""


class CorruptionCheck:
    """Tracks whether one replica's state is intact."""

    def __init__(self, replica: ReplicaBase) -> None:
        self._replica = replica
        self.corruption_reason = ""
        """Why the state cannot be used and what repairs it, in one line; empty if it is intact."""
        self.needs_upgrade = False
        """Whether the leader's snapshot would not help."""
        self.has_key_mismatch = False
        """Whether this manager's key cannot decrypt its own log: the files belong to another swarm."""
        self.corrupt_since_index = 0
        """The log index after which the state may be wrong."""
        self._digests: dict[int, str] = {}
        self._reports: dict[StableNode, tuple[int, str] | None] = {}
        """On the leader: each follower's latest (index, digest); None if it has no comparable digest."""
        self._diverged: dict[StableNode, int] = {}
        """On the leader: the first index at which each follower's digest differed."""
        self._has_digest_mismatch = False
        """On the leader: whether a follower has reported a different digest since the last comparison."""
        self._next_request_at = 0.0
        self._backoff = Backoff(BACKOFF_MIN_S, BACKOFF_MAX_S)
        self._requested_from: StableNode | None = None

    def record_digest(self, index: int) -> None:
        """Record the state's digest after the entry at `index`."""
        if self._replica.state.level == MAX_FEATURE_LEVEL:
            self._digests[index] = self._replica.state.digest
            if len(self._digests) > DIGESTS_MAX:
                del self._digests[next(iter(self._digests))]

    @property
    def latest(self) -> tuple[int, str] | None:
        """The last applied entry and the digest after it, for the leader; None if it cannot be compared."""
        if self.corruption_reason or not self._digests or self._replica.state.level != MAX_FEATURE_LEVEL:
            return None
        return next(reversed(self._digests.items()))

    def on_response(self, node: StableNode, response: Message) -> None:
        """On the leader: record the digest in a follower's response. Older versions send none."""
        report = self._reports[node] = response.get("digest")
        if report is not None and self._digests.get(report[0]) != report[1]:
            self._has_digest_mismatch = True

    def after_tick(self) -> None:
        """On the leader, compare digests. On a follower with a corrupt state, request the leader's snapshot."""
        leader = self._replica.leader_node
        if self._replica.is_leader:
            if self._has_digest_mismatch or self._diverged:
                self._has_digest_mismatch = False
                self._compare()
            return
        self._reports.clear()
        self._diverged.clear()
        if self.corruption_reason and not self.needs_upgrade and leader is not None:
            self._request_snapshot(leader)

    def intercept(self, node: StableNode, message: Message) -> bool:
        """Handle a message before PySyncObj does; returns whether to pass it on to PySyncObj."""
        if message["type"] != DIGEST_MISMATCH:
            return True
        if node == self._replica.leader_node and not self.corruption_reason:
            index, digest = message["index"], message["digest"]
            if self._digests.get(index, digest) != digest:
                self.mark_corrupt(index, f"it differs from the leader's after entry {index}")
        return False

    def mark_unsupported(self, index: int, error: UnsupportedFeature) -> None:
        """Stop applying: this version does not support the entry or snapshot at `index`."""
        self.needs_upgrade = True
        self._halt(
            index, f"this node's version of swarmd is too old for its swarm and does not support {error}: upgrade it"
        )

    def mark_corrupt(self, index: int, reason: object) -> None:
        """Stop applying: the state is wrong after the entry at `index`, or that entry cannot be applied."""
        self.has_key_mismatch = isinstance(reason, KeyMismatch)
        text = f"this manager's copy of the swarm's state is damaged ({reason}): waiting for the leader's snapshot"
        self._halt(index, text)

    def restored(self) -> None:
        """Reset the check after a snapshot has replaced the state."""
        if self.corruption_reason:
            logger.warning("this manager has recovered from the leader's snapshot")
        self.corruption_reason, self.needs_upgrade, self.has_key_mismatch, self.corrupt_since_index = (
            "",
            False,
            False,
            0,
        )
        self._digests.clear()

    def _compare(self) -> None:
        """Notify followers whose digests differ. If a majority differs, the leader's own state is wrong."""
        connected = [node for node in self._replica.otherNodes if self._replica.is_connected(str(node.id))]
        reports = {node: report for node in connected if (report := self._reports.get(node)) is not None}
        for node, (index, digest) in reports.items():
            if self._digests.get(index, digest) == digest:
                self._diverged.pop(node, None)
            else:
                self._diverged.setdefault(node, index)
        diverged = {node: index for node, index in self._diverged.items() if node in reports}
        if not diverged:
            return
        last = max(diverged.values())
        if any(index < last or index not in self._digests for index, _ in reports.values()):
            # Some followers have not yet reported a digest for that index.
            return
        if 2 * len(diverged) > 1 + len(reports):
            self.mark_corrupt(last, f"it differs from the other managers' after entry {last}")
            self._replica.step_down()
            return
        for node in diverged:
            index, _ = reports[node]
            self._replica.send(node, {"type": DIGEST_MISMATCH, "index": index, "digest": self._digests[index]})

    def _halt(self, index: int, reason: str) -> None:
        self.corruption_reason, self.corrupt_since_index = reason, index
        logger.error("%s", reason)

    def _request_snapshot(self, leader: StableNode) -> None:
        overdue = self._replica.now - self._next_request_at
        if overdue >= 0 or leader != self._requested_from:
            if overdue > BACKOFF_MAX_S:
                self._backoff.reset()
            self._requested_from = leader
            self._next_request_at = self._replica.now + self._backoff.next()
            # An older snapshot would leave a gap before the log.
            index = max(self.corrupt_since_index, self._replica.journal[0][1] + 1)
            self._replica.send(leader, {"type": SNAPSHOT_REQUEST, "index": index})
