"""The load and the shutdown check give one explanation and one value for a stop."""

from __future__ import annotations

from dataclasses import replace

import pytest
from msgspec import structs

from pytest_swarm.analysis.audits.collection import Audits
from pytest_swarm.analysis.audits.shutdown import ShutdownAudit, ShutdownFault, TaskStop
from pytest_swarm.analysis.causes import fixes
from pytest_swarm.analysis.causes.advice import Cause
from pytest_swarm.verdict.problems import problems_of
from tests.unit.pytest_swarm import proofs
from tests.unit.pytest_swarm.verdict.releases import release

GRACE = fixes.stop_grace_period(30)
SHORT = (fixes.entrypoint(["pause", "5"]),)
LONG = (fixes.entrypoint(["pause", "20"]), GRACE)
STOP = TaskStop(signal="SIGTERM", exit_seconds=10, exit_code=137, was_killed=True, abandoned=2, completed=0, rejected=0)
FAULT = ShutdownFault(
    code="signal-ignored", title="it runs on", seen="", cost="", fix="Wait.", fixes=SHORT, in_code="Drain."
)
AUDIT = ShutdownAudit(service="web", abandoned=2, fault=FAULT, stops=(STOP,))


@pytest.mark.parametrize(
    ("cause", "service", "budget", "problems"),
    [
        (Cause.STOPPED_BUSY, "web", "abandoned=0", [("signal-ignored", 5, (*SHORT, GRACE))]),
        (Cause.STOPPED_BUSY, "web", "lost=0", [("signal-ignored", 5, (*SHORT, GRACE))]),
        (Cause.STOPPED_BUSY, "web", "abandoned=any", [("stopped-in-flight", 5, (*SHORT, GRACE))]),
        (Cause.STOPPED_BUSY, "api", "abandoned=0", [("stopped-in-flight", 5, LONG), ("signal-ignored", 0, SHORT)]),
        (Cause.PROXY, "web", "abandoned=0", [("stale-upstream", 5, LONG), ("signal-ignored", 0, ())]),
    ],
)
def test_a_service_gets_one_setting_for_its_stop(cause: Cause, service: str, budget: str, problems: list) -> None:
    run = release(Audits(shutdown=AUDIT), (cause, range(160, 165)), budget=budget)

    found = problems_of(replace(run, inferred=(proofs.revised(run.inferred[0], full_name=service, settings=LONG),)))

    assert [(problem.code, problem.lost, problem.fixes) for problem in found] == problems


@pytest.mark.parametrize("budget", ["abandoned=any", "abandoned=0"])
@pytest.mark.parametrize("of_check", [(), (fixes.stop_grace_period(36),)])
def test_the_grace_period_of_the_load_stays_unless_the_check_has_one(budget: str, of_check: tuple) -> None:
    audit = structs.replace(AUDIT, fault=structs.replace(FAULT, fixes=of_check))
    run = release(Audits(shutdown=audit), (Cause.STOPPED_BUSY, range(160, 165)), budget=budget)
    cause = proofs.revised(run.inferred[0], full_name="web", settings=[fixes.stop_grace_period(31)])

    (problem,) = problems_of(replace(run, inferred=(cause,)))

    assert problem.config == f"stop_grace_period: {36 if of_check else 31}s"


def test_a_server_that_listened_until_sigkill_is_not_said_to_have_accepted_for_no_time() -> None:
    assert structs.replace(STOP, listening_seconds=9.9).times == "the server listened for 9.90 s after the signal"


@pytest.mark.parametrize(
    ("request_number", "waited", "code", "fix"),
    [
        (14, 1.5, "keep-alive-race", "adapter.max_retries"),
        (1, 1.5, "stopped-in-flight", "If this release fixes the stop"),
        (14, 0.01, "stopped-in-flight", "If this release fixes the stop"),
    ],
    ids=["reused", "new connection", "longer than the server waits"],
)
def test_a_graceful_server_is_not_told_to_become_one(request_number: int, waited: float, code: str, fix: str) -> None:
    stop = structs.replace(STOP, abandoned=0, was_killed=False, waited_seconds=waited)
    audit = ShutdownAudit(service="web", is_own_request=True, stops=(stop,))
    run = release(Audits(shutdown=audit), (Cause.STOPPED_BUSY, range(160, 161)))
    (loss,) = run.causes[0].losses
    loss.record.nth_on_connection = request_number
    loss.record.reused = None

    (problem,) = problems_of(replace(run, inferred=(proofs.revised(run.inferred[0], full_name="web"),)))

    assert problem.code == code
    assert fix in problem.fix + problem.config


def test_a_graceful_server_is_not_blamed_for_connections_that_swarmd_left_open() -> None:
    stop = structs.replace(STOP, abandoned=0, was_killed=False, waited_seconds=1.5)
    audit = ShutdownAudit(service="web", is_own_request=True, stops=(stop,))
    run = release(Audits(shutdown=audit), (Cause.DRAIN_INCOMPLETE, range(160, 161)))
    label = fixes.labels("swarm.drain-idle", "60s")

    (problem,) = problems_of(
        replace(run, inferred=(proofs.revised(run.inferred[0], full_name="web", settings=[label]),))
    )

    assert (problem.code, problem.fixes) == ("drain-incomplete", (label,))
    assert problem.fix.startswith("Make the clients retry")
