"""The verdicts of fabricated runs."""

from __future__ import annotations

import dataclasses

from pytest_swarm.analysis.audits.collection import Audits
from pytest_swarm.analysis.budget import Budget
from pytest_swarm.measure.result import Result
from pytest_swarm.runtime.messages import KEYWORDS, Dialect
from pytest_swarm.verdict.conclusion import conclude
from pytest_swarm.verdict.model import Conclusion, Problem
from pytest_swarm.verdict.problems import problems_of
from tests.unit.pytest_swarm.rollouts import books, load_run


def audited(audits: Audits, budget: str = "lost=0") -> Result:
    """An update that loses no request, with these audits."""
    ledger, update = books(60)
    verdicts = Budget.parse(budget).judge(ledger, audits.metrics(), audits.covered())
    findings = [each for audit in audits.present().values() for each in audit.findings()]
    run = load_run(ledger, [dataclasses.replace(update, images=())], findings=findings)
    return dataclasses.replace(run, audits=audits, verdicts=tuple(verdicts))


def conclusion_of(run: Result, dialect: Dialect = KEYWORDS) -> Conclusion:
    return conclude(run, problems_of(run, dialect), dialect)


def evidence(problem: Problem, label: str) -> list[str]:
    return [each.text for each in problem.evidence if each.label == label]
