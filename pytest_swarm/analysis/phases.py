"""Divides a run into phases, by what was done to the service meanwhile. Each request falls into one. Pure."""

from __future__ import annotations

import dataclasses
import itertools
import math
from collections.abc import Iterable, Mapping, Sequence

BEFORE = "before"
AFTER = "after"

SETTLING_SECONDS = 5.0
"""How long a new task may take to listen. This is assumed if no log shows when it first served."""


@dataclasses.dataclass(frozen=True)
class Replacement:
    """The change of one slot from an old task to a new one. Times are seconds since the epoch."""

    slot: str
    started: float
    finished: float
    task: str = dataclasses.field(default="", compare=False)
    """The id of the new task."""
    served: float | None = None
    """When the new task first served a request, which may be long after it started to run."""


@dataclasses.dataclass(frozen=True)
class Operation:
    """An update, a scale or a drain, from the request to the API until the cluster had converged; or a fault."""

    name: str
    """Such as `update`, `drain n2` or `n2 killed`."""
    started: float
    """In seconds since the epoch."""
    finished: float
    """In seconds since the epoch; infinite for a fault that is still in force."""
    replacements: tuple[Replacement, ...] = ()
    """The slots whose tasks were replaced, and when."""
    images: tuple[str, ...] = ()
    """The image before the operation and the one after it. Empty if the image stayed the same."""
    has_failed: bool = False
    """Whether the cluster did not converge."""
    is_fault: bool = False
    killed: tuple[str, ...] = ()
    """The nodes that a fault killed."""

    @property
    def seconds(self) -> float:
        """How long it took."""
        return self.finished - self.started


@dataclasses.dataclass(frozen=True)
class Phase:
    """A part of a run, [started, finished), in which the same operations go on. Times are seconds since the epoch."""

    name: str
    started: float
    finished: float
    operations: tuple[Operation, ...] = ()


def images_in_service(operations: Iterable[Operation]) -> frozenset[str]:
    """Return the images that must have answered at some time, by what these operations did."""
    changes = [operation for operation in operations if operation.images]
    images = {image for each in changes if not each.has_failed for image in each.images}
    brought = {each.images[-1] for each in changes if not each.has_failed}
    never_came = {each.images[-1] for each in changes if each.has_failed}
    return frozenset(images - (never_came - brought))


def split_into_phases(started: float, finished: float, operations: Sequence[Operation]) -> tuple[Phase, ...]:
    """Divide a run into the time before the operations, each operation, the pauses between them, and the time after.

    If operations overlap, each combination is a phase: `update`, `update + n2 killed`, `update`. If the run ended
    before an operation did, the phase after it is empty, which makes the run invalid. A fault may outlast the run.
    """
    clipped = [_clipped(each, started, finished) for each in sorted(operations, key=lambda each: each.started)]
    spans = [each for each in clipped if each.started < each.finished]
    moments = sorted({started, finished, *(each.started for each in spans), *(each.finished for each in spans)})
    busy = [
        Phase(" + ".join(each.name for each in active), left, right, active)
        for left, right in itertools.pairwise(moments)
        if (active := tuple(each for each in spans if each.started <= left and right <= each.finished))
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


def _clipped(operation: Operation, started: float, finished: float) -> Operation:
    if not operation.is_fault:
        return operation
    return dataclasses.replace(
        operation, started=max(operation.started, started), finished=min(operation.finished, finished)
    )


def _only_faults(phase: Phase) -> bool:
    return all(operation.is_fault for operation in phase.operations)


def phase_at(phases: Sequence[Phase], moment: float) -> Phase:
    """Return the phase of a moment. A moment outside the run belongs to the first or the last phase."""
    for phase in phases:
        if moment < phase.finished:
            return phase
    return phases[-1]


def until_they_serve(operations: Iterable[Operation], first_served: Mapping[str, float]) -> list[Operation]:
    """Add to each replacement when the new task first served, by the service's log.

    A task runs before it listens, and refuses requests until then. Such a loss belongs to this replacement, not to the
    next one. An empty log says nothing about any task: then a usual time is assumed.
    """

    def served(replacement: Replacement) -> float:
        if not first_served:
            return replacement.finished + SETTLING_SECONDS
        return first_served.get(replacement.task, math.inf)

    return [
        dataclasses.replace(
            operation,
            replacements=tuple(dataclasses.replace(each, served=served(each)) for each in operation.replacements),
        )
        for operation in operations
    ]


def slots_replaced_at(phase: Phase, moment: float) -> list[str]:
    """Name the slots that were being replaced at this moment, or whose new task did not serve yet."""
    return [
        each.slot
        for operation in phase.operations
        for each in operation.replacements
        if each.started <= moment <= max(each.finished, each.served or each.finished)
    ]
