"""The one list of causes: what the states in which a failure occurs say about it. Pure.

Each state differs from an earlier one in one step, so the first failing state decides. Later ones inherit the damage.
The sweeps go on to refine a failure of the new version by experiment, in `reasons.py`.
"""

from __future__ import annotations

from collections.abc import Collection, Iterable, Mapping, Sequence
from typing import NamedTuple

from pytest_swarm.analysis.audits.release.observations import NO_MIGRATION, Aspect, Cell, Example, Judgment, Visitor
from pytest_swarm.analysis.audits.release.states import State
from pytest_swarm.analysis.causes.skew_causes import SkewCause
from pytest_swarm.analysis.log_errors import shows_wrong_schema

_RETURNING = (Visitor.FROM_OLD, Visitor.FROM_NEW, Visitor.EARLIER_URL)
_OF_A_SERVICE = (Aspect.LOG, Aspect.EXIT, Aspect.JOB)
_OLD_ON_NEW_DATA = {State.NEW_WRITES, State.OLD_RESTARTED, State.ROLLED_BACK}
"""The states in which the old version reads what the new one has written, and no new worker runs."""


class FailurePattern(NamedTuple):
    """Where one failure occurs, and what else the table shows."""

    failing: Mapping[State, Cell]
    """In the order of observation."""
    passing: Collection[State] = ()
    has_migration: bool = True
    follows_new: bool = False
    """Whether the new version has run alone, without this failure, before the first failing state."""
    has_old_service_failed: bool = False
    """Whether an old worker, or a service that the release keeps, began to fail with the new web service."""


class Patterns:
    """Finds the pattern of each failure among all `cells` of a release."""

    def __init__(self, cells: Sequence[Cell]) -> None:
        self._states = list(dict.fromkeys(cell.state for cell in cells))
        self._has_migration = all(cell.symptom != NO_MIGRATION for cell in cells)
        self._attempted: dict[tuple[Aspect, str], set[State]] = {}
        firsts: dict[object, Cell] = {}
        for cell in cells:
            if cell.attempts and cell.judgment is not Judgment.UNTESTED:
                self._attempted.setdefault((cell.subject.aspect, cell.subject.name), set()).add(cell.state)
            if cell.judgment is Judgment.FAILED:
                firsts.setdefault(cell.key, cell)
        self._has_old_service_failed = any(map(_is_of_old_service, firsts.values()))

    def of(self, failed: Sequence[Cell]) -> FailurePattern:
        """`failed` are the cells of one failure, in the order of observation."""
        first = failed[0]
        failing = by_state(failed)
        attempted = self._attempted.get((first.subject.aspect, first.subject.name), set())
        if first.subject.aspect is Aspect.LOG:  # a service that logs nothing has no rows
            attempted = set(self._states)
        return FailurePattern(
            failing,
            passing=attempted - failing.keys(),
            has_migration=self._has_migration,
            follows_new=State.NEW in self._states[: self._states.index(first.state)],
            has_old_service_failed=self._has_old_service_failed,
        )


def by_state(failed: Iterable[Cell]) -> dict[State, Cell]:
    """Return one cell for each state. If a route fails on fresh data too, the age of the data is not the cause."""
    found: dict[State, Cell] = {}
    for cell in failed:
        if cell.state not in found or is_of_old_data(found[cell.state]):
            found[cell.state] = cell
    return found


def is_of_old_data(cell: Cell) -> bool:
    """Whether the request has ids or a session from an earlier state."""
    return cell.subject.visitor in _RETURNING


def cause_of(pattern: FailurePattern) -> SkewCause:
    (state, first), *later = pattern.failing.items()
    example = first.example
    is_request = first.subject.aspect not in _OF_A_SERVICE
    match state:
        case State.SECOND_TASK:
            return SkewCause.SECOND_TASK
        case State.MIGRATED:
            return _after_migration(first, pattern)
        case _ if not is_request and example.version and shows_wrong_schema(example.text):
            return SkewCause.MIGRATION if example.version == "old" else SkewCause.NEW_VERSION
        case State.OLD_TO_NEW if is_request:
            return SkewCause.OLD_PAGE
        case State.NEW_TO_OLD | State.NEW_TESTS if is_request:
            return SkewCause.NEW_REQUEST
        case _ if example.is_foreign and not example.is_denied:
            return of_old_client(example) if example.version == "new" else SkewCause.NEW_REQUEST
        case State.BOTH_WORKERS:
            # The new workers may fail without the old ones, too.
            is_persistent = State.OLD_WEB in pattern.failing and State.ROLLED_BACK not in pattern.failing
            return cause_of(pattern._replace(failing=dict(later))) if is_persistent else SkewCause.WORKERS
        case _ if state.mixes_servers or state.is_span:
            return SkewCause.SERVICES
        case State.OLD_WEB if _is_of_new_services(first, pattern):
            return SkewCause.SERVICES
        case State.OLD_WORKERS if _is_of_old_workers(first, pattern):
            return SkewCause.SERVICES
        # A load keeps the old version busy meanwhile, so an error in that one's log is about the data.
        case State.NEW | State.OLD_WORKERS if not is_of_old_data(first) and example.version != "old":
            return SkewCause.NEW_VERSION if State.OLD_WORKERS in pattern.passing else _of_new_version(first)
        case _ if state.is_step or state in (State.AFTER_LOAD, State.WORKER_STOP):
            return SkewCause.UNKNOWN
    if any(cell.example.is_unknown_address for cell in pattern.failing.values()):
        return SkewCause.ADDRESS
    return of_data(first)


def as_observed(cause: SkewCause, *, has_requests: bool, has_jobs: bool = False) -> SkewCause:
    """Return the cause of a whole problem. Only a failed request shows that the new version returns errors."""
    if cause is not SkewCause.NEW_VERSION or has_requests:
        return cause
    return SkewCause.NEW_JOBS if has_jobs else SkewCause.NEW_ERRORS


def of_data(cell: Cell) -> SkewCause:
    """Return the cause of a failure on what the other version has stored or issued."""
    is_reader_new = cell.state in (State.NEW, State.OLD_WRITES)
    if cell.example.version:
        is_reader_new = cell.example.version == "new"
    has_foreign_session = cell.example.is_denied and (is_of_old_data(cell) or cell.state.is_split)
    if is_reader_new:
        return SkewCause.OLD_SESSIONS if has_foreign_session else SkewCause.OLD_DATA
    return SkewCause.NEW_SESSIONS if has_foreign_session else SkewCause.NEW_DATA


def of_old_client(example: Example) -> SkewCause:
    """Return the cause of a failure on the new version that only the old version's clients have."""
    if example.is_crash:
        return SkewCause.CRASHING_REQUEST
    return SkewCause.CHANGED_REQUEST if example.route else SkewCause.CHANGED_RESPONSE


def _after_migration(first: Cell, pattern: FailurePattern) -> SkewCause:
    failing = pattern.failing
    example = first.example
    # A stale statement is a server error. A redirect to an upgrade page may end when the new version has run.
    if not example.is_rejection and State.OLD_RESTARTED in pattern.passing and State.ROLLED_BACK not in failing:
        return SkewCause.CACHED_SCHEMA
    # The new web service may run with the old workers, and a load keeps the old version busy meanwhile.
    on_new = None if first.subject.is_worker else failing.get(State.OLD_WORKERS, failing.get(State.NEW))
    if on_new and is_of_old_data(first) and is_of_old_data(on_new):
        return SkewCause.DATA_LOST
    if not pattern.has_migration:
        return SkewCause.STARTUP
    if on_new and on_new.example.version != "old" and not is_of_old_data(on_new) and State.NEW not in pattern.passing:
        return SkewCause.MIGRATION_OF_BOTH
    is_redirected = 300 <= example.status < 400 and not example.is_denied
    return SkewCause.SCHEMA_REFUSED if is_redirected else SkewCause.MIGRATION


def _is_of_new_services(first: Cell, pattern: FailurePattern) -> bool:
    """Whether the old web service fails because of the new workers or back ends, and not of the data."""
    if first.subject.is_worker or first.example.version == "new":
        return True
    return not (first.doubt or _OLD_ON_NEW_DATA.isdisjoint(pattern.passing))


def _is_of_old_workers(first: Cell, pattern: FailurePattern) -> bool:
    if pattern.follows_new:
        return True
    # An error that the new version itself returns does not come from a worker.
    may_be_of_worker = first.example.version != "new" or first.example.is_rejection
    is_shown = State.NEW in pattern.passing or (pattern.has_old_service_failed and may_be_of_worker)
    return is_shown and not is_of_old_data(first)


def _of_new_version(cell: Cell) -> SkewCause:
    example = cell.example
    if example.is_unknown_address:
        return SkewCause.ADDRESS
    if example.is_login and example.is_denied:
        return SkewCause.OLD_PASSWORDS
    if cell.subject.aspect in _OF_A_SERVICE or example.is_crash:
        return SkewCause.NEW_VERSION
    is_refused = example.is_denied or example.status >= 400
    return SkewCause.CHANGED_REQUEST if is_refused else SkewCause.CHANGED_RESPONSE


def _is_of_old_service(first: Cell) -> bool:
    """Whether an old worker or a kept service first logged this error when the new web service ran."""
    error = first.example
    is_kept = not error.version and not error.is_sql
    is_old_worker = error.version == "old" and first.subject.is_worker
    return first.state is State.OLD_WORKERS and first.subject.aspect is Aspect.LOG and (is_kept or is_old_worker)
