"""A new check contributes to the verdict through an explainer in the configuration, with no edit to the core."""

from __future__ import annotations

import dataclasses
from collections.abc import Iterator

from pytest_swarm.runtime.messages import KEYWORDS, Dialect
from pytest_swarm.verdict.claims import Harm, ProblemKind, Rank
from pytest_swarm.verdict.conclusion import verdict_of
from pytest_swarm.verdict.explainer import ExplainedRun, Explainer, Remark, Section
from tests.unit.pytest_swarm.rollouts import books, load_run


class CacheProblem(ProblemKind):
    CACHE_EMPTIED = Rank.DATA, "The update emptied the cache", "Warm it before the switch."


class CacheExplainer(Explainer):
    def harms(self, run: ExplainedRun) -> Iterator[Harm]:
        yield CacheProblem.CACHE_EMPTIED()

    def remarks(self, run: ExplainedRun, dialect: Dialect) -> Iterator[Remark]:
        yield Section.FACT(f"cache: 3 hits in {run.ledger.sent} requests")
        yield Section.NOTE("the CDN's cache was not tested")


def test_a_new_explainer_adds_a_problem_a_fact_and_a_note_to_those_of_the_core() -> None:
    ledger, update = books(60, {30: "reset"})
    run = load_run(ledger, [update])
    run = dataclasses.replace(run, config=dataclasses.replace(run.config, explainers=[CacheExplainer()]))

    conclusion, problems = verdict_of(run, KEYWORDS)

    assert [problem.code for problem in problems] == ["cache-emptied", "not-diagnosed"]
    assert conclusion.facts == ("cache: 3 hits in 60 requests",)
    assert conclusion.notes == ("the CDN's cache was not tested",)
    assert "1. The update emptied the cache" in run.explain()
