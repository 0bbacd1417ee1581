"""What a run shows of its result, during its block and after it."""

from __future__ import annotations

from types import SimpleNamespace

from pytest_swarm import Run
from pytest_swarm.analysis.findings import Code
from tests.unit.pytest_swarm.rollouts import books, load_run


def test_the_findings_are_empty_until_the_block_ends() -> None:
    ledger, operation = books(60, None)
    reason = Code.ROUTE_NOT_JUDGED(route="GET /")
    result = load_run(ledger, [operation], findings=[reason, Code.NOT_CHECKED(limit="no log")])
    measurement = SimpleNamespace(
        config=result.config, workload=result.settings, start=lambda: None, finish=lambda _: result, interrupted=None
    )

    with Run(measurement) as run:
        assert run.verdicts == run.violations == run.unproven_reasons == run.not_checked == []
        assert (run.causes, run.doubt, run.control.asked) == ((), "", 0)

    assert run.unproven_reasons == [str(reason)]
    assert run.not_checked == ["no log"]
    assert (run.verdicts, run.control) == (list(result.verdicts), result.control)
    assert run.folder == result.config.results
