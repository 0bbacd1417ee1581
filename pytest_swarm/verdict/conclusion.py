"""Composes the verdict of a run from what its explainers contribute. Pure."""

from __future__ import annotations

from collections.abc import Iterable, Iterator, Sequence

from msgspec import structs

from pytest_swarm.analysis.findings import Code, FindingKind, Severity
from pytest_swarm.runtime.messages import Dialect
from pytest_swarm.verdict import scope
from pytest_swarm.verdict.explainer import ExplainedRun
from pytest_swarm.verdict.explainers import COMMON_LIMITS, NOT_DOCKER
from pytest_swarm.verdict.model import Conclusion, Evidence, Problem, Safety, Step, Word
from pytest_swarm.verdict.outcome import Status
from pytest_swarm.verdict.override import override_for
from pytest_swarm.verdict.problems import problems_of
from pytest_swarm.verdict.wording import Versions, capitalized

_WORDS = {Status.PASSED: Word.PASSED, Status.UNPROVEN: Word.UNPROVEN, Status.INVALID: Word.INVALID}
_NO_NEW_VERSION = (Code.SAME_VERSION, Code.ONLY_BODIES_CHANGED, Code.ONLY_RECONNECTED)


def verdict_of(
    run: ExplainedRun, dialect: Dialect, regressions: Sequence[str] = ()
) -> tuple[Conclusion, list[Problem]]:
    """Return the run's conclusion and problems. `regressions` say why its command fails because of its baseline."""
    problems = problems_of(run, dialect)
    conclusion = conclude(run, problems, dialect)
    if not regressions:
        return conclusion, problems
    evidence = tuple(Evidence("limit", message) for message in regressions)
    problems.append(Problem(code="regression", title="The run is worse than its baseline", evidence=evidence))
    if conclusion.result is Word.PASSED:
        conclusion = structs.replace(conclusion, result=Word.FAILED, safety={})
    return conclusion, problems


def conclude(run: ExplainedRun, problems: Sequence[Problem], dialect: Dialect) -> Conclusion:
    versions = Versions.of(run)
    explainers = run.explainers

    def distinct(lines: Iterable[str]) -> tuple[str, ...]:
        return tuple(dict.fromkeys(versions.shorten(line) for line in lines if line))

    safety: dict[Step, Safety] = {}
    for explainer in explainers:
        safety.update(explainer.safety(run, problems))
    subject = first_text(explainer.subject(run) for explainer in explainers)
    image = run.service.image if run.service else ""
    coverage = first_text(explainer.coverage(run) for explainer in explainers) or scope.tested_by_load(run)
    stated = {evidence.text for problem in problems if not problem.is_allowed for evidence in problem.evidence}
    override = override_for(run, problems)
    return Conclusion(
        result=Word.INTERRUPTED if run.change.was_interrupted else _WORDS.get(run.status, Word.FAILED),
        subject=subject or str(versions) or image,
        safety=safety,
        totals=" ".join(filter(None, [_lost(run), scope.injected_faults(run), coverage])),
        override=override.how_to_try(run.results, dialect) if override else "",
        facts=distinct(fact for explainer in explainers for fact in explainer.facts(run)),
        acceptance=tuple(line for explainer in explainers for line in explainer.acceptance(run)),
        warnings=tuple(warning for warning in distinct(_warnings(run, dialect)) if warning not in stated),
        notes=distinct([*_notes(run, dialect), versions.names.note if versions.names else ""]),
        commits=versions.names.commits.lines() if versions.names and versions.names.commits else (),
        override_name=override.name if override else "",
        override_text=override.text if override else "",
    )


def without_routine(run: ExplainedRun, conclusion: Conclusion, dialect: Dialect) -> tuple[Conclusion, list[str]]:
    """Return the conclusion without the lines that most runs have, and what those say was not tested."""
    shorten = Versions.of(run).shorten
    routine = {shorten(each.line): each for explainer in run.explainers for each in explainer.routine(run, dialect)}

    def kept(lines: Iterable[str]) -> tuple[str, ...]:
        return tuple(filter(None, (shorten(routine[line].short) if line in routine else line for line in lines)))

    untested = [what for note in conclusion.notes if note in routine for what in routine[note].untested]
    rest = structs.replace(
        conclusion, facts=kept(conclusion.facts), warnings=kept(conclusion.warnings), notes=kept(conclusion.notes)
    )
    return rest, list(dict.fromkeys(untested))


def first_text(texts: Iterable[str]) -> str:
    """Return the first text that is not empty."""
    return next(filter(None, texts), "")


def _lost(run: ExplainedRun) -> str:
    ledger = run.judged
    if not run.measures_update:
        return ""
    if run.change.failure or run.change.exit_status or run.change.was_interrupted:
        return f"{ledger.lost} of {ledger.sent} lost so far."
    # The sample size would claim an update that the run has not shown.
    is_in_doubt = any(
        finding.severity is Severity.UNPROVEN or finding.kind in _NO_NEW_VERSION for finding in run.findings
    )
    if not ledger.accepted_periods and (ledger.lost or (ledger.sent and is_in_doubt)):
        return f"{ledger.lost} of {ledger.sent} lost."
    return f"{capitalized(ledger.verdict())}."


def _warning_kinds(run: ExplainedRun) -> set[FindingKind]:
    return {kind for explainer in run.explainers for kind in explainer.warning_kinds}


def _warnings(run: ExplainedRun, dialect: Dialect) -> Iterator[str]:
    # The doubts of a run are its problems, unless its change has failed.
    severities = (Severity.CAVEAT, Severity.UNPROVEN) if run.change.failure else (Severity.CAVEAT,)
    kinds = _warning_kinds(run)
    for finding in run.findings:
        if finding.severity in severities or finding.kind in kinds:
            yield finding.message.render(dialect)
    for explainer in run.explainers:
        yield from explainer.warnings(run, dialect)


def _notes(run: ExplainedRun, dialect: Dialect) -> Iterator[str]:
    if run.status is Status.PASSED and run.service is not None and run.service.engine == "orchestrator":
        yield NOT_DOCKER.format(prefix=dialect.option_prefix)
    for explainer in run.explainers:
        yield from explainer.notes(run, dialect)
    shown_elsewhere = {*_warning_kinds(run), *COMMON_LIMITS}
    for finding in run.findings:
        if finding.severity is Severity.NOTE and finding.kind not in shown_elsewhere:
            yield finding.message.render(dialect)
    for explainer in run.explainers:
        yield from explainer.closing_notes(run, dialect)
