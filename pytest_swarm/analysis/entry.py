"""One request, seen from both ends: the client's record, joined with the lines of the service's log. Pure."""

from __future__ import annotations

import dataclasses
from collections.abc import Sequence

from pytest_swarm.analysis.connection_tracking import TaskPlace
from pytest_swarm.analysis.kinds import describe_kind, kind_of
from pytest_swarm.analysis.phases import BEFORE, Phase, slots_replaced_at
from swarm_loadgen.record import LOST_CLASSES, ClientRecord

# The two events of the service's log.
RECEIVED = "received"
FINISHED = "finished"


@dataclasses.dataclass(frozen=True)
class ServerEvent:
    """One line of the service's own log: a task on a node has `received` or `finished` a request."""

    event: str
    request_id: str
    time: float
    task: str
    node: str
    version: str | None = None


@dataclasses.dataclass(frozen=True)
class Entry:
    """One request: what the client saw, which tasks received and finished it, and its class in the ledger."""

    record: ClientRecord
    """What the client saw."""
    request_class: str
    """What became of the request: `answered`, `refused`, `duplicate`, ..."""
    phase: Phase
    """The phase in which the request was due."""
    ended_in: Phase
    """The phase in which the request ended."""
    received: tuple[ServerEvent, ...]
    """The lines of the service's log that say which tasks received the request."""
    finished: tuple[ServerEvent, ...]
    """The lines of the service's log that say which tasks finished the request."""
    is_logged: bool = True
    """Whether the service's log mentions any request of the run. If not, its silence about this one means nothing."""
    led_to: TaskPlace | None = None
    """The task that its connection was led to, as far as the nodes know it."""

    @property
    def is_lost(self) -> bool:
        """Whether the request was sent and not answered as it should be."""
        return self.request_class in LOST_CLASSES

    @property
    def was_lost_before(self) -> bool:
        """Whether it was lost before anything was changed: then no change has lost it."""
        return self.is_lost and self.ended_in.name == BEFORE

    @property
    def task_ids(self) -> tuple[str, ...]:
        """The tasks that had the request, by the service's log or by its connection; none if nothing tells."""
        names = [event.task for event in self.received] or ([self.led_to.task] if self.led_to else [])
        return tuple(name.rpartition(".")[2] for name in names)

    @property
    def kind(self) -> str:
        """How exactly the request got lost, such as `reset-reused`. For a request that was not lost, its class."""
        if not self.is_lost:
            return self.request_class
        # The ledger may have put an answer into another class than the client did.
        judged = dataclasses.replace(self.record, request_class=self.request_class)
        return kind_of(judged, was_finished=bool(self.finished))

    @property
    def how(self) -> str:
        """The same in words, such as "the connection was reset"."""
        return describe_kind(self.kind)

    def story(self) -> str:
        """Tell in one line what happened to this request."""
        record = self.record
        held = f", {record.held_seconds:.3f} s of them held," if record.held_seconds else ""
        age = f" {record.connection_age:.3f} s old" if record.reused else ""
        return (
            f"{record.request_id}: {self.how} after {record.seconds:.3f} s{held} in {self.place}, "
            f"{self.route}{age}; the service {self.service_side}; {record.detail or 'no detail'}"
        )

    # These parts of a story contain no figures, so that many requests share the same text. The page depends on that.

    @property
    def place(self) -> str:
        """The phase in which the request ended, and the slots that were being replaced then."""
        slots = slots_replaced_at(self.ended_in, self.record.finished)
        return f"phase {self.ended_in.name}" + (f" (while replacing {', '.join(slots)})" if slots else "")

    @property
    def route(self) -> str:
        """Where the request went, and on what kind of connection."""
        return f"to {self.record.target} {self._connection()}"

    @property
    def service_side(self) -> str:
        """What the service did with the request, by its own log."""
        if len(self.finished) > 1:
            return f"had finished it {len(self.finished)} times, on {_places(self.finished)}"
        if self.finished:
            return f"had finished it on {_places(self.finished)}"
        if self.received:
            return f"had received but not finished it on {_places(self.received)}"
        silence = "never received it" if self.is_logged else "keeps no log of its requests"
        led = self.led_to
        return f"{silence}, its connection was led to task {led.task} at node {led.node}" if led else silence

    def _connection(self) -> str:
        record = self.record
        if record.reused is None:
            return "on a connection its client does not tell of"
        if record.connection is None:
            return "without a connection"
        return f"as request {record.nth_on_connection} on a connection" if record.reused else "on a fresh connection"


def _places(events: Sequence[ServerEvent]) -> str:
    return " and ".join(f"task {event.task} at node {event.node}" for event in events)
