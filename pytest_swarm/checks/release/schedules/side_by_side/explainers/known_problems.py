"""Removes the accepted failures from a run's audits, and finds the entries that would accept the others. Pure.

A new kind of failure needs an `AcceptedSubject`, a `_Failure` from `_failures`, and its removal in `_without`.
"""

from __future__ import annotations

import dataclasses
import posixpath
import re
from collections.abc import Iterator, Sequence

from msgspec import structs

from pytest_swarm.analysis.audits.collection import Audits
from pytest_swarm.analysis.audits.release.acceptance import (
    FAILED_RESTART,
    AcceptanceAudit,
    Accepted,
    AcceptedSubject,
    KnownProblem,
    fits,
)
from pytest_swarm.analysis.audits.release.combinations import Combination, Outcome
from pytest_swarm.analysis.audits.release.replay import ReplayAudit, RouteFailure
from pytest_swarm.analysis.audits.release.skew import WHOLE_COMMAND, LoggedError, SkewAudit, SkewProblem, TestFailure
from pytest_swarm.analysis.audits.release.statements import StatementsAudit
from pytest_swarm.analysis.log_errors import without_message
from swarm_loadgen.ids import is_id, path_without_ids

_WEEKDAY_OR_MONTH = re.compile(r"Mon|Tue|Wed|Thu|Fri|Sat|Sun|Jan|Feb|Mar|Apr|May|Jun|Jul|Aug|Sep|Oct|Nov|Dec")
_STABLE_LENGTH = 100
"""How much of a truncated line is compared. Where the line was cut depends on the length of its ids."""


@dataclasses.dataclass(frozen=True, eq=False)
class _Failure:
    problem: SkewProblem
    subject: AcceptedSubject
    name: str
    """The name that an entry matches. It is the same in every run, except for assets."""
    combinations: tuple[Combination, ...]
    source: object
    """The failure's record in the audits."""
    through: Sequence[_Failure] = ()
    """The failed routes that explain the failure. It is accepted if all of them are."""


def accept(audits: Audits, entries: Sequence[KnownProblem]) -> Audits:
    """Return the audits with the failures that the entries cover moved to `acceptance`."""
    if entries and audits.statements:
        return _accept_restart(_accept_statements(audits, audits.statements, entries), entries)
    if not entries or audits.skew is None or audits.replay is None:
        return audits
    failures = _failures(audits.skew, audits.replay)
    covered: dict[_Failure, KnownProblem] = {}
    # Accepting the whole command would accept every test.
    for failure in (failure for failure in failures if failure.name != WHOLE_COMMAND):
        if entry := next(
            (entry for entry in entries if entry.names(failure.problem.cause, failure.subject, failure.name)), None
        ):
            covered[failure] = entry
        elif failure.through and all(route in covered for route in failure.through):
            covered[failure] = covered[failure.through[0]]
    by_entry = {entry: [failure for failure in covered if covered[failure] is entry] for entry in entries}
    record = AcceptanceAudit(
        accepted=tuple(_accepted(entry, own) for entry, own in by_entry.items() if own),
        unused=tuple(entry for entry, own in by_entry.items() if not own),
        tests_not_run=_tests_not_run(audits.skew, list(covered)),
    )
    left = [failure for failure in failures if failure not in covered]
    skew, replay = _without(audits.skew, audits.replay, list(covered), left)
    return structs.replace(audits, skew=skew, replay=replay, acceptance=record)


def _accept_statements(audits: Audits, sql: StatementsAudit, entries: Sequence[KnownProblem]) -> Audits:
    """Accept failed SQL statements. Other entries are not reported as unused, because no request was sent."""
    own = {entry.key: entry for entry in entries if entry.subject is AcceptedSubject.SQL}
    failed = sql.failures
    errors = {key: tuple(dict.fromkeys(failure.error for failure in failed if failure.entry.key == key)) for key in own}
    accepted = (
        Accepted(entry=own[key], covers=found, combinations=(Combination.OLD,), outlasts_rollback=True)
        for key, found in errors.items()
        if found
    )
    record = AcceptanceAudit(accepted=tuple(accepted), unused=tuple(own[key] for key in own if not errors[key]))
    remaining = structs.replace(sql, failures=tuple(failure for failure in failed if failure.entry.key not in own))
    return structs.replace(audits, statements=remaining, acceptance=record)


def _accept_restart(audits: Audits, entries: Sequence[KnownProblem]) -> Audits:
    entry = next((entry for entry in entries if entry.key == FAILED_RESTART.key), None)
    services = audits.services
    record = audits.acceptance
    if not (entry and record and services and services.restart and services.restart.failure):
        return audits
    accepted = Accepted(entry=entry, covers=(entry.name,), combinations=(Combination.OLD_RESTARTED,))
    record = structs.replace(record, accepted=(*record.accepted, accepted))
    return structs.replace(audits, services=structs.replace(services, restart=None), acceptance=record)


def entries_for(problem: SkewProblem, skew: SkewAudit, replay: ReplayAudit) -> list[KnownProblem]:
    """Return the entries, without reasons, that accept a problem; none if it cannot be named narrowly."""
    own = [failure for failure in _failures(skew, replay) if failure.problem is problem]
    if any(failure.name == WHOLE_COMMAND for failure in own):
        return []
    return list(dict.fromkeys(_entry_for(root) for failure in own for root in failure.through or [failure]))


def _entry_for(failure: _Failure) -> KnownProblem:
    name = failure.name
    if failure.subject is AcceptedSubject.ASSETS:  # bundlers rename whole files, and not every hash looks like one
        folder = path_without_ids(posixpath.dirname(name))
        extension = posixpath.splitext(name)[1]
        name = posixpath.join(folder, f"*{extension}" if extension[1:].isalpha() else "*")
    return KnownProblem(failure.problem.cause, failure.subject, name)


def _failures(skew: SkewAudit, replay: ReplayAudit) -> list[_Failure]:
    """Return all failures. The routes come first, because they may explain the others."""
    routes = {
        _Failure(problem, AcceptedSubject.ROUTE, f"{_route(route)} {route.status}", (route.combination,), route): route
        for problem in skew.problems
        for route in replay.failures
        if _route(route) in problem.routes and route.combination in problem.combinations
    }
    found = list(routes)
    known = {f"{row.method} {row.route}" for row in replay.routes}
    errors = [error for problem in skew.problems for error in problem.errors]
    for problem in skew.problems:
        names = {test.name for test in problem.tests}
        for test in dict.fromkeys([*problem.tests, *skew.test_failures]):
            if test.name in names and test.combination in problem.combinations:
                through = [failure for failure, route in routes.items() if _fails_through(test, route, known)]
                found.append(_Failure(problem, AcceptedSubject.TEST, test.name, (test.combination,), test, through))
        for error in problem.errors:
            through = [failure for failure, route in routes.items() if _is_logged_for(error, route, errors)]
            name = f"{error.service}: {_stable(error.line)}"
            found.append(_Failure(problem, AcceptedSubject.ERROR, name, error.combinations, error, through))
        if problem.cause == FAILED_RESTART.code:
            found.append(_Failure(problem, AcceptedSubject.VERSION, "old", problem.combinations, FAILED_RESTART))
        if problem.cause == "address" and not (problem.routes or problem.tests or problem.errors):
            found += [
                _Failure(problem, AcceptedSubject.ASSETS, asset.path, problem.combinations, asset)
                for asset in replay.missing_assets
            ]
    return found


def _route(failure: RouteFailure) -> str:
    return f"{failure.method} {failure.route}"


def _fails_through(test: TestFailure, route: RouteFailure, known: set[str]) -> bool:
    """Whether the test's last request, its first unusual one, is this route's failure. Its path has random words."""
    if test.combination is not route.combination or not test.route or test.status != route.status:
        return False
    return test.route == _route(route) if test.route in known else fits(_route(route), test.route)


def _is_logged_for(error: LoggedError, route: RouteFailure, errors: Sequence[LoggedError]) -> bool:
    if route.combination not in error.combinations or not _is_same_error(error.line, route.exception):
        return False
    # If a second service other than the database logs it, then a job may fail, too.
    same = (other for other in errors if _is_same_error(other.line, route.exception))
    return _is_of_database(error) or len({other.service for other in same if not _is_of_database(other)}) == 1


def _is_of_database(error: LoggedError) -> bool:
    return not error.version and error.line.startswith("ERROR:")


def _is_same_error(line: str, exception: str) -> bool:
    """Whether an exception contains a logged error. A driver adds its own prefix, and omits the position."""
    message = _stable(line).removeprefix("ERROR: ").removesuffix(" at character *")
    return bool(message) and f" {message} " in f" {_stable(exception)} "


def _stable(line: str) -> str:
    """Replace the times and ids in a logged error with `*`. A name such as `address2` stays."""

    def replace(word: re.Match[str]) -> str:
        is_number = re.search(r"^\d|\d.*\d|-\d", word[0])
        return "*" if is_number or is_id(word[0]) or _WEEKDAY_OR_MONTH.fullmatch(word[0]) else word[0]

    text = " ".join(re.sub(r"[\w-]+", replace, without_message(line)).split())
    return text[:_STABLE_LENGTH].rpartition(" ")[0] if text.endswith("...") else text


def _combinations(failures: Sequence[_Failure]) -> tuple[Combination, ...]:
    return tuple(
        combination for combination in Combination if any(combination in failure.combinations for failure in failures)
    )


def _accepted(entry: KnownProblem, own: Sequence[_Failure]) -> Accepted:
    return Accepted(
        entry=entry,
        covers=tuple(dict.fromkeys(failure.name for failure in own)),
        combinations=_combinations(own),
        outlasts_rollback=any(failure.problem.outlasts_rollback for failure in own),
        requests=tuple(failure.source for failure in own if isinstance(failure.source, RouteFailure)),
    )


def _tests_not_run(skew: SkewAudit, covered: Sequence[_Failure]) -> tuple[str, ...]:
    """Return the tests skipped after an accepted failure, as by a runner that stops early (`pytest -x`)."""
    failed = _combinations([failure for failure in covered if failure.subject is AcceptedSubject.TEST])
    whole = {Combination.OLD, Combination.NEW}.intersection(failed)
    judged = (test for test in skew.tests if not test.not_judged)
    return tuple(
        test.name for test in judged if any(test.cells.get(combination) is Outcome.SKIPPED for combination in whole)
    )


def _without(
    skew: SkewAudit, replay: ReplayAudit, covered: Sequence[_Failure], left: Sequence[_Failure]
) -> tuple[SkewAudit, ReplayAudit]:
    # A failure may belong to two problems, of which only one is accepted.
    gone = {failure.source for failure in covered} - {failure.source for failure in left}
    cells = {(_route(failure), failure.combination) for failure in replay.failures if failure in gone}
    cells |= {(failure.name, failure.combination) for failure in skew.test_failures if failure in gone}

    def marked(name: str, row: dict[Combination, Outcome]) -> dict[Combination, Outcome]:
        return row | {combination: Outcome.ACCEPTED for combination in row if (name, combination) in cells}

    return structs.replace(
        skew,
        problems=tuple(_problems_left(skew.problems, covered, left)),
        tests=tuple(structs.replace(test, cells=marked(test.name, test.cells)) for test in skew.tests),
        test_failures=tuple(failure for failure in skew.test_failures if failure not in gone),
    ), structs.replace(
        replay,
        routes=[structs.replace(row, cells=marked(f"{row.method} {row.route}", row.cells)) for row in replay.routes],
        failures=[failure for failure in replay.failures if failure not in gone],
        missing_assets=[asset for asset in replay.missing_assets if asset not in gone],
        restart_failure="" if FAILED_RESTART in gone else replay.restart_failure,
    )


def _problems_left(
    problems: Sequence[SkewProblem], covered: Sequence[_Failure], left: Sequence[_Failure]
) -> Iterator[SkewProblem]:
    for problem in problems:
        if not any(failure.problem is problem for failure in covered):
            yield problem
        elif own := [failure for failure in left if failure.problem is problem]:
            sources = [failure.source for failure in own]
            tests: dict[str, TestFailure] = {}
            for test in (source for source in sources if isinstance(source, TestFailure)):
                tests.setdefault(test.name, test)
            yield structs.replace(
                problem,
                combinations=_combinations(own),
                routes=tuple(dict.fromkeys(_route(source) for source in sources if isinstance(source, RouteFailure))),
                tests=tuple(tests.values()),
                errors=tuple(error for error in problem.errors if error in sources),
            )
