"""A loss is expected only with evidence that a fault, a crash or the policy explains it."""

import dataclasses
import math

import pytest

from pytest_swarm.analysis.causes.advice import Cause
from pytest_swarm.analysis.connection_tracking import TaskPlace
from pytest_swarm.analysis.entry import Entry
from pytest_swarm.analysis.operation_kinds import OperationKind
from pytest_swarm.analysis.phases import Operation, Phase
from pytest_swarm.analysis.task_lifetimes import TaskLifetime
from pytest_swarm.checks.faults.expected_losses import LossEvidence, PlacedTask, expected_losses, is_own_fault
from pytest_swarm.cluster.faults.network_rules import partition_cuts, smaller_sides
from tests.unit.pytest_swarm.books import record

PHASE = Phase("update", 0, 1000)


def request(at, fate="refused", *, node="n1", task=None):
    sent = dataclasses.replace(record(int(at * 10), fate, at=at, seconds=0.1), target=f"{node}.address:8080")
    place = task and TaskPlace(f"web.1.{task}", "", "", frozenset(), 0)
    return Entry(sent, fate, PHASE, PHASE, (), (), led_to=place)


def task(name, node, started=0.0, finished=math.inf, *, slot=1, service="web", **more):
    return PlacedTask(service, node, TaskLifetime(slot, started, finished, task=name, **more))


def fault(node, started=10, finished=20, *, kills=False):
    killed = (node,) if kills else ()
    return Operation.of(OperationKind.FAULT, started, finished, subject="fault", disrupted=(node,), killed=killed)


def reason(lost, *operations, tasks=(), others=(), outages=(), is_own=False):
    evidence = LossEvidence(
        entries=[lost, *others],
        operations=operations,
        node_names={f"n{number}.address": f"n{number}" for number in range(1, 5)},
        tasks=tasks,
        allowed_outages=outages,
        own_faults=[lost.record.request_id] if is_own else [],
    )
    return expected_losses(evidence).get(lost.record.request_id)


STEADY = task("steady", "n2", slot=2)


@pytest.mark.parametrize(("at", "node", "expected"), [(9, "n4", None), (15, "n4", "entry-node"), (15, "n1", None)])
def test_a_fault_explains_only_the_requests_to_its_node_and_not_earlier_ones(at, node, expected):
    assert reason(request(at, node=node), fault("n4"), tasks=[STEADY]) == expected


@pytest.mark.parametrize(("at", "expected"), [(27.5, "entry-node"), (40, None)])
def test_a_fault_lasts_until_its_node_routes_again(at, expected):
    successes = [request(time, "answered", node="n4") for time in (25, 26, 30, 31, 32, 33, 34)]

    assert reason(request(at, node="n4"), fault("n4"), others=[*successes, request(28, node="n4")]) == expected


def test_a_node_that_never_routes_again_is_not_excused_for_ever():
    assert reason(request(90, node="n4"), fault("n4")) is None


@pytest.mark.parametrize(("traced", "expected"), [("dead", "task-node"), (None, "task-node"), ("steady", None)])
def test_a_request_that_a_healthy_task_lost_is_not_excused_by_another_tasks_node(traced, expected):
    tasks = [task("dead", "n4", stop_requested=18), STEADY]

    assert reason(request(15, task=traced), fault("n4", kills=True), tasks=tasks) == expected


@pytest.mark.parametrize(("at", "expected"), [(30, "task-node"), (36, None)])
def test_a_killed_task_explains_losses_until_the_balancers_have_dropped_it(at, expected):
    tasks = [task("dead", "n4", finished=30), STEADY]

    assert reason(request(at), fault("n4", kills=True), tasks=tasks) == expected


@pytest.mark.parametrize(("at", "others", "expected"), [(40, [], "task-node"), (50, [], None), (40, [STEADY], None)])
def test_an_outage_is_expected_until_the_only_task_has_restarted(at, others, expected):
    tasks = [task("dead", "n4", stop_requested=18), task("next", "n1", started=42), *others]

    assert reason(request(at), fault("n4", kills=True), tasks=tasks) == expected


def test_a_task_that_outlived_its_fault_explains_no_later_outage():
    assert reason(request(50), fault("n4"), tasks=[task("old", "n4", finished=49, stop_requested=48)]) is None


def test_the_dead_node_of_a_back_end_explains_the_errors_of_its_caller():
    tasks = [STEADY, task("db", "n4", service="db")]

    assert reason(request(15, "http-error", task="steady"), fault("n4"), tasks=tasks) == "task-node"


@pytest.mark.parametrize(("at", "has_failed", "expected"), [(30, True, "crash"), (25, True, None), (30, False, None)])
def test_a_crash_explains_the_losses_around_it_and_a_stop_does_not(at, has_failed, expected):
    tasks = [task("ended", "n3", finished=30, has_failed=has_failed), STEADY]

    assert reason(request(at, task="ended"), tasks=tasks) == expected


@pytest.mark.parametrize(("at", "is_own", "expected"), [(6, False, "no-replicas"), (6, True, None), (12, False, None)])
def test_a_policy_allows_its_outage_but_no_abandoned_request(at, is_own, expected):
    assert reason(request(at), outages=[(5, 9)], is_own=is_own) == expected


def test_a_crash_that_was_reported_late_explains_the_losses_since_the_exit():
    crashed = dataclasses.replace(task("ended", "n3", finished=60, has_failed=True), exited=43)

    assert [reason(request(at), tasks=[crashed]) for at in (39, 43)] == [None, "crash"]


@pytest.mark.parametrize(("responded", "expected"), [(25.5, "crash"), (26.5, None), (15, None)])
def test_a_crash_may_precede_its_report_but_not_the_tasks_last_response(responded, expected):
    tasks = [task("ended", "n3", finished=30, has_failed=True), STEADY]

    assert reason(request(26), tasks=tasks, others=[request(responded, "answered", task="ended")]) == expected


@pytest.mark.parametrize(
    ("at", "exit_code", "responded", "expected"),
    [(27.5, 1, 27, "crash"), (27.5, 0, 27, None), (27.5, 1, 28, None), (29.5, 143, 27, None)],
)
def test_a_withdrawal_does_not_hide_an_earlier_crash(at, exit_code, responded, expected):
    ended = dataclasses.replace(task("ended", "n3", finished=30, stop_requested=29), exit_code=exit_code)
    response = request(responded, "answered", task="ended")

    assert reason(request(at, task="ended"), tasks=[ended, STEADY], others=[response]) == expected


@pytest.mark.parametrize(("killed", "expected"), [("ended", "crash"), ("another", None)])
def test_a_killed_task_explains_its_losses_although_it_was_withdrawn_at_once(killed, expected):
    kill = Operation.of(OperationKind.FAULT, 29, 29, subject="task of web killed", killed_task=killed)
    tasks = [task("ended", "n3", finished=34, stop_requested=29.2), STEADY]

    assert reason(request(29.5), kill, tasks=tasks) == expected


@pytest.mark.parametrize(("at", "expected"), [(30, "task-node"), (36, None)])
def test_a_returned_node_explains_losses_until_the_entry_node_reaches_its_task(at, expected):
    local = [request(time, "answered", node="n4", task="far") for time in range(21, 26)]
    remote = request(35, "answered", node="n1", task="far")

    assert reason(request(at), fault("n4"), tasks=[task("far", "n4")], others=[*local, remote]) == expected


@pytest.mark.parametrize(
    ("cause", "traced", "expected"),
    [(Cause.HEALTHY_TOO_EARLY, "new", True), (Cause.HEALTHY_TOO_EARLY, None, False), (Cause.POLICY_BROKEN, None, True)],
)
def test_a_start_is_blamed_only_for_a_request_that_reached_the_task(cause, traced, expected):
    assert is_own_fault(cause, request(8, task=traced)) is expected


def test_a_partition_disrupts_its_smaller_side():
    assert smaller_sides(partition_cuts(["n1", "n2", "n3"], ["n4"], one_way=False)) == ("n4",)
    assert smaller_sides(partition_cuts(["n1"], ["n2"], one_way=True)) == ("n1", "n2")
