"""The load and the shutdown check give one explanation and one value for a stop."""

from __future__ import annotations

from dataclasses import replace

import pytest

from pytest_swarm.analysis.audits.collection import Audits
from pytest_swarm.analysis.audits.shutdown import ShutdownAudit, ShutdownFault, TaskStop
from pytest_swarm.analysis.causes.advice import Cause
from pytest_swarm.verdict.problems import problems_of
from tests.unit.pytest_swarm.verdict.releases import release

SHORT = "trap 'sleep 5"
LONG = "trap 'sleep 20"
STOP = TaskStop(signal="SIGTERM", exit_seconds=10, exit_code=137, was_killed=True, abandoned=2, completed=0, rejected=0)
FAULT = ShutdownFault(code="signal-ignored", title="it runs on", seen="", cost="", fix="Wait.", config=SHORT)
AUDIT = ShutdownAudit(service="web", abandoned=2, fault=FAULT, stops=(STOP,))


@pytest.mark.parametrize(
    ("cause", "service", "budget", "problems"),
    [
        (Cause.STOPPED_BUSY, "web", "abandoned=0", [("signal-ignored", 5, SHORT)]),
        (Cause.STOPPED_BUSY, "web", "lost=0", [("stopped-in-flight", 5, SHORT)]),
        (Cause.STOPPED_BUSY, "api", "abandoned=0", [("stopped-in-flight", 5, LONG), ("signal-ignored", 0, SHORT)]),
        (Cause.PROXY, "web", "abandoned=0", [("stale-upstream", 5, LONG), ("signal-ignored", 0, "")]),
    ],
)
def test_a_service_gets_one_setting_for_its_stop(cause: Cause, service: str, budget: str, problems: list) -> None:
    run = release(Audits(shutdown=AUDIT), (cause, range(160, 165)), budget=budget)

    found = problems_of(replace(run, causes=(replace(run.causes[0], full_name=service, lines=LONG),)))

    assert [(problem.code, problem.lost, problem.config) for problem in found] == problems
