"""Failure detection among all nodes. Takes messages and the time, returns messages and verdicts.

This module implements SWIM (for the papers see `members_rules`). Each node pings the others in turn. If one does not
respond, the node requests indirect pings from others. If those also fail, the member is suspected, and considered dead
unless it refutes in time. Updates are piggybacked on probes and, while any are pending, also sent to some other
members.

A slow node must not falsely suspect the others. So, as in Lifeguard:
* the clock here stops while this node should have run and did not, so a late response does not count as missing;
* a node that may be slow itself gives all others more time (`health`): one that runs late, misses responses from
  helpers, or is suspected;
* a suspicion begins with a long deadline, which gets shorter when other members confirm it by their own probes. What
  Lifeguard calls the buddy system is `MemberList.held`: every message to a member that is suspected or considered dead
  includes that state, so it can refute immediately.

In a cluster without any task, detection is not urgent, so nodes ping rarely. They ping quickly as soon as one of them
has a task or sends to one, which it reports in its messages, and whenever a member is suspected.

A message from a member does not prove that it is healthy: it may send and not receive. Only a refutation does.

Pure: no clock, no randomness, no sockets.
"""

import math
from collections.abc import Callable, Iterator, Sequence

from msgspec import Struct, field

from orchestrator.network.gossip.members_rules import Change, Member, MemberList
from orchestrator.network.gossip.message_rules import MAX_UPDATES, Freshness, Kind, Message, Standing, Update

TURN_INTERVAL_S = 0.2
"""Between two regular pings of a node, each to another member."""
CALM_TURN_INTERVAL_S = 1.0
"""The same in a cluster without any task."""
PROBE_S = 0.25
"""After this a member counts as silent, if the helpers got no answer either."""
PROBE_TIMEOUT_S = 0.1
"""The time limit for the direct answer."""
HELPERS = 3
RELAY_TIMEOUT_S = 0.12
"""The time limit for the answer to a helper, which must still report within the prober's time limit."""
SPREAD_INTERVAL_S = 0.05
SPREAD_FANOUT = 3
DEAD_PING_INTERVAL_S = 1.0
"""Between pings of members that are considered dead, so that both sides of a healed partition find each other."""
HELLO_INTERVAL_S = 0.25
"""Between pings of a member whose session is not proven yet."""
LATE_S = 0.05
"""A node that runs this much later than planned considers itself slow."""
WORST_HEALTH = 7
CHECKERS = 6
"""How many members of a large cluster ping a suspect themselves."""
MAX_RELAYS = 128

_NEVER = math.inf
_TICK = 1e-6
"""Seconds by which a deadline may be missed through rounding."""


class Outcome(Struct, frozen=True):
    sends: tuple[tuple[str, Message], ...] = ()
    """(member, message), in order."""
    changes: tuple[Change, ...] = ()
    dropped: str = ""
    """Why the message was ignored, completely or in part."""


class _Probe(Struct):
    target: str
    until: float
    direct_until: float
    is_turn: bool
    """Whether it is one of the regular probes, whose results affect this node's own health."""
    is_accusing: bool
    """Whether the member is suspected if it stays silent."""
    helpers: int | None = None
    """How many helpers were asked; None before that."""
    nacks: int = 0


class _Relay(Struct, frozen=True):
    origin: str
    sequence: int
    until: float


class _Timers(Struct):
    probe: float = _NEVER
    spread: float = _NEVER
    dead_ping: float = _NEVER
    hellos: dict[str, float] = field(default_factory=dict)
    """When a member may get the next greeting."""


class Gossip:
    """One node's part. All times are seconds of a monotonic clock.

    `session` is a new random number at each start, below 2**62. `random` returns numbers from 0 to below 1.
    """

    def __init__(self, node_id: str, session: int, random: Callable[[], float]) -> None:
        self._members = MemberList(node_id)
        self._session = session
        self._random = random
        self._number = 0
        self._sequence = session
        self._stood_still = 0.0
        self._probes: dict[int, _Probe] = {}
        self._relays: dict[int, _Relay] = {}
        self._round: list[str] = []
        self._timers = _Timers()
        self._in_use = True
        self._is_calm = False
        """Whether the next turn was planned for a cluster without any task."""
        self._sends: list[tuple[str, Message]] = []
        self.health = 0
        """0 = well. Time limits for others are multiplied by this plus one."""

    @property
    def dead(self) -> frozenset[str]:
        return frozenset(member.id for member in self._members.dead())

    @property
    def heard(self) -> frozenset[str]:
        """Ids of the members that have answered. Only their silence counts."""
        return frozenset(member.id for member in self._members.by_id.values() if member.is_heard)

    @property
    def wake_at(self) -> float:
        """When to call `tick` next; infinite without other members."""
        return self._next_deadline() + self._stood_still

    def follow(self, now: float, member_ids: Sequence[str], *, in_use: bool = True) -> None:
        """Probe exactly these members. This node may be among them, and is ignored.

        `in_use`: whether this node knows of any task.
        """
        time = self._advance(now)
        self._in_use = in_use
        self._members.follow(member_ids)
        members = self._members.by_id
        self._probes = {number: probe for number, probe in self._probes.items() if probe.target in members}
        self._relays = {number: relay for number, relay in self._relays.items() if relay.origin in members}
        timers = self._timers
        timers.hellos = {member_id: until for member_id, until in timers.hellos.items() if member_id in members}
        if not members:
            timers.probe = timers.dead_ping = timers.spread = _NEVER
        elif timers.probe == _NEVER:
            # A random start, so that nodes that start together do not probe at the same times.
            timers.probe = time + self._random() * TURN_INTERVAL_S
        self._hurry(time)

    def receive(self, now: float, message: Message) -> Outcome:
        """Handle a message that was sealed for this node with a key of the cluster."""
        time = self._advance(now)
        sender = self._members.by_id.get(message.sender)
        if sender is None:
            return Outcome(dropped="not a member")
        freshness = sender.guard.look(message.session, message.number)
        if freshness is Freshness.REPLAYED:
            return Outcome(dropped="replayed")
        if freshness is Freshness.UNPROVEN and not self._proves(message):
            self._greet(sender, message, time)
            return self._outcome(time, dropped="" if message.kind is Kind.PING else "unproven")
        sender.guard.note(message.session, message.number)
        sender.is_heard, sender.in_use = True, message.in_use
        self._learn((Update(sender.id, Standing.ALIVE, message.incarnation), *message.updates), time)
        self._answer(sender, message, time)
        return self._outcome(time)

    def tick(self, now: float) -> Outcome:
        time = self._advance(now) + _TICK
        self._judge_probes(time)
        self._end_relays(time)
        self._members.expire(time)
        timers = self._timers
        if timers.probe <= time:
            self._is_calm = not self._in_use and self._members.is_calm
            timers.probe = time + max(TURN_INTERVAL_S * self._patience, CALM_TURN_INTERVAL_S * self._is_calm)
            self._probe_next(time)
            for suspect in self._members.suspects():
                self._check(suspect, time)
        if timers.dead_ping <= time:
            dead = self._members.dead()
            timers.dead_ping = time + DEAD_PING_INTERVAL_S if dead else _NEVER
            for member in self._pick(dead, SPREAD_FANOUT):
                self._ping(member, time, is_accusing=False)
        self._tell_news(time)
        return self._outcome(time)

    # The clock -----------------------------------------------------------------------------------------------

    def _advance(self, now: float) -> float:
        """The time on the clock that stops while this node should run and does not."""
        late = now - self.wake_at
        if late > 0:
            self._stood_still += late
            if late > LATE_S:
                self._feel(1)
        return now - self._stood_still

    def _next_deadline(self) -> float:
        return min(
            (
                self._timers.probe,
                self._timers.spread,
                self._timers.dead_ping,
                *(probe.until if probe.helpers is not None else probe.direct_until for probe in self._probes.values()),
                *(relay.until for relay in self._relays.values()),
                *self._members.deadlines(),
            )
        )

    @property
    def _patience(self) -> int:
        return self.health + 1

    def _feel(self, worse_by: int) -> None:
        self.health = min(WORST_HEALTH, max(0, self.health + worse_by))

    # Probing -------------------------------------------------------------------------------------------------

    def _hurry(self, time: float) -> None:
        """Bring the next turn forward if the cluster was calm when it was planned, and is not any more."""
        if self._is_calm and (self._in_use or not self._members.is_calm):
            self._is_calm = False
            self._timers.probe = min(self._timers.probe, time + self._random() * TURN_INTERVAL_S)

    def _probe_next(self, time: float) -> None:
        member = next(self._in_turn(), None)
        if member is not None:
            self._ping(member, time, is_turn=True, is_accusing=member.is_heard)

    def _in_turn(self) -> Iterator[Member]:
        """Each living member once a round, in a new random order. So pings of one are at most two rounds apart."""
        if not self._round:
            self._round = [member.id for member in self._pick(self._members.living(), len(self._members.by_id))]
        while self._round:
            member = self._members.by_id.get(self._round.pop())
            if member is not None and member.standing is not Standing.DEAD:
                yield member

    def _ping(self, member: Member, time: float, *, is_turn: bool = False, is_accusing: bool = True) -> None:
        direct_until = time + PROBE_TIMEOUT_S * self._patience
        until = time + PROBE_S * self._patience
        sequence = self._next_sequence()
        self._probes[sequence] = _Probe(member.id, until, direct_until, is_turn, is_accusing)
        self._send(member.id, Kind.PING, sequence)

    def _judge_probes(self, time: float) -> None:
        for sequence, probe in list(self._probes.items()):
            if probe.until <= time:
                del self._probes[sequence]
                self._found_silent(probe, time)
            elif probe.helpers is None and probe.direct_until <= time:
                self._ask_helpers(sequence, probe)

    def _ask_helpers(self, sequence: int, probe: _Probe) -> None:
        living = [member for member in self._members.living() if member.is_heard and member.id != probe.target]
        helpers = self._pick(living, HELPERS) if probe.is_accusing else []
        probe.helpers = len(helpers)
        for helper in helpers:
            self._send(helper.id, Kind.PING_REQUEST, sequence, probe.target)

    def _found_silent(self, probe: _Probe, time: float) -> None:
        if not probe.is_accusing:
            return
        if probe.is_turn:
            # Living helpers answer in any case. Missing answers from them suggest that this node is the slow one.
            self._feel((probe.helpers or 0) - probe.nacks if probe.helpers else 1)
        self._members.accuse(self._members.by_id[probe.target], time)

    def _end_relays(self, time: float) -> None:
        for sequence, relay in list(self._relays.items()):
            if relay.until <= time:
                del self._relays[sequence]
                self._send(relay.origin, Kind.NACK, relay.sequence)

    # Messages ------------------------------------------------------------------------------------------------

    def _proves(self, message: Message) -> bool:
        """Whether it answers a ping from this node to the sender."""
        probe = self._probes.get(message.sequence)
        return message.kind is Kind.ACK and probe is not None and probe.target == message.sender

    def _greet(self, sender: Member, message: Message, time: float) -> None:
        """Let the sender prove its session, and prove this node's."""
        if message.kind is Kind.PING:
            self._send(sender.id, Kind.ACK, message.sequence)
        if self._timers.hellos.get(sender.id, 0.0) <= time:
            self._timers.hellos[sender.id] = time + HELLO_INTERVAL_S
            self._ping(sender, time, is_accusing=False)

    def _learn(self, updates: Sequence[Update], time: float) -> None:
        for update in updates:
            if not self._members.believe(update, time):
                continue
            if update.member == self._members.own_id:
                self._feel(1)
            elif update.standing is Standing.SUSPECT:
                self._check(self._members.by_id[update.member], time)

    def _check(self, suspect: Member, time: float) -> None:
        """Ping a suspect out of turn, unless this node already does, or enough others do.

        If it is silent, this node accuses it, too. Otherwise it answers with its refutation.
        """
        is_checked = any(probe.target == suspect.id and probe.is_accusing for probe in self._probes.values())
        if not is_checked and self._random() * self._members.size < CHECKERS:
            self._ping(suspect, time, is_accusing=suspect.is_heard)

    def _answer(self, sender: Member, message: Message, time: float) -> None:
        if message.kind is Kind.PING:
            self._send(sender.id, Kind.ACK, message.sequence)
        elif message.kind is Kind.PING_REQUEST:
            self._help(sender, message, time)
        elif message.kind is Kind.ACK:
            self._acknowledged(message)
        elif message.kind is Kind.NACK and message.sequence in self._probes:
            self._probes[message.sequence].nacks += 1

    def _help(self, sender: Member, message: Message, time: float) -> None:
        if message.target not in self._members.by_id or len(self._relays) >= MAX_RELAYS:
            return
        sequence = self._next_sequence()
        self._relays[sequence] = _Relay(sender.id, message.sequence, time + RELAY_TIMEOUT_S)
        self._send(message.target, Kind.PING, sequence)

    def _acknowledged(self, message: Message) -> None:
        relay = self._relays.pop(message.sequence, None)
        if relay is not None:
            self._send(relay.origin, Kind.ACK, relay.sequence)
        probe = self._probes.pop(message.sequence, None)
        if probe is not None and probe.is_turn:
            self._feel(-1)

    def _tell_news(self, time: float) -> None:
        """While there is news, send it to some members at every interval, independently of the probes."""
        if self._timers.spread > time:
            return
        for member in self._pick(self._members.living(), SPREAD_FANOUT) if len(self._members.broadcasts) else ():
            self._send(member.id, Kind.WORD)
        self._timers.spread = time + SPREAD_INTERVAL_S if len(self._members.broadcasts) else _NEVER

    def _send(self, to: str, kind: Kind, sequence: int = 0, target: str = "") -> None:
        held = self._members.held(to)
        news = self._members.broadcasts.take(MAX_UPDATES - len(held), 1 + len(self._members.by_id))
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
            (*held, *news),
            self._in_use,
        )
        self._sends.append((to, message))

    def _next_sequence(self) -> int:
        self._sequence += 1
        return self._sequence

    def _pick(self, members: Sequence[Member], count: int) -> list[Member]:
        """A random selection of this size, in random order."""
        left = list(members)
        return [left.pop(int(self._random() * len(left))) for _ in range(min(count, len(left)))]

    def _outcome(self, time: float, dropped: str = "") -> Outcome:
        sends, self._sends = tuple(self._sends), []
        changes, self._members.changes = tuple(self._members.changes), []
        if len(self._members.broadcasts) and self._timers.spread == _NEVER:
            # Send it now, but after the rest of the message has been read.
            self._timers.spread = time
        if self._timers.dead_ping == _NEVER and any(change.standing is Standing.DEAD for change in changes):
            self._timers.dead_ping = time + self._random() * DEAD_PING_INTERVAL_S
        self._hurry(time)
        return Outcome(sends, changes, dropped)
