"""From polls of the leader and DNS queries to the lanes of a chart."""

import math

from pytest_swarm.analysis.audits.orchestration import OrchestrationAudit
from pytest_swarm.cluster.dns.lanes import dns_lanes
from pytest_swarm.cluster.dns.ledger import Life, Sample, Span, check_responses
from pytest_swarm.cluster.orchestration_log import OrchestrationLog, OrchestrationRecord, audit_of


def leaders(polls, faults):
    log = OrchestrationLog()
    for poll in polls:
        log.add_poll(*poll)
    return [(span.node, span.started, span.finished) for span in log.lanes([], faults).leaders]


def test_a_load_takes_the_records_since_it_began_and_the_test_gets_the_rest():
    log = OrchestrationLog()
    log.records += [OrchestrationRecord(0.0, 9.0), OrchestrationRecord(10.0, 10.5)]

    assert audit_of(log.take(1)) == OrchestrationAudit(failover_seconds=(0.5,))
    assert audit_of(log.not_taken(0)) == OrchestrationAudit(failover_seconds=(9.0,))


def test_the_swarm_has_no_leader_from_the_fault_until_the_next_one_is_reported():
    polls = [("n1", 0.0, 0.1), ("n1", 5.1, 5.2), ("", 5.4, 5.5), ("n2", 5.9, 6.0), ("n2", 7.0, 7.1)]

    assert leaders(polls, [5.0]) == [("n1", 0.1, 5.0), ("", 5.0, 6.0), ("n2", 6.0, math.inf)]


def test_the_fault_of_a_worker_leaves_the_leader():
    assert leaders([("n1", 0.0, 0.1), ("n1", 9.0, 9.1)], [5.0]) == [("n1", 0.1, math.inf)]


def test_a_poll_that_waits_for_an_election_ends_the_term_even_of_the_same_node():
    assert leaders([("n1", 0.0, 0.1), ("n1", 5.2, 20.0)], [5.0])[1] == ("", 5.0, 20.0)


def test_without_a_quorum_the_swarm_stays_without_a_leader():
    assert leaders([("n1", 0.0, 0.1), ("", 5.2, 5.3)], [5.0])[-1] == ("", 5.0, math.inf)


def test_a_poll_that_another_has_overtaken_is_ignored():
    assert leaders([("n2", 5.9, 6.0), ("", 5.4, 25.0)], [5.0]) == [("", 5.0, 6.0), ("n2", 6.0, math.inf)]


def test_without_a_fault_there_is_no_lane():
    assert leaders([("n1", 0.0, 0.1)], []) == []


def test_each_node_has_its_runs_of_equal_responses():
    responses = [("10.0.0.2",)] * 3 + [("10.0.0.9",), (), ("10.0.0.3",), ("10.0.0.3",)]
    samples = [Sample("n1", at, at + 0.5, 0 if found else 3, 1, found) for at, found in enumerate(responses)]
    lives = [Life("10.0.0.2", "web.1", 0.0, 3.0), Life("10.0.0.3", "web.2", 0.0)]
    watch = Span(("n1", "n2"), 0.0, 10.0)
    ledger = check_responses(samples, lives, span=watch)

    first, second = dns_lanes("web", samples, ledger.faults, watch)

    assert [(span.started, span.finished, span.queries, span.faults) for span in first.spans] == [
        (0.0, 1.5, 2, ()),
        (1.5, 2.5, 1, ("stale",)),
        (2.5, 3.5, 1, ("wrong",)),
        (3.5, 4.5, 1, ("missing",)),
        (4.5, 6.5, 2, ()),
        (6.5, 10.0, 0, ("missing",)),
    ]
    assert (ledger.stale_answers, ledger.wrong_answers) == (1, 1)
    assert [(span.started, span.finished, span.faults) for span in second.spans] == [(0.0, 10.0, ("missing",))]
