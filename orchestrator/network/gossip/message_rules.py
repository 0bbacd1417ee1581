"""Gossip messages as plain data, before encryption, and replay detection. Pure.

Within a session each number counts once, in a window as in IPsec's anti-replay service (RFC 4303, section 3.4.3). A
session counts only after the member has acknowledged a ping in it: the ack contains a fresh random number, so it cannot
be a replay.
"""

from enum import Enum, IntEnum, auto

from msgspec import Struct

MAX_UPDATES = 12
"""Per message. With node ids of 25 characters a sealed datagram stays below 1,350 bytes: never fragmented."""
WINDOW = 1024
"""How many numbers late a message may arrive, because datagrams can overtake one another."""


class Standing(IntEnum):
    """The believed state of a member. For the same incarnation, the later one in this list wins."""

    ALIVE = 0
    SUSPECT = 1
    DEAD = 2


class Kind(IntEnum):
    PING = 0
    """Answer with an `ACK` of the same sequence number."""
    ACK = 1
    PING_REQUEST = 2
    """Ping `target` for the sender. Answer with an `ACK` if it answered, else with a `NACK`."""
    NACK = 3
    """The helper is alive and has pinged the target, which did not answer in time."""
    WORD = 4
    """Only news."""


class Update(Struct, frozen=True):
    member: str
    standing: Standing
    incarnation: int
    """Raised only by the member itself, when it hears that it is suspected or considered dead."""
    by: str = ""
    """The member that accuses it, after its own probe."""


class Message(Struct, frozen=True):
    """One datagram's content."""

    sender: str
    session: int
    """A random number that the sender chose at its start. With it, `number` begins again."""
    number: int
    """The number of the message among all that the sender has sent in the session."""
    kind: Kind
    incarnation: int
    """The sender's own."""
    sequence: int = 0
    """The ping that this asks for or answers; meaningless in a `WORD`."""
    target: str = ""
    updates: tuple[Update, ...] = ()
    in_use: bool = True
    """Whether the sender knows of any task. Versions that do not say so probe quickly anyway."""


class Freshness(Enum):
    """Whether a message is new, by its session and number."""

    FRESH = auto()
    REPLAYED = auto()
    """It was received before, or is too old to tell."""
    UNPROVEN = auto()
    """Its session has not answered a ping of ours yet."""


class ReplayGuard(Struct):
    """The messages received in one member's session."""

    session: int | None = None
    highest: int = -1
    seen: int = 0
    """If bit n is set, number `highest - n` was received."""

    def look(self, session: int, number: int) -> Freshness:
        """Check a message without noting it."""
        if session != self.session:
            return Freshness.UNPROVEN
        age = self.highest - number
        if age < 0:
            return Freshness.FRESH
        return Freshness.REPLAYED if age >= WINDOW or self.seen >> age & 1 else Freshness.FRESH

    def note(self, session: int, number: int) -> None:
        """Note a fresh message's number, or begin the session that it proved."""
        if session != self.session:
            self.session, self.highest, self.seen = session, number, 1
            return
        ahead = number - self.highest
        if ahead > 0:
            self.seen = (self.seen << min(ahead, WINDOW) | 1) & ((1 << WINDOW) - 1)
            self.highest = number
        else:
            self.seen |= 1 << -ahead
