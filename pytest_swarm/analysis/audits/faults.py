"""What injected faults have cost: the losses that they explain, and whether the swarm recovered from them. Pure."""

from __future__ import annotations

import enum
from collections.abc import Mapping
from typing import Annotated

from msgspec import Meta, Struct

from pytest_swarm.analysis.audits.base import Audit
from pytest_swarm.analysis.metrics import UNEXPECTED_KEY, UNRECOVERED_KEY


class LossReason(enum.StrEnum):
    """Why the loss of a request is expected."""

    ENTRY_NODE = "entry-node"
    TASK_NODE = "task-node"
    CRASH = "crash"
    NO_REPLICAS = "no-replicas"


class NodeOutage(Struct, frozen=True, kw_only=True, forbid_unknown_fields=True):
    """A service had no task, because one node was lost or drained. Times are seconds since the epoch."""

    service: str
    node: str
    replicas: int
    confined_by: Annotated[str, Meta(description="The constraint or the volume that keeps it there, if any.")]
    disturbance: Annotated[str, Meta(description="Such as `n4 killed` or `drain n4`.")]
    since: float
    until: Annotated[float, Meta(description="Until the balancers had a task again, or else the load ended.")]


class ExpectedLossesAudit(Audit, frozen=True, kw_only=True):
    """The lost requests, divided into those that a fault, a crash or the update policy explains, and the others."""

    expected: Annotated[dict[LossReason, int], Meta(description="The number of requests for each reason.")]
    unexpected: int
    outages: Annotated[tuple[NodeOutage, ...], Meta(description="Those that no fault excuses.")] = ()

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
    is_surplus: Annotated[bool, Meta(description="Whether it is only a task or a container too many.")] = False
    service: Annotated[str, Meta(description="Only with `restart_policy`.")] = ""
    restart_policy: Annotated[str, Meta(description="The setting that leaves a slot empty, if one does.")] = ""


class Cure(enum.StrEnum):
    """What made the application's requests work again, after the swarm had recovered."""

    NOT_NEEDED = "not-needed"
    NEW_USERS = "new-users"
    RESTART = "restart"
    NONE = "none"


class ApplicationRecovery(Struct, frozen=True, kw_only=True, forbid_unknown_fields=True):
    """Whether the requests that worked before the faults work again."""

    cure: Cure
    failure: Annotated[str, Meta(description="The requests that kept failing.")] = ""
    dependencies: Annotated[tuple[str, ...], Meta(description="The services whose restart preceded that.")] = ()
    restarted: Annotated[tuple[str, ...], Meta(description="By the check, in this order; a cure is last.")] = ()


class RecoveryAudit(Audit, frozen=True, kw_only=True):
    """Whether every node was as wanted again after the faults of a test had been healed."""

    seconds: Annotated[
        float, Meta(description="From the end of the last fault until the last comparison, so an upper bound.")
    ]
    discrepancies: Annotated[tuple[Discrepancy, ...], Meta(description="What was still wrong at the deadline.")] = ()
    not_checked: tuple[str, ...] = ()
    tolerated: Annotated[tuple[Discrepancy, ...], Meta(description="Those that only warn, in a search for harm.")] = ()
    application: Annotated[ApplicationRecovery | None, Meta(description="Null if no request was sent.")] = None

    @property
    def has_failing_application(self) -> bool:
        return self.application is not None and self.application.cure is not Cure.NOT_NEEDED

    @property
    def count(self) -> int:
        return len(self.discrepancies) + self.has_failing_application

    @property
    def headline(self) -> str:
        if self.discrepancies:
            return f"the swarm had not recovered {self.seconds:.0f} s after its last fault"
        if self.tolerated:
            return f"the swarm had replaced its tasks {self.seconds:.0f} s after its last fault"
        works = self.application is not None and not self.has_failing_application
        requests = ", and the requests work again" if works else ""
        return f"the swarm recovered within {self.seconds:.1f} s of its last fault{requests}"

    def explain(self) -> str:
        """Return the headline, each discrepancy, and what was not checked."""
        lines = [discrepancy.message for discrepancy in self.discrepancies]
        lines += [f"not checked: {gap}" for gap in self.not_checked]
        return "\n  ".join([self.headline, *lines])

    def metrics(self) -> Mapping[str, float]:
        return {UNRECOVERED_KEY: self.count}
