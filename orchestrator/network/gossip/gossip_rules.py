"""Failure detection among all nodes. Takes messages and the time, returns messages and member state changes.

This module implements SWIM (for the papers see `members_rules`). Each node pings the others round-robin. If one does
not respond, the node requests indirect pings from others. If those also fail, the member is suspected, and considered
dead unless it refutes in time. Updates are piggybacked on probes and, while any are pending, also gossiped to some
other members.

A slow node must not falsely suspect the others. So, as in Lifeguard:

* the protocol clock stops while this node is stalled, so a late response does not count as missing;
* a node that may be slow itself extends its timeouts (`health_score`, the local health multiplier): a node that runs
  late, misses nacks from relays, or is suspected;
* a suspicion begins with a long timeout, which shrinks as other members confirm it with their own probes. Lifeguard's
  buddy system is `MemberList.buddy_updates`: every message to a member that is suspected or considered dead includes
  that state, so it can refute immediately.

In a cluster without any task, detection is not urgent, so nodes ping rarely. They ping quickly as soon as one of them
runs or routes to a task, which it reports in its messages, and whenever a member is suspected.

A message from a member does not prove that it is healthy: it may send and not receive. Only a refutation does.

Pure: no clock, no randomness, no sockets.
"""

import math
from collections.abc import Callable, Iterator, Sequence

from msgspec import Struct, field

from orchestrator.network.gossip.members_rules import Change, Member, MemberList
from orchestrator.network.gossip.message_rules import MAX_UPDATES, Freshness, Kind, MemberState, Message, Update

PROBE_INTERVAL_S = 0.2
"""SWIM's protocol period: the interval between a node's regular probes, each of another member."""
IDLE_PROBE_INTERVAL_S = 1.0
"""The protocol period in a cluster without any task."""
FULL_PROBE_TIMEOUT_S = 0.25
"""Timeout of a whole probe, including the indirect pings."""
PROBE_TIMEOUT_S = 0.1
"""Timeout of the direct ping."""
INDIRECT_PROBES = 3
RELAY_TIMEOUT_S = 0.12
"""Timeout of a relay's ping. The relay must still respond within the prober's timeout."""
GOSSIP_INTERVAL_S = 0.05
GOSSIP_FANOUT = 3
DEAD_PING_INTERVAL_S = 1.0
"""Interval between pings of dead members, so that both sides of a healed partition find each other."""
HANDSHAKE_INTERVAL_S = 0.25
"""Interval between pings of a member whose session is not verified yet."""
STALL_THRESHOLD_S = 0.05
"""A node whose timer fires this late considers itself slow."""
MAX_HEALTH_SCORE = 7
SUSPECT_PROBERS = 6
"""The expected number of members of a large cluster that probe a suspect themselves."""
MAX_RELAYS = 128

_NEVER = math.inf
_EPSILON_S = 1e-6
"""Tolerance for rounding errors in deadlines, in seconds."""


class Outcome(Struct, frozen=True):
    outgoing: tuple[tuple[str, Message], ...] = ()
    """(member, message), in order."""
    changes: tuple[Change, ...] = ()
    dropped: str = ""
    """Why the message was ignored, completely or in part."""


class _Probe(Struct):
    target: str
    deadline: float
    direct_deadline: float
    is_regular: bool
    """Whether this is a regular probe, whose result affects this node's local health."""
    may_suspect: bool
    """Whether the member is suspected if the probe fails."""
    relays: int | None = None
    """The number of indirect pings requested; None before the direct ping times out."""
    nacks: int = 0


class _Relay(Struct, frozen=True):
    origin: str
    sequence: int
    deadline: float


class _Timers(Struct):
    probe: float = _NEVER
    gossip: float = _NEVER
    dead_ping: float = _NEVER
    handshakes: dict[str, float] = field(default_factory=dict)
    """The earliest time of the next handshake ping, by member id."""


class Gossip:
    """One node's SWIM state machine. All times are seconds on a monotonic clock.

    `session` is a new random number at each start, below 2**62. `random` returns numbers in [0, 1).
    """

    def __init__(self, node_id: str, session: int, random: Callable[[], float]) -> None:
        self._members = MemberList(node_id)
        self._session = session
        self._random = random
        self._number = 0
        self._sequence = session
        self._stalled_s = 0.0
        self._probes: dict[int, _Probe] = {}
        self._relays: dict[int, _Relay] = {}
        self._round: list[str] = []
        self._timers = _Timers()
        self._in_use = True
        self._is_idle = False
        """Whether the next probe was scheduled at the slow rate of a cluster without any task."""
        self._sends: list[tuple[str, Message]] = []
        self.health_score = 0
        """Lifeguard's local health score; 0 = healthy. Timeouts are multiplied by this plus one."""

    @property
    def dead(self) -> frozenset[str]:
        return frozenset(member.id for member in self._members.dead())

    @property
    def responded(self) -> frozenset[str]:
        """Ids of the members that have responded. Only those can be suspected."""
        return frozenset(member.id for member in self._members.by_id.values() if member.has_responded)

    @property
    def wake_at(self) -> float:
        """When to call `tick` next; infinite without other members."""
        return self._next_deadline() + self._stalled_s

    def set_members(self, now: float, member_ids: Sequence[str], *, has_workload: bool = True) -> None:
        """Set the members to probe. This node may be among them, and is ignored.

        `has_workload` is whether this node runs or routes to any task.
        """
        time = self._advance(now)
        self._in_use = has_workload
        self._members.set_members(member_ids)
        members = self._members.by_id
        self._probes = {number: probe for number, probe in self._probes.items() if probe.target in members}
        self._relays = {number: relay for number, relay in self._relays.items() if relay.origin in members}
        timers = self._timers
        timers.handshakes = {
            member_id: deadline for member_id, deadline in timers.handshakes.items() if member_id in members
        }
        if not members:
            timers.probe = timers.dead_ping = timers.gossip = _NEVER
        elif timers.probe == _NEVER:
            # Jitter keeps nodes that start together from probing at the same times.
            timers.probe = time + self._random() * PROBE_INTERVAL_S
        self._expedite_probe(time)

    def receive(self, now: float, message: Message) -> Outcome:
        """Handle a message that was sealed for this node with a key of the cluster."""
        time = self._advance(now)
        sender = self._members.by_id.get(message.sender)
        if sender is None:
            return Outcome(dropped="not a member")
        freshness = sender.replay_window.check(message.session, message.counter)
        if freshness is Freshness.REPLAYED:
            return Outcome(dropped="replayed")
        if freshness is Freshness.UNVERIFIED and not self._proves_session(message):
            self._handshake(sender, message, time)
            return self._outcome(time, dropped="" if message.kind is Kind.PING else "unproven")
        sender.replay_window.record(message.session, message.counter)
        sender.has_responded, sender.has_workload = True, message.has_workload
        self._merge_updates((Update(sender.id, MemberState.ALIVE, message.incarnation), *message.updates), time)
        self._handle_message(sender, message, time)
        return self._outcome(time)

    def tick(self, now: float) -> Outcome:
        time = self._advance(now) + _EPSILON_S
        self._expire_probes(time)
        self._expire_relays(time)
        self._members.expire(time)
        timers = self._timers
        if timers.probe <= time:
            self._is_idle = not self._in_use and self._members.is_idle
            timers.probe = time + max(PROBE_INTERVAL_S * self._health_multiplier, IDLE_PROBE_INTERVAL_S * self._is_idle)
            self._probe_next(time)
            for suspect in self._members.suspects():
                self._probe_suspect(suspect, time)
        if timers.dead_ping <= time:
            dead = self._members.dead()
            timers.dead_ping = time + DEAD_PING_INTERVAL_S if dead else _NEVER
            for member in self._pick(dead, GOSSIP_FANOUT):
                self._ping(member, time, may_suspect=False)
        self._gossip_updates(time)
        return self._outcome(time)

    # The clock -----------------------------------------------------------------------------------------------

    def _advance(self, now: float) -> float:
        """Return the time on the protocol clock, which stops while this node is stalled."""
        late = now - self.wake_at
        if late > 0:
            self._stalled_s += late
            if late > STALL_THRESHOLD_S:
                self._adjust_health(1)
        return now - self._stalled_s

    def _next_deadline(self) -> float:
        return min(
            (
                self._timers.probe,
                self._timers.gossip,
                self._timers.dead_ping,
                *(
                    probe.deadline if probe.relays is not None else probe.direct_deadline
                    for probe in self._probes.values()
                ),
                *(relay.deadline for relay in self._relays.values()),
                *self._members.deadlines(),
            )
        )

    @property
    def _health_multiplier(self) -> int:
        return self.health_score + 1

    def _adjust_health(self, delta: int) -> None:
        self.health_score = min(MAX_HEALTH_SCORE, max(0, self.health_score + delta))

    # Probing -------------------------------------------------------------------------------------------------

    def _expedite_probe(self, time: float) -> None:
        """Move the next probe forward if it was scheduled for an idle cluster that is no longer idle."""
        if self._is_idle and (self._in_use or not self._members.is_idle):
            self._is_idle = False
            self._timers.probe = min(self._timers.probe, time + self._random() * PROBE_INTERVAL_S)

    def _probe_next(self, time: float) -> None:
        member = next(self._round_robin(), None)
        if member is not None:
            self._ping(member, time, is_regular=True, may_suspect=member.has_responded)

    def _round_robin(self) -> Iterator[Member]:
        """Yield each live member once per shuffled round, so a member's probes are at most two rounds apart."""
        if not self._round:
            self._round = [member.id for member in self._pick(self._members.live(), len(self._members.by_id))]
        while self._round:
            member = self._members.by_id.get(self._round.pop())
            if member is not None and member.state is not MemberState.DEAD:
                yield member

    def _ping(self, member: Member, time: float, *, is_regular: bool = False, may_suspect: bool = True) -> None:
        direct_deadline = time + PROBE_TIMEOUT_S * self._health_multiplier
        deadline = time + FULL_PROBE_TIMEOUT_S * self._health_multiplier
        sequence = self._next_sequence()
        self._probes[sequence] = _Probe(member.id, deadline, direct_deadline, is_regular, may_suspect)
        self._send(member.id, Kind.PING, sequence)

    def _expire_probes(self, time: float) -> None:
        for sequence, probe in list(self._probes.items()):
            if probe.deadline <= time:
                del self._probes[sequence]
                self._on_probe_failed(probe, time)
            elif probe.relays is None and probe.direct_deadline <= time:
                self._request_indirect_pings(sequence, probe)

    def _request_indirect_pings(self, sequence: int, probe: _Probe) -> None:
        live = [member for member in self._members.live() if member.has_responded and member.id != probe.target]
        relays = self._pick(live, INDIRECT_PROBES) if probe.may_suspect else []
        probe.relays = len(relays)
        for relay in relays:
            self._send(relay.id, Kind.PING_REQUEST, sequence, probe.target)

    def _on_probe_failed(self, probe: _Probe, time: float) -> None:
        if not probe.may_suspect:
            return
        if probe.is_regular:
            # Live relays always respond, so missing nacks suggest that this node is the slow one.
            self._adjust_health((probe.relays or 0) - probe.nacks if probe.relays else 1)
        self._members.suspect(self._members.by_id[probe.target], time)

    def _expire_relays(self, time: float) -> None:
        for sequence, relay in list(self._relays.items()):
            if relay.deadline <= time:
                del self._relays[sequence]
                self._send(relay.origin, Kind.NACK, relay.sequence)

    # Messages ------------------------------------------------------------------------------------------------

    def _proves_session(self, message: Message) -> bool:
        """Whether the message acknowledges a ping from this node to the sender."""
        probe = self._probes.get(message.sequence)
        return message.kind is Kind.ACK and probe is not None and probe.target == message.sender

    def _handshake(self, sender: Member, message: Message, time: float) -> None:
        """Verify the sender's session, and let the sender verify this node's."""
        if message.kind is Kind.PING:
            self._send(sender.id, Kind.ACK, message.sequence)
        if self._timers.handshakes.get(sender.id, 0.0) <= time:
            self._timers.handshakes[sender.id] = time + HANDSHAKE_INTERVAL_S
            self._ping(sender, time, may_suspect=False)

    def _merge_updates(self, updates: Sequence[Update], time: float) -> None:
        for update in updates:
            if not self._members.merge(update, time):
                continue
            if update.member == self._members.own_id:
                self._adjust_health(1)
            elif update.state is MemberState.SUSPECT:
                self._probe_suspect(self._members.by_id[update.member], time)

    def _probe_suspect(self, suspect: Member, time: float) -> None:
        """Probe a suspect outside the round, unless this node already does, or enough others do.

        If the probe fails, this node confirms the suspicion. Otherwise the suspect responds with its refutation.
        """
        is_probed = any(probe.target == suspect.id and probe.may_suspect for probe in self._probes.values())
        if not is_probed and self._random() * self._members.size < SUSPECT_PROBERS:
            self._ping(suspect, time, may_suspect=suspect.has_responded)

    def _handle_message(self, sender: Member, message: Message, time: float) -> None:
        if message.kind is Kind.PING:
            self._send(sender.id, Kind.ACK, message.sequence)
        elif message.kind is Kind.PING_REQUEST:
            self._relay_ping(sender, message, time)
        elif message.kind is Kind.ACK:
            self._on_ack(message)
        elif message.kind is Kind.NACK and message.sequence in self._probes:
            self._probes[message.sequence].nacks += 1

    def _relay_ping(self, sender: Member, message: Message, time: float) -> None:
        if message.target not in self._members.by_id or len(self._relays) >= MAX_RELAYS:
            return
        sequence = self._next_sequence()
        self._relays[sequence] = _Relay(sender.id, message.sequence, time + RELAY_TIMEOUT_S)
        self._send(message.target, Kind.PING, sequence)

    def _on_ack(self, message: Message) -> None:
        relay = self._relays.pop(message.sequence, None)
        if relay is not None:
            self._send(relay.origin, Kind.ACK, relay.sequence)
        probe = self._probes.pop(message.sequence, None)
        if probe is not None and probe.is_regular:
            self._adjust_health(-1)

    def _gossip_updates(self, time: float) -> None:
        """While updates are pending, send them to some members at every interval, independently of the probes."""
        if self._timers.gossip > time:
            return
        for member in self._pick(self._members.live(), GOSSIP_FANOUT) if len(self._members.broadcasts) else ():
            self._send(member.id, Kind.GOSSIP)
        self._timers.gossip = time + GOSSIP_INTERVAL_S if len(self._members.broadcasts) else _NEVER

    def _send(self, to: str, kind: Kind, sequence: int = 0, target: str = "") -> None:
        buddy_updates = self._members.buddy_updates(to)
        piggybacked = self._members.broadcasts.take(MAX_UPDATES - len(buddy_updates), 1 + len(self._members.by_id))
        self._number += 1
        own = self._members
        message = Message(
            own.own_id,
            self._session,
            self._number,
            kind,
            own.incarnation,
            sequence,
            target,
            (*buddy_updates, *piggybacked),
            self._in_use,
        )
        self._sends.append((to, message))

    def _next_sequence(self) -> int:
        self._sequence += 1
        return self._sequence

    def _pick(self, members: Sequence[Member], count: int) -> list[Member]:
        """Return `count` random members, in random order."""
        remaining = list(members)
        return [remaining.pop(int(self._random() * len(remaining))) for _ in range(min(count, len(remaining)))]

    def _outcome(self, time: float, dropped: str = "") -> Outcome:
        sends, self._sends = tuple(self._sends), []
        changes, self._members.changes = tuple(self._members.changes), []
        if len(self._members.broadcasts) and self._timers.gossip == _NEVER:
            # Gossip immediately, but after the rest of the message has been processed.
            self._timers.gossip = time
        if self._timers.dead_ping == _NEVER and any(change.state is MemberState.DEAD for change in changes):
            self._timers.dead_ping = time + self._random() * DEAD_PING_INTERVAL_S
        self._expedite_probe(time)
        return Outcome(sends, changes, dropped)
