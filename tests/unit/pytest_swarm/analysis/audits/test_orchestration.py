"""DNS responses and leader failovers count for the load during which they were observed."""

from __future__ import annotations

from pytest_swarm.analysis.audits.collection import Audits
from pytest_swarm.analysis.audits.orchestration import DnsCounts, OrchestrationAudit
from tests.unit.pytest_swarm.verdicts import audited, conclusion_of

DNS = DnsCounts(name="tasks.web", queries=800, changes=8, ttl_seconds=1, wrong=1, stale=2, incomplete=3, gaps=4)


def test_watches_add_up_and_the_slowest_failover_counts() -> None:
    metrics = OrchestrationAudit(dns=(DNS, DNS), failover_seconds=(0.7, 0.5)).metrics()

    assert metrics == {"dns_wrong": 2, "dns_stale": 4, "dns_incomplete": 6, "dns_gaps": 8, "failover": 0.7}


def test_a_limit_without_its_evidence_is_broken() -> None:
    run = audited(Audits(orchestration=OrchestrationAudit(failover_seconds=(0.5,))), "failover=1s,dns_wrong=0")

    assert list(map(str, run.broken)) == ["dns_wrong: allowed 0, not measured: no DNS watch ended during the load"]
    assert conclusion_of(run).facts == ("leader failover: 0.50 s",)
