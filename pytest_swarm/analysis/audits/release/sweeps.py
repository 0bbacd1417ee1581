"""The results of running every task of a Locust file in every state of a release. Pure."""

from __future__ import annotations

from collections import defaultdict
from collections.abc import Iterator, Mapping, Sequence
from typing import Annotated, Literal

from msgspec import UNSET, Meta, Struct, UnsetType, field

from pytest_swarm.analysis.audits.base import Audit
from pytest_swarm.analysis.audits.release.combinations import Outcome
from pytest_swarm.analysis.audits.release.experiments import NO_INVESTIGATION, Investigation, Part
from pytest_swarm.analysis.audits.release.jobs import (
    ELSEWHERE,
    OTHER_EFFECTS,
    REPEATED,
    UNACKNOWLEDGED,
    UNFINISHED,
    UNREQUESTED,
    JobsAudit,
)
from pytest_swarm.analysis.audits.release.observations import (
    CANNOT_START,
    CRASHED,
    Aspect,
    Cell,
    Judgment,
    Subject,
    Visitor,
)
from pytest_swarm.analysis.audits.release.replay import MissingAsset
from pytest_swarm.analysis.audits.release.skew import CauseCode
from pytest_swarm.analysis.audits.release.states import State
from pytest_swarm.analysis.findings import Code, FindingKind, RunFinding, Severity
from pytest_swarm.analysis.metrics import ASSETS_KEY, JOBS_FAILED_KEY
from pytest_swarm.analysis.responses.changes import format_paths
from pytest_swarm.runtime.messages import counted
from swarm_loadgen.sweep.messages import START

GENERATED = "generated."
"""The prefix of the tasks that no user has written."""
LINKS = f"{GENERATED}links"
FORMS = f"{GENERATED}forms"
UNTRIED = "untried"
"""The symptom of a server error on a generated request that the control has not sent."""
SLOWER = "slower"
STILL = "still"
"""The symptom of a table that has stopped gaining rows."""
KEY_OF = {
    Aspect.SHAPE: "routes_changed",
    Aspect.LATENCY: "routes_slower",
    Aspect.ASSET: ASSETS_KEY,
    Aspect.JOB: JOBS_FAILED_KEY,
}
"""If the budget names an aspect's key, its limit decides on the suspect cells."""
_OUTCOMES = {Judgment.UNTESTED: Outcome.SKIPPED, Judgment.SUSPECT: Outcome.CHANGED, Judgment.FAILED: Outcome.FAILED}


class SweepFinding(FindingKind):
    NOT_SWEPT = Severity.CAVEAT, "the Locust tasks were not swept, so only the load tested the release: {reason}"
    SWEEPS_MISSING = (
        Severity.UNPROVEN,
        "the sweeps did not run to their end: {reason}; correct that, or use {use.sweep:False}",
    )
    STATE_NOT_SWEPT = Severity.CAVEAT, "the Locust tasks were not swept {states}: {reason}"
    TASKS_NOT_SWEPT = Severity.NOTE, "the sweeps did not test {tasks}: {reason}"
    SWEEP_LIMITED = Severity.NOTE, "{limit}"
    NEEDS_NEW_VERSION = (
        Severity.CAVEAT,
        "new clients must wait for the end of the rollout: the old version fails {routes} (not counted as lost)",
    )
    ERROR_NOT_REPEATED = Severity.CAVEAT, "a new error was logged, but did not recur or failed no request: {error}"
    FAILURE_NOT_CONFIRMED = Severity.CAVEAT, "a failure is new or more frequent, but not confirmed: {cell}"
    NEW_LINK_FAILS = Severity.CAVEAT, "a link or a form that the old version did not offer fails: {cell}"
    SHAPE_CHANGED = (
        Severity.CAVEAT,
        "a response has a new shape: {cell}; the budget key routes_changed accepts or fails this",
    )
    USERS_WAITED = Severity.CAVEAT, "requests were slow: {cell}; warm new tasks up, or set the budget key routes_slower"
    WORKER_KILLED = Severity.CAVEAT, "a stop may lose jobs, because {cell}"
    JOB_IN_DOUBT = (
        Severity.CAVEAT,
        "a job did not end as before: {cell}; if that is intended, accept it with the budget key jobs_failed",
    )
    JOBS_UNACKNOWLEDGED = Severity.CAVEAT, "a stop or a crash may lose jobs: {cell}; acknowledge each job after it ran"
    JOBS_REPEATED = Severity.CAVEAT, "jobs may have run twice: {cell}; unless that is intended, make them idempotent"
    EFFECTS_CHANGED = (
        Severity.CAVEAT,
        "jobs have other effects: {cell}; check that this is intended",
    )
    EFFECTS_UNREQUESTED = (
        Severity.CAVEAT,
        "scheduled jobs may run twice: without any request, {cell}; run a scheduler in one task only",
    )
    ROUTE_SLOWER = Severity.CAVEAT, "the new version is slower: {route}"
    TABLES_STOPPED_GROWING = (
        Severity.CAVEAT,
        "the Locust file added rows to {tables} on the old version, but none on the new one: check that this is "
        "intended",
    )


_WARNINGS: Mapping[str, SweepFinding] = {
    UNTRIED: SweepFinding.NEW_LINK_FAILS,
    SLOWER: SweepFinding.ROUTE_SLOWER,
    STILL: SweepFinding.TABLES_STOPPED_GROWING,
    ELSEWHERE: SweepFinding.JOB_IN_DOUBT,
    UNFINISHED: SweepFinding.JOB_IN_DOUBT,
    UNACKNOWLEDGED: SweepFinding.JOBS_UNACKNOWLEDGED,
    REPEATED: SweepFinding.JOBS_REPEATED,
    OTHER_EFFECTS: SweepFinding.EFFECTS_CHANGED,
    UNREQUESTED: SweepFinding.EFFECTS_UNREQUESTED,
    Aspect.LOG: SweepFinding.ERROR_NOT_REPEATED,
    Aspect.SHAPE: SweepFinding.SHAPE_CHANGED,
    Aspect.LATENCY: SweepFinding.USERS_WAITED,
    Aspect.STOP: SweepFinding.WORKER_KILLED,
}
"""By a suspect cell's symptom, or else by its aspect."""


def _warning(kind: SweepFinding, cells: Sequence[Cell]) -> RunFinding:
    """Return one warning, which quotes the first cell or the longest wait, and names the subjects of the others."""
    first = max(cells, key=lambda cell: cell.example.seconds)
    names = list(dict.fromkeys(cell.example.route or cell.subject.name for cell in (first, *cells)))
    others = f"; likewise {format_paths(names[1:])}" if names[1:] else ""
    match kind:
        case SweepFinding.TABLES_STOPPED_GROWING:
            return kind(tables=format_paths(names))
        case SweepFinding.ROUTE_SLOWER:
            return kind(route=f"{first.what}{others}")
        case SweepFinding.ERROR_NOT_REPEATED:
            return kind(error=f"{first}{others}")
        case SweepFinding.WORKER_KILLED | SweepFinding.NEW_LINK_FAILS | SweepFinding.EFFECTS_UNREQUESTED:
            return kind(cell=f"{first.what}{others}")
    return kind(cell=f"{first}{others}")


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
    """A failed request or an exception of a task, which recurred more often than chance explains."""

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
    """An error that its service had not logged before the release."""

    service: str
    version: Annotated[Literal["old", "new", ""], Meta(description="Empty if the release keeps its code.")]
    line: Annotated[str, Meta(description="With secrets masked.")]
    states: tuple[State, ...] = ()
    is_of_job: Annotated[bool, Meta(description="Whether the service is a worker.")] = False

    @property
    def source(self) -> str:
        return f"{self.version} {self.service}".strip()

    def __str__(self) -> str:
        return f"{self.source} logged: {self.line}"


class SweepProblem(_SweepPart, frozen=True, kw_only=True):
    """The failed tasks and logged errors that have one cause."""

    cause: CauseCode
    message: str
    result: Annotated[str, Meta(description="What the experiments have shown, if that says more.")] = ""
    cure: Annotated[tuple[Part, ...], Meta(description="The failure ends if these are fresh.")] = ()
    proof: Annotated[str, Meta(description="The failures without the decisive change, and with it.")] = ""
    tried: Annotated[str, Meta(description="The changes without effect, and why no other has a result.")] = ""
    fix: Annotated[str, Meta(description="Empty if the run does not show the cause.")]
    version: Annotated[Literal["old", "new", ""], Meta(description="The version that fails, if it is only one.")] = ""
    states: tuple[State, ...]
    failures: tuple[TaskFailure, ...] = ()
    errors: tuple[ServiceError, ...] = ()
    crashes: Annotated[tuple[str, ...], Meta(description="The copies of services that exited during a sweep.")] = ()
    jobs: Annotated[tuple[Cell, ...], Meta(description="The first cell of each queue whose jobs fail.")] = ()
    seen: Annotated[tuple[str, ...], Meta(description="The observations behind the cause, or the rates.")] = ()


class MixedServices(Struct, frozen=True, forbid_unknown_fields=True):
    """The services of different versions that meet in a mix."""

    subjects: Annotated[tuple[str, ...], Meta(description="The callers, or the workers.")]
    others: Annotated[tuple[str, ...], Meta(description="The services that they call, or that send their jobs.")]
    is_subject_new: bool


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


class ChangedResponses(_SweepPart, frozen=True, kw_only=True):
    """The routes whose responses differ from the old version's in the same way, with equal data and requests."""

    routes: tuple[str, ...]
    differences: Annotated[tuple[str, ...], Meta(description="Where and how the first ones differ, without values.")]

    def __str__(self) -> str:
        return f"{format_paths(list(self.routes))} {'; '.join(self.differences)}"


class SweepAudit(Audit, frozen=True, kw_only=True):
    """The results of running every task of a Locust file in every state of a release."""

    not_swept: Annotated[str, Meta(description="Why there are no results at all.")] = ""
    lacks_budget: Annotated[bool, Meta(description="Only in the files of version 0.1.")] | UnsetType = UNSET
    states: tuple[State, ...] = ()
    untested: Annotated[dict[State, str], Meta(description="Why a state was not swept.")] = field(default_factory=dict)
    generated_routes: Annotated[tuple[str, ...], Meta(description="The links and forms that were judged too.")] = ()
    changed_responses: Annotated[
        tuple[ChangedResponses, ...] | None, Meta(description="Absent if no twins were compared.")
    ] = None
    mixes: dict[State, MixedServices] = field(default_factory=dict)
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
    cells: Annotated[tuple[Cell, ...], Meta(description="Every judgment other than `passed`.")] = ()
    suspects: Annotated[
        tuple[Cell, ...], Meta(description="The suspect cells that belong to no problem, and that no budget key names.")
    ] = ()
    interruption: Annotated[str, Meta(description="Why sweeps that should have run did not.")] = ""
    reached_limits: Annotated[tuple[str, ...], Meta(description="What a limit of the test has left out.")] = ()
    jobs: Annotated[JobsAudit | None, Meta(description="Absent if no broker or effect has shown a job.")] = None
    investigation: Investigation = NO_INVESTIGATION

    def background_cells(self) -> dict[State, Outcome]:
        """Return the grid's row for the logs, the exits and the queues, whose failures belong to no task."""
        outcomes = dict.fromkeys(self.states, Outcome.PASSED)
        aspects = (Aspect.LOG, Aspect.EXIT, Aspect.QUEUE)
        untested = [cell for cell in self.cells if cell.judgment is Judgment.UNTESTED]
        for cells, outcome in ((untested, Outcome.SKIPPED), (self.suspects, Outcome.CHANGED)):
            outcomes |= {cell.state: outcome for cell in cells if cell.subject.aspect in aspects}
        errors = [error for problem in (*self.problems, *self.without_overlap) for error in problem.errors]
        outcomes |= {state: Outcome.FAILED for error in errors for state in error.states}
        outcomes |= {cell.state: Outcome.FAILED for cell in self.cells if cell.symptom == CRASHED}
        outcomes |= {queue.state: Outcome.FAILED for queue in (*self.stalled_queues, *self.new_queues)}
        return {state: outcomes[state] for state in self.states}

    def job_cells(self) -> dict[State, Outcome]:
        """Return the grid's row for the jobs, which is empty for a stack without workers."""
        outcomes = {counts.state: Outcome.PASSED for counts in (self.jobs.counts if self.jobs else ()) if counts.worker}
        effects = [count for count in (self.jobs.effects if self.jobs else ()) if not count.has_changed]
        outcomes |= {state: Outcome.PASSED for state in self.states if effects and not state.is_span}
        cells = [cell for cell in self.cells if cell.subject.aspect in (Aspect.JOB, Aspect.EFFECT)]
        for judgment, outcome in _OUTCOMES.items():
            outcomes |= {cell.state: outcome for cell in cells if cell.judgment is judgment}
        return outcomes | {state: Outcome.FAILED for count in effects for state in count.lost}

    def changed(self, aspect: Aspect) -> list[Cell]:
        """Return the first cell of each route whose shape or latency has changed."""
        by_route: dict[str, Cell] = {}
        for cell in self.cells:
            if cell.subject.aspect is aspect:
                by_route.setdefault(cell.subject.name, cell)
        return list(by_route.values())

    def failed_starts(self) -> list[Cell]:
        """Return a cell for each service whose old version no longer starts, although its new one does."""
        return [cell for cell in self.cells if cell.symptom == CANNOT_START]

    def missing_on_new_pages(self) -> list[MissingAsset]:
        """Return the missing assets that the new version's own pages load."""
        cells = [cell for cell in self.cells if cell.subject.aspect is Aspect.ASSET and cell.example.version == "new"]
        paths = {cell.subject.name for cell in cells if cell.judgment is Judgment.FAILED}
        return [asset for asset in self.missing_assets if asset.path in paths]

    def coverage(self) -> str:
        """Return a text such as "5 of 5 Locust tasks in 6 states"."""
        tasks = [task for task in self.tasks if not (task.is_start or task.name.startswith(GENERATED))]
        judged = [task for task in tasks if not task.not_judged]
        parts = [f"{len(judged)} of {counted(len(tasks), 'Locust task')}" if tasks else "the load's page"]
        parts += [counted(len(self.generated_routes), "discovered route")] if self.generated_routes else []
        return f"{' and '.join(parts)} in {counted(len(self.states), 'state')}"

    def doubts(self) -> list[RunFinding]:
        """Return why a run that would pass is unproven."""
        limits = [Code.LIMIT_REACHED(reason=reason) for reason in self.reached_limits]
        return [*limits, SweepFinding.SWEEPS_MISSING(reason=self.interruption)] if self.interruption else limits

    def findings(self) -> Sequence[RunFinding]:
        if self.not_swept:
            return [SweepFinding.NOT_SWEPT(reason=self.not_swept)]
        return [*self._warnings(), *self._gaps()]

    def _warnings(self) -> Iterator[RunFinding]:
        if self.early_failures:
            routes = dict.fromkeys(failure.route for failure in self.early_failures)
            yield SweepFinding.NEEDS_NEW_VERSION(routes=format_paths(list(routes)))
        kinds: dict[SweepFinding, list[Cell]] = defaultdict(list)
        for cell in self.suspects:
            if cell.subject.aspect not in (Aspect.QUEUE, Aspect.EXIT):  # these are problems
                kind = _WARNINGS.get(cell.symptom) or _WARNINGS.get(cell.subject.aspect)
                kinds[kind or SweepFinding.FAILURE_NOT_CONFIRMED].append(cell)
        for kind, cells in kinds.items():
            yield _warning(kind, cells)

    def _gaps(self) -> Iterator[RunFinding]:
        unstartable = {Subject(Aspect.STATE, cell.subject.name) for cell in self.failed_starts()}
        stated = {cell.state for cell in self.cells if cell.subject in unstartable}  # by that problem
        for reason in dict.fromkeys(reason for state, reason in self.untested.items() if state not in stated):
            states = [state.description for state in self.untested if self.untested[state] == reason]
            yield SweepFinding.STATE_NOT_SWEPT(states=", nor ".join(states), reason=reason)
        for reason in dict.fromkeys(task.not_judged for task in self.tasks if task.not_judged):
            names = [task.name for task in self.tasks if task.not_judged == reason]
            yield SweepFinding.TASKS_NOT_SWEPT(tasks=format_paths(names), reason=reason)
        for limit in self.limits:
            yield SweepFinding.SWEEP_LIMITED(limit=limit)
