"""Names the cause of each symptom from its first state, and from the users who have it. Pure."""

from __future__ import annotations

import dataclasses
from collections import defaultdict
from collections.abc import Sequence

from pytest_swarm.analysis.audits.release.observations import (
    EMPTIED,
    LOST,
    UNSERVED,
    Aspect,
    Cell,
    Example,
    Visitor,
)
from pytest_swarm.analysis.audits.release.skew import CODES
from pytest_swarm.analysis.audits.release.states import State
from pytest_swarm.analysis.audits.release.sweeps import ServiceError, SweepProblem, TaskFailure
from pytest_swarm.analysis.causes.skew_causes import SkewCause
from pytest_swarm.analysis.log_errors import shows_wrong_schema
from swarm_loadgen.sweep.messages import START


@dataclasses.dataclass
class _Group:
    states: set[State] = dataclasses.field(default_factory=set)
    failures: list[TaskFailure] = dataclasses.field(default_factory=list)
    errors: list[ServiceError] = dataclasses.field(default_factory=list)
    crashes: list[str] = dataclasses.field(default_factory=list)
    jobs: list[Cell] = dataclasses.field(default_factory=list)
    seen: list[str] = dataclasses.field(default_factory=list)


def problems_of(failed: Sequence[Cell], suspect: Sequence[Cell]) -> list[SweepProblem]:
    """Group the failed cells by cause. A suspect cell may be the evidence for a cause."""
    groups: dict[SkewCause, _Group] = defaultdict(_Group)
    firsts: dict[State, SkewCause] = {}
    causes: dict[tuple[str, int], SkewCause] = {}
    failures = _task_failures(failed)
    errors = _service_errors(failed, suspect)
    # A route that fails in one way has one cause, whichever users it affects later.
    for failure in sorted(failures, key=lambda failure: _order(failure, failures[failure][0].state)):
        first = failures[failure][0]
        states = [cell.state for cell in failures[failure]]
        beside = [other for other in failures if any(cell.state is first.state for cell in failures[other])]
        cause, seen = _by_evidence(_cause_of_failure(failure, states, beside), first, [*failed, *suspect])
        if cause is SkewCause.NEW_SESSIONS and SkewCause.OLD_SESSIONS in groups:  # one change breaks both directions
            cause = SkewCause.OLD_SESSIONS
        if not failure.is_denied:
            cause = causes.setdefault((failure.route or failure.task, failure.status), cause)
        firsts.setdefault(first.state, cause)
        groups[cause].states.update(states)
        groups[cause].failures.append(failure)
        groups[cause].seen = groups[cause].seen or seen
    # An error that one version has logged with a failed request has that cause in the other version too.
    explained = {cell.key: firsts[cell.state] for cell, _ in errors if cell.state in firsts}
    for cell, error in errors:
        of_request = None if error.is_of_job else firsts.get(cell.state, explained.get(cell.key))
        group = groups[of_request or _cause_of_error(error, is_of_job=error.is_of_job)]
        group.states.update(error.states)
        if cell.subject.aspect is Aspect.EXIT:
            group.crashes.append(cell.what)
        else:
            group.errors.append(error)
    _add_jobs(groups, [cell for cell in failed if cell.subject.aspect is Aspect.JOB])
    problems = [_problem(_as_observed(cause, group), group) for cause, group in groups.items()]
    return sorted(problems, key=lambda problem: list(State).index(problem.states[0]))


def service_error(cell: Cell, states: tuple[State, ...]) -> ServiceError:
    subject = cell.subject
    example = cell.example
    return ServiceError(
        service=subject.name, version=example.version, line=example.text, states=states, is_of_job=subject.is_worker
    )


def _add_jobs(groups: dict[SkewCause, _Group], cells: Sequence[Cell]) -> None:
    """Add each failing queue to the problem of its worker's logged error, or else to one of its own."""
    causes: dict[str, SkewCause] = {}
    for cell in cells:
        queue = cell.subject.name
        if queue not in causes:
            logged = (
                cause
                for cause, group in groups.items()
                if any(error.service == cell.example.worker and cell.state in error.states for error in group.errors)
            )
            causes[queue] = next(logged, _cause_of_error(service_error(cell, (cell.state,)), is_of_job=True))
            groups[causes[queue]].jobs.append(cell)
        groups[causes[queue]].states.add(cell.state)


def _task_failures(failed: Sequence[Cell]) -> dict[TaskFailure, list[Cell]]:
    failures = defaultdict(list)
    examples: dict[object, Example] = {}
    for cell in failed:
        subject = cell.subject
        if subject.visitor is not None:
            example = examples.setdefault(cell.key, cell.example)
            failure = TaskFailure(
                task=subject.task,
                visitor=subject.visitor,
                route=example.route,
                status=example.status,
                detail=example.text,
                location=example.location,
                is_denied=example.is_denied,
                is_of_old_file=subject.is_of_old_file,
            )
            failures[failure].append(cell)
    return failures


def _service_errors(failed: Sequence[Cell], suspect: Sequence[Cell]) -> list[tuple[Cell, ServiceError]]:
    """Return each logged error and each crash, with its first cell."""
    crashed = {(cell.state, cell.subject.name) for cell in failed if cell.subject.aspect is Aspect.EXIT}
    crashed |= {(cell.state, cell.example.worker) for cell in failed if cell.subject.aspect is Aspect.JOB}
    # A process that has exited cannot repeat its last error, and a failed job shows that an error was not handled.
    last_words = [cell for cell in suspect if (cell.state, cell.subject.name) in crashed]
    kinds = defaultdict(list)
    for cell in (*failed, *last_words):
        if cell.subject.aspect in (Aspect.LOG, Aspect.EXIT):
            kinds[cell.key, cell.example.version].append(cell)
    return [(cells[0], service_error(cells[0], tuple(cell.state for cell in cells))) for cells in kinds.values()]


def _by_evidence(by_pattern: SkewCause, cell: Cell, others: Sequence[Cell]) -> tuple[SkewCause, list[str]]:
    """Return the cause of a failed request that other observers have seen, or else the pattern's, with the rows."""
    lost = [other for other in others if other.symptom == LOST]
    if files := [other.example.text for other in lost if other.subject.name == cell.example.route]:
        return SkewCause.FILES_LOST, files
    if _lacks_rows(by_pattern, cell, others):
        # The schema check adds the tables as evidence.
        return SkewCause.DATA_LOST if cell.state is State.MIGRATED else SkewCause.ROWS_LOST, []
    has_logged = any(other.example.version and other.state is cell.state for other in others)
    if cell.symptom == UNSERVED and not has_logged:
        return SkewCause.UNKNOWN, [f"{cell.what}: {cell.rates}"]
    # A mix of versions is not the cause of what the new version also fails by itself.
    alone = [other for other in others if other.key == cell.key and other.state is State.NEW and other.subject.task]
    if cell.state.is_mix and alone and not cell.example.is_denied:
        return SkewCause.UNKNOWN, [str(alone[0]), str(cell)]
    return by_pattern, [f"{cell.what}: {cell.rates}"] if 4 * cell.failures < 3 * cell.attempts else []


def _lacks_rows(by_pattern: SkewCause, cell: Cell, others: Sequence[Cell]) -> bool:
    """Whether a request misses rows that the step before its first failure has deleted."""
    losses = {other.symptom for other in others if other.subject.aspect is Aspect.TABLE and other.state is cell.state}
    # Any user may be denied once the accounts are gone. A few purged rows do not explain that.
    is_refused = cell.example.is_denied or cell.subject.task.endswith(f".{START}")
    if EMPTIED in losses and is_refused and cell.example.status < 500:
        return True
    # A URL that fails here is still served by the old version, so its data exists.
    is_stored = any(other.subject.aspect is Aspect.URL and other.example == cell.example for other in others)
    return bool(losses & {LOST, EMPTIED}) and by_pattern is SkewCause.OLD_DATA and not is_stored


def _order(failure: TaskFailure, state: State) -> tuple[int, bool, int]:
    return list(State).index(state), failure.is_of_old_file, list(Visitor).index(failure.visitor)


def _cause_of_failure(failure: TaskFailure, states: Sequence[State], beside: Sequence[TaskFailure]) -> SkewCause:
    """Infer a failure's cause from its states and its users. `beside` are all failures in its first state."""
    same = [other for other in beside if (other.route, other.status) == (failure.route, failure.status)]
    has_new_users = any(other.visitor is Visitor.NEW for other in same)
    has_returning_users = any(other.visitor in (Visitor.FROM_OLD, Visitor.FROM_NEW) for other in same)
    # A failed task may have kept the new users from this route.
    is_common = any(other.visitor is Visitor.NEW and other.status == failure.status for other in beside)
    is_of_session = failure.is_denied and not has_new_users
    match states[0]:
        case State.MIGRATED if State.NEW in states:
            return SkewCause.MIGRATION_OF_BOTH if has_new_users else SkewCause.DATA_LOST
        case State.MIGRATED:
            return SkewCause.MIGRATION
        case State.NEW if is_of_session:
            return SkewCause.OLD_SESSIONS
        case State.NEW if not (has_new_users or is_common):
            return SkewCause.OLD_DATA
        case State.NEW if failure.is_denied and not has_returning_users:
            return SkewCause.NEW_LOGIN
        case State.NEW:
            return _cause_in_new_version(failure)
        case State.OLD_WEB | State.ROLLED_BACK if is_of_session:
            return SkewCause.NEW_SESSIONS
        case State.OLD_WEB | State.ROLLED_BACK:
            return SkewCause.NEW_DATA
    return SkewCause.SERVICES


def _cause_in_new_version(failure: TaskFailure) -> SkewCause:
    if 400 <= failure.status < 500:
        is_login = failure.task.endswith(f".{START}") and failure.route.startswith("POST ")
        return SkewCause.NEW_LOGIN if is_login and not failure.is_of_old_file else SkewCause.CHANGED_REQUEST
    if failure.location:
        return SkewCause.CHANGED_RESPONSE
    return SkewCause.CRASHING_REQUEST if failure.is_of_old_file and failure.status >= 500 else SkewCause.NEW_VERSION


def _cause_of_error(error: ServiceError, *, is_of_job: bool) -> SkewCause:
    if error.version and shows_wrong_schema(error.line):
        return SkewCause.MIGRATION if error.version == "old" else SkewCause.NEW_VERSION
    match error.states[0]:
        case State.MIGRATED:
            return SkewCause.MIGRATION
        case State.NEW:
            return SkewCause.NEW_VERSION if error.version or not is_of_job else SkewCause.SERVICES
        case State.ROLLED_BACK:
            return SkewCause.NEW_DATA
        case State.OLD_WEB if not is_of_job and error.version != "new":
            return SkewCause.NEW_DATA
    return SkewCause.SERVICES


def _as_observed(cause: SkewCause, group: _Group) -> SkewCause:
    """Only a failed request shows that the new version returns errors."""
    if cause is not SkewCause.NEW_VERSION or group.failures:
        return cause
    return SkewCause.NEW_JOBS if group.jobs else SkewCause.NEW_ERRORS


def _problem(cause: SkewCause, group: _Group) -> SweepProblem:
    return SweepProblem(
        cause=CODES[cause],
        message=cause,
        fix=cause.fix,
        version=cause.version,
        states=tuple(state for state in State if state in group.states),
        failures=tuple(group.failures),
        errors=tuple(group.errors),
        crashes=tuple(group.crashes),
        jobs=tuple(group.jobs),
        seen=tuple(group.seen),
    )
