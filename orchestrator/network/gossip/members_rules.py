"""A node's view of every member, which updates take precedence, and which it propagates. Pure.

SWIM (Das, Gupta, Motivala: "SWIM: Scalable Weakly-consistent Infection-style Process Group Membership Protocol", DSN
2002), section 4.2: only a member itself raises its incarnation number. A higher number wins, and for equal numbers the
worse state. Unlike there, a dead member may come back: the managers decide who is a member, not the gossip.

How long a suspected member has to refute, and the factors for that, are from Lifeguard (Dadgar, Phillips, Currey:
"Lifeguard: Local Health Awareness for More Accurate Failure Detection", DSN-W 2018).
"""

import math
from collections.abc import Iterable, Sequence

from msgspec import Struct, field

from orchestrator.network.gossip.message_rules import MemberState, ReplayWindow, Update

CONFIRMATIONS = 2
"""With this many independent confirmations, a suspicion reaches its minimum timeout."""
MIN_SUSPICION_TIMEOUT_S = 0.5
"""The minimum suspicion timeout for up to ten nodes. In larger clusters it is multiplied by log10 of their size,
because dissemination takes longer."""
MAX_SUSPICION_MULTIPLIER = 6
RETRANSMIT_MULTIPLIER = 4
"""Multiplied by the decimal logarithm of the cluster's size (memberlist's RetransmitMult)."""


class Suspicion(Struct):
    """A suspicion's timeout, which shrinks with each confirmation: a single suspecting member may be slow itself."""

    since: float
    cluster_size: int
    """The size of the cluster without dead members."""
    suspecters: dict[str, None] = field(default_factory=dict)

    @property
    def expected_confirmations(self) -> int:
        """The number of confirmations that count. Neither the suspect nor the first suspecting member can confirm."""
        return min(CONFIRMATIONS, max(0, self.cluster_size - 2))

    def confirm(self, suspecter: str) -> bool:
        """Record a suspecting member, and return whether it is new and counts."""
        if suspecter in self.suspecters or len(self.suspecters) > self.expected_confirmations:
            return False
        self.suspecters[suspecter] = None
        return True

    @property
    def deadline(self) -> float:
        """When the member will be declared dead."""
        minimum = MIN_SUSPICION_TIMEOUT_S * max(1.0, math.log10(self.cluster_size))
        maximum = MAX_SUSPICION_MULTIPLIER * minimum
        if not self.expected_confirmations:
            return self.since + minimum
        fraction = math.log(len(self.suspecters)) / math.log(self.expected_confirmations + 1)
        return self.since + max(minimum, maximum - fraction * (maximum - minimum))


class _Broadcast(Struct):
    update: Update
    transmits: int = 0


class BroadcastQueue:
    """Updates to piggyback on the next messages: at most one per member and counted confirmation.

    The least transmitted update comes first. Each update is sent a multiple of log(members) times. After that, almost
    certainly all members have it (SWIM, section 4.1; memberlist's `queue.go` counts the same way).
    """

    def __init__(self) -> None:
        self._broadcasts: dict[tuple[str, str], _Broadcast] = {}
        """Broadcasts by member and, for suspicions, by suspecting member."""

    def __len__(self) -> int:
        return len(self._broadcasts)

    def add(self, update: Update) -> None:
        """Queue the update, replacing those that it invalidates."""
        self._broadcasts = {
            key: broadcast for key, broadcast in self._broadcasts.items() if not _invalidates(update, broadcast.update)
        }
        self._broadcasts[(update.member, update.suspected_by)] = _Broadcast(update)

    def forget(self, member: str) -> None:
        """Drop the updates about a node that is no longer a member."""
        self._broadcasts = {key: broadcast for key, broadcast in self._broadcasts.items() if key[0] != member}

    def take(self, limit: int, cluster_size: int) -> tuple[Update, ...]:
        """The updates for one message, at most `limit`. `members` is the size of the cluster."""
        transmit_limit = RETRANSMIT_MULTIPLIER * math.ceil(math.log10(cluster_size + 1))
        chosen = sorted(self._broadcasts.items(), key=lambda item: item[1].transmits)[:limit]
        for key, broadcast in chosen:
            broadcast.transmits += 1
            if broadcast.transmits >= transmit_limit:
                del self._broadcasts[key]
        return tuple(broadcast.update for _, broadcast in chosen)


def _invalidates(new: Update, old: Update) -> bool:
    if new.member != old.member:
        return False
    # Suspicions of the same incarnation from different members are all kept, because confirmations are counted.
    is_confirmation = new.state is old.state is MemberState.SUSPECT and new.incarnation == old.incarnation
    return not is_confirmation or new.suspected_by == old.suspected_by


class Member(Struct):
    id: str
    state: MemberState = MemberState.ALIVE
    incarnation: int = 0
    has_responded: bool = False
    """Whether the member has ever responded to this node. Until then it is not suspected: it may not be running yet."""
    has_workload: bool = True
    """Whether the member's last message said that it runs or routes to any task; assumed before the first message."""
    suspicion: Suspicion | None = None
    replay_window: ReplayWindow = field(default_factory=ReplayWindow)


class Change(Struct, frozen=True):
    member: str
    state: MemberState
    before: MemberState


class MemberList:
    """All other members, this node's own incarnation, and the updates to disseminate."""

    def __init__(self, own_id: str) -> None:
        self.own_id = own_id
        self.incarnation = 0
        self.by_id: dict[str, Member] = {}
        self.broadcasts = BroadcastQueue()
        self.changes: list[Change] = []
        """Changes to report. The caller empties the list."""

    @property
    def size(self) -> int:
        """The number of live members, including this node."""
        return 1 + len(self.live())

    def live(self) -> list[Member]:
        """The other members that are not considered dead."""
        return [member for member in self.by_id.values() if member.state is not MemberState.DEAD]

    def suspects(self) -> list[Member]:
        return [member for member in self.by_id.values() if member.state is MemberState.SUSPECT]

    def dead(self) -> list[Member]:
        return [member for member in self.by_id.values() if member.state is MemberState.DEAD]

    @property
    def is_idle(self) -> bool:
        """Whether no live member is suspected, runs a task or routes to one."""
        return not any(
            member.state is MemberState.SUSPECT or (member.has_workload and member.state is not MemberState.DEAD)
            for member in self.by_id.values()
        )

    def set_members(self, member_ids: Sequence[str]) -> None:
        """Replace the set of members. New members start as alive."""
        for removed in [member_id for member_id in self.by_id if member_id not in member_ids]:
            del self.by_id[removed]
            self.broadcasts.forget(removed)
        for member_id in member_ids:
            if member_id != self.own_id:
                self.by_id.setdefault(member_id, Member(member_id))

    def merge(self, update: Update, time: float) -> bool:
        """Apply an update if it takes precedence over the known state, and return whether it did.

        For an update about this node itself, return whether it had to be refuted.
        """
        if update.member == self.own_id:
            return self._refute(update)
        member = self.by_id.get(update.member)
        if member is None:
            return False
        if self._is_confirmation(update, member):
            if member.suspicion is None or not member.suspicion.confirm(update.suspected_by):
                return False
        elif (update.incarnation, update.state) > (member.incarnation, member.state):
            self._set(member, update, time)
        else:
            return False
        self.broadcasts.add(update)
        return True

    def suspect(self, member: Member, time: float) -> None:
        """Suspect a member after this node's own probe of it failed."""
        if member.has_responded and member.state is not MemberState.DEAD:
            self.merge(Update(member.id, MemberState.SUSPECT, member.incarnation, self.own_id), time)

    def expire(self, time: float) -> None:
        """Declare dead the members that did not refute in time."""
        for member in self.live():
            if member.suspicion is not None and member.suspicion.deadline <= time:
                self.merge(Update(member.id, MemberState.DEAD, member.incarnation, self.own_id), time)

    def buddy_updates(self, member_id: str) -> tuple[Update, ...]:
        """The update that a suspected or dead member must receive so that it can refute; empty for other members."""
        member = self.by_id.get(member_id)
        if member is None or member.state is MemberState.ALIVE:
            return ()
        return (Update(member.id, member.state, member.incarnation, self.own_id),)

    def deadlines(self) -> Iterable[float]:
        return (member.suspicion.deadline for member in self.by_id.values() if member.suspicion is not None)

    def _refute(self, update: Update) -> bool:
        if update.state is MemberState.ALIVE:
            # The update is about an earlier run of this node.
            self.incarnation = max(self.incarnation, update.incarnation)
            return False
        if update.incarnation < self.incarnation:
            return False
        self.incarnation = update.incarnation + 1
        self.broadcasts.add(Update(self.own_id, MemberState.ALIVE, self.incarnation))
        return True

    def _is_confirmation(self, update: Update, member: Member) -> bool:
        is_suspected = update.state is member.state is MemberState.SUSPECT
        return is_suspected and update.incarnation == member.incarnation

    def _set(self, member: Member, update: Update, time: float) -> None:
        before = member.state
        member.state, member.incarnation, member.suspicion = update.state, update.incarnation, None
        if update.state is MemberState.SUSPECT:
            member.suspicion = Suspicion(time, self.size, {update.suspected_by: None})
        if update.state is not before:
            self.changes.append(Change(member.id, update.state, before))
