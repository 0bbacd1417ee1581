"""Divides a run into phases by the operations in progress. Each request falls into one phase. Pure."""

from __future__ import annotations

import dataclasses
import itertools
import math
from collections.abc import Iterable, Mapping, Sequence
from typing import TypedDict, Unpack

from pytest_swarm.analysis.operation_kinds import OperationKind, OperationOutcome, operation_name, read_legacy_name

BEFORE = "before"
AFTER = "after"

SETTLING_SECONDS = 5.0
"""The assumed time until a new task listens, if no log shows when it first served a request."""
LONGEST_AFTERMATH_SECONDS = 60.0
"""A fault explains nothing for longer than this after its end."""


@dataclasses.dataclass(frozen=True)
class Replacement:
    """The replacement of the task in one slot. `task` is the id of the new one. Times are seconds since the epoch."""

    slot: str
    started: float
    finished: float
    task: str = dataclasses.field(default="", compare=False)
    served: float | None = None
    """When the new task first served a request, which may be long after it started to run."""


class _Details(TypedDict, total=False):
    replacements: tuple[Replacement, ...]
    images: tuple[str, ...]
    killed: tuple[str, ...]
    stranded: tuple[str, ...]
    disrupted: tuple[str, ...]
    killed_task: str
    had_no_tasks: bool
    service: str


@dataclasses.dataclass(frozen=True)
class Operation:
    """An update, scale or drain, from the API request until the cluster converged; or an injected fault."""

    name: str
    """Such as `update`, `drain n2` or `n2 killed`."""
    started: float
    """In seconds since the epoch."""
    finished: float
    """In seconds since the epoch; infinite for a fault that is still active, and `started` with `wait=False`."""
    replacements: tuple[Replacement, ...] = ()
    """The slots whose tasks were replaced, and when."""
    images: tuple[str, ...] = ()
    """The images before and after the operation. Empty if the image did not change."""
    has_failed: bool = False
    """Whether the cluster failed to converge."""
    is_fault: bool = False
    killed: tuple[str, ...] = ()
    """The nodes that a fault killed."""
    stranded: tuple[str, ...] = ()
    """The services that ran only on a killed node, or that could not leave a drained one."""
    is_superseded: bool = False
    """Whether the `during` function of an update replaced it with another update or a rollback."""
    missed_moment: str = ""
    """The `when` of an update that ended before that moment, so that its `during` function was not called."""
    kind: OperationKind = OperationKind.OTHER
    subject: str | None = None
    """The node of a drain, the replicas of a scaling (`2 to 3`), or the description of a fault."""
    disrupted: tuple[str, ...] = dataclasses.field(default=(), compare=False)
    """The nodes whose traffic a fault may have interrupted. Of a partition, those on its smaller side."""
    killed_task: str = dataclasses.field(default="", compare=False)
    """The ID of the task whose container a fault killed."""
    had_no_tasks: bool = dataclasses.field(default=False, compare=False)
    """Whether a drain found its node empty."""
    service: str = dataclasses.field(default="", compare=False)
    """The name of the service that `images` are of."""

    def __post_init__(self) -> None:
        # Older recordings, and tests that record their own operations, give a name instead of a kind.
        if self.name != operation_name(self.kind, self.subject, has_failed=self.has_failed):
            kind, subject, has_failed = read_legacy_name(self.name, is_fault=self.is_fault)
            object.__setattr__(self, "kind", kind)
            object.__setattr__(self, "subject", subject)
            object.__setattr__(self, "has_failed", self.has_failed or has_failed)

    @classmethod
    def of(
        cls,
        kind: OperationKind,
        started: float,
        finished: float,
        *,
        subject: str | None = None,
        has_failed: bool = False,
        **details: Unpack[_Details],
    ) -> Operation:
        """Return an operation whose name is derived from its kind, its subject and its outcome."""
        name = operation_name(kind, subject, has_failed=has_failed)
        is_fault = kind is OperationKind.FAULT
        return cls(
            name, started, finished, has_failed=has_failed, is_fault=is_fault, kind=kind, subject=subject, **details
        )

    @property
    def is_disturbance(self) -> bool:
        """Whether it is a fault or a drain, which stop tasks outside any update."""
        return self.is_fault or self.kind is OperationKind.DRAIN

    def may_affect(self, since: float, until: float) -> bool:
        """Whether this period overlaps the fault of a node, or the time in which routes may still be wrong."""
        return bool(self.disrupted) and self.started <= until and since <= self.finished + LONGEST_AFTERMATH_SECONDS

    @property
    def outcome(self) -> OperationOutcome:
        if self.has_failed:
            return OperationOutcome.FAILED
        return OperationOutcome.SUPERSEDED if self.is_superseded else OperationOutcome.COMPLETED

    @property
    def label(self) -> str:
        """The name without the outcome."""
        return self.kind.label(self.subject)

    @property
    def seconds(self) -> float:
        """How long the operation took."""
        return self.finished - self.started


def of_kind(operations: Iterable[Operation], *kinds: OperationKind) -> list[Operation]:
    """Return the operations of these kinds, whatever their outcome."""
    return [operation for operation in operations if operation.kind in kinds]


def latest_operation(moment: float, operations: Iterable[Operation]) -> Operation | None:
    """Return the latest operation in progress at that moment, or else the latest before it. A fault is none."""
    begun = [operation for operation in operations if not operation.is_fault and operation.started <= moment]
    active = [operation for operation in begun if moment <= operation.finished]
    return max(active or begun, key=lambda operation: operation.started, default=None)


def describe_moment(moment: float, operations: Iterable[Operation]) -> str:
    """Return a phrase such as "after the migration"."""
    last = latest_operation(moment, operations)
    if last is None:
        return "under load"
    return f"{'during' if moment <= last.finished else 'after'} the {last.name}"


@dataclasses.dataclass(frozen=True)
class Phase:
    """An interval [started, finished) with the same operations in progress. Times are seconds since the epoch."""

    name: str
    started: float
    finished: float
    operations: tuple[Operation, ...] = ()


def images_in_service(operations: Iterable[Operation], service: str) -> frozenset[str]:
    """Return the service's images that must have run. That of a failed or superseded update may never have."""
    changes = [operation for operation in operations if operation.images and operation.service == service]
    images = {image for change in changes if not change.has_failed for image in change.images}
    deployed = {change.images[-1] for change in changes if change.outcome is OperationOutcome.COMPLETED}
    abandoned = {change.images[-1] for change in changes if change.outcome is not OperationOutcome.COMPLETED}
    return frozenset(images - (abandoned - deployed))


def split_into_phases(started: float, finished: float, operations: Sequence[Operation]) -> tuple[Phase, ...]:
    """Divide a run into the time before the operations, each operation, the pauses between them, and the time after.

    If operations overlap, each combination is a phase: `update`, `update + n2 killed`, `update`. If the run ended
    before an operation did, the phase after it is empty, which makes the run invalid. A fault may outlast the run.
    """
    ordered = sorted(operations, key=lambda operation: operation.started)
    clipped = [_clipped(operation, started, finished) if operation.is_fault else operation for operation in ordered]
    spans = [span for span in clipped if span.started < span.finished]
    moments = sorted({started, finished, *(span.started for span in spans), *(span.finished for span in spans)})
    busy = [
        Phase(" + ".join(operation.name for operation in active), left, right, active)
        for left, right in itertools.pairwise(moments)
        if (active := tuple(span for span in spans if span.started <= left and right <= span.finished))
    ]
    if not busy:
        return (Phase("steady", started, finished),)
    phases: list[Phase] = []
    if busy[0].started > started or not _only_faults(busy[0]):
        phases.append(Phase(BEFORE, min(started, busy[0].started), busy[0].started))
    for phase in busy:
        if phases and phases[-1].finished < phase.started:
            phases.append(Phase(f"between {phases[-1].name} and {phase.name}", phases[-1].finished, phase.started))
        phases.append(phase)
    if busy[-1].finished < finished or not _only_faults(busy[-1]):
        phases.append(Phase(AFTER, busy[-1].finished, max(finished, busy[-1].finished)))
    return tuple(phases)


def _clipped(fault: Operation, started: float, finished: float) -> Operation:
    return dataclasses.replace(fault, started=max(fault.started, started), finished=min(fault.finished, finished))


def _only_faults(phase: Phase) -> bool:
    return all(operation.is_fault for operation in phase.operations)


def operations_in(phases: Iterable[Phase]) -> list[Operation]:
    """Return the operations and faults of these phases. One that spans several phases is listed once."""
    return list(dict.fromkeys(operation for phase in phases for operation in phase.operations))


def operations_behind(phases: Iterable[Phase], requests: Iterable[tuple[float, float]]) -> list[Operation]:
    """Return the operations that overlap these intervals, and for an interval without any, the last that ended."""
    operations = operations_in(phases)
    found: set[Operation] = set()
    for began, ended in requests:
        begun = [operation for operation in operations if operation.started <= ended]
        overlapping = [operation for operation in begun if began <= operation.finished]
        found.update(overlapping or sorted(begun, key=lambda operation: operation.finished)[-1:])
    return [operation for operation in operations if operation in found]


def phase_at(phases: Sequence[Phase], moment: float) -> Phase:
    """Return the phase that contains this time. A time outside the run belongs to the first or the last phase."""
    for phase in phases:
        if moment < phase.finished:
            return phase
    return phases[-1]


def with_first_served(operations: Iterable[Operation], first_served: Mapping[str, float]) -> list[Operation]:
    """Add to each replacement when its new task first served a request, according to the service log.

    A task runs before it listens, and refuses requests until then. Such losses belong to its replacement, not to the
    next one. If the log is empty, `SETTLING_SECONDS` is assumed.
    """

    def with_served(replacement: Replacement) -> Replacement:
        served = (
            first_served.get(replacement.task, math.inf) if first_served else replacement.finished + SETTLING_SECONDS
        )
        return dataclasses.replace(replacement, served=served)

    return [
        dataclasses.replace(operation, replacements=tuple(map(with_served, operation.replacements)))
        for operation in operations
    ]


def slots_replaced_at(phase: Phase, moment: float) -> list[str]:
    """Return the slots that were being replaced at this time, or whose new task was not serving yet."""
    slots = [
        replacement.slot
        for operation in phase.operations
        for replacement in operation.replacements
        if replacement.started <= moment <= max(replacement.finished, replacement.served or replacement.finished)
    ]
    # Overlapping operations on one service list the same slots.
    return list(dict.fromkeys(slots))
