"""From polls of the leader and DNS queries to the lanes of a chart."""

import math
import threading
from types import SimpleNamespace

import pytest

from pytest_swarm.analysis.audits.orchestration import OrchestrationAudit
from pytest_swarm.analysis.phases import Operation
from pytest_swarm.cluster import leader as leader_module
from pytest_swarm.cluster.dns.lanes import dns_lanes
from pytest_swarm.cluster.dns.ledger import Life, Sample, Span, check_responses
from pytest_swarm.cluster.faults.fault import Fault, Kind
from pytest_swarm.cluster.manager_methods import ManagerMethods
from pytest_swarm.cluster.orchestration_log import OrchestrationLog, OrchestrationRecord, audit_of
from pytest_swarm.runtime import clock
from pytest_swarm.runtime.waiting import CannotSucceed, Done, NotYet, wait_until


def kill(node, started, finished=math.inf):
    fault = Fault(None, Kind.KILLED, f"{node} killed", [SimpleNamespace(name=node)], list)
    fault.started, fault.finished = started, finished
    return fault


def log_of(polls, faults):
    """`polls` has the leader by the time of each poll."""
    log = OrchestrationLog()
    for time, leader in polls.items():
        log.add_poll(leader, time, time, [fault for fault in faults if fault.started <= time])
    return log


@pytest.mark.parametrize(
    ("polls", "faults", "seconds"),
    [
        pytest.param({4: "n1", 6: "", 7: "n2", 8: "n2"}, [kill("n1", 5)], (2,), id="leader"),
        pytest.param({4: "n1", 6: "n1"}, [kill("n4", 5)], (), id="worker"),
        pytest.param({4: "n1", 7: "n2"}, [kill("n4", 4.5), kill("n1", 5)], (2,), id="worker, then leader"),
        pytest.param({4: "n1", 6: "", 7: "n1"}, [kill("n1", 5, 6)], (), id="re-elected"),
        pytest.param({4: "n1", 7: "n1", 9: "n2"}, [kill("n1", 5, 6)], (), id="healed before"),
        pytest.param({4: "n1", 7: "n2", 9: "n2", 13: "n1"}, [kill("n1", 5, 8), kill("n2", 10)], (2, 3), id="twice"),
    ],
)
def test_a_failover_is_a_new_leader_after_a_fault_of_the_old_one(polls, faults, seconds):
    assert audit_of(log_of(polls, faults).records).failover_seconds == seconds


def test_the_observer_sees_the_next_leader_while_a_poll_still_waits_for_the_dead_one(monkeypatch):
    has_ended = threading.Event()
    responses = iter([lambda: "n1", lambda: has_ended.wait(20) and ""])
    monkeypatch.setattr(leader_module, "_reported_leader", lambda _: next(responses, lambda: "n2")())
    monkeypatch.setattr(leader_module, "_RESPONSE_SECONDS", 0.01)
    monkeypatch.setattr(leader_module, "_POLL_SECONDS", 0.01)
    faults, log = SimpleNamespace(is_settled=True, injected=[]), OrchestrationLog()

    with leader_module.watching_leader(faults, log):
        faults.before_fault()
        faults.injected.append(kill("n1", clock.now()))
        faults.is_settled = False
        wait_until(lambda: Done(None) if log.records else NotYet("none"), what="a failover", timeout=10, interval=0.01)
    has_ended.set()

    assert log.failover_after(faults.injected[0])


def test_a_load_takes_the_failover_of_a_fault_that_began_before_it():
    log = log_of({4: "n1", 7: "n2"}, [kill("n1", 5)])

    assert (log.take(1, [9]), log.take(1, [5])) == ([], log.records)


def test_a_test_gets_the_time_of_a_failover_only_for_the_fault_of_the_leader():
    worker, leader = kill("n4", 3), kill("n1", 5)
    log = log_of({4: "n1", 7: "n2", 60: "n2"}, [worker, leader])
    swarm = SimpleNamespace(orchestration=log, faults=SimpleNamespace(is_settled=False), _no_quorum=lambda _: "")

    assert ManagerMethods.failover_seconds(swarm, leader) == 2
    with pytest.raises(CannotSucceed, match="n4 killed has not replaced the leader"):
        ManagerMethods.failover_seconds(swarm, worker)


@pytest.mark.parametrize(("name", "began", "stalls"), [("update", 1, (2,)), ("update", 8, ()), ("drain n2", 1, ())])
def test_only_an_update_that_was_running_has_a_stall(name, began, stalls):
    operations = [Operation(name, began, 20)]

    assert audit_of(log_of({4: "n1", 7: "n2"}, [kill("n1", 5)]).records, operations).stall_seconds == stalls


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
