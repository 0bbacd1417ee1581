"""Detects when this manager's state diverges from the log, and replaces it with the leader's.

That happens if this version does not understand an entry, cannot decrypt it, or fails while it applies it, and if the
state's digest differs from the others' after the same entry. Then this manager applies nothing more and never leads.
Its log is intact, so it keeps storing entries and voting. Only an upgrade helps a manager that is too old. All others
request the leader's snapshot.

Followers send the digest with their responses, and the leader compares. If most others differ from it, it is the
leader's state that is wrong, and it steps down. Digests are sent only while the state's level is the version's own:
managers of two versions may hash different fields.
"""

import logging

from orchestrator.duties import Backoff
from orchestrator.raft.entry_cipher import OtherKey
from orchestrator.raft.named_sync_obj import Message, NamedSyncObj
from orchestrator.raft.stable_node import StableNode
from orchestrator.state.levels import LEVEL, NotUnderstood

logger = logging.getLogger(__name__)

STATE_WANTED = "state_wanted"
"""The type of the message by which a manager asks for a snapshot that covers the log up to `index`, or further."""
STATE_DIFFERS = "state_differs"
"""The type of the message by which the leader tells a follower the right `digest` after the entry `index`."""
DIGESTS_MAX = 1000
"""Entries whose digests are remembered."""
FIRST_PAUSE_S, LONGEST_PAUSE_S = 1.0, 60.0
"""Between two requests for a snapshot."""


class Halted(Exception):
    """The entry was not applied, and nothing after it may be."""


class CorruptionCheck:
    """Whether one replica's state can be used."""

    def __init__(self, replica: NamedSyncObj) -> None:
        self._replica = replica
        self.damage = ""
        """Why it cannot be used, and what would be right, in one line; empty while all is well."""
        self.needs_upgrade = False
        """Whether the leader's snapshot would not help."""
        self.has_other_key = False
        """Whether this manager's key does not open its own log: the files are those of another swarm."""
        self.wrong_since = 0
        """The log entry after which the state may be wrong."""
        self._digests: dict[int, str] = {}
        self._reports: dict[StableNode, tuple[int, str] | None] = {}
        """As leader: what each follower has said last of its digest; None if it cannot compare it."""
        self._differing: dict[StableNode, int] = {}
        """As leader: the first entry after which a follower differed."""
        self._may_differ = False
        """As leader: whether a follower has said another digest than this manager's since the last comparison."""
        self._ask_at = 0.0
        self._pauses = Backoff(FIRST_PAUSE_S, LONGEST_PAUSE_S)
        self._asked: StableNode | None = None

    def applied(self, index: int) -> None:
        """Note the state's digest after the log entry of this index."""
        if self._replica.state.level == LEVEL:
            self._digests[index] = self._replica.state.digest
            if len(self._digests) > DIGESTS_MAX:
                del self._digests[next(iter(self._digests))]

    @property
    def latest(self) -> tuple[int, str] | None:
        """The last applied entry and the digest after it, for the leader; None if it cannot be compared."""
        if self.damage or not self._digests or self._replica.state.level != LEVEL:
            return None
        return next(reversed(self._digests.items()))

    def hear(self, node: StableNode, answer: Message) -> None:
        """As leader: note the digest in a follower's answer. Not every version sends one."""
        report = self._reports[node] = answer.get("digest")
        if report is not None and self._digests.get(report[0]) != report[1]:
            self._may_differ = True

    def after_tick(self) -> None:
        """As leader: compare the managers' states. As a follower with a damaged one: ask for the leader's snapshot."""
        leader = self._replica.leader_node
        if self._replica.leads:
            if self._may_differ or self._differing:
                self._may_differ = False
                self._compare()
            return
        self._reports.clear()
        self._differing.clear()
        if self.damage and not self.needs_upgrade and leader is not None:
            self._ask(leader)

    def admit(self, node: StableNode, message: Message) -> bool:
        """Look at a message before PySyncObj does; returns whether PySyncObj may see it."""
        if message["type"] != STATE_DIFFERS:
            return True
        if node == self._replica.leader_node and not self.damage:
            index, digest = message["index"], message["digest"]
            if self._digests.get(index, digest) != digest:
                self.fail(index, f"it differs from the leader's after entry {index}")
        return False

    def lack(self, index: int, what: NotUnderstood) -> None:
        """This version does not understand the entry, or a snapshot."""
        self.needs_upgrade = True
        self._stop(
            index, f"this node's version of swarmd is too old for its swarm and does not support {what}: upgrade it"
        )

    def fail(self, index: int, why: object) -> None:
        """The state is wrong after the entry, or the entry cannot be applied."""
        self.has_other_key = isinstance(why, OtherKey)
        text = f"this manager's copy of the swarm's state is damaged ({why}): waiting for the leader's snapshot"
        self._stop(index, text)

    def restored(self) -> None:
        """The state was replaced by that of a snapshot."""
        if self.damage:
            logger.warning("this manager has recovered from the leader's snapshot")
        self.damage, self.needs_upgrade, self.has_other_key, self.wrong_since = "", False, False, 0
        self._digests.clear()

    def _compare(self) -> None:
        """Tell followers that their states differ. If those of most others do, it is this one that is wrong."""
        present = [node for node in self._replica.otherNodes if self._replica.is_connected(str(node.id))]
        reports = {node: report for node in present if (report := self._reports.get(node)) is not None}
        for node, (index, digest) in reports.items():
            if self._digests.get(index, digest) == digest:
                self._differing.pop(node, None)
            else:
                self._differing.setdefault(node, index)
        differing = {node: index for node, index in self._differing.items() if node in reports}
        if not differing:
            return
        last = max(differing.values())
        if any(index < last or index not in self._digests for index, _ in reports.values()):
            # Some have yet to say how they stand after it.
            return
        if 2 * len(differing) > 1 + len(reports):
            self.fail(last, f"it differs from the other managers' after entry {last}")
            self._replica.resign()
            return
        for node in differing:
            index, _ = reports[node]
            self._replica.tell(node, {"type": STATE_DIFFERS, "index": index, "digest": self._digests[index]})

    def _stop(self, index: int, damage: str) -> None:
        self.damage, self.wrong_since = damage, index
        logger.error("%s", damage)

    def _ask(self, leader: StableNode) -> None:
        late = self._replica.now - self._ask_at
        if late >= 0 or leader != self._asked:
            if late > LONGEST_PAUSE_S:
                self._pauses.reset()
            self._asked = leader
            self._ask_at = self._replica.now + self._pauses.next()
            # An earlier one would not fit the log.
            index = max(self.wrong_since, self._replica.journal[0][1] + 1)
            self._replica.tell(leader, {"type": STATE_WANTED, "index": index})
