"""What became of the WebSockets, or the streams of events, that clients held open during a run. Pure."""

from __future__ import annotations

import dataclasses
import itertools
from collections import Counter
from collections.abc import Mapping, Sequence

from swarm_loadgen.record import CUT, OPENED, WebSocketEvent

_SAME_AGE_SECONDS, _SAME_AGE_PART = 1.0, 0.1
_SOON_SECONDS = 2.0


@dataclasses.dataclass(frozen=True)
class Cut:
    """The end of a WebSocket that its client did not want."""

    client: int
    moment: float
    """In seconds since the epoch."""
    how: str
    """`closed-1001` and the like with the server's own code, `closed` without one, `dropped` if the connection ended
    without a word, `reset`, or `silent`. A stream may also be `ended` in good order."""
    seconds: float
    """How long the client was without one; if it never came back, until the end of the run."""
    came_back: bool
    age: float = 0.0
    """For how many seconds it had been open."""

    def is_like(self, other: Cut) -> bool:
        """Whether both ended in the same way at the same age, and their client was back soon, or had no time for it."""
        near = max(_SAME_AGE_SECONDS, _SAME_AGE_PART * self.age)
        is_soon = all(each.seconds < _SOON_SECONDS for each in (self, other))
        return is_soon and (self.client, self.how) == (other.client, other.how) and abs(self.age - other.age) < near


@dataclasses.dataclass(frozen=True)
class WebSockets:
    """The WebSockets of some clients, one each."""

    clients: int
    cuts: tuple[Cut, ...]
    by_itself: tuple[Cut, ...] = ()
    """Those that the server ends at a certain age whatever is done to it. They are not among the cuts."""

    @property
    def clients_cut(self) -> int:
        """How many clients were cut off, at least once."""
        return len({cut.client for cut in self.cuts})

    @property
    def kinds(self) -> Mapping[str, int]:
        """How many were cut in which way."""
        return dict(sorted(Counter(cut.how for cut in self.cuts).items()))

    @property
    def longest_gap(self) -> float:
        """The longest time in seconds that a client was without one."""
        return max((cut.seconds for cut in self.cuts), default=0.0)

    @property
    def away(self) -> int:
        """How many clients never came back."""
        return sum(not cut.came_back for cut in self.cuts)

    def since(self, moment: float) -> WebSockets:
        """The same without the cuts before a moment."""
        return dataclasses.replace(self, cuts=tuple(cut for cut in self.cuts if cut.moment >= moment))

    def without_usual(self, began: float) -> WebSockets:
        """Tell apart what the server does by itself: it did the same before this moment."""
        before = [cut for cut in self.cuts if cut.moment < began]

        def is_usual(cut: Cut) -> bool:
            others = self.cuts if cut.moment < began else before
            return any(other is not cut and cut.is_like(other) for other in others)

        usual = [is_usual(cut) for cut in self.cuts]
        return dataclasses.replace(
            self,
            cuts=tuple(cut for cut, by_itself in zip(self.cuts, usual, strict=True) if not by_itself),
            by_itself=tuple(itertools.compress(self.cuts, usual)),
        )


def websockets_of(events: Sequence[WebSocketEvent], finished: float) -> WebSockets:
    """Join what happened to each client, in order; `finished` is the end of the run."""
    cuts = []
    opened: dict[int, float] = {}
    away: dict[int, Cut] = {}
    for event in events:
        client, moment = event.client, event.moment
        if event.event == CUT:
            seconds = max(finished - moment, 0.0)
            away[client] = Cut(client, moment, event.how, seconds, False, moment - opened.get(client, moment))
        elif event.event == OPENED:
            opened[client] = moment
            if (cut := away.pop(client, None)) is not None:
                cuts.append(dataclasses.replace(cut, seconds=moment - cut.moment, came_back=True))
    return WebSockets(len(opened), tuple(sorted([*cuts, *away.values()], key=lambda cut: cut.moment)))
