"""Presents the judge's cells as the failures and problems in the audits of `skew`. Pure."""

from __future__ import annotations

from collections import defaultdict
from collections.abc import Callable, Collection, Iterator, Mapping, Sequence

from msgspec.structs import replace

from pytest_swarm.analysis.audits.release.combinations import Combination
from pytest_swarm.analysis.audits.release.observations import CANNOT_START, Aspect, Cell, Judgment
from pytest_swarm.analysis.audits.release.replay import MissingAsset, ReplayAudit, RouteFailure
from pytest_swarm.analysis.audits.release.skew import CODES, LoggedError, SkewAudit, SkewProblem, TestFailure
from pytest_swarm.analysis.audits.release.states import RequestSplit, State
from pytest_swarm.analysis.causes.skew_causes import SkewCause
from pytest_swarm.checks.release.judging.causes import (
    Patterns,
    as_observed,
    by_state,
    cause_of,
    is_of_old_data,
    of_data,
)

_Failure = Mapping[State, Cell]
"""One test, route or logged error, in the states in which it has failed."""
_KINDS = (Aspect.TEST, Aspect.STATUS, Aspect.LOG)
_DIRECTED = (SkewCause.NEW_DATA, SkewCause.NEW_SESSIONS, SkewCause.OLD_DATA, SkewCause.OLD_SESSIONS)


def with_failures(skew: SkewAudit, replay: ReplayAudit, cells: Sequence[Cell]) -> tuple[SkewAudit, ReplayAudit]:
    """Return the audits with all that the cells determine. Their other fields say what was run."""
    failed = [cell for cell in cells if cell.judgment is Judgment.FAILED]
    in_order = sorted(_cells(_failures(failed)), key=lambda cell: list(Combination).index(Combination.of(cell.state)))
    known = {cell.key for cell in failed}
    suspect = [cell for cell in cells if cell.judgment is Judgment.SUSPECT and cell.key not in known]
    errors = [cell for cell in suspect if cell.subject.aspect is Aspect.LOG]
    restart = next((cell.example.text for cell in failed if cell.symptom == CANNOT_START), "")
    assets = [cell for cell in failed if cell.subject.aspect is Aspect.ASSET]
    problems = _problems(cells)
    problems += [_problem(SkewCause.RESTART, [], State.OLD_RESTARTED)] if restart else []
    problems += [_problem(SkewCause.ASSETS, [], assets[0].state)] if assets else []
    return replace(
        skew,
        problems=tuple(problems),
        test_failures=tuple(_test_failure(cell) for cell in in_order if cell.subject.aspect is Aspect.TEST),
        other_errors=_errors(errors, lambda cell: not cell.example.may_be_handled),
        recovered_errors=_errors(errors, lambda cell: cell.example.may_be_handled),
    ), replace(
        replay,
        failures=[_route_failure(cell, replay) for cell in in_order if cell.subject.aspect is Aspect.STATUS],
        restart_failure=restart,
        missing_assets=[MissingAsset(path=cell.subject.name, status=cell.example.status) for cell in assets],
    )


def _failures(cells: Sequence[Cell]) -> list[_Failure]:
    by_key = defaultdict(list)
    for cell in cells:
        if cell.subject.aspect in _KINDS:
            by_key[cell.key].append(cell)
    return list(map(by_state, by_key.values()))


def _cells(failures: Sequence[_Failure]) -> Iterator[Cell]:
    return (cell for failure in failures for cell in failure.values())


def _first(failure: _Failure) -> Cell:
    return next(iter(failure.values()))


def _problems(cells: Sequence[Cell]) -> list[SkewProblem]:
    """Group the failures by cause, in the order in which they occur during the release."""
    groups: dict[SkewCause, list[Cell]] = defaultdict(list)
    for failure, cause in _with_causes(cells):
        for cell in failure.values():
            groups[_in_its_direction(cause, cell)].append(cell)
    overlapping = [cell.subject for cell in cells if cell.state is State.BOTH_WORKERS]
    workers = tuple(subject.name for subject in overlapping if subject.aspect is Aspect.MIX)
    problems = [_problem(cause, _failures(own), workers=workers) for cause, own in groups.items()]
    return sorted(problems, key=lambda problem: list(Combination).index(problem.combinations[0]))


def _with_causes(cells: Sequence[Cell]) -> list[tuple[_Failure, SkewCause]]:
    """A test stops at its first error, and an error may be logged late, so their patterns are incomplete.

    A route or an error therefore has the cause of a test or route that fails wherever it occurs.
    """
    patterns = Patterns(cells)
    failures = _failures([cell for cell in cells if cell.judgment is Judgment.FAILED])
    found: list[tuple[_Failure, SkewCause]] = []
    for failure in sorted(failures, key=lambda failure: _KINDS.index(_first(failure).subject.aspect)):
        inherited = next((cause for other, cause in found if _explains(other, failure)), None)
        found.append((failure, inherited or cause_of(patterns.of(list(failure.values())))))
    return found


def _explains(wider: _Failure, own: _Failure) -> bool:
    aspect = _first(own).subject.aspect
    if aspect is _first(wider).subject.aspect:
        return False
    if aspect is Aspect.LOG:
        return not wider.keys().isdisjoint(own)
    # No test reads old data, so those failures matter only if the route has no others.
    return ({state for state, cell in own.items() if not is_of_old_data(cell)} or own.keys()) <= wider.keys()


def _in_its_direction(cause: SkewCause, cell: Cell) -> SkewCause:
    """Neither version may be able to read what the other writes."""
    split = cell.state.versions.split
    is_of_session = split is RequestSplit.ALTERNATING and cell.example.is_denied
    is_clear = split is RequestSplit.BY_METHOD or is_of_old_data(cell) or is_of_session
    if cause in _DIRECTED and is_clear and cell.example.version and CODES[of_data(cell)] != CODES[cause]:
        return of_data(cell)
    return cause


def _outlasts_rollback(cause: SkewCause, failure: _Failure) -> bool:
    """Whether an old service fails on the new version's output. A rejection may be a mere consequence."""
    if CODES[cause] == "new-data" or (cause is SkewCause.SERVICES and State.OLD_WORKERS in failure):
        return True
    if _first(failure).state in (State.SECOND_TASK, State.MIGRATED):
        return False  # it needs no output of the new version, so the rollback's own states decide
    mixed = (cell.example for state, cell in failure.items() if state.is_split or state is State.OLD_WORKERS)
    return any(each.is_unknown_address or not each.is_rejection for each in mixed if each.version == "old")


def _problem(
    cause: SkewCause, failures: Sequence[_Failure], *states: State, workers: Collection[str] = ()
) -> SkewProblem:
    def of_kind(aspect: Aspect) -> list[_Failure]:
        return [failure for failure in failures if _first(failure).subject.aspect is aspect]

    cause = as_observed(cause, has_requests=len(of_kind(Aspect.LOG)) < len(failures))
    failing = {*states, *(cell.state for cell in _cells(failures))}
    return SkewProblem(
        cause=CODES[cause],
        message=cause,
        fix=cause.fix,
        version=cause.version,
        combinations=tuple(combination for combination in Combination if combination.state in failing),
        tests=tuple(_test_failure(_first(failure)) for failure in of_kind(Aspect.TEST)),
        routes=tuple(_first(failure).subject.name for failure in of_kind(Aspect.STATUS)),
        errors=tuple(map(_logged_error, of_kind(Aspect.LOG))),
        services=tuple(workers) if cause is SkewCause.WORKERS else (),
        is_of_old_data=bool(failures) and all(map(is_of_old_data, _cells(failures))),
        outlasts_rollback=any(_outlasts_rollback(cause, failure) for failure in failures),
    )


def _test_failure(cell: Cell) -> TestFailure:
    example = cell.example
    combination = Combination.of(cell.state)
    test = TestFailure(name=cell.subject.name, combination=combination, message=example.text, requests=example.requests)
    has_failed_request = example.is_denied or not 0 < example.status < 400
    return replace(test, route=example.route, status=example.status) if has_failed_request else test


def _route_failure(cell: Cell, replay: ReplayAudit) -> RouteFailure:
    method, _, route = cell.subject.name.partition(" ")
    example = cell.example
    is_new = example.version == "new" and cell.state is not State.SECOND_TASK
    return RouteFailure(
        method=method,
        route=route,
        combination=Combination.of(cell.state),
        version=replay.new if is_new else replay.old,
        status=example.status,
        detail=example.text,
        exception=example.exception,
        after=example.after,
    )


def _errors(cells: Sequence[Cell], is_selected: Callable[[Cell], bool]) -> tuple[LoggedError, ...]:
    return tuple(map(_logged_error, _failures(list(filter(is_selected, cells)))))


def _logged_error(failure: _Failure) -> LoggedError:
    first = _first(failure)
    combinations = tuple(map(Combination.of, failure))
    example = first.example
    return LoggedError(
        service=first.subject.name, version=example.version, line=example.text, combinations=combinations
    )
