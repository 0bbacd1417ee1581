"""Which stale responses a fault explains, and when a name does not exist."""

from __future__ import annotations

import math
from types import SimpleNamespace

import pytest

from pytest_swarm.analysis.audits.orchestration import DnsCounts, OrchestrationAudit
from pytest_swarm.analysis.phases import Operation
from pytest_swarm.cluster.dns.ledger import Life, Sample, check_responses
from pytest_swarm.cluster.dns.obstacles import is_unknown_name
from pytest_swarm.cluster.dns.watcher import DnsWatch


def stale_on_n1(engine: str, *faults: Operation) -> DnsCounts:
    watch = DnsWatch.__new__(DnsWatch)
    watch.name = "tasks.web"
    watch._began = 80
    watch.cluster = SimpleNamespace(engine=SimpleNamespace(name=engine), operations=faults)
    watch.samples = (Sample("n1", 100, 100, 0, 1, ("10.0.0.2",)),)
    watch._ledger = check_responses(watch.samples, [Life("10.0.0.2", "old", 0, 100.5, node="n2")])
    return watch._counts()


@pytest.mark.parametrize(
    ("fault", "unexpected"),
    [
        (Operation("n2 killed", 100.5, math.inf, disrupted=("n2",)), 0),
        (Operation("n1 isolated", 90, 110, disrupted=("n1",)), 0),
        (Operation("task killed", 100.5, 105, killed_task="old"), 0),
        (Operation("n3 killed", 90, 110, disrupted=("n3",)), 1),
        (Operation("n2 killed", 102, 110, disrupted=("n2",)), 1),
        (Operation("n2 killed", 60, 70, disrupted=("n2",)), 1),
        (Operation("update", 90, 110), 1),
    ],
)
def test_a_fault_explains_only_what_it_has_touched(fault: Operation, unexpected: int) -> None:
    assert stale_on_n1("orchestrator", fault).unexpected_stale == unexpected


def test_dockers_stale_responses_are_expected() -> None:
    assert stale_on_n1("docker").unexpected_stale == 0


def test_a_bad_response_is_shown_with_its_node_ttl_and_address() -> None:
    facts = OrchestrationAudit(dns=(stale_on_n1("orchestrator"),)).facts()

    assert facts[1].startswith("stale response on n1 at 100.000, TTL 1 s: 10.0.0.2 ")


def test_a_name_is_unknown_if_no_node_resolves_it_in_time() -> None:
    denied = [Sample("n1", time, time, 3, 0, ()) for time in (0, 1, 3)]

    assert is_unknown_name(denied)
    assert not is_unknown_name(denied[:2])
    assert not is_unknown_name([*denied, Sample("n2", 3, 3, 0, 1, ("10.0.0.2",))])
