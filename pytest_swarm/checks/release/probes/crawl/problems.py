"""States what the generated requests have reached. Their failures are judged with those of the Locust tasks. Pure."""

from __future__ import annotations

from collections.abc import Iterator, Sequence

from pytest_swarm.analysis.audits.release.observations import Visitor
from pytest_swarm.analysis.audits.release.sweeps import TaskFailure
from pytest_swarm.verdict.explainer import ExplainedRun, Explainer, Topic
from pytest_swarm.verdict.sections import ReportSection, list_section


class CrawlExplainer(Explainer):
    topic = Topic.VERSIONS

    def sections(self, run: ExplainedRun) -> Iterator[ReportSection]:
        return list_section("Discovered routes", run.audits.sweeps.generated_routes if run.audits.sweeps else ())


def how_found(failures: Sequence[TaskFailure]) -> str:
    """Return the evidence that a problem's requests are not all in the Locust file, or ""."""
    is_generated = any(failure.visitor is Visitor.GENERATED for failure in failures)
    return "by following the application's own links, forms and OpenAPI document" if is_generated else ""
