"""Applies a test's budget to the harm that the plugin has seen outside its loads."""

from __future__ import annotations

from collections.abc import Callable
from typing import TYPE_CHECKING

import pytest

from pytest_swarm.analysis.budget import ANY, Budget, breach_report
from pytest_swarm.analysis.metrics import REFUSED_KEY
from pytest_swarm.cluster.orchestration_log import audit_of

if TYPE_CHECKING:
    from pytest_swarm.cluster.local import Cluster


class HarmWithoutLoad:
    """Create it before the test begins."""

    def __init__(self, cluster: Cluster, budget: Callable[[], Budget]) -> None:
        self._cluster = cluster
        self._budget = budget
        self._earlier_records = len(cluster.orchestration.records)
        self._earlier_refusals = len(cluster.refusals)
        self.applied_keys: set[str] = set()

    def after_pass(self) -> None:
        __tracebackhide__ = True
        budget = self._budget()
        self._cluster._wait_for_election(budget)
        audit = audit_of(self._cluster.orchestration.not_taken(self._earlier_records))
        refusals = list(dict.fromkeys(self._cluster.refusals[self._earlier_refusals :]))
        metrics = {**audit.metrics(), REFUSED_KEY: len(refusals)}
        self.applied_keys = set(metrics)
        if broken := budget.broken_by(metrics, audit.covered()):
            accepting = Budget({verdict.key: ANY for verdict in broken})
            lines = [*audit.facts(), *refusals, f"To accept it: @pytest.mark.loss_budget({accepting.as_keywords()})"]
            pytest.fail(breach_report(broken, "\n".join(lines)), pytrace=False)
