"""States which of a release's changed code ran, or that this is unknown. Pure."""

from __future__ import annotations

from collections.abc import Iterator, Sequence

from pytest_swarm.analysis.audits.release.changed_code import TracedFile
from pytest_swarm.analysis.causes.proof import Source
from pytest_swarm.analysis.causes.skew_causes import SkewCause
from pytest_swarm.analysis.metrics import NOT_RUN_KEY
from pytest_swarm.checks.release.steps.changed_code.origins import errors_of, origins_of
from pytest_swarm.runtime.messages import Dialect, counted
from pytest_swarm.verdict.claims import Claim, Draft, Harm, ProblemKind, Rank
from pytest_swarm.verdict.explainer import ExplainedRun, Explainer, Remark, Section, StepSupport, Support, Topic
from pytest_swarm.verdict.model import Problem, Step
from pytest_swarm.verdict.outcome import Measured, Status
from pytest_swarm.verdict.scope import ROUTES_LISTED, tested_routes
from pytest_swarm.verdict.sections import Excerpt, ExcerptLine, Listing, Position, ReportSection
from pytest_swarm.verdict.wording import Versions, listed

_MAY_NOT_HAVE_RUN = "the changed code may not have run: the report lists the changed files beside the tested routes"
_UNKNOWN = "We do not know whether the changed files ran. If no tested route reaches a change, it is untested."
_WITHOUT_CAUSE = (SkewCause.UNKNOWN, SkewCause.NEW_VERSION, SkewCause.NEW_JOBS, SkewCause.NEW_ERRORS)
_ADVICE = "The release test did not run this changed code: add a Locust task that reaches it."


class CodeProblem(ProblemKind):
    CODE_NOT_RUN = Rank.STEADY, "Too little of the changed code ran", "Add Locust tasks that reach these functions."
    CHANGED_LINE_FAILS = Rank.RELEASE, "The new version fails in the changed line {subject}"


class ChangedCodeExplainer(Explainer):
    topic = Topic.CHANGE

    def harms(self, run: ExplainedRun) -> Iterator[Harm]:
        """It harms no step, so the rollout is only partly tested."""
        if _not_run(run) and any(each.key == NOT_RUN_KEY and each.seen for each in run.broken):
            yield CodeProblem.CODE_NOT_RUN(proof=Source.STATES("not run", listed(_not_run(run))), keys={NOT_RUN_KEY})

    def claims(self, run: ExplainedRun, harms: Sequence[Harm]) -> Iterator[Claim]:
        """A traceback through a changed line says more than that the cause is unknown. It is no fix."""
        for harm in harms:
            origins = origins_of(harm, run.audits) if harm.kind in _WITHOUT_CAUSE and not harm.fix else []
            if origins and (origin := origins[0]).is_changed:
                place = f"{origin.path}:{origin.line}"
                proof = (harm.claim.source or Source.RESPONSES)("at", str(origin))
                yield CodeProblem.CHANGED_LINE_FAILS.claim(place, proof).coded_as(harm.claim).about(harm)

    def complete(self, run: ExplainedRun, drafts: Sequence[Draft], dialect: Dialect) -> None:
        for draft in drafts:
            origins = origins_of(draft, run.audits)
            draft.origin = next(iter(origins), None)
            draft.add("details", next((error.details for error in errors_of(draft, run.audits) if error.details), ""))
            draft.add("at", *map(str, origins))

    def gaps(self, run: ExplainedRun, problems: Sequence[Problem]) -> Iterator[StepSupport]:
        if _not_run(run):
            yield Step.ROLLOUT, Support.INCOMPLETE

    def remarks(self, run: ExplainedRun, dialect: Dialect) -> Iterator[Remark]:
        names = Versions.of(run).names
        if result := _result(run):
            yield Section.CODE(result)
        elif run.status is Status.PASSED and names and names.changed_files:
            yield Section.CLOSING_NOTE.routine(_MAY_NOT_HAVE_RUN, untested="whether the changed code ran")

    def sections(self, run: ExplainedRun) -> Iterator[ReportSection]:
        names = Versions.of(run).names
        if names and names.commits and (files := names.changed_files):
            routes = tested_routes(run)
            listings = [
                _listing("Changed files", files.paths, files.count),
                _listing("Tested routes", routes[:ROUTES_LISTED], len(routes)),
            ]
            sentences = [] if _result(run) else [_UNKNOWN]
            yield ReportSection(listings=listings, sentences=sentences, position=Position.CHANGES)
        yield from map(_of_file, run.audits.changed_code.files if run.audits.changed_code else ())


def _result(run: Measured) -> str:
    return str(run.audits.changed_code or "")


def _not_run(run: Measured) -> list[str]:
    return run.audits.changed_code.functions(ran=False) if run.audits.changed_code else []


def _listing(title: str, shown: Sequence[str], count: int) -> Listing:
    rest = [f"and {count - len(shown)} more"] if count > len(shown) else []
    return Listing(f"{title} ({count})", [*shown, *rest])


def _of_file(file: TracedFile) -> ReportSection:
    results = [line.ran for line in file.diff]
    ran, missed = results.count(True), results.count(False)
    clauses = []
    if ran or missed:
        clauses.append(f"{counted(ran, 'changed line')} ran" + (f", {missed} did not" if missed else ""))
    if file.unknown:
        clauses.append(f"{'the others are ' if clauses else ''}unknown, because {file.unknown}")
    elif any(block.ran is None for each in file.functions for block in each.blocks):
        clauses.append("some may run only on a timer, or while a shared cache is empty")
    elif file.not_traced:
        clauses.append(f"settings and constants are not traced ({file.not_traced[0]})")
    title = f"The changed code of {file.path}: {'; '.join(clauses) or 'no statement has changed'}"
    if not file.diff:
        return ReportSection(sentences=[title], position=Position.CHANGES)
    lines = [ExcerptLine(line.sign, line.number, line.text, line.ran) for line in file.diff]
    excerpt = Excerpt(file.path, lines, good_label="ran", bad_label="not run", advice=_ADVICE)
    return ReportSection(title, excerpt=excerpt, position=Position.CHANGES, is_open=bool(missed))
