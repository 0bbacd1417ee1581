"""Composes the verdict of a run from what its explainers contribute. Pure."""

from __future__ import annotations

from collections import defaultdict
from collections.abc import Iterable, Iterator, Mapping, Sequence

from msgspec import UNSET, structs

from pytest_swarm.analysis.findings import Code, Severity
from pytest_swarm.runtime.messages import Dialect, Message
from pytest_swarm.verdict import scope
from pytest_swarm.verdict.explainer import ExplainedRun, Remark, Section
from pytest_swarm.verdict.explainers import COMMON_LIMITS
from pytest_swarm.verdict.model import Conclusion, Evidence, Problem, Word
from pytest_swarm.verdict.outcome import Status, unmeasured_beside_harm
from pytest_swarm.verdict.override import override_for
from pytest_swarm.verdict.problems import problems_of
from pytest_swarm.verdict.safety import safety_of
from pytest_swarm.verdict.sections import ReportSection
from pytest_swarm.verdict.wording import Versions, capitalized

_WORDS = {Status.PASSED: Word.PASSED, Status.UNPROVEN: Word.UNPROVEN, Status.INVALID: Word.INVALID}
_NO_NEW_VERSION = (Code.SAME_VERSION, Code.ONLY_BODIES_CHANGED, Code.ONLY_RECONNECTED)
_NOT_DOCKER = Message("this result does not apply to Docker's swarm mode: test that with {option.engine}=docker")
_NOTES = (Section.NOTE, Section.CLOSING_NOTE)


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
    remarks = _remarks(run, problems, dialect)
    versions = Versions.of(run)

    def texts(*sections: Section) -> list[str]:
        return [remark.text for section in sections for remark in remarks[section]]

    image = run.service.image if run.service else ""
    coverage = first_text(texts(Section.COVERAGE)) or scope.tested_by_load(run)
    override = override_for(run, problems)
    return Conclusion(
        result=Word.INTERRUPTED if run.change.was_interrupted else _WORDS.get(run.status, Word.FAILED),
        subject=first_text([*texts(Section.SUBJECT), str(versions), image]),
        safety=safety_of(run, problems),
        totals=" ".join(filter(None, [_lost(run), scope.injected_faults(run), coverage])),
        changed_code=first_text(texts(Section.CODE)) or UNSET,
        override=override.how_to_try(run.results, dialect) if override else "",
        facts=_distinct(texts(Section.FACT), versions),
        acceptance=tuple(texts(Section.ACCEPTANCE)),
        warnings=_distinct(texts(Section.WARNING), versions),
        notes=_distinct(texts(*_NOTES), versions),
        commits=versions.names.commits.lines() if versions.names and versions.names.commits else (),
        override_name=override.name if override else "",
        override_text=override.text if override else "",
    )


def sections_of(run: ExplainedRun) -> list[ReportSection]:
    return [section for explainer in run.explainers for section in explainer.sections(run)]


def without_routine(
    run: ExplainedRun, conclusion: Conclusion, problems: Sequence[Problem], dialect: Dialect
) -> tuple[Conclusion, list[str]]:
    """Return the conclusion without the lines that most runs have, and what those say was not tested."""
    remarks = _remarks(run, problems, dialect)

    def briefs(*sections: Section) -> tuple[str, ...]:
        return _distinct((remark.brief for section in sections for remark in remarks[section]), Versions.of(run))

    untested = [remark.untested for section in _NOTES for remark in remarks[section] if remark.untested]
    rest = structs.replace(
        conclusion, facts=briefs(Section.FACT), warnings=briefs(Section.WARNING), notes=briefs(*_NOTES)
    )
    return rest, list(dict.fromkeys(untested))


def _distinct(lines: Iterable[str | None], versions: Versions) -> tuple[str, ...]:
    return tuple(dict.fromkeys(versions.shorten(line) for line in lines if line))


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


def _remarks(run: ExplainedRun, problems: Sequence[Problem], dialect: Dialect) -> Mapping[Section, list[Remark]]:
    """Return the remarks by section, without the warnings that a problem already shows as its evidence."""
    stated = {evidence.text for problem in problems if not problem.is_allowed for evidence in problem.evidence}
    shorten = Versions.of(run).shorten
    remarks = defaultdict(list)
    for remark in _in_order(run, dialect):
        if remark.section is not Section.WARNING or shorten(remark.text) not in stated:
            remarks[remark.section].append(remark)
    return remarks


def _in_order(run: ExplainedRun, dialect: Dialect) -> Iterator[Remark]:
    # The doubts of a run are its problems, unless its change has failed.
    severities = (Severity.CAVEAT, Severity.UNPROVEN) if run.change.failure else (Severity.CAVEAT,)
    warning_kinds = {kind for explainer in run.explainers for kind in explainer.warning_kinds}
    for finding in run.findings:
        if finding.severity in severities or finding.kind in warning_kinds:
            yield Section.WARNING(finding.message.render(dialect))
    if run.status is Status.PASSED and run.service is not None and run.service.engine == "orchestrator":
        yield Section.NOTE.routine(_NOT_DOCKER.render(dialect), untested="Docker's swarm mode")
    for explainer in run.explainers:
        yield from explainer.remarks(run, dialect)
    for finding in run.findings:
        if finding.kind is Code.NO_REQUEST_IDS:
            yield Section.NOTE.routine(finding.message.render(dialect))
        elif finding.severity is Severity.NOTE and finding.kind not in {*warning_kinds, *COMMON_LIMITS}:
            yield Section.NOTE(finding.message.render(dialect))
    for verdict in unmeasured_beside_harm(run):
        yield Section.NOTE(f"{verdict.key} was not measured: {verdict.missing}")
    if names := Versions.of(run).names:
        yield Section.CLOSING_NOTE(names.note)
