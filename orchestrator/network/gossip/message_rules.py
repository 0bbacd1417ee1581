"""Gossip messages as plain data, before encryption, and replay detection. Pure.

Within a session each counter value is accepted once, in a sliding window as in IPsec's anti-replay service (RFC 4303,
section 3.4.3). A session is trusted only after the member has acknowledged a ping in it: the ack contains a fresh
random number, so it cannot be a replay.
"""

from enum import Enum, IntEnum, auto

from msgspec import Struct, field

MAX_UPDATES = 12
"""Updates per message. With 25-character node ids a sealed datagram stays below 1,350 bytes, and is not fragmented."""
WINDOW = 1024
"""Size of the anti-replay window, which tolerates reordered datagrams."""


class MemberState(IntEnum):
    """A member's SWIM state. For the same incarnation, the higher value wins."""

    ALIVE = 0
    SUSPECT = 1
    DEAD = 2


class Kind(IntEnum):
    PING = 0
    """Requests an `ACK` with the same sequence number."""
    ACK = 1
    PING_REQUEST = 2
    """Requests an indirect probe of `target`. The response is an `ACK` if the target responded, else a `NACK`."""
    NACK = 3
    """The relay is alive and has pinged the target, which did not respond in time."""
    GOSSIP = 4
    """Carries only piggybacked updates."""


class Update(Struct, frozen=True):
    member: str
    state: MemberState = field(name="standing")
    incarnation: int
    """Incremented only by the member itself, when it learns that it is suspected or considered dead."""
    suspected_by: str = field(default="", name="by")
    """The member whose own failed probe caused the suspicion."""


class Message(Struct, frozen=True):
    """One datagram's content."""

    sender: str
    session: int
    """A random number that the sender chose at startup. `counter` restarts with each session."""
    counter: int = field(name="number")
    """The message's position among all that the sender has sent in the session."""
    kind: Kind
    incarnation: int
    """The sender's incarnation."""
    sequence: int = 0
    """The sequence number of the ping that this message is or responds to; unused in `GOSSIP`."""
    target: str = ""
    updates: tuple[Update, ...] = ()
    has_workload: bool = field(default=True, name="in_use")
    """Whether the sender runs or routes to any task. Versions without this field always probe at the fast rate."""


class Freshness(Enum):
    """Whether a message is new, by its session and counter."""

    FRESH = auto()
    REPLAYED = auto()
    """The message is a duplicate, or older than the window."""
    UNVERIFIED = auto()
    """The message's session has not acknowledged a ping from this node yet."""


class ReplayWindow(Struct):
    """The anti-replay window of one member's session."""

    session: int | None = None
    highest: int = -1
    seen: int = 0
    """If bit n is set, counter `highest - n` was received."""

    def check(self, session: int, counter: int) -> Freshness:
        """Check a message without recording it."""
        if session != self.session:
            return Freshness.UNVERIFIED
        age = self.highest - counter
        if age < 0:
            return Freshness.FRESH
        return Freshness.REPLAYED if age >= WINDOW or self.seen >> age & 1 else Freshness.FRESH

    def record(self, session: int, counter: int) -> None:
        """Record a fresh message's counter, or start the session that the message verified."""
        if session != self.session:
            self.session, self.highest, self.seen = session, counter, 1
            return
        ahead = counter - self.highest
        if ahead > 0:
            self.seen = (self.seen << min(ahead, WINDOW) | 1) & ((1 << WINDOW) - 1)
            self.highest = counter
        else:
            self.seen |= 1 << -ahead
