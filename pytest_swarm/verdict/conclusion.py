"""Decides whether a change can be rolled out and back, and collects the warnings and limits of that result. Pure."""

from __future__ import annotations

from collections.abc import Iterable, Iterator, Sequence

from msgspec import structs

from pytest_swarm.analysis.budget import format_figure
from pytest_swarm.analysis.findings import Code, FindingKind, Severity
from pytest_swarm.analysis.phases import ROLLBACK, is_named
from pytest_swarm.analysis.resolution import resolution_line
from pytest_swarm.audits.combinations import Combination
from pytest_swarm.audits.proof import untested_services
from pytest_swarm.audits.release import ReleaseCode
from pytest_swarm.audits.replay import ReplayCode
from pytest_swarm.audits.services import ServicesFinding
from pytest_swarm.audits.skew import NOT_IN_RELEASE
from pytest_swarm.runtime.messages import Dialect, Message
from pytest_swarm.verdict import clients, deploy, scope
from pytest_swarm.verdict.accepted import acceptance_lines, has_accepted
from pytest_swarm.verdict.model import Conclusion, Problem, Safety, Step, Word
from pytest_swarm.verdict.outcome import Measured, Status
from pytest_swarm.verdict.problems import OVER_BUDGET, problems_of, unexplained_changes
from pytest_swarm.verdict.shutdown_problems import shutdown_facts, shutdown_notes, shutdown_warnings
from pytest_swarm.verdict.skew_problems import step_of
from pytest_swarm.verdict.stack_problems import WRITES_DISTURBED, WRITES_LOST
from pytest_swarm.verdict.statement_problems import ONLY_SQL, replayed
from pytest_swarm.verdict.wording import Versions, capitalized, counted, listed

_WORDS = {Status.PASSED: Word.PASSED, Status.UNPROVEN: Word.UNPROVEN, Status.INVALID: Word.INVALID}
_WARNINGS: set[FindingKind] = {
    *(Code.ALL_FAILED, Code.LOCUSTFILE_ERROR, Code.BROKEN_ASSETS, Code.NOT_CHECKED, ReplayCode.NEW_TESTS_FAILED),
    *(ReleaseCode.OLD_IMAGE_KEPT, ServicesFinding.SERVICE_FAILED_BEFORE),
}
"""The notes that need the user's attention."""
_USUAL = (Code.NO_REQUEST_LOG, Code.NO_VERSION_HEADER)
"""Most services have these limits, so only a pass states them, and last."""
_NO_NEW_VERSION = (Code.SAME_VERSION, Code.ONLY_BODIES_CHANGED, Code.ONLY_RECONNECTED)
_UNTIMED = (OVER_BUDGET, WRITES_LOST, WRITES_DISTURBED)
"""These problems count against the rollout, but a rollback in the same run may have caused them."""
_CHANGES_SHOWN = 5
NOT_DOCKER = "this result does not apply to Docker's swarm mode: test that with {prefix}engine=docker"
NO_UPDATE = "requests lost in the rolling update itself were not measured: `check` and `watch` do that"
_ONLY_ACCEPTED = Message(
    "the writes got 202, but were found at once: if a read only shows that the job is queued, name the text of a "
    "finished one with {use.read_back_contains}"
)


def verdict_of(run: Measured, dialect: Dialect, *, has_regressed: bool = False) -> tuple[Conclusion, list[Problem]]:
    """`has_regressed` says that the run's command fails because of its baseline."""
    problems = problems_of(run, dialect)
    conclusion = conclude(run, problems, dialect)
    if has_regressed and conclusion.result is Word.PASSED:
        regression = Problem(code="regression", title="The run is worse than its baseline")
        return structs.replace(conclusion, result=Word.FAILED, safety={}), [*problems, regression]
    return conclusion, problems


def conclude(run: Measured, problems: Sequence[Problem], dialect: Dialect) -> Conclusion:
    versions = Versions.of(run)
    word = Word.INTERRUPTED if run.change.was_interrupted else _WORDS.get(run.status, Word.FAILED)
    is_release = run.audits.release is not None or run.audits.skew is not None
    tested = replayed(run.audits.statements) if run.audits.statements else scope.tested(run)
    stated = {each.text for problem in problems if not problem.is_allowed for each in problem.evidence}

    def texts(lines: Iterable[str]) -> tuple[str, ...]:
        return tuple(dict.fromkeys(versions.shorten(each) for each in lines if each))

    return Conclusion(
        result=word,
        subject=_subject(run, versions),
        safety={step: _safety(step, run, problems) for step in Step} if is_release else {},
        totals=" ".join(filter(None, [_lost(run), tested])),
        facts=texts(_facts(run)),
        acceptance=tuple(acceptance_lines(run.audits)),
        warnings=tuple(each for each in texts(_warnings(run, dialect)) if each not in stated),
        notes=texts([*_notes(run, dialect), versions.names.note if versions.names else ""]),
    )


def _subject(run: Measured, versions: Versions) -> str:
    if deploy.is_watched(run):
        return deploy.subject(run)
    services = run.audits.release.services if run.audits.release else ()
    return str(versions) or listed(each.name for each in services) or (run.service.image if run.service else "")


def _safety(step: Step, run: Measured, problems: Sequence[Problem]) -> Safety:
    own = [each for each in problems if step in each.affects]
    if run.status in (Status.INVALID, Status.UNPROVEN):
        return Safety.UNPROVEN
    if not all(each.is_allowed for each in own):
        return Safety.UNSAFE
    if step is Step.ROLLBACK and run.audits.acceptance and run.audits.acceptance.covers_restart:
        return Safety.ACCEPTED
    if not _is_tested(step, run):
        return Safety.NOT_TESTED
    # A failed change hides the run's doubts in its status.
    has_doubts = any(each.severity in (Severity.INVALID, Severity.UNPROVEN) for each in run.findings)
    is_suspect = any(each.code in _UNTIMED and each.affects and not each.is_allowed for each in problems)
    if has_doubts or is_suspect or run.audits.missing_evidence():
        return Safety.UNPROVEN
    if run.audits.statements:
        return Safety.ACCEPTED if has_accepted(step, run.audits) else Safety.PARTLY_TESTED
    untested = run.audits.skew.untested if run.audits.skew else {}
    if any(step_of(each) is step and reason != NOT_IN_RELEASE for each, reason in untested.items()):
        return Safety.PARTLY_TESTED
    if step is Step.ROLLBACK and run.audits.skew and not run.audits.skew.has_old_accepted_new():
        return Safety.PARTLY_TESTED
    if has_accepted(step, run.audits):
        return Safety.ACCEPTED
    return Safety.WITHIN_BUDGET if own else Safety.SAFE


def _is_tested(step: Step, run: Measured) -> bool:
    """The load has only some of the routes, so it cannot replace the tests after a rollback."""
    skew = run.audits.skew
    if run.audits.statements:
        restart = run.audits.services.restart if run.audits.services else None
        return run.audits.statements.is_replayed if step is Step.ROLLOUT else bool(restart and not restart.untested)
    if step is Step.ROLLOUT:
        return run.measures_update or (skew is not None and step in map(step_of, skew.combinations))
    if skew is not None:
        return Combination.ROLLED_BACK in skew.combinations
    return any(is_named(each, ROLLBACK) for each in run.operations)


def _lost(run: Measured) -> str:
    ledger = run.ledger
    if not run.measures_update:
        return ""
    if run.change.failure or run.change.exit_status or run.change.was_interrupted:
        return f"{ledger.lost} of {ledger.sent} lost so far."
    # The sample size would claim an update that the run has not shown.
    is_in_doubt = any(each.severity is Severity.UNPROVEN or each.kind in _NO_NEW_VERSION for each in run.findings)
    if ledger.lost or (ledger.sent and is_in_doubt):
        return f"{ledger.lost} of {ledger.sent} lost."
    return f"{capitalized(ledger.verdict())}."


def _facts(run: Measured) -> Iterator[str]:
    """What the user has asked to measure comes first."""
    if run.ledger.sent and not run.measures_update:
        yield f"requests during the migration: {run.ledger.lost} of {run.ledger.sent} lost"
    if writes := run.audits.writes:
        yield f"writes: {', '.join(writes.counts())}"
    yield from run.audits.orchestration.facts() if run.audits.orchestration else ()
    yield from shutdown_facts(run)
    yield from clients.held_lines(run.ledger)
    if waits := [each.record.held_seconds or 0.0 for each in run.ledger.held]:
        yield f"{counted(len(waits), 'request')} waited for a task, the longest {format_figure(max(waits), 'seconds')}"
    if deploy.is_watched(run):
        yield from deploy.facts(run)
    elif run.audits.release is not None and run.service is not None:
        seconds: dict[str, float] = {}
        for each in run.operations:
            seconds[each.name] = seconds.get(each.name, 0.0) + each.seconds
        steps = ", ".join(f"{name} {value:.1f} s" for name, value in seconds.items())
        yield f"on {run.service.engine_title}: {steps}".removesuffix(": ")
        if services := run.audits.release.services:
            yield f"the release changes {listed(each.name for each in services)}"


def _warnings(run: Measured, dialect: Dialect) -> Iterator[str]:
    # The doubts of a run are its problems, unless its change has failed.
    shown = (Severity.CAVEAT, Severity.UNPROVEN) if run.change.failure else (Severity.CAVEAT,)
    yield from (
        each.message.render(dialect) for each in run.findings if each.severity in shown or each.kind in _WARNINGS
    )
    if run.status is Status.OVER_BUDGET:
        yield from (each.message.render(dialect) for each in run.audits.missing_evidence())
    if run.status is Status.PASSED and run.audits.skew and run.audits.release:
        yield from untested_services(run.audits.release)
    yield from shutdown_warnings(run)
    changes = unexplained_changes(run)
    for change in changes[:_CHANGES_SHOWN]:
        is_ambiguous = len({(each.service, each.database) for each in changes}) > 1
        where = f" in {change.service}/{change.database.lstrip('/')}" if is_ambiguous else ""
        yield f"a schema change{where} can break the old version: {change.with_use()}"
    if changes[_CHANGES_SHOWN:]:
        yield f"{counted(len(changes) - _CHANGES_SHOWN, 'more schema change')} can break the old version"
    yield from run.ledger.change_lines()
    yield from scope.changed_routes(run.audits.replay) if run.audits.replay else ()
    yield from clients.cut_lines(run.ledger)
    yield from deploy.warnings(run) if deploy.is_watched(run) else ()


def _notes(run: Measured, dialect: Dialect) -> Iterator[str]:
    has_passed, audits = run.status is Status.PASSED and not run.ledger.lost, run.audits
    if run.status is Status.PASSED and run.service is not None and run.service.engine == "orchestrator":
        yield NOT_DOCKER.format(prefix=dialect.option_prefix)
    if not run.measures_update:
        yield ONLY_SQL if audits.statements else NO_UPDATE
    yield from scope.untested_by_tests(audits.skew) if audits.skew and audits.skew.combinations else ()
    yield from scope.untested_routes(audits.replay) if audits.replay else ()
    if has_passed and audits.release and not audits.statements and dialect.is_command and scope.is_minimal(run):
        yield scope.ONE_PAGE
    if audits.writes and audits.writes.may_show_only_acceptance:
        yield _ONLY_ACCEPTED.render(dialect)
    yield from shutdown_notes(run)
    notes = [each for each in run.findings if each.severity is Severity.NOTE and each.kind not in _WARNINGS]
    yield from (each.message.render(dialect) for each in notes if each.kind not in _USUAL)
    if deploy.is_watched(run):
        yield from deploy.notes(run)
    elif has_passed and run.measures_update:
        yield resolution_line(run.ledger)
        yield from (each.message.render(dialect) for each in notes if each.kind in _USUAL)
