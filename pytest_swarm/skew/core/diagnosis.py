"""Names the cause of a failure from the combinations in which it occurs. Pure."""

from __future__ import annotations

from collections.abc import Callable, Collection, Mapping

from pytest_swarm.analysis.skew_causes import SkewCause
from pytest_swarm.audits.combinations import Combination
from pytest_swarm.audits.skew import CauseCode, LoggedError, SkewProblem, TestFailure
from pytest_swarm.skew.core.evidence import Age, Evidence, Failures, Kind, Symptom
from pytest_swarm.skew.core.plan import Layout

Occurrences = Mapping[Combination, Evidence]
_BY_METHOD = (Combination.NEW_WRITES, Combination.OLD_WRITES)
CAUSES_BY_CODE: Mapping[CauseCode, Collection[SkewCause]] = {
    "second-task": {SkewCause.SECOND_TASK},
    "migration": {
        *(SkewCause.MIGRATION, SkewCause.MIGRATION_OF_BOTH, SkewCause.STARTUP),
        *(SkewCause.CACHED_SCHEMA, SkewCause.SCHEMA_REFUSED),
    },
    "restart": {SkewCause.RESTART},
    "new-data": {SkewCause.NEW_DATA, SkewCause.NEW_SESSIONS},
    "old-data": {SkewCause.OLD_DATA, SkewCause.OLD_SESSIONS},
    "services": {SkewCause.SERVICES},
    "address": {SkewCause.ADDRESS, SkewCause.ASSETS},
    "new-version": {SkewCause.NEW_VERSION},
}
_CODES = {cause: code for code, causes in CAUSES_BY_CODE.items() for cause in causes}


def diagnose(failing: Occurrences, passing: Collection[Combination], layout: Layout) -> SkewCause:
    """Return the cause of one symptom. The combination with the fewest new parts decides."""
    first = next(iter(failing.values()))
    if Combination.SECOND_TASK in failing:
        return SkewCause.SECOND_TASK
    if Combination.OLD in failing:
        # A stale statement is a server error. A redirect to an upgrade page may end when the new version has run.
        may_be_stale = not 0 < (first.status or 0) < 500
        if may_be_stale and Combination.OLD_RESTARTED in passing and Combination.ROLLED_BACK not in failing:
            return SkewCause.CACHED_SCHEMA
        if not layout.has_migration:
            return SkewCause.STARTUP
        # In `new`, the workers are still old, and the load keeps the old version busy.
        on_new = failing.get(Combination.NEW) if first.service not in layout.workers else None
        has_new_failed = on_new is not None and on_new.age is not Age.OLD and Combination.UPDATED not in passing
        if has_new_failed:
            return SkewCause.MIGRATION_OF_BOTH
        is_redirected = 300 <= (first.status or 0) < 400 and not first.is_signed_out
        return SkewCause.SCHEMA_REFUSED if is_redirected else SkewCause.MIGRATION
    is_of_kept_service = first.service and first.age is None and not first.is_sql
    if Combination.NEW in failing and (Combination.UPDATED in passing or is_of_kept_service):
        return SkewCause.SERVICES
    # The load keeps the old version busy while the tests run on the new one.
    is_new_alone = Combination.NEW in failing and failing[Combination.NEW].age is not Age.OLD
    if is_new_alone or Combination.UPDATED in failing:
        return SkewCause.ADDRESS if first.is_unknown_address else SkewCause.NEW_VERSION
    is_persistent = Combination.OLD_RESTARTED in failing or Combination.ROLLED_BACK in failing
    if Combination.NEW_WEB in failing or (Combination.OLD_WEB in failing and not is_persistent):
        return SkewCause.SERVICES
    if any(each.is_unknown_address for each in failing.values()):
        return SkewCause.ADDRESS
    return _data_cause(first, first.age or (Age.NEW if next(iter(failing)) is Combination.OLD_WRITES else Age.OLD))


def _data_cause(evidence: Evidence, reader: Age) -> SkewCause:
    if reader is Age.NEW:
        return SkewCause.OLD_SESSIONS if evidence.is_signed_out else SkewCause.OLD_DATA
    return SkewCause.NEW_SESSIONS if evidence.is_signed_out else SkewCause.NEW_DATA


def problems_of(
    failures: Failures, passed: Callable[[Symptom], Collection[Combination]], layout: Layout
) -> list[SkewProblem]:
    """Group the symptoms by cause, in the order in which the release meets them.

    A test stops at its first error, and an error may be logged late, so their patterns are incomplete. A route or an
    error therefore belongs to the cause of a test or route that fails wherever it occurs.
    """
    causes: dict[Symptom, SkewCause] = {}
    for symptom in sorted(failures, key=lambda each: each.kind.value):
        own = failures[symptom]
        wider = (each for each in causes if each.kind is not symptom.kind and _explains(failures[each], symptom, own))
        causes[symptom] = next((causes[each] for each in wider), None) or diagnose(own, passed(symptom), layout)
    groups: dict[SkewCause, dict[Symptom, dict[Combination, Evidence]]] = {}
    for symptom, cause in causes.items():
        for combination, evidence in failures[symptom].items():
            # Neither version may be able to read what the other writes.
            has_direction = _CODES[cause] in ("new-data", "old-data") and combination in _BY_METHOD
            other = _data_cause(evidence, evidence.age) if has_direction and evidence.age else cause
            group = groups.setdefault(cause if _CODES[other] == _CODES[cause] else other, {})
            group.setdefault(symptom, {})[combination] = evidence
    problems = [problem_of(cause, group) for cause, group in groups.items()]
    return sorted(problems, key=lambda each: list(Combination).index(each.combinations[0]))


def _explains(wider: Occurrences, symptom: Symptom, own: Occurrences) -> bool:
    return not wider.keys().isdisjoint(own) if symptom.kind is Kind.LOG else own.keys() <= wider.keys()


def problem_of(cause: SkewCause, failures: Failures, *combinations: Combination) -> SkewProblem:
    def of_kind(kind: Kind) -> list[tuple[str, Occurrences]]:
        return [(each.name, occurrences) for each, occurrences in failures.items() if each.kind is kind]

    failing = {*combinations, *(each for occurrences in failures.values() for each in occurrences)}
    return SkewProblem(
        cause=_CODES[cause],
        message=cause.message,
        fix=cause.fix,
        version=cause.version,
        combinations=tuple(each for each in Combination if each in failing),
        tests=tuple(failures_of_test(name, occurrences)[0] for name, occurrences in of_kind(Kind.TEST)),
        routes=tuple(name for name, _ in of_kind(Kind.ROUTE)),
        errors=tuple(logged_error(occurrences) for _, occurrences in of_kind(Kind.LOG)),
    )


def failures_of_test(name: str, occurrences: Occurrences) -> list[TestFailure]:
    return [
        TestFailure(name=name, combination=combination, message=each.message, requests=each.requests)
        for combination, each in occurrences.items()
    ]


def logged_error(occurrences: Occurrences) -> LoggedError:
    first = next(iter(occurrences.values()))
    version = first.age.value if first.age else ""
    return LoggedError(service=first.service, version=version, line=first.exception, combinations=tuple(occurrences))
