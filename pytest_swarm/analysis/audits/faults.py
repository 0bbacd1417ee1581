"""What injected faults have cost: the losses that they explain, and whether the swarm recovered from them. Pure."""

from __future__ import annotations

import enum
from collections.abc import Mapping
from typing import Annotated

from msgspec import Meta, Struct

from pytest_swarm.analysis.audits.base import Audit
from pytest_swarm.analysis.budget import UNEXPECTED_KEY, UNRECOVERED_KEY


class LossReason(enum.StrEnum):
    """Why the loss of a request is expected."""

    ENTRY_NODE = "entry-node"
    TASK_NODE = "task-node"
    CRASH = "crash"
    NO_REPLICAS = "no-replicas"


class ExpectedLossesAudit(Audit, frozen=True, kw_only=True):
    """The lost requests, divided into those that a fault, a crash or the update policy explains, and the others."""

    expected: Annotated[dict[LossReason, int], Meta(description="The number of requests for each reason.")]
    unexpected: int

    def metrics(self) -> Mapping[str, float]:
        return {UNEXPECTED_KEY: self.unexpected}


class RecoveryAspect(enum.StrEnum):
    """What the recovery check compares with the wanted state, in this order."""

    NODES = "nodes"
    TASKS = "tasks"
    CONTAINERS = "containers"
    DNS = "dns"
    PORTS = "ports"


class Discrepancy(Struct, frozen=True, kw_only=True, forbid_unknown_fields=True):
    """One difference between what the swarm should do and what it does."""

    aspect: RecoveryAspect
    message: str


class RecoveryAudit(Audit, frozen=True, kw_only=True):
    """Whether every node was as wanted again after the faults of a test had been healed."""

    seconds: Annotated[
        float, Meta(description="From the end of the last fault until the last comparison, so an upper bound.")
    ]
    discrepancies: Annotated[tuple[Discrepancy, ...], Meta(description="What was still wrong at the deadline.")] = ()
    not_checked: tuple[str, ...] = ()

    @property
    def headline(self) -> str:
        if self.discrepancies:
            return f"the swarm had not recovered {self.seconds:.0f} s after its last fault"
        return f"the swarm recovered within {self.seconds:.1f} s of its last fault"

    def explain(self) -> str:
        """Return the headline, each discrepancy, and what was not checked."""
        lines = [discrepancy.message for discrepancy in self.discrepancies]
        lines += [f"not checked: {gap}" for gap in self.not_checked]
        return "\n  ".join([self.headline, *lines])

    def metrics(self) -> Mapping[str, float]:
        return {UNRECOVERED_KEY: len(self.discrepancies)}
