"""A node's view of every member, which updates take precedence, and which it propagates. Pure.

SWIM (Das, Gupta, Motivala: "SWIM: Scalable Weakly-consistent Infection-style Process Group Membership Protocol", DSN
2002), section 4.2: only a member itself raises its incarnation number. A higher number wins, and for equal numbers the
worse standing. Unlike there, a dead member may come back: the managers decide who is a member, not the gossip.

How long a suspected member has to refute, and the factors for that, are from Lifeguard (Dadgar, Phillips, Currey:
"Lifeguard: Local Health Awareness for More Accurate Failure Detection", DSN-W 2018).
"""

import math
from collections.abc import Iterable, Sequence

from msgspec import Struct, field

from orchestrator.network.gossip.message_rules import ReplayGuard, Standing, Update

CONFIRMATIONS = 2
"""With this many accusers besides the first, a suspect has the shortest time."""
SHORTEST_S = 0.5
"""For up to ten nodes. In larger clusters it is multiplied by the decimal logarithm of their size, because news takes
longer."""
LONGEST_FACTOR = 6
RETRANSMITS = 4
"""Multiplied by the decimal logarithm of the cluster's size (memberlist's RetransmitMult)."""


class Suspicion(Struct):
    """How much time a suspected member has. The more members found it silent, the less: one may be slow itself."""

    since: float
    members: int
    """The size of the cluster without dead members."""
    accusers: dict[str, None] = field(default_factory=dict)

    @property
    def wanted(self) -> int:
        """How many more accusers count. The suspect and the first accuser cannot be among them."""
        return min(CONFIRMATIONS, max(0, self.members - 2))

    def confirm(self, accuser: str) -> bool:
        """Note an accuser. Returns whether it is new and counts."""
        if accuser in self.accusers or len(self.accusers) > self.wanted:
            return False
        self.accusers[accuser] = None
        return True

    @property
    def until(self) -> float:
        """When the member will count as dead."""
        shortest = SHORTEST_S * max(1.0, math.log10(self.members))
        longest = LONGEST_FACTOR * shortest
        if not self.wanted:
            return self.since + shortest
        share = math.log(len(self.accusers)) / math.log(self.wanted + 1)
        return self.since + max(shortest, longest - share * (longest - shortest))


class _Piece(Struct):
    update: Update
    sent: int = 0


class BroadcastQueue:
    """News to send with the next messages: at most as many pieces as members times the accusers that count.

    The least often sent comes first. Each piece is sent a multiple of log(members) times. After that, almost certainly
    all members have it (SWIM, section 4.1; memberlist's `queue.go` counts the same way).
    """

    def __init__(self) -> None:
        self._pieces: dict[tuple[str, str], _Piece] = {}
        """By member and, for suspicions, by accuser."""

    def __len__(self) -> int:
        return len(self._pieces)

    def add(self, update: Update) -> None:
        """Send this update. It replaces older ones."""
        self._pieces = {key: piece for key, piece in self._pieces.items() if not _overtakes(update, piece.update)}
        self._pieces[(update.member, update.by)] = _Piece(update)

    def forget(self, member: str) -> None:
        """Drop news of a node that is no longer a member."""
        self._pieces = {key: piece for key, piece in self._pieces.items() if key[0] != member}

    def take(self, limit: int, members: int) -> tuple[Update, ...]:
        """The updates for one message, at most `limit`. `members` is the size of the cluster."""
        enough = RETRANSMITS * math.ceil(math.log10(members + 1))
        chosen = sorted(self._pieces.items(), key=lambda item: item[1].sent)[:limit]
        for key, piece in chosen:
            piece.sent += 1
            if piece.sent >= enough:
                del self._pieces[key]
        return tuple(piece.update for _, piece in chosen)


def _overtakes(new: Update, old: Update) -> bool:
    if new.member != old.member:
        return False
    # Each accuser of the same incarnation is news, because accusers are counted.
    is_another_voice = new.standing is old.standing is Standing.SUSPECT and new.incarnation == old.incarnation
    return not is_another_voice or new.by == old.by


class Member(Struct):
    id: str
    standing: Standing = Standing.ALIVE
    incarnation: int = 0
    is_heard: bool = False
    """Whether it has ever answered this node. Until then its silence does not count: it may not take part yet."""
    in_use: bool = True
    """Whether it knows of any task, by its last message. Until the first one it may."""
    suspicion: Suspicion | None = None
    guard: ReplayGuard = field(default_factory=ReplayGuard)


class Change(Struct, frozen=True):
    member: str
    standing: Standing
    before: Standing


class MemberList:
    """All other members, this node's own incarnation, and the news to pass on."""

    def __init__(self, own_id: str) -> None:
        self.own_id = own_id
        self.incarnation = 0
        self.by_id: dict[str, Member] = {}
        self.broadcasts = BroadcastQueue()
        self.changes: list[Change] = []
        """Changes to report. The caller empties it."""

    @property
    def size(self) -> int:
        """The number of living members, including this node."""
        return 1 + len(self.living())

    def living(self) -> list[Member]:
        """The other members that do not count as dead."""
        return [member for member in self.by_id.values() if member.standing is not Standing.DEAD]

    def suspects(self) -> list[Member]:
        return [member for member in self.by_id.values() if member.standing is Standing.SUSPECT]

    def dead(self) -> list[Member]:
        return [member for member in self.by_id.values() if member.standing is Standing.DEAD]

    @property
    def is_calm(self) -> bool:
        """Whether no living member is suspected or knows of any task."""
        return not any(
            member.standing is Standing.SUSPECT or (member.in_use and member.standing is not Standing.DEAD)
            for member in self.by_id.values()
        )

    def follow(self, member_ids: Sequence[str]) -> None:
        """Use exactly these members. New ones count as alive."""
        for gone in [member_id for member_id in self.by_id if member_id not in member_ids]:
            del self.by_id[gone]
            self.broadcasts.forget(gone)
        for member_id in member_ids:
            if member_id != self.own_id:
                self.by_id.setdefault(member_id, Member(member_id))

    def believe(self, update: Update, time: float) -> bool:
        """Believe an update if it takes precedence over what is known. Returns whether it did.

        For an update about this node itself: returns whether it was an accusation, which is now refuted.
        """
        if update.member == self.own_id:
            return self._refute(update)
        member = self.by_id.get(update.member)
        if member is None or not self._outranks(update, member):
            return False
        if self._is_further_voice(update, member):
            if member.suspicion is None or not member.suspicion.confirm(update.by):
                return False
        else:
            self._set(member, update, time)
        self.broadcasts.add(update)
        return True

    def accuse(self, member: Member, time: float) -> None:
        """This node's own probing found the member silent."""
        if member.is_heard and member.standing is not Standing.DEAD:
            self.believe(Update(member.id, Standing.SUSPECT, member.incarnation, self.own_id), time)

    def expire(self, time: float) -> None:
        """Consider members dead that did not refute in time."""
        for member in self.living():
            if member.suspicion is not None and member.suspicion.until <= time:
                self.believe(Update(member.id, Standing.DEAD, member.incarnation, self.own_id), time)

    def held(self, member_id: str) -> tuple[Update, ...]:
        """The update that a suspected or dead member must get, so that it can refute; empty for others."""
        member = self.by_id.get(member_id)
        if member is None or member.standing is Standing.ALIVE:
            return ()
        return (Update(member.id, member.standing, member.incarnation, self.own_id),)

    def deadlines(self) -> Iterable[float]:
        return (member.suspicion.until for member in self.by_id.values() if member.suspicion is not None)

    def _refute(self, update: Update) -> bool:
        if update.standing is Standing.ALIVE:
            # It is about an earlier run of this node.
            self.incarnation = max(self.incarnation, update.incarnation)
            return False
        if update.incarnation < self.incarnation:
            return False
        self.incarnation = update.incarnation + 1
        self.broadcasts.add(Update(self.own_id, Standing.ALIVE, self.incarnation))
        return True

    def _outranks(self, update: Update, member: Member) -> bool:
        if self._is_further_voice(update, member):
            return True
        return (update.incarnation, update.standing) > (member.incarnation, member.standing)

    def _is_further_voice(self, update: Update, member: Member) -> bool:
        is_suspected = update.standing is member.standing is Standing.SUSPECT
        return is_suspected and update.incarnation == member.incarnation

    def _set(self, member: Member, update: Update, time: float) -> None:
        before = member.standing
        member.standing, member.incarnation, member.suspicion = update.standing, update.incarnation, None
        if update.standing is Standing.SUSPECT:
            member.suspicion = Suspicion(time, self.size, {update.by: None})
        if update.standing is not before:
            self.changes.append(Change(member.id, update.standing, before))
