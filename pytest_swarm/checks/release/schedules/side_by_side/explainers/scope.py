"""States what the skew check has tested and what it has not, and which routes changed. Pure."""

from __future__ import annotations

from collections.abc import Iterable, Iterator, Mapping, Sequence

from pytest_swarm.analysis.audits.release.combinations import Combination
from pytest_swarm.analysis.audits.release.proof import untested_services
from pytest_swarm.analysis.audits.release.replay import ReplayAudit, ReplayCode
from pytest_swarm.analysis.audits.release.skew import Method, SkewAudit
from pytest_swarm.analysis.findings import Severity
from pytest_swarm.analysis.metrics import ASSETS_KEY, ERRORS_KEY, ROUTES_KEY, TESTS_KEY
from pytest_swarm.checks.release.schedules.side_by_side.explainers.problems import skew_harms, step_of
from pytest_swarm.checks.release.schedules.side_by_side.explainers.sections import skew_sections
from pytest_swarm.runtime.messages import Dialect, counted
from pytest_swarm.verdict import scope
from pytest_swarm.verdict.claims import Harm
from pytest_swarm.verdict.counts import BudgetCount, measured
from pytest_swarm.verdict.explainer import ExplainedRun, Explainer, Remark, Section, StepSupport, Support, Topic
from pytest_swarm.verdict.model import Problem, Step
from pytest_swarm.verdict.outcome import Measured, Status
from pytest_swarm.verdict.sections import ReportSection
from pytest_swarm.verdict.wording import Versions, listed
from swarm_loadgen.config import SAFE_METHODS

NO_UPDATE = "requests lost in the rolling update itself were not measured: `check` and `watch` do that"
ONE_PAGE = "only one page was tested: add tests (--run), pages (--explore --login) or writes (--read-back)"


class SkewExplainer(Explainer):
    """Explains the results of the tests and the replay in the combinations of two versions."""

    topic = Topic.VERSIONS
    warning_kinds = (ReplayCode.NEW_TESTS_FAILED,)

    def counts(self, run: ExplainedRun) -> Iterator[BudgetCount]:
        if run.audits.replay:
            yield from measured(ROUTES_KEY, ASSETS_KEY)
        if skew := run.audits.skew:
            yield from measured(ERRORS_KEY)
            if skew.tests:
                yield BudgetCount(
                    TESTS_KEY, names={test.name for test in skew.tests if test.has_failed}, has_default=False
                )

    def harms(self, run: ExplainedRun) -> Iterable[Harm]:
        return skew_harms(run.audits, Versions.of(run), run.budget)

    def summary(self, run: ExplainedRun, titles: Sequence[str], dialect: Dialect) -> str:
        return "" if run.measures_update else summary_without_update(run, titles, dialect, "no version skew found")

    def gaps(self, run: ExplainedRun, problems: Sequence[Problem]) -> Iterator[StepSupport]:
        if (skew := run.audits.skew) is None or run.audits.statements:
            return
        if Step.ROLLOUT in map(step_of, skew.combinations):
            yield Step.ROLLOUT, Support.TESTED
        # The load has only some routes, so it cannot replace the tests after a rollback.
        yield Step.ROLLBACK, Support.TESTED if Combination.ROLLED_BACK in skew.combinations else Support.UNTESTED
        yield from ((step_of(combination), Support.INCOMPLETE) for combination in skew.skipped())
        if not skew.has_old_accepted_new():
            yield Step.ROLLBACK, Support.INCOMPLETE

    def sections(self, run: ExplainedRun) -> Iterator[ReportSection]:
        return skew_sections(run.audits)

    def remarks(self, run: ExplainedRun, dialect: Dialect) -> Iterator[Remark]:
        audits = run.audits
        if audits.replay and audits.replay.combinations:
            yield Section.COVERAGE(_coverage(run, audits.replay))
        if run.ledger.sent and not run.measures_update:
            yield Section.FACT(f"requests during the migration: {run.ledger.lost} of {run.ledger.sent} lost")
        if run.status is Status.OVER_BUDGET:
            yield from (Section.WARNING(finding.message.render(dialect)) for finding in audits.missing_evidence())
        if run.status is Status.PASSED and audits.skew and audits.release:
            yield from map(Section.WARNING, untested_services(audits.release))
        if not run.measures_update and not audits.statements:
            yield Section.NOTE(NO_UPDATE)
        if audits.skew and audits.skew.combinations:
            yield from map(Section.NOTE, untested_by_tests(audits.skew))
        if audits.replay:
            yield from map(Section.NOTE, untested_routes(audits.replay))
        has_passed = run.status is Status.PASSED and not run.ledger.lost
        has_only_load = audits.release and not (audits.statements or audits.replay)
        if has_passed and has_only_load and dialect.is_command and scope.reads_one_page(run):
            yield Section.NOTE(ONE_PAGE)


class ChangedRoutesExplainer(Explainer):
    topic = Topic.RESPONSES

    def remarks(self, run: ExplainedRun, dialect: Dialect) -> Iterator[Remark]:
        routes = run.audits.replay.routes if run.audits.replay else ()
        if changed := [route for route in routes if route.change]:
            first = changed[0]
            more = _more(len(changed))
            yield Section.WARNING(f"changed for clients: {first.method} {first.route} {first.change}{more}")


def _coverage(run: Measured, replay: ReplayAudit) -> str:
    skew = run.audits.skew
    writes = sum(route.method not in SAFE_METHODS and not route.is_query for route in replay.routes)
    coverage = scope.format_coverage(len(replay.routes), writes, replay.is_logged_in)
    where = counted(len(replay.combinations), "combination" if run.measures_update else "version combination")
    if skew is None or Method.RERUN not in skew.methods:
        return f"Replayed in {where}: {coverage}."
    tests = counted(len(skew.tests), "test")
    if skew.is_subset:
        tests = f"{len(skew.tests)} of {skew.exercised.tests} tests"
    text = f"Reran {tests} in {where}: {coverage}."
    if outdated := listed(test.name for test in skew.tests if test.is_outdated):
        text += f" Outdated: {outdated}."
    return text


def summary_without_update(run: Measured, titles: Sequence[str], dialect: Dialect, if_passed: str) -> str:
    """Return the verdict of `skew` in one line."""

    def messages(severity: Severity) -> list[str]:
        return [finding.message.render(dialect) for finding in run.findings if finding.severity is severity]

    clauses = [f"unproven: {message}" for message in messages(Severity.UNPROVEN)]
    clauses += titles
    if run.audits.acceptance:
        clauses += [f"accepted: {accepted.entry}" for accepted in run.audits.acceptance.accepted]
    if run.ledger.lost:
        clauses.append(f"{run.ledger.lost} of {run.ledger.sent} lost during the migration")
    return "; ".join([*(clauses or [if_passed]), *messages(Severity.CAVEAT)])


def untested_by_tests(skew: SkewAudit) -> Iterator[str]:
    if skew.is_subset:
        yield "to fit --rerun-time, only a subset of the tests that covers their routes was rerun"
    if flaky := [test.name for test in skew.tests if test.is_flaky]:
        yield f"flaky, so a failure that did not recur was ignored: {listed(flaky)}"
    unjudged = {test.name: test.not_judged for test in skew.tests if test.not_judged and not test.is_flaky}
    for reason, names in _by_reason(unjudged).items():
        yield f"not judged, because it {reason}: {listed(names)}"
    if skew.replay_reason:
        yield f"the tests' requests were replayed, because {skew.replay_reason}"
    untested = {str(combination): reason for combination, reason in skew.untested.items()}
    for reason, names in _by_reason(untested).items():
        yield f"not tested, because {reason}: {', '.join(names)}"
    if skew.other_errors and not skew.problems:
        errors = f"{skew.other_errors[0]}{_more(len(skew.other_errors))}"
        yield f"not counted, because it did not recur: {errors}"
    if (reads := skew.old_reads) is None:
        return
    if not reads.count:
        yield "data from before the release was not read: no read of the old version could be repeated"
    if reads.expired:
        yield f"not judged on data from before the release, which may have expired: {listed(reads.expired)}"
    if reads.local:
        yield f"only the first task of old read data from before the release in: {listed(reads.local)}"


def untested_routes(replay: ReplayAudit) -> Iterator[str]:
    if skipped := [route for route in replay.routes if route.skipped and not route.has_failed]:
        first = skipped[0]
        yield f"not judged: {first.method} {first.route} {first.skipped}{_more(len(skipped))}"
    if replay.excluded:
        excluded = replay.excluded[0]
        yield f"excluded: on old, {excluded.method} {excluded.route} {excluded.reason}{_more(len(replay.excluded))}"


def _more(count: int) -> str:
    return f" (and {count - 1} more)" if count > 1 else ""


def _by_reason(reasons: Mapping[str, str]) -> dict[str, list[str]]:
    names: dict[str, list[str]] = {}
    for name, reason in reasons.items():
        names.setdefault(reason, []).append(name)
    return names
