"""States what the generated requests have reached, and which responses have changed. Pure.

Their failures are judged with those of the Locust tasks.
"""

from __future__ import annotations

from collections.abc import Iterator, Sequence

from pytest_swarm.analysis.audits.release.observations import Visitor
from pytest_swarm.analysis.audits.release.sweeps import ChangedResponses, TaskFailure
from pytest_swarm.analysis.causes.proof import Source
from pytest_swarm.analysis.metrics import RESPONSES_KEY
from pytest_swarm.runtime.messages import Dialect, counted
from pytest_swarm.verdict.claims import Harm, ProblemKind, Rank
from pytest_swarm.verdict.counts import BudgetCount, measured
from pytest_swarm.verdict.explainer import ExplainedRun, Explainer, Remark, Section, Topic
from pytest_swarm.verdict.model import Step
from pytest_swarm.verdict.outcome import Measured
from pytest_swarm.verdict.sections import ReportSection, list_section
from pytest_swarm.verdict.wording import listed

_CHANGES_SHOWN = 4


class CrawlProblem(ProblemKind):
    RESPONSES_CHANGED = (
        Rank.RELEASE,
        "Responses differ from those of the old version, on the same data",
        "Check that each difference is intended. The report lists them all.",
    )


class CrawlExplainer(Explainer):
    topic = Topic.VERSIONS

    def counts(self, run: ExplainedRun) -> Iterator[BudgetCount]:
        if run.audits.sweeps and run.audits.sweeps.changed_responses is not None:
            yield from measured(RESPONSES_KEY)

    def harms(self, run: ExplainedRun) -> Iterator[Harm]:
        if shown := list(map(str, _changes(run)[:_CHANGES_SHOWN])):
            claim = CrawlProblem.RESPONSES_CHANGED.claim(proof=Source.STATES("seen", shown[0]))
            harm = Harm(claim.citing("seen", *shown[1:]), steps={Step.ROLLOUT}, needs_limit=True)
            yield harm.count(RESPONSES_KEY, len(_changed_routes(run)))

    def remarks(self, run: ExplainedRun, dialect: Dialect) -> Iterator[Remark]:
        if routes := _changed_routes(run):
            yield Section.FACT(f"changed responses of {counted(len(routes), 'route')}: {listed(routes)}")

    def sections(self, run: ExplainedRun) -> Iterator[ReportSection]:
        yield from list_section("Changed responses", _changes(run))
        yield from list_section("Discovered routes", run.audits.sweeps.generated_routes if run.audits.sweeps else ())


def _changes(run: Measured) -> Sequence[ChangedResponses]:
    return (run.audits.sweeps and run.audits.sweeps.changed_responses) or ()


def _changed_routes(run: Measured) -> list[str]:
    return list(dict.fromkeys(route for each in _changes(run) for route in each.routes))


def how_found(failures: Sequence[TaskFailure]) -> str:
    """Return the evidence that a problem's requests are not all in the Locust file, or ""."""
    are_generated = [failure.visitor is Visitor.GENERATED for failure in failures]
    extent = "" if all(are_generated) else "partly "
    return f"{extent}by following the application's own links, forms and OpenAPI document" if any(are_generated) else ""
