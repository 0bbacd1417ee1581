"""The counts of the harms are the metrics that the budget limits, and no failure is left out of them."""

from __future__ import annotations

import pytest
from msgspec import structs

from pytest_swarm.analysis.audits.collection import Audits
from pytest_swarm.analysis.audits.release.jobs import EffectCount, JobsAudit
from pytest_swarm.analysis.audits.release.states import State
from pytest_swarm.analysis.audits.release.sweeps import SweepAudit
from pytest_swarm.verdict.counts import BudgetCount, measured, total
from pytest_swarm.verdict.problems import problems_of
from tests.unit.pytest_swarm.verdict.releases import checked, problem
from tests.unit.pytest_swarm.verdicts import audited, counted, figures


def test_amounts_add_up_and_a_name_counts_once() -> None:
    counts = [BudgetCount("task_errors", 2, {"a"}), BudgetCount("task_errors", 3, {"a", "b"})]

    assert total([*counts, *measured("task_errors", "jobs_lost")]).figures == {"task_errors": 7, "jobs_lost": 0}


def test_one_count_with_a_default_gives_it_to_its_whole_key() -> None:
    uncertain = [BudgetCount(key, 1, has_default=False) for key in ("jobs_failed", "errors_logged")]

    assert total([*uncertain, BudgetCount("jobs_failed")]).without_default == {"errors_logged"}


def test_the_downtime_of_a_service_has_no_total() -> None:
    assert total([BudgetCount("downtime.db", 4)]).figures == {"downtime.db": 4}


@pytest.mark.parametrize(
    ("failures", "key", "count"),
    [
        (checked(problem("migration", "GET /a", "GET /b")), "routes_failed", 2),
        (checked(assets=2), "assets_missing", 2),
        (checked(routes=3, restart_failure="unknown revision"), "routes_failed", 3),
    ],
)
def test_a_failure_of_the_replay_fails_the_run_without_a_diagnosis_too(failures, key, count) -> None:
    run = audited(Audits(replay=failures["replay"], skew=structs.replace(failures["skew"], problems=())))

    assert [(verdict.key, verdict.seen) for verdict in run.broken] == [(key, count)]
    assert not any(each.is_allowed for each in problems_of(run))


def test_jobs_count_although_no_cell_has_them() -> None:
    """A fault excuses the cells of its time, but not the jobs that were lost in it."""
    audits = Audits(sweeps=SweepAudit(jobs=JobsAudit(summary="", failed=1, lost=2)))

    assert (figures(audits)["jobs_failed"], figures(audits)["jobs_lost"]) == (1, 2)
    assert {"jobs_failed", "jobs_lost"} & set(counted(audits).without_default) == {"jobs_failed"}


def test_the_rows_without_their_effect_add_to_the_ledger_once() -> None:
    effect = EffectCount(source="orders", table="mails", rows=9, done=4, lost={State.UPDATE: 3, State.NEW: 2})
    jobs = JobsAudit(summary="", lost=1).with_effects([effect])

    assert figures(Audits(sweeps=SweepAudit(jobs=jobs)))["jobs_lost"] == 6
