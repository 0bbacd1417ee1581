"""The services of a stack that crashed or became unhealthy during a release, and what their tasks logged. Pure."""

from __future__ import annotations

from collections.abc import Mapping, Sequence
from typing import Annotated, Literal

from msgspec import Meta, Struct

from pytest_swarm.analysis.audits.base import Audit
from pytest_swarm.analysis.audits.release.replay import ReplayCode
from pytest_swarm.analysis.findings import FindingKind, RunFinding, Severity

How = Literal["crashed", "exited", "unhealthy", "rejected"]

VERBS: Mapping[How, str] = {
    "crashed": "crashed",
    "exited": "exited",
    "unhealthy": "became unhealthy",
    "rejected": "could not start",
}


class ServicesFinding(FindingKind):
    SERVICE_FAILED_BEFORE = Severity.NOTE, "{service} was already failing before the change: {error}"
    SERVICES_NOT_WATCHED = Severity.NOTE, "the services of the stack could not be watched to the end: {reason}"


class ServiceFailure(Struct, frozen=True, kw_only=True, forbid_unknown_fields=True):
    """The tasks of one service and version that ended although they should have kept running."""

    service: str
    version: Annotated[str, Meta(description="The image of the tasks.")]
    how: How
    when: Annotated[str, Meta(description="When the first one failed, such as `after the migration`.")]
    tasks: Annotated[int, Meta(description="How many tasks failed.")]
    status: Annotated[str, Meta(description="The orchestrator's error, such as the exit code.")]
    line: Annotated[str, Meta(description="The line of the log or healthcheck that explains it; may be empty.")]
    starvation: Annotated[str, Meta(description="The machine's load, if that may have timed the healthcheck out.")] = ""
    while_down: Annotated[tuple[str, ...], Meta(description="The services that then were moving, or had no node.")] = ()
    lack_of_memory: Annotated[str, Meta(description="What shows that the kernel killed a task for that.")] = ""
    is_of_rollback: Annotated[bool, Meta(description="Whether the first one failed in or after a rollback.")] = False

    @property
    def error(self) -> str:
        if self.starvation:
            return f"its healthcheck timed out on a machine that was short of CPU ({self.starvation})"
        return self.lack_of_memory or self.line or self.status


class LoggedException(Struct, frozen=True, kw_only=True, forbid_unknown_fields=True):
    """What one version logged while a group of requests failed."""

    requests: Annotated[str, Meta(description="The group, as in `what` of `loss_groups`.")]
    count: Annotated[int, Meta(description="The size of the group, on all versions together.")]
    version: Annotated[str, Meta(description="The image of the task.")]
    task: str
    line: Annotated[str, Meta(description="The relevant line of the task's log, with secrets masked.")]


class Restart(Struct, frozen=True, omit_defaults=True, forbid_unknown_fields=True):
    """A start of the old version after the migration, in a run whose tests send no request."""

    service: str
    failure: Annotated[str, Meta(description="Why it exited.")] = ""
    untested: Annotated[str, Meta(description="Why there is no result.")] = ""


class ServicesAudit(Audit, frozen=True, kw_only=True):
    """The services of a stack that crashed or became unhealthy during a release, and what their tasks logged."""

    watched: Annotated[tuple[str, ...], Meta(description="Empty if the service is not part of a stack.")] = ()
    failures: tuple[ServiceFailure, ...] = ()
    failing_before: Annotated[
        tuple[ServiceFailure, ...], Meta(description="Failures that the change did not start.")
    ] = ()
    exceptions: tuple[LoggedException, ...] = ()
    problem: Annotated[str, Meta(description="Why the tasks could not be listed at the end.")] = ""
    restart: Restart | None = None

    def quoted_lines(self) -> list[str]:
        """Return the log lines that explain a lost request or a failed task."""
        return [exception.line for exception in self.exceptions] + [failure.line for failure in self.failures]

    def findings(self) -> Sequence[RunFinding]:
        notes = [
            ServicesFinding.SERVICE_FAILED_BEFORE(service=failure.service, error=failure.error)
            for failure in self.failing_before
        ]
        if self.restart and self.restart.untested:
            notes.append(ReplayCode.RESTART_UNTESTED(reason=self.restart.untested))
        return [*notes, ServicesFinding.SERVICES_NOT_WATCHED(reason=self.problem)] if self.problem else notes
