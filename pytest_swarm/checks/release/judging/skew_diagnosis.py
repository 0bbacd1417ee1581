"""Names the cause of a failure from the combinations in which it occurs. Pure."""

from __future__ import annotations

from collections.abc import Callable, Collection, Mapping

from pytest_swarm.analysis.audits.release.combinations import Combination
from pytest_swarm.analysis.audits.release.skew import CODES, LoggedError, SkewProblem, TestFailure
from pytest_swarm.analysis.causes.skew_causes import SkewCause
from pytest_swarm.checks.release.judging.evidence import Failures, Occurrence, SkewSymptom, SymptomKind, VersionAge
from pytest_swarm.checks.release.plan import Layout

Occurrences = Mapping[Combination, Occurrence]
_BY_METHOD = (Combination.NEW_WRITES, Combination.OLD_WRITES)
_DIRECTED = (SkewCause.NEW_DATA, SkewCause.NEW_SESSIONS, SkewCause.OLD_DATA, SkewCause.OLD_SESSIONS)


def diagnose(
    failing: Occurrences, passing: Collection[Combination], layout: Layout, *, has_old_service_failed: bool = False
) -> SkewCause:
    """Return the cause of one symptom. Its first combination decides, because later ones inherit the damage.

    `has_old_service_failed` says that a worker or a kept service began to log an error with the new version.
    """
    (combination, first), *later = failing.items()
    match combination:
        case Combination.SECOND_TASK:
            return SkewCause.SECOND_TASK
        case Combination.OLD:
            return _migration_cause(failing, passing, layout)
        case Combination.NEW_TESTS:
            return SkewCause.NEW_REQUEST
        case _ if first.is_foreign and not first.is_signed_out:
            of_new = SkewCause.CHANGED_REQUEST if first.is_rejection else SkewCause.CRASHING_REQUEST
            return of_new if first.age is VersionAge.NEW else SkewCause.NEW_REQUEST
        case Combination.BOTH_WORKERS:
            # The new workers may fail without the old ones, too.
            is_persistent = Combination.OLD_WEB in failing and Combination.ROLLED_BACK not in failing
            return diagnose(dict(later), passing, layout) if is_persistent else SkewCause.WORKERS
        case Combination.NEW_WEB | Combination.OLD_WEB:
            return SkewCause.SERVICES
        case Combination.NEW if not first.is_of_old_data:
            # An error that the new version itself returns does not come from a worker.
            is_of_worker = has_old_service_failed and (first.age is not VersionAge.NEW or first.is_rejection)
            if is_of_worker or Combination.UPDATED in passing:
                return SkewCause.SERVICES
            if first.age is not VersionAge.OLD:  # the load keeps the old version busy meanwhile
                return _new_version_cause(first)
        case Combination.UPDATED:
            return SkewCause.NEW_VERSION if Combination.NEW in passing else _new_version_cause(first)
    if any(occurrence.is_unknown_address for occurrence in failing.values()):
        return SkewCause.ADDRESS
    reader = VersionAge.NEW if combination is Combination.OLD_WRITES else VersionAge.OLD
    return _data_cause(first, first.age or reader)


def _migration_cause(failing: Occurrences, passing: Collection[Combination], layout: Layout) -> SkewCause:
    first = failing[Combination.OLD]
    # A stale statement is a server error. A redirect to an upgrade page may end when the new version has run.
    if not first.is_rejection and Combination.OLD_RESTARTED in passing and Combination.ROLLED_BACK not in failing:
        return SkewCause.CACHED_SCHEMA
    # In `new`, the workers are still old, and the load keeps the old version busy.
    on_new = failing.get(Combination.NEW) if first.service not in layout.workers else None
    if on_new is not None and first.is_of_old_data and on_new.is_of_old_data:
        return SkewCause.DATA_LOST
    if not layout.has_migration:
        return SkewCause.STARTUP
    is_new_broken = on_new is not None and on_new.age is not VersionAge.OLD and not on_new.is_of_old_data
    if is_new_broken and Combination.UPDATED not in passing:
        return SkewCause.MIGRATION_OF_BOTH
    is_redirected = 300 <= (first.status or 0) < 400 and not first.is_signed_out
    return SkewCause.SCHEMA_REFUSED if is_redirected else SkewCause.MIGRATION


def _new_version_cause(evidence: Occurrence) -> SkewCause:
    if evidence.is_unknown_address:
        return SkewCause.ADDRESS
    if evidence.is_login and evidence.is_signed_out:
        return SkewCause.OLD_PASSWORDS
    if evidence.service or evidence.is_crash:
        return SkewCause.NEW_VERSION
    is_refused = evidence.is_signed_out or (evidence.status or 0) >= 400
    return SkewCause.CHANGED_REQUEST if is_refused else SkewCause.CHANGED_RESPONSE


def _data_cause(evidence: Occurrence, reader: VersionAge) -> SkewCause:
    if reader is VersionAge.NEW:
        return SkewCause.OLD_SESSIONS if evidence.is_signed_out else SkewCause.OLD_DATA
    return SkewCause.NEW_SESSIONS if evidence.is_signed_out else SkewCause.NEW_DATA


def problems_of(
    failures: Failures, passed: Callable[[SkewSymptom], Collection[Combination]], layout: Layout
) -> list[SkewProblem]:
    """Group the symptoms by cause, in the order in which they occur during the release.

    A test stops at its first error, and an error may be logged late, so their patterns are incomplete. A route or an
    error therefore belongs to the cause of a test or route that fails wherever it occurs.
    """
    causes: dict[SkewSymptom, SkewCause] = {}
    has_failed = any(_is_of_old_service(occurrences, layout) for occurrences in failures.values())
    for symptom in sorted(failures, key=lambda symptom: symptom.kind.value):
        own = failures[symptom]
        others = (other for other in causes if other.kind is not symptom.kind)
        inherited = next((causes[other] for other in others if _explains(failures[other], symptom, own)), None)
        causes[symptom] = inherited or diagnose(own, passed(symptom), layout, has_old_service_failed=has_failed)
    groups: dict[SkewCause, dict[SkewSymptom, dict[Combination, Occurrence]]] = {}
    for symptom, cause in causes.items():
        for combination, evidence in failures[symptom].items():
            # Neither version may be able to read what the other writes.
            is_of_session = combination.alternates and evidence.is_signed_out
            is_clear = combination in _BY_METHOD or evidence.is_of_old_data or is_of_session
            has_direction = cause in _DIRECTED and is_clear
            other = _data_cause(evidence, evidence.age) if has_direction and evidence.age else cause
            group = groups.setdefault(cause if CODES[other] == CODES[cause] else other, {})
            group.setdefault(symptom, {})[combination] = evidence
    problems = [problem_of(cause, group, workers=layout.overlapping_workers) for cause, group in groups.items()]
    return sorted(problems, key=lambda problem: list(Combination).index(problem.combinations[0]))


def _is_of_old_service(occurrences: Occurrences, layout: Layout) -> bool:
    """Whether an old worker or a kept service first logged this error when the new version served."""
    combination, error = next(iter(occurrences.items()))
    is_kept = bool(error.service) and error.age is None and not error.is_sql
    is_old_worker = error.age is VersionAge.OLD and error.service in layout.workers
    return combination is Combination.NEW and (is_kept or is_old_worker)


def _outlasts_rollback(cause: SkewCause, occurrences: Occurrences) -> bool:
    """Whether an old service fails on the new version's output. A rejection may be a mere consequence."""
    if CODES[cause] == "new-data" or (cause is SkewCause.SERVICES and Combination.NEW in occurrences):
        return True
    if next(iter(occurrences)) in (Combination.SECOND_TASK, Combination.OLD):
        return False  # it needs no output of the new version, so the rollback's own combinations decide
    mixed = (failure for where, failure in occurrences.items() if where.is_split or where is Combination.NEW)
    of_old = (failure for failure in mixed if failure.age is VersionAge.OLD)
    return any(failure.is_unknown_address or not failure.is_rejection for failure in of_old)


def _explains(wider: Occurrences, symptom: SkewSymptom, own: Occurrences) -> bool:
    if symptom.is_logged:
        return not wider.keys().isdisjoint(own)
    # No test reads old data, so those failures matter only if the route has no others.
    return ({combination for combination in own if not own[combination].is_of_old_data} or own.keys()) <= wider.keys()


def problem_of(
    cause: SkewCause, failures: Failures, *combinations: Combination, workers: tuple[str, ...] = ()
) -> SkewProblem:
    def of_kind(kind: SymptomKind) -> list[tuple[str, Occurrences]]:
        return [(symptom.name, occurrences) for symptom, occurrences in failures.items() if symptom.kind is kind]

    failing = {*combinations, *(combination for occurrences in failures.values() for combination in occurrences)}
    evidence = [occurrence for occurrences in failures.values() for occurrence in occurrences.values()]
    return SkewProblem(
        cause=CODES[cause],
        message=cause,
        fix=cause.fix,
        version=cause.version,
        combinations=tuple(combination for combination in Combination if combination in failing),
        tests=tuple(failures_of_test(name, occurrences)[0] for name, occurrences in of_kind(SymptomKind.TEST)),
        routes=tuple(name for name, _ in of_kind(SymptomKind.ROUTE)),
        errors=tuple(logged_error(occurrences) for _, occurrences in of_kind(SymptomKind.LOG)),
        services=workers if cause is SkewCause.WORKERS else (),
        is_of_old_data=bool(evidence) and all(occurrence.is_of_old_data for occurrence in evidence),
        outlasts_rollback=any(_outlasts_rollback(cause, occurrences) for occurrences in failures.values()),
    )


def failures_of_test(name: str, occurrences: Occurrences) -> list[TestFailure]:
    return [
        TestFailure(name=name, combination=combination, message=failure.message, requests=failure.requests)
        for combination, failure in occurrences.items()
    ]


def logged_error(occurrences: Occurrences) -> LoggedError:
    first = next(iter(occurrences.values()))
    version = first.age.value if first.age else ""
    return LoggedError(service=first.service, version=version, line=first.exception, combinations=tuple(occurrences))
