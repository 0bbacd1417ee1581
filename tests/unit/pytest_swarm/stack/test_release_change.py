"""The order of a release's steps under load, its findings, and the scope of its verdict."""

from __future__ import annotations

import dataclasses
from pathlib import Path
from typing import Any
from unittest import mock

import pytest

from pytest_swarm.analysis.audits.collection import Audits
from pytest_swarm.analysis.audits.release.release import KeptService, MigrationRun, ReleaseAudit, ReleasedService
from pytest_swarm.analysis.audits.release.replay import ReplayAudit
from pytest_swarm.analysis.findings import Code
from pytest_swarm.analysis.ledger import Ledger
from pytest_swarm.analysis.load_settings.settings import LoadSettings
from pytest_swarm.cli.main import _parser
from pytest_swarm.stack.release import MigrationFailed, take_steps
from pytest_swarm.stack.release_change import ReleaseChange
from pytest_swarm.verdict.model import Conclusion
from pytest_swarm.verdict.outcome import ChangeOutcome
from tests.unit.pytest_swarm.rollouts import books, load_run
from tests.unit.pytest_swarm.verdicts import conclusion_of

STEPS = ["migrate", "update", "rollback"]


@pytest.mark.parametrize(("error", "steps"), [(None, STEPS), (MigrationFailed("exit 3"), STEPS[:1])])
def test_the_audits_are_collected_also_after_a_failed_step(error, steps: list[str]) -> None:
    both, replay = mock.Mock(), mock.Mock(ReplayAudit)
    both.migrate.side_effect = error
    both.outcome.return_value = ChangeOutcome(audits=Audits(replay=replay))

    outcome = ReleaseChange(lambda: take_steps(both, 0.0, rollback=True), both.outcome)(mock.MagicMock())

    assert [name for name, *_ in both.method_calls] == [*steps, "outcome"]
    assert (outcome.failure, outcome.audits) == (str(error or ""), Audits(replay=replay))


MIGRATE = KeptService("migrate", "shop:1", is_one_shot=True)


@pytest.mark.parametrize(
    ("audit", "severities"),
    [
        (ReleaseAudit(kept=(MIGRATE, KeptService("worker", "shop:1", is_one_shot=False))), ["unproven", "note"]),
        (ReleaseAudit(kept=(MIGRATE,), migrations=(MigrationRun("web", "shop:2", True, 1.0),)), ["note"]),
        (ReleaseAudit(services=(ReleasedService("init", "shop:1", "shop:2", has_exited=True),)), ["unproven"]),
    ],
)
def test_a_migration_that_did_not_run_first_leaves_the_run_unproven(audit: ReleaseAudit, severities) -> None:
    assert [each.severity for each in audit.findings()] == severities


def ledger_of(*requests: str) -> Ledger:
    ledger, _ = books(len(requests), users=1)
    records = [
        dataclasses.replace(entry.record, method=request.split()[0], path=request.split()[1])
        for entry, request in zip(ledger.entries, requests, strict=True)
    ]
    entries = [dataclasses.replace(entry, record=record) for entry, record in zip(ledger.entries, records, strict=True)]
    return dataclasses.replace(ledger, entries=tuple(entries))


def conclusion_of_check(ledger: Ledger, settings: LoadSettings) -> Conclusion:
    run = dataclasses.replace(load_run(ledger, []), settings=settings, audits=Audits(release=ReleaseAudit()))
    return conclusion_of(run, _parser().parse_args(["check", "compose.yml"]).dialect)


@pytest.mark.parametrize(
    ("requests", "settings", "expected"),
    [
        (["GET /", "GET /app.js"], {}, "1 route, no writes, not logged in"),
        (["GET /", "GET /"], {"headers": {"Authorization": "x"}}, "1 route, no writes, logged in"),
        (["POST /a", "POST /a"], {}, "1 route, 2 writes, not logged in"),
        (["GET /a/1", "GET /a/2?b=c", "PUT /a/1"], {"locustfile": Path("a.py")}, "2 routes, 1 write, login unknown"),
    ],
)
def test_the_scope_counts_routes_and_writes(requests: list[str], settings: dict[str, Any], expected: str) -> None:
    conclusion = conclusion_of_check(ledger_of(*requests), LoadSettings(**settings))

    assert conclusion.totals.endswith(f" Tested {expected}.")
    is_minimal = expected == "1 route, no writes, not logged in"
    assert [each in str(conclusion.notes) for each in ("--explore --login", "--run", "--read-back")] == [is_minimal] * 3


def test_no_option_is_suggested_beside_losses_or_other_checks() -> None:
    assert "--" not in str(conclusion_of_check(books(20, {15: "reset"})[0], LoadSettings()).notes)


@pytest.mark.parametrize(("old_image", "severity"), [(None, "caveat"), ("redis:7", "unproven")])
def test_adding_a_service_is_a_change(old_image: str | None, severity: str) -> None:
    audit = ReleaseAudit(services=(ReleasedService("cache", old_image, "redis:7"),))

    assert audit.explaining(Code.NO_TASK_REPLACED()).severity == severity
