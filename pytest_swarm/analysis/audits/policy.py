"""Whether the orchestrator kept the update policy of each service that changed, and how many replicas served. Pure."""

from __future__ import annotations

import enum
from collections.abc import Mapping
from typing import Annotated, NamedTuple

from msgspec import Meta, Struct

from pytest_swarm.analysis.audits.base import Audit
from pytest_swarm.analysis.metrics import MIN_REPLICAS_KEY, VIOLATIONS_KEY


class PolicyRule(enum.StrEnum):
    """A rule that every update and rollback must keep."""

    PARALLELISM = "parallelism"
    ORDER = "order"
    DELAY = "delay"
    FAILURE_ACTION = "failure_action"
    ONCE = "once"
    COMPLETION = "completion"
    HEALTH = "health"


class TaskEvent(Struct, frozen=True, kw_only=True, forbid_unknown_fields=True):
    """One step of a violation."""

    time: Annotated[float, Meta(description="In seconds since the epoch.")]
    text: str
    task: Annotated[str, Meta(description="The task's id; empty for a report of the swarm.")] = ""


class PolicyViolation(Struct, frozen=True, kw_only=True, forbid_unknown_fields=True):
    """A broken rule, with the events that show it."""

    rule: PolicyRule
    message: Annotated[str, Meta(description="The setting, and what happened in spite of it.")]
    time: Annotated[float, Meta(description="When the rule was broken, in seconds since the epoch.")]
    events: tuple[TaskEvent, ...]
    disturbance: Annotated[str, Meta(description="The name of the operation or fault just before, if any.")] = ""
    lost: Annotated[int, Meta(description="The requests that were lost in the outage that it caused.")] = 0
    stops_task: Annotated[bool, Meta(description="Whether it took a task out of service, or may do so.")] = False


class ServingCount(NamedTuple):
    """The number of serving tasks from a time on, in seconds since the epoch."""

    since: float
    tasks: int


class ServicePolicy(Struct, frozen=True, kw_only=True, forbid_unknown_fields=True):
    """The updates and rollbacks of one service during a load."""

    service: Annotated[str, Meta(description="Its name in the Compose file, or else in the swarm.")]
    replacements: Annotated[int, Meta(description="How many tasks an update or a rollback began to replace.")]
    fewest_serving: Annotated[int, Meta(description="The fewest tasks that were running and not being stopped.")]
    replicas: Annotated[int, Meta(description="How many replicas the service should have had at that time.")]
    violations: Annotated[tuple[PolicyViolation, ...], Meta(description="The first 20.")] = ()
    violation_count: int = 0
    untested: Annotated[
        tuple[PolicyRule, ...], Meta(description="The rules that may have been broken while no manager responded.")
    ] = ()
    early_starts: Annotated[
        int, Meta(description="The new tasks that swarmd started beside a draining one, as its default allows.")
    ] = 0
    full_name: Annotated[str, Meta(description="Its name in the swarm.")] = ""
    serving: Annotated[tuple[ServingCount, ...], Meta(description="Each change of the number of serving tasks.")] = ()
    minimum: Annotated[
        int | None, Meta(description="How many tasks the policy keeps serving if none fails; null without an update.")
    ] = None


class PolicyAudit(Audit, frozen=True, kw_only=True):
    """The update policy of the measured service, followed by those of the other services that were updated."""

    services: tuple[ServicePolicy, ...]

    @property
    def violation_count(self) -> int:
        return sum(service.violation_count for service in self.services)

    @property
    def result(self) -> str:
        """`broken`, `untested` or `kept`; empty if no task was replaced."""
        if self.violation_count:
            return "broken"
        if any(service.untested for service in self.services):
            return "untested"
        return "kept" if any(service.replacements for service in self.services) else ""

    def metrics(self) -> Mapping[str, float]:
        metrics = {MIN_REPLICAS_KEY: self.services[0].fewest_serving}
        if self.result in ("broken", "kept"):
            metrics[VIOLATIONS_KEY] = self.violation_count
        return metrics
