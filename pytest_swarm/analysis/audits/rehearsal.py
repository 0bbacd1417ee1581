"""The results of stopping and replacing a release's servers once more, under its Locust file. Pure."""

from __future__ import annotations

import enum
from collections.abc import Mapping
from typing import Annotated

from msgspec import Meta, Struct

from pytest_swarm.analysis.audits.base import Audit
from pytest_swarm.analysis.causes.fixes import Fix
from pytest_swarm.analysis.metrics import ABANDONED_KEY


class RehearsalOutcome(enum.StrEnum):
    PASSED = "passed"
    ABANDONS = "abandons"
    """Requests fail while a task stops."""
    NOT_FOLLOWED = "not-followed"
    """The clients keep failing after a task has been replaced."""
    UNCONFIRMED = "unconfirmed"
    """A failure did not recur."""
    UNTESTED = "untested"


class StopKind(enum.StrEnum):
    SIGNAL = "signal"
    """A private copy of the service got its stop signal."""
    REPLACEMENT = "replacement"
    """The orchestrator replaced the service's own tasks."""


class RehearsedStop(Struct, frozen=True, kw_only=True, forbid_unknown_fields=True):
    """One stop of a service's task, or one replacement of all of them."""

    kind: StopKind = StopKind.SIGNAL
    signal: str = ""
    exit_seconds: float = 0.0
    exit_code: int | None = None
    connections: Annotated[int, Meta(description="Those of its clients that were open at the signal.")] = 0
    abandoned: Annotated[int, Meta(description="The Locust tasks that failed because of the stop.")] = 0
    failing_afterwards: Annotated[int, Meta(description="The Locust tasks that still failed long after it.")] = 0
    failures: Annotated[tuple[str, ...], Meta(description="One example of each kind.")] = ()
    logged: Annotated[tuple[tuple[str, str], ...], Meta(description="Each service with its error.")] = ()

    @property
    def failed(self) -> int:
        return self.failing_afterwards or self.abandoned

    def __str__(self) -> str:
        return f"{self.signal}, then exit after {self.exit_seconds:.2f} s (exit code {self.exit_code})"


class RehearsedService(Struct, frozen=True, kw_only=True, forbid_unknown_fields=True):
    """The rehearsal of one service's next update."""

    service: Annotated[str, Meta(description="The name in the Compose file.")]
    full_name: Annotated[str, Meta(description="The name in the swarm.")] = ""
    outcome: RehearsalOutcome
    is_stop_judged: Annotated[bool, Meta(description="False if only its clients' reconnection is tested.")] = False
    speaks_http: Annotated[bool, Meta(description="Whether the shutdown check can test it too.")] = False
    clients: Annotated[tuple[str, ...], Meta(description="The changed services that call it.")] = ()
    is_called_directly: Annotated[bool, Meta(description="Whether they use the addresses of its tasks.")] = False
    not_tested: str = ""
    stops: tuple[RehearsedStop, ...] = ()
    left_out: Annotated[tuple[str, ...], Meta(description="The Locust tasks that fail without a stop too.")] = ()
    fix: Annotated[str, Meta(description="What its server is known to need for a graceful shutdown.")] = ""
    fixes: Annotated[tuple[Fix, ...], Meta(description="The settings of that fix.")] = ()

    @property
    def has_failed(self) -> bool:
        return self.outcome in (RehearsalOutcome.ABANDONS, RehearsalOutcome.NOT_FOLLOWED)

    @property
    def has_tested_stop(self) -> bool:
        return self.is_stop_judged and self.outcome is not RehearsalOutcome.UNTESTED

    @property
    def last_failure(self) -> RehearsedStop:
        return next(stop for stop in reversed(self.stops) if stop.failed)


class RehearsalAudit(Audit, frozen=True, kw_only=True):
    """Whether the next release can stop the new version's servers, and replace their back ends."""

    services: tuple[RehearsedService, ...] = ()

    def metrics(self) -> Mapping[str, float]:
        return {ABANDONED_KEY: sum(each.last_failure.failed for each in self.services if each.has_failed)}

    def of_service(self, full_name: str) -> RehearsedService | None:
        return next((each for each in self.services if each.full_name == full_name), None)
