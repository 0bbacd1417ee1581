"""DNS responses and leader failovers count for the load during which they were observed."""

from __future__ import annotations

import pytest
from msgspec import structs

from pytest_swarm.analysis.audits.collection import Audits
from pytest_swarm.analysis.audits.orchestration import DnsCounts, OrchestrationAudit
from pytest_swarm.report.results_table import _of_orchestration
from tests.unit.pytest_swarm.verdicts import audited, conclusion_of

DNS = DnsCounts(name="tasks.web", queries=800, changes=8, ttl_seconds=1, wrong=1, stale=2, incomplete=3, gaps=4)


def test_watches_add_up_and_the_slowest_failover_counts() -> None:
    metrics = OrchestrationAudit(dns=(DNS, DNS), failover_seconds=(0.7, 0.5)).metrics()

    assert metrics == {"dns_wrong": 2, "dns_stale": 4, "dns_incomplete": 6, "dns_gaps": 8, "failover": 0.7}


def test_a_limit_without_its_evidence_is_broken() -> None:
    run = audited(Audits(orchestration=OrchestrationAudit(failover_seconds=(0.5,))), "failover=1s,dns_wrong=0")

    assert [(limit.key, limit.seen) for limit in run.broken] == [("dns_wrong", None)]
    assert conclusion_of(run).facts == ("leader failover: 0.50 s",)


CORRECT = structs.replace(DNS, wrong=0, stale=0, incomplete=0, gaps=0)
UNCHANGED = structs.replace(CORRECT, name="web", changes=0)


def broken_by(watch: DnsCounts, budget: str = "lost=0") -> list[tuple[str, float | None]]:
    run = audited(Audits(orchestration=OrchestrationAudit(dns=(watch,))), budget)
    return [(limit.key, limit.seen) for limit in run.broken]


@pytest.mark.parametrize("key", ["dns_wrong", "dns_stale", "dns_incomplete", "dns_gaps"])
def test_a_watch_without_a_change_satisfies_no_key(key: str) -> None:
    assert broken_by(CORRECT, f"{key}=0") == []
    assert broken_by(UNCHANGED, f"{key}=0") == [(key, None)]


def test_a_watch_without_a_change_can_still_show_a_fault() -> None:
    assert broken_by(UNCHANGED) == []
    assert broken_by(structs.replace(UNCHANGED, wrong=3)) == [("dns_wrong", 3)]


def test_dns_is_correct_only_if_every_watch_saw_a_change() -> None:
    assert _of_orchestration(OrchestrationAudit(dns=(CORRECT,))) == {"DNS": "correct"}
    assert _of_orchestration(OrchestrationAudit(dns=(CORRECT, UNCHANGED))) == {"DNS": "no change"}


def test_a_failure_shows_a_bad_response() -> None:
    watch = structs.replace(DNS, examples=("wrong response on n3",))

    run = audited(Audits(orchestration=OrchestrationAudit(dns=(watch,))), "lost=0")

    assert "wrong response on n3" in run.explain_problems(has_requests=False)


def test_only_an_unexpected_stale_response_fails_by_default() -> None:
    expected = structs.replace(CORRECT, stale=2)
    unexpected = structs.replace(expected, unexpected_stale=1)

    assert broken_by(expected) == broken_by(unexpected, "dns_stale=any") == []
    assert broken_by(unexpected) == broken_by(expected, "dns_stale=0") == [("dns_stale", 2)]
