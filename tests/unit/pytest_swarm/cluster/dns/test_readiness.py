"""A service's name may resolve to a task that is not ready only while no task serves."""

import pytest

from pytest_swarm.analysis.phases import Operation
from pytest_swarm.analysis.task_lifetimes import Transition
from pytest_swarm.cluster.dns.ledger import DnsLedger, Life, Sample, check_responses
from pytest_swarm.cluster.dns.readiness import unready_periods

NEW = "10.0.1.6"
LIVES = (Life("10.0.1.5", "db.1.old", 0.0), Life(NEW, "db.2.new", 20.0))


def seen(time: float, task: str, state: str, desired: str = "running", unseen: float = 0.2) -> Transition:
    return Transition(time, task, 1, "n1", state, desired, unseen)


SERVES = seen(5.0, "old", "running")
STARTS = seen(19.0, "new", "starting")


def ledger_of(at: float, *transitions: Transition, operations: tuple[Operation, ...] = ()) -> DnsLedger:
    """The results for one response with the address of the task that started at 20 s."""
    periods = unready_periods(LIVES, transitions, operations, polled=60.0)
    return check_responses([Sample("n1", at, at + 0.01, 0, 1, (NEW,))], LIVES, unready=periods)


def test_an_unready_task_is_wrong_while_another_serves() -> None:
    ledger = ledger_of(25.0, SERVES, STARTS, seen(40.0, "new", "running"))
    assert ledger.wrong_answers == 1
    assert "belongs to db.2.new, not ready while db.1.old served" in ledger.explain()


def test_a_task_that_never_gets_ready_is_wrong_until_the_last_poll() -> None:
    assert [ledger_of(at, SERVES, STARTS).wrong_answers for at in (50.0, 61.0)] == [1, 0]


@pytest.mark.parametrize(
    "transitions",
    [
        (seen(5.0, "old", "starting"), STARTS),
        (SERVES, seen(18.0, "old", "running", "shutdown"), STARTS),
        (SERVES, STARTS, seen(25.5, "old", "running", "shutdown")),
        (STARTS, seen(24.5, "old", "running")),
        (SERVES, STARTS, seen(25.5, "new", "running")),
        (SERVES, STARTS, seen(40.0, "new", "running", unseen=18.0)),
        (SERVES, seen(30.0, "new", "running", unseen=0.0)),
    ],
    ids=["none ready", "withdrawn", "just withdrawn", "other just ready", "just ready", "no polls", "first poll"],
)
def test_a_started_task_is_right_unless_another_certainly_served_first(transitions: tuple[Transition, ...]) -> None:
    assert ledger_of(25.0, *transitions).faults == ()


def test_readiness_is_not_judged_during_a_fault() -> None:
    isolation = Operation("n2 isolated", 22.0, 30.0, is_fault=True)
    assert ledger_of(25.0, SERVES, STARTS, operations=(isolation,)).faults == ()


def test_an_unstarted_task_is_wrong_even_if_none_serves() -> None:
    assert ledger_of(19.5, STARTS).wrong_answers == 1
