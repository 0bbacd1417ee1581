"""One request from both sides: the client's record, joined with the service log. Pure."""

from __future__ import annotations

import dataclasses
from collections.abc import Sequence
from typing import TypeVar

import msgspec

from pytest_swarm.analysis.connection_tracking import TaskPlace
from pytest_swarm.analysis.kinds import describe_kind, kind_of
from pytest_swarm.analysis.phases import BEFORE, Phase, slots_replaced_at
from swarm_loadgen.record import LOST_CLASSES, ClientRecord

RECEIVED = "received"
FINISHED = "finished"

_Class = TypeVar("_Class", bound=type[msgspec.Struct])


def _with_dataclass_functions(cls: _Class) -> _Class:
    """Make `dataclasses.replace` and `asdict` work on a struct. A long run creates structs ten times as fast."""
    fields = dataclasses.make_dataclass(cls.__name__, cls.__struct_fields__).__dataclass_fields__  # type: ignore[attr-defined]
    cls.__dataclass_fields__ = fields  # type: ignore[attr-defined]
    return cls


@_with_dataclass_functions
class ServerEvent(msgspec.Struct, frozen=True, gc=False):
    """One line of the service log: a task has `received` or `finished` a request."""

    event: str
    request_id: str
    time: float
    task: str
    node: str
    version: str | None = None


@_with_dataclass_functions
class Entry(msgspec.Struct, frozen=True, gc=False):
    """One request: the client's record, the tasks that received and finished it, and its class."""

    record: ClientRecord
    """What the client observed."""
    request_class: str
    """The outcome: `answered`, `refused`, `duplicate`, ..."""
    phase: Phase
    """The phase in which the request was scheduled."""
    ended_in: Phase
    """The phase in which the request ended."""
    received: tuple[ServerEvent, ...]
    """The log lines of the tasks that received the request."""
    finished: tuple[ServerEvent, ...]
    """The log lines of the tasks that finished the request."""
    is_logged: bool = True
    """Whether the service logged any request of the run. If not, missing log lines mean nothing."""
    led_to: TaskPlace | None = None
    """The task that the connection was routed to, if connection tracking shows it."""
    fails_anyway: bool = False
    """Whether this route of a Locust file already failed in the same way before the change."""

    @property
    def is_lost(self) -> bool:
        """Whether the request was sent and got no successful response."""
        return self.request_class in LOST_CLASSES

    @property
    def was_lost_before(self) -> bool:
        """Whether the request was lost before the first change."""
        return self.is_lost and self.ended_in.name == BEFORE

    @property
    def task_ids(self) -> tuple[str, ...]:
        """The tasks that handled the request, from the service log or connection tracking; empty if unknown."""
        names = [event.task for event in self.received] or ([self.led_to.task] if self.led_to else [])
        return tuple(name.rpartition(".")[2] for name in names)

    @property
    def kind(self) -> str:
        """How the request was lost, such as `reset-reused`. For a request that was not lost, its class."""
        return kind_of(self.record, was_finished=bool(self.finished)) if self.is_lost else self.request_class

    @property
    def how(self) -> str:
        """The displayed form of `kind`, such as "connection reset"."""
        return describe_kind(self.kind)

    def story(self) -> str:
        """Return the request details in one line, omitting what is unknown.

        Examples:
            ```python
            import pytest


            @pytest.mark.loss_budget(lost="any")
            def test_a_restart_causes_no_server_error(swarm, load):
                web = swarm.deploy("app:1", replicas=1, order="stop-first")
                with load(web, rate=20) as run:
                    web.update(force=True)
                assert [entry.story() for entry in run.ledger.losses if entry.request_class == "http-error"] == []
            ```
        """
        record = self.record
        held = f" ({record.held_seconds:.3f} s held)" if record.held_seconds else ""
        age = f" {record.connection_age:.3f} s old" if record.reused else ""
        client = f"{self.how} after {record.seconds:.3f} s{held} in {self.place}, {self.route}{age}"
        service = f"the service {self.service_side}" if self.is_logged else self._routed_to()
        return f"{record.request_id}: {'; '.join(filter(None, [client, service, record.detail]))}"

    # The next three properties contain no timings, so that the HTML report can share each text between many requests.

    @property
    def place(self) -> str:
        """The phase in which the request ended, and the slots that were being replaced then."""
        slots = slots_replaced_at(self.ended_in, self.record.finished)
        return f"phase {self.ended_in.name}" + (f" (while replacing {', '.join(slots)})" if slots else "")

    @property
    def route(self) -> str:
        """The target of the request and, if known, its connection."""
        record = self.record
        target = f"to {self.record.target}"
        if record.reused is None:
            return target
        if record.connection is None:
            return f"{target} without a connection"
        if record.reused:
            return f"{target} as request {record.nth_on_connection} on a connection"
        return f"{target} on a fresh connection"

    @property
    def service_side(self) -> str:
        """What the service did with the request, according to its log."""
        if self.finished:
            times = f" {len(self.finished)} times," if len(self.finished) > 1 else ""
            return f"had finished it{times} on {_tasks(self.finished)}"
        if self.received:
            return f"had received but not finished it on {_tasks(self.received)}"
        unlogged = "never received it" if self.is_logged else "keeps no log of its requests"
        return f"{unlogged}; {self._routed_to()}" if self.led_to else unlogged

    def _routed_to(self) -> str:
        return f"routed to {_tasks([self.led_to])}" if self.led_to else ""


def _tasks(sources: Sequence[ServerEvent | TaskPlace]) -> str:
    return " and ".join(f"task {source.task} at node {source.node}" for source in sources)
