"""What a change did to the users of a Locust file, apart from lost requests. Pure."""

from __future__ import annotations

from collections.abc import Sequence
from typing import Annotated

from msgspec import Meta, Struct

from pytest_swarm.analysis.audits.base import Audit
from pytest_swarm.analysis.findings import FindingKind, RunFinding, Severity
from pytest_swarm.analysis.responses.changes import format_paths

TASK_ERRORS_KEY = "task_errors"
ROUTES_REJECTED_KEY = "routes_rejected"


class LocustfileFinding(FindingKind):
    ROUTES_VANISHED = Severity.CAVEAT, "the users requested {routes} often before the change, but never after it"
    MORE_REJECTIONS = Severity.CAVEAT, "{route}"
    USERS_STILL_STARTING = (
        Severity.CAVEAT,
        "the change began after {seconds:g} s, although {state}: use fewer users, a higher spawn rate or a shorter "
        "on_start",
    )
    ONLY_AT_START = (
        Severity.NOTE,
        "only on_start requested {routes}, before the change: add a Locust task to test it on the new version",
    )


class _Part(Struct, frozen=True, kw_only=True, forbid_unknown_fields=True):
    pass


class LoadPhase(_Part, frozen=True, kw_only=True):
    """The requests of the users' start, or before, during or after the change."""

    name: str
    requests: int
    lost: int
    p50_seconds: float | None
    p99_seconds: float | None


class FailingTask(_Part, frozen=True, kw_only=True):
    """An exception of a Locust task that is new since the change, or much more frequent."""

    location: Annotated[str, Meta(description="The file and the line.")]
    source: str
    exception: str
    count: int
    count_before: int
    first_seconds: Annotated[float, Meta(description="When it was first raised, since the change began.")]
    response: Annotated[str, Meta(description="The user's last response before that.")]


class RejectedRoute(_Part, frozen=True, kw_only=True):
    """A route whose accepted error statuses have become more frequent."""

    route: str
    statuses: tuple[int, ...]
    rejected: int
    requests: int
    rejected_before: int
    requests_before: int
    is_broken: Annotated[bool, Meta(description="Whether they have replaced all successes, beyond chance.")]

    def __str__(self) -> str:
        statuses = " or ".join(map(str, self.statuses))
        return (
            f"{self.route} returned the accepted status {statuses} to {self.rejected_before} of "
            f"{self.requests_before} requests before the change, and later to {self.rejected} of {self.requests}"
        )


class LocustfileAudit(Audit, frozen=True, kw_only=True):
    """What the change did to the users of a Locust file, apart from lost requests."""

    phases: tuple[LoadPhase, ...]
    accepted: Annotated[int, Meta(description="Responses with an error status that `expect` accepts.")]
    failing_tasks: tuple[FailingTask, ...]
    rejected_routes: tuple[RejectedRoute, ...]
    vanished_routes: Annotated[tuple[str, ...], Meta(description="Frequent before the change, and absent after it.")]
    start_routes: Annotated[tuple[str, ...], Meta(description="Requested only by `on_start`, before the change.")]

    def findings(self) -> Sequence[RunFinding]:
        rising = [route for route in self.rejected_routes if not route.is_broken]
        findings = [LocustfileFinding.MORE_REJECTIONS(route=str(route)) for route in rising]
        if self.vanished_routes:
            findings.append(LocustfileFinding.ROUTES_VANISHED(routes=format_paths(self.vanished_routes)))
        if self.start_routes:
            findings.append(LocustfileFinding.ONLY_AT_START(routes=format_paths(self.start_routes)))
        return findings
