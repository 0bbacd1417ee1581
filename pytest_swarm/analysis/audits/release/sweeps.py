"""The results of running every task of a Locust file in every state of a release. Pure."""

from __future__ import annotations

import enum
from collections.abc import Iterator, Mapping, Sequence
from typing import Annotated, Literal

from msgspec import Meta, Struct, field

from pytest_swarm.analysis.audits.base import Audit
from pytest_swarm.analysis.audits.locustfile import TASK_ERRORS_KEY
from pytest_swarm.analysis.audits.release.combinations import Outcome
from pytest_swarm.analysis.audits.release.replay import MissingAsset
from pytest_swarm.analysis.audits.release.skew import CauseCode
from pytest_swarm.analysis.audits.release.states import State
from pytest_swarm.analysis.budget import QUEUES_KEY
from pytest_swarm.analysis.causes.advice import Cause
from pytest_swarm.analysis.findings import FindingKind, RunFinding, Severity
from pytest_swarm.analysis.reachability import GATEWAY_STATUSES
from pytest_swarm.analysis.responses.changes import format_paths
from pytest_swarm.runtime.messages import counted
from swarm_loadgen.sweep.messages import START

_WARNINGS_SHOWN = 2


class SweepFinding(FindingKind):
    NOT_SWEPT = Severity.CAVEAT, "the tasks were not swept, so only the load tested the release: {reason}"
    STATE_NOT_SWEPT = Severity.CAVEAT, "the tasks were not swept {states}: {reason}"
    TASKS_NOT_SWEPT = Severity.NOTE, "the sweeps did not test {tasks}: {reason}"
    SWEEP_LIMITED = Severity.NOTE, "{limit}"
    NEEDS_NEW_VERSION = (
        Severity.CAVEAT,
        "new clients must wait for the end of the rollout: the old version fails {routes} (not counted as lost)",
    )
    UNSAFE_OVERLAP = (
        Severity.CAVEAT,
        "this update never runs both versions at once, but a rollback or start-first would fail: {symptom}",
    )
    ERROR_NOT_REPEATED = Severity.CAVEAT, "a new exception did not recur in the sweeps, or failed nothing: {error}"
    ROUTE_SLOWER = Severity.CAVEAT, "the new version is slower: {route}"
    QUEUE_NOT_CONSUMED = Severity.CAVEAT, "nothing consumes the new queue {queue}"
    TABLES_STOPPED_GROWING = (
        Severity.CAVEAT,
        "the tasks added rows to {tables} on the old version, but none on the new one: check that this is intended",
    )


class Visitor(enum.StrEnum):
    """Who sends a request."""

    NEW = "new users"
    FROM_OLD = "users who started on the old version"
    FROM_NEW = "users who started on the new version"
    EARLIER_URL = "URLs from before the release"


class _SweepPart(Struct, frozen=True, kw_only=True, omit_defaults=True, forbid_unknown_fields=True):
    pass


class SweptTask(_SweepPart, frozen=True, kw_only=True):
    """One row of the grid: a task, or an `on_start`."""

    name: str
    cells: Annotated[dict[State, Outcome], Meta(description="The outcome in each state that applies to it.")]
    not_judged: Annotated[str, Meta(description="Why it was not tested, in some or all states.")] = ""

    @property
    def is_start(self) -> bool:
        return self.name.endswith(f".{START}")


class TaskFailure(_SweepPart, frozen=True, kw_only=True):
    """A failed request or an exception of a task, which recurred in every repetition."""

    task: str
    visitor: Visitor
    route: Annotated[str, Meta(description="The method and the name of the request; absent for an exception.")] = ""
    status: Annotated[int, Meta(description="Absent without a response.")] = 0
    detail: str
    location: Annotated[str, Meta(description="The file and the line of an exception.")] = ""
    is_denied: Annotated[bool, Meta(description="Whether the response asks for a login, or forbids access.")] = False
    is_of_old_file: Annotated[bool, Meta(description="Whether the task is of the old ref's Locust file.")] = False

    def __str__(self) -> str:
        return f"{self.route or self.task} {self.detail}"


class ServiceError(_SweepPart, frozen=True, kw_only=True):
    """An exception or SQL error that no service had logged before the release."""

    service: str
    version: Annotated[Literal["old", "new", ""], Meta(description="Empty if the release keeps its code.")]
    line: Annotated[str, Meta(description="With secrets masked.")]
    states: tuple[State, ...] = ()

    @property
    def source(self) -> str:
        return f"{self.version} {self.service}".strip()

    def __str__(self) -> str:
        return f"{self.source} logged: {self.line}"


class SweepProblem(_SweepPart, frozen=True, kw_only=True):
    """The failed tasks and logged errors that have one cause."""

    cause: CauseCode
    message: str
    fix: str
    version: Annotated[Literal["old", "new", ""], Meta(description="The version that fails, if it is only one.")] = ""
    states: tuple[State, ...]
    failures: tuple[TaskFailure, ...] = ()
    errors: tuple[ServiceError, ...] = ()

    def cause_of_loss(self, failure: TaskFailure) -> Cause:
        """Return the closest among the causes of a load."""
        first = self.states[0]
        if first is State.MIGRATED:
            return Cause.OLD_VERSION_MIGRATED if self.version == "old" else Cause.BOTH_VERSIONS_BROKEN
        if failure.is_denied and self.cause in ("old-data", "new-data"):
            return Cause.SESSION_UNKNOWN
        if first is State.ROLLED_BACK:
            return Cause.NO_WAY_BACK
        return Cause.NEW_VERSION_BROKEN if first is State.NEW else Cause.VERSIONS_CLASH


class GrowingQueue(_SweepPart, frozen=True, kw_only=True):
    """A queue that receives messages, and has no consumer."""

    service: str
    name: str
    waiting: int
    state: State

    def __str__(self) -> str:
        return f"{self.name} in {self.service}, where {counted(self.waiting, 'message')} waited"


class SlowerRoute(_SweepPart, frozen=True, kw_only=True):
    """A route with the latency of its fastest request on the old version, and on the new one."""

    route: str
    seconds_before: float
    seconds: float

    def __str__(self) -> str:
        return f"{self.route} took at least {self.seconds:.2f} s, and {self.seconds_before:.2f} s before"


class EarlyFailure(_SweepPart, frozen=True, kw_only=True):
    """A failure of the new Locust file on the old version, which the old file does not have."""

    route: Annotated[str, Meta(description="Or the name of a task that raises.")]
    status: int = 0
    location: Annotated[str, Meta(description="The file and the line of an exception.")] = ""


class SweepAudit(Audit, frozen=True, kw_only=True):
    """The results of running every task of a Locust file in every state of a release."""

    not_swept: Annotated[str, Meta(description="Why there are no results at all.")] = ""
    states: tuple[State, ...] = ()
    untested: Annotated[dict[State, str], Meta(description="Why a state was not swept.")] = field(default_factory=dict)
    tasks: tuple[SweptTask, ...] = ()
    problems: tuple[SweepProblem, ...] = ()
    without_overlap: Annotated[
        tuple[SweepProblem, ...], Meta(description="Those of old servers that this update does not keep running.")
    ] = ()
    other_errors: Annotated[
        tuple[ServiceError, ...], Meta(description="Those that did not recur, or that the application has handled.")
    ] = ()
    stalled_queues: Annotated[tuple[GrowingQueue, ...], Meta(description="Consumed before the release.")] = ()
    new_queues: tuple[GrowingQueue, ...] = ()
    still_tables: Annotated[tuple[str, ...], Meta(description="Those that gain rows only on the old version.")] = ()
    slower_routes: tuple[SlowerRoute, ...] = ()
    missing_assets: tuple[MissingAsset, ...] = ()
    fails_on_assets: Annotated[bool, Meta(description="Whether a missing asset is more than a warning.")] = False
    early_failures: tuple[EarlyFailure, ...] = ()
    limits: Annotated[tuple[str, ...], Meta(description="What else was not observed, and why.")] = ()
    seconds: Annotated[float, Meta(description="How long the sweeps took, with their copies and waits.")] = 0.0

    def background_cells(self) -> dict[State, Outcome]:
        """Return the grid's row for the logs and the queues, whose failures belong to no task."""
        cells = dict.fromkeys(self.states, Outcome.PASSED)
        for problems, outcome in ((self.without_overlap, Outcome.CHANGED), (self.problems, Outcome.FAILED)):
            errors = [error for problem in problems for error in problem.errors]
            cells |= {state: outcome for error in errors for state in error.states}
        return cells | {queue.state: Outcome.FAILED for queue in self.stalled_queues}

    def metrics(self) -> Mapping[str, float]:
        if self.not_swept:
            return {}
        failures = [failure for problem in self.problems for failure in problem.failures]
        return {
            "routes_failed": len({failure.route or failure.task for failure in failures if not failure.location}),
            TASK_ERRORS_KEY: len({failure.location for failure in failures if failure.location}),
            "errors_logged": sum(len(problem.errors) for problem in self.problems),
            "assets_missing": len(self.missing_assets),
            QUEUES_KEY: len(self.stalled_queues),
        }

    def covered(self) -> set[str]:
        """Return the keys without an implied limit. A failed route also logs an error."""
        keys = set() if self.fails_on_assets else {"assets_missing"}
        if all(problem.failures for problem in self.problems):
            keys.add("errors_logged")
        return keys

    def causes(self) -> dict[tuple[str, str, int | None], Cause]:
        """Return the cause of the responses that fail in a steady state, by method, route and status.

        A gateway error is left out: a start or a stop causes the same one.
        """
        found: dict[tuple[str, str, int | None], Cause] = {}
        for problem in self.problems:
            for failure in problem.failures:
                method, _, path = failure.route.partition(" ")
                if failure.status and failure.status not in GATEWAY_STATUSES:
                    found.setdefault((method, path, failure.status), problem.cause_of_loss(failure))
        return found

    def coverage(self) -> str:
        """Return a text such as "5 of 5 tasks in 6 states"."""
        tasks = [task for task in self.tasks if not task.is_start]
        judged = [task for task in tasks if not task.not_judged]
        return f"{len(judged)} of {counted(len(tasks), 'task')} in {counted(len(self.states), 'state')}"

    def findings(self) -> Sequence[RunFinding]:
        if self.not_swept:
            return [SweepFinding.NOT_SWEPT(reason=self.not_swept)]
        return [*self._warnings(), *self._gaps()]

    def _warnings(self) -> Iterator[RunFinding]:
        if self.early_failures:
            routes = dict.fromkeys(failure.route for failure in self.early_failures)
            yield SweepFinding.NEEDS_NEW_VERSION(routes=format_paths(list(routes)))
        for problem in self.without_overlap:
            first = (*problem.failures, *problem.errors)[0]
            yield SweepFinding.UNSAFE_OVERLAP(symptom=f"{problem.states[0].description}, {first}")
        # Otherwise they are mostly the consequences of a problem, or of a failed step.
        if not self.problems and State.NEW not in self.untested:
            for error in self.other_errors[:_WARNINGS_SHOWN]:
                yield SweepFinding.ERROR_NOT_REPEATED(error=str(error))
        for slower in self.slower_routes[:_WARNINGS_SHOWN]:
            yield SweepFinding.ROUTE_SLOWER(route=str(slower))
        for queue in self.new_queues:
            yield SweepFinding.QUEUE_NOT_CONSUMED(queue=str(queue))
        if self.still_tables and not (self.problems or self.stalled_queues):
            yield SweepFinding.TABLES_STOPPED_GROWING(tables=format_paths(self.still_tables))

    def _gaps(self) -> Iterator[RunFinding]:
        for reason in dict.fromkeys(self.untested.values()):
            states = [state.description for state in self.untested if self.untested[state] == reason]
            yield SweepFinding.STATE_NOT_SWEPT(states=", nor ".join(states), reason=reason)
        for reason in dict.fromkeys(task.not_judged for task in self.tasks if task.not_judged):
            names = [task.name for task in self.tasks if task.not_judged == reason]
            yield SweepFinding.TASKS_NOT_SWEPT(tasks=format_paths(names), reason=reason)
        for limit in self.limits:
            yield SweepFinding.SWEEP_LIMITED(limit=limit)
