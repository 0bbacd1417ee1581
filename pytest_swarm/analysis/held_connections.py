"""Summarises the disconnects of the WebSockets or event streams that clients held open during a run. Pure."""

from __future__ import annotations

import dataclasses
from collections import Counter
from collections.abc import Mapping, Sequence

from pytest_swarm.analysis.downtime import Period
from swarm_loadgen.record import CUT, OPENED, WebSocketEvent

_SAME_AGE_SECONDS = 1.0
_SAME_AGE_RATIO = 0.1
_BRIEF_SECONDS = 2.0


@dataclasses.dataclass(frozen=True)
class Disconnect:
    """A disconnect that the client did not initiate, at `moment` (seconds since the epoch), after `age` seconds."""

    client: int
    moment: float
    how: str
    """`closed-CODE`, `closed` (no code), `dropped` (no close frame), `reset`, `silent`, or for a stream `ended`."""
    seconds: float
    """The time until the client reconnected, or else until the end of the run."""
    reconnected: bool
    age: float = 0.0

    @property
    def is_clean(self) -> bool:
        """Whether the server sent a close frame, or ended the stream's response."""
        return self.how.startswith("closed") or self.how == "ended"

    def resembles(self, other: Disconnect) -> bool:
        """Whether both had the same client, kind and age, and lasted briefly (until a reconnect or the run ended)."""
        is_brief = all(cut.seconds < _BRIEF_SECONDS for cut in (self, other))
        is_same_age = abs(self.age - other.age) < max(_SAME_AGE_SECONDS, _SAME_AGE_RATIO * self.age)
        return is_brief and is_same_age and (self.client, self.how) == (other.client, other.how)


@dataclasses.dataclass(frozen=True)
class WebSockets:
    """The long-lived connections of a run, one per client: WebSockets or, despite the name, event streams."""

    clients: int
    cuts: tuple[Disconnect, ...]
    by_itself: tuple[Disconnect, ...] = ()
    """Disconnects that the server causes at a fixed age, regardless of any change. They are not in `cuts`."""

    @property
    def clients_cut(self) -> int:
        return len({cut.client for cut in self.cuts})

    @property
    def dropped(self) -> int:
        """The number of disconnects that were no clean close."""
        return sum(not cut.is_clean for cut in self.cuts)

    @property
    def kinds(self) -> Mapping[str, int]:
        return dict(sorted(Counter(cut.how for cut in self.cuts).items()))

    @property
    def longest_gap(self) -> float:
        """The longest time that a client was disconnected, in seconds."""
        return max((cut.seconds for cut in self.cuts), default=0.0)

    @property
    def away(self) -> int:
        """The number of clients that never reconnected."""
        return sum(not cut.reconnected for cut in self.cuts)

    def since(self, moment: float) -> WebSockets:
        return dataclasses.replace(self, cuts=tuple(cut for cut in self.cuts if cut.moment >= moment))

    def outside(self, periods: Sequence[Period]) -> WebSockets:
        """Leave out the disconnects in these periods, if their clients reconnected."""

        def is_within(cut: Disconnect) -> bool:
            return cut.reconnected and any(period.overlaps(cut.moment, cut.moment) for period in periods)

        return dataclasses.replace(self, cuts=tuple(cut for cut in self.cuts if not is_within(cut)))

    def without_periodic(self, began: float) -> WebSockets:
        """Move periodic disconnects to `by_itself`, if the server showed the same pattern before `began`."""
        before = [cut for cut in self.cuts if cut.moment < began]

        def is_periodic(cut: Disconnect) -> bool:
            others = self.cuts if cut.moment < began else before
            return any(other is not cut and cut.resembles(other) for other in others)

        periodic = dict.fromkeys(filter(is_periodic, self.cuts))
        return WebSockets(self.clients, tuple(cut for cut in self.cuts if cut not in periodic), tuple(periodic))


def websockets_of(events: Sequence[WebSocketEvent], finished: float) -> WebSockets:
    """Pair each disconnect with its reconnect. `events` are in order, and `finished` is the end of the run."""
    cuts = []
    opened: dict[int, float] = {}
    disconnected: dict[int, Disconnect] = {}
    for event in events:
        client = event.client
        moment = event.moment
        if event.event == CUT:
            seconds = max(finished - moment, 0.0)
            disconnected[client] = Disconnect(
                client, moment, event.how, seconds, False, moment - opened.get(client, moment)
            )
        elif event.event == OPENED:
            opened[client] = moment
            if (cut := disconnected.pop(client, None)) is not None:
                cuts.append(dataclasses.replace(cut, seconds=moment - cut.moment, reconnected=True))
    return WebSockets(len(opened), tuple(sorted([*cuts, *disconnected.values()], key=lambda cut: cut.moment)))
