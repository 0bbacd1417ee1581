"""A loss is expected only with evidence that a fault, a crash or the policy explains it."""

import dataclasses
import math

import pytest

from pytest_swarm.analysis.causes.advice import Cause
from pytest_swarm.analysis.causes.causes import LossCause
from pytest_swarm.analysis.connection_tracking import TaskPlace
from pytest_swarm.analysis.entry import Entry
from pytest_swarm.analysis.operation_kinds import OperationKind
from pytest_swarm.analysis.phases import Operation, Phase
from pytest_swarm.analysis.task_lifetimes import TaskLifetime
from pytest_swarm.checks.faults.expected_losses import LossEvidence, PlacedTask, expected_losses, own_faults
from pytest_swarm.cluster.faults.network_rules import partition_cuts, smaller_sides
from tests.unit.pytest_swarm.books import record

PHASE = Phase("update", 0, 1000)


def request(at, fate="refused", *, node="n1", task=None, seconds=0.1, scheme=""):
    sent = record(int(at * 10), fate, at=at, seconds=seconds)
    sent = dataclasses.replace(sent, target=f"{scheme}{node}.address:8080")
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


def responses(*times, node="n1", task=None):
    return [request(time, "answered", node=node, task=task, seconds=0) for time in times]


FAR = task("far", "n4")
CRASHED = task("crashed", "n3", finished=30, has_failed=True)
LOCAL = responses(21, 22, 23, 24, 25, node="n4", task="far")
"""The node n4 routes again from second 21 on, and reaches its own task."""
UNSTEADY = [request(at, "refused" if at in (24, 29) else "answered", node="n4") for at in range(20, 35)]
NOT_FROM_FAR = [*responses(25, task="steady"), request(26, task="far")]


@pytest.mark.parametrize(
    ("operations", "harmed", "others", "period"),
    [
        pytest.param([fault("n4")], FAR, [], (10, 23), id="no request to the node"),
        pytest.param([fault("n4")], FAR, responses(20, 21, 22, 23, 24, node="n4"), (10, 20), id="routes at once"),
        pytest.param([fault("n4")], FAR, UNSTEADY, (10, 30), id="four successes are too few"),
        pytest.param([fault("n4")], FAR, LOCAL, (10, 81), id="never reached again"),
        pytest.param([fault("n4")], task("far", "n4", stop_requested=40), LOCAL, (10, 43), id="withdrawn"),
        pytest.param([fault("n4")], FAR, LOCAL + responses(11, 30, 35, task="far"), (10, 30), id="reached again"),
        pytest.param([fault("n4")], FAR, LOCAL + NOT_FROM_FAR + responses(30, task="far"), (10, 30), id="only by it"),
        pytest.param([fault("n4")], task("new", "n4", 23), [], (10, 23), id="started at the end"),
        pytest.param([fault("n4")], task("old", "n4", 0, 10), [], (10, 23), id="stopped at the start"),
        pytest.param([fault("n4", kills=True)], task("dead", "n4", 10, 30), [], (10, 33), id="killed as it started"),
        pytest.param(
            [fault("n4", kills=True)], FAR, responses(12, node="n2", task="far"), (10, 83), id="never dropped"
        ),
        pytest.param([], CRASHED, responses(20, task="crashed"), (27, 33), id="crashed after a silence"),
        pytest.param([], CRASHED, responses(29.5, task="crashed"), (29, 33), id="crashed after a response"),
        pytest.param([], dataclasses.replace(CRASHED, exited=25), responses(24.5, task="crashed"), (24, 33), id="exit"),
    ],
)
def test_the_period_of_expected_losses(operations, harmed, others, period):
    since, until = period
    losses = [request(at, seconds=0) for at in (since - 0.3, since, until, until + 0.3)]

    reasons = [reason(lost, *operations, tasks=[harmed, STEADY], others=others) for lost in losses]

    assert list(map(bool, reasons)) == [False, True, True, False]


def test_an_allowed_outage_has_a_margin_of_one_second():
    assert [bool(reason(request(at), outages=[(5, 9)])) for at in (3.9, 4, 10, 10.1)] == [False, True, True, False]


@pytest.mark.parametrize("harmed", [task("old", "n4", 0, 9), task("new", "n4", 24)])
def test_a_fault_does_not_harm_a_task_of_another_time(harmed):
    assert reason(request(15), fault("n4"), tasks=[harmed, STEADY]) is None


def test_the_target_of_a_locust_file_is_a_url():
    assert reason(request(15, node="n4", scheme="http://"), fault("n4")) == "entry-node"


@pytest.mark.parametrize(("at", "responded", "expected"), [(27.5, [], "crash"), (28, [], None), (27.5, [27.5], None)])
def test_a_hidden_crash_needs_a_loss_after_the_last_response_and_before_the_stop(at, responded, expected):
    ended = dataclasses.replace(task("ended", "n3", finished=30, stop_requested=29), exit_code=1)
    lost = request(at, task="ended", seconds=0)

    assert reason(lost, tasks=[ended, STEADY], others=responses(*responded, task="ended")) == expected


def test_an_empty_slot_explains_losses_only_while_no_other_task_serves():
    tasks = [task("old", "n4", 10, 23), task("next", "n1", 42), task("brief", "n2", 27, 35, slot=2)]

    reasons = [reason(request(at), fault("n4"), tasks=tasks) for at in (29.9, 30, 33.9, 34, 44.9, 45)]

    assert list(map(bool, reasons)) == [True, False, False, True, True, False]


@pytest.mark.parametrize(
    ("cause", "traced", "expected"),
    [(Cause.HEALTHY_TOO_EARLY, "new", True), (Cause.HEALTHY_TOO_EARLY, None, False), (Cause.STOPPED_BUSY, None, True)],
)
def test_a_start_is_blamed_only_for_a_request_that_reached_the_task(cause, traced, expected):
    found = LossCause(cause, 1, (), losses=[request(8, task=traced)])

    assert bool(own_faults([found], {})) is expected


def test_no_fault_excuses_what_a_broken_update_policy_has_lost():
    loss = request(8)
    found = LossCause(Cause.NODE_DIED, 1, (), losses=[loss])

    assert own_faults([found], {}) == set()
    assert own_faults([found], {"web": [loss.record.request_id]}) == {loss.record.request_id}


def test_a_partition_disrupts_its_smaller_side():
    assert smaller_sides(partition_cuts(["n1", "n2", "n3"], ["n4"], one_way=False)) == ("n4",)
    assert smaller_sides(partition_cuts(["n1"], ["n2"], one_way=True)) == ("n1", "n2")
