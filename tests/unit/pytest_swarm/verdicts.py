"""The verdicts of fabricated runs."""

from __future__ import annotations

import dataclasses
from collections.abc import Mapping

from pytest_swarm.analysis.audits.collection import Audits
from pytest_swarm.analysis.budget import Budget
from pytest_swarm.measure.result import Result
from pytest_swarm.runtime.messages import KEYWORDS, Dialect
from pytest_swarm.verdict.conclusion import conclude
from pytest_swarm.verdict.counts import RunMetrics
from pytest_swarm.verdict.model import Conclusion, Problem
from pytest_swarm.verdict.problems import metrics_of, problems_of
from tests.unit.pytest_swarm.rollouts import books, load_run


def counted(audits: Audits, budget: str = "lost=0") -> RunMetrics:
    """What the budget of a run with these audits is applied to."""
    return metrics_of(dataclasses.replace(load_run(books(10)[0], [], budget=budget), audits=audits))


def figures(audits: Audits) -> Mapping[str, float]:
    return counted(audits).figures


def audited(audits: Audits, budget: str = "lost=0") -> Result:
    """An update that loses no request, with these audits."""
    ledger, update = books(60)
    verdicts = Budget.parse(budget).judge(ledger, *counted(audits))
    findings = [each for audit in audits.present().values() for each in audit.findings()]
    run = load_run(ledger, [dataclasses.replace(update, images=())], findings=findings)
    return dataclasses.replace(run, audits=audits, verdicts=tuple(verdicts))


def conclusion_of(run: Result, dialect: Dialect = KEYWORDS) -> Conclusion:
    return conclude(run, problems_of(run, dialect), dialect)


def evidence(problem: Problem, label: str) -> list[str]:
    return [each.text for each in problem.evidence if each.label == label]
