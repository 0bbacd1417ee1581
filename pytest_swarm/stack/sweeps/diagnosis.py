"""Names the cause of each symptom from its first state, and from the users who have it. Pure."""

from __future__ import annotations

import dataclasses
from collections.abc import Collection, Mapping, Sequence

from pytest_swarm.analysis.audits.release.skew import CODES
from pytest_swarm.analysis.audits.release.states import State
from pytest_swarm.analysis.audits.release.sweeps import ServiceError, SweepProblem, TaskFailure, Visitor
from pytest_swarm.analysis.causes.skew_causes import SkewCause
from pytest_swarm.analysis.log_errors import shows_wrong_schema
from swarm_loadgen.sweep.messages import START


@dataclasses.dataclass
class _Group:
    states: set[State] = dataclasses.field(default_factory=set)
    failures: list[TaskFailure] = dataclasses.field(default_factory=list)
    errors: list[ServiceError] = dataclasses.field(default_factory=list)


def problems_of(
    failures: Mapping[TaskFailure, Sequence[State]], errors: Sequence[ServiceError], workers: Collection[str]
) -> list[SweepProblem]:
    """Group the symptoms by cause. Each has its states in the order of their sweeps."""
    groups: dict[SkewCause, _Group] = {}
    firsts: dict[State, SkewCause] = {}
    causes: dict[tuple[str, int], SkewCause] = {}
    # A route that fails in one way has one cause, whichever users meet it later.
    for failure in sorted(failures, key=lambda failure: _order(failure, failures[failure][0])):
        states = failures[failure]
        beside = [other for other in failures if states[0] in failures[other]]
        cause = _cause_of_failure(failure, states, beside)
        if cause is SkewCause.NEW_SESSIONS and SkewCause.OLD_SESSIONS in groups:  # one change breaks both directions
            cause = SkewCause.OLD_SESSIONS
        if not failure.is_denied:
            cause = causes.setdefault((failure.route or failure.task, failure.status), cause)
        firsts.setdefault(states[0], cause)
        group = groups.setdefault(cause, _Group())
        group.states.update(states)
        group.failures.append(failure)
    for error in errors:
        is_of_job = error.service in workers
        of_request = None if is_of_job else firsts.get(error.states[0])
        group = groups.setdefault(of_request or _cause_of_error(error, is_of_job=is_of_job), _Group())
        group.states.update(error.states)
        group.errors.append(error)
    problems = [_problem(cause, group) for cause, group in groups.items()]
    return sorted(problems, key=lambda problem: list(State).index(problem.states[0]))


def _order(failure: TaskFailure, state: State) -> tuple[int, bool, int]:
    return list(State).index(state), failure.is_of_old_file, list(Visitor).index(failure.visitor)


def _cause_of_failure(failure: TaskFailure, states: Sequence[State], beside: Sequence[TaskFailure]) -> SkewCause:
    """`beside` are all failures of its first state."""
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
        case State.OLD_WEB if not is_of_job:
            return SkewCause.NEW_DATA
    return SkewCause.SERVICES


def _problem(cause: SkewCause, group: _Group) -> SweepProblem:
    return SweepProblem(
        cause=CODES[cause],
        message=cause.message,
        fix=cause.fix,
        version=cause.version,
        states=tuple(state for state in State if state in group.states),
        failures=tuple(group.failures),
        errors=tuple(group.errors),
    )
