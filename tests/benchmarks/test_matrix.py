"""The correctness matrix: what each orchestrator loses in each scenario, with its own default ports.

BENCH=planned omits the faults, and BENCH=full covers all pairs of settings.
"""

from __future__ import annotations

import os
from collections import Counter
from typing import Any

import pytest

from pytest_swarm import InvalidRun, Load, LoadRun
from pytest_swarm.bench.scenarios import MATRIX, Scenario, obstacle
from pytest_swarm.bench.stage import prepare_stage
from pytest_swarm.cluster.local import Cluster
from swarm_loadgen.record import LOST_CLASSES
from tests.benchmarks.pairs import all_pairs
from tests.benchmarks.result_log import ResultLog

pytestmark = [
    pytest.mark.benchmark,
    pytest.mark.timeout(420),
    pytest.mark.loss_budget(lost="any", duplicates="any", dns_wrong="any", unrecovered="any"),
]

FORM = os.environ.get("BENCH")
SELECTED = [each for each in MATRIX.values() if "killed" not in each.event or FORM != "planned"]
RUNS = int(os.environ.get("BENCH_RUNS", "3" if FORM == "full" else "1"))


@pytest.mark.parametrize("number", range(1, RUNS + 1))
@pytest.mark.parametrize(
    "scenario", all_pairs() if FORM == "full" else SELECTED, ids=lambda each: each.description.replace(", ", "+")
)
def test_what_is_lost(swarm: Cluster, load: Load, result_log: ResultLog, scenario: Scenario, number: int) -> None:
    row: dict[str, Any] = {
        "engine": swarm.engine.name,
        "scenario": scenario.description,
        "issue": scenario.issue,
        "run": number,
        "mesh": True,
    }
    if reason := obstacle(scenario, len(swarm.nodes), swarm.managers, has_mesh=True):
        result_log.add("matrix", {**row, "unable": reason})
        pytest.skip(reason)
    stage = prepare_stage(swarm, scenario)
    run = load(stage.service, **stage.load_options)
    try:
        with run:
            stage.apply()
    except InvalidRun:
        if not run.has_ended:  # otherwise the table marks it
            raise
    row["causes"] = causes_of(run)
    if stand_in := run.result.audits.stand_in:
        row["lag"] = {"median": stand_in.median_lag_seconds, "max": stand_in.max_lag_seconds}
    result_log.add(
        "matrix", {**row, **figures(run), "note": run.verdict if run.violations or run.unproven_reasons else ""}
    )


def causes_of(run: LoadRun) -> dict[str, int]:
    """Return the number of lost requests by the code of their cause."""
    counts: Counter[str] = Counter()
    for found in run.result.causes:
        counts[found.cause.code] += found.count
    return dict(counts)


def figures(run: LoadRun) -> dict[str, Any]:
    """A load's fields in a result row; times are seconds."""
    ledger = run.ledger
    return {
        "sent": ledger.sent,
        "answered": ledger.counts["answered"],
        "lost": ledger.lost,
        "classes": {name: ledger.counts[name] for name in (*LOST_CLASSES, "duplicate")},
        "gap": ledger.longest_gap,
        "p50": ledger.percentile(50),
        "p99": ledger.percentile(99),
        "change": run.update_seconds,
        "valid": not run.violations,
    }
