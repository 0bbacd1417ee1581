"""What each further stop is asked to do, and which stops amount to a verdict."""

from __future__ import annotations

from unittest import mock

import pytest

from pytest_swarm.checks.shutdown.confirmation import (
    FIRST_ATTEMPT,
    StopVariation,
    is_confirmed,
    stop_until_confirmed,
    stop_with_signal,
    why_untested,
    will_likely_recur,
)
from pytest_swarm.checks.shutdown.observation import ObservedStop, SuspendedRequest
from tests.unit.pytest_swarm.checks.shutdown.observations import (
    at_dependency,
    clean,
    cut,
    cutting_suspensions,
    serving_until_killed,
)


def attempts_for(*stops: ObservedStop) -> list[StopVariation]:
    stop_task = mock.Mock(side_effect=stops)
    stop_until_confirmed(stop_task)
    return [call.args[0] for call in stop_task.call_args_list]


def test_a_lost_handler_gets_a_control_that_outlasts_it() -> None:
    _, second = attempts_for(at_dependency(0, 1.0), at_dependency(0, 1.0))

    assert second.at_dependency
    assert second.control_seconds > 1.4


def test_a_finished_handler_needs_no_control() -> None:
    stop = serving_until_killed(suspensions=at_dependency(200).suspensions)

    assert attempts_for(stop, stop)[1].control_seconds == 0


def test_after_a_handler_that_responds_without_its_dependency_the_next_route_decides() -> None:
    """A page that needs no database once passed a server that closed its pool too early."""
    failing = at_dependency(500, 0.1, request=2)

    assert [attempt.first_request for attempt in attempts_for(at_dependency(200, 0.5), failing, failing)] == [0, 1, 2]


def test_slow_clients_replace_the_third_such_handler() -> None:
    attempts = attempts_for(*[at_dependency(200, 0.5)] * 3, clean())

    assert [attempt.at_dependency for attempt in attempts] == [True, True, True, False]


def test_a_stop_whose_control_fails_confirms_nothing() -> None:
    attempts = attempts_for(
        at_dependency(500, 0.6), cutting_suspensions(has_failed_control=True), cutting_suspensions()
    )

    assert [attempt.at_dependency for attempt in attempts] == [True, True, False]


@pytest.mark.parametrize(("signal", "abandoned"), [("SIGINT", 1), ("SIGTERM", 0)])
def test_one_lucky_stop_does_not_confirm_another_signal(signal: str, abandoned: int) -> None:
    assert stop_with_signal(mock.Mock(side_effect=[clean(), cut()]), cut(), signal).abandoned == abandoned


@pytest.mark.parametrize(
    ("first", "is_long"), [(serving_until_killed(), True), (serving_until_killed(listens=False), False), (cut(), False)]
)
def test_a_signal_is_tried_on_requests_as_long_as_those_that_survive_today(first: ObservedStop, is_long: bool) -> None:
    stop_task = mock.Mock(return_value=clean())

    stop_with_signal(stop_task, first, "SIGINT")

    assert stop_task.call_args.args[0].suspends_until_grace == is_long
    assert [call.args[0].suspends_only_head for call in stop_task.call_args_list] == [False, is_long]


def test_no_control_can_excuse_a_handler_that_is_cut_at_once() -> None:
    assert attempts_for(at_dependency(0, 0.01), at_dependency(0, 0.01))[1].control_seconds == 0


CUT = cutting_suspensions()
OF_NEW_KIND = clean(suspensions=(SuspendedRequest("body", -0.3, 1.5, True, 200),))
REJECTING = clean(suspensions=(), completed=1, rejected=1)
FAILED = clean(suspensions=(SuspendedRequest("head", -0.3, 3.0, False, 500),))


@pytest.mark.parametrize(
    ("stops", "first_that_counts", "is_fault"),
    [
        ([clean()], 0, False),
        ([clean(suspensions=())], 0, False),
        ([at_dependency(200)], 0, False),
        ([cut(), cut()], 0, True),
        ([cut(), clean(), cut()], 0, True),
        ([cut(), clean(), clean()], 0, False),
        ([cut(), cut(has_failed_control=True)], 0, True),
        ([cut(), OF_NEW_KIND, cut()], 0, True),
        ([at_dependency(0), OF_NEW_KIND, cut()], 0, True),
        ([FAILED, OF_NEW_KIND, cut()], 0, True),
        ([CUT, clean(), CUT], 0, True),
        ([CUT, clean(suspensions=(), latency=0.1, completed=1), CUT], 0, True),
        ([CUT, clean(suspensions=(), rejected=1), CUT], 0, True),
        ([CUT, OF_NEW_KIND], 1, False),
        ([CUT, REJECTING], 1, False),
    ],
)
def test_a_fault_needs_two_stops_and_only_cut_slow_clients_can_be_overruled(stops, first_that_counts, is_fault) -> None:
    counted = stop_until_confirmed(mock.Mock(side_effect=stops))

    assert (counted, is_confirmed(counted)) == (stops[first_that_counts:], is_fault)


@pytest.mark.parametrize(
    ("first", "changes"),
    [
        (cut(), {}),
        (cutting_suspensions(after=2.0), {}),
        (cutting_suspensions(after=2.1), {"lead_seconds": 2.0}),
        (cutting_suspensions(after=2.1, was_killed=True), {}),
        (cutting_suspensions(suspensions=(SuspendedRequest("head", -0.3, 3.0, True, 0),)), {}),
        (cutting_suspensions(latency=0.01), {"asks_for_rejection": True}),
        (FAILED, {}),
        (at_dependency(0, 0.9), {"at_dependency": True, "control_seconds": pytest.approx(1.6)}),
        (at_dependency(500, 0.1), {"at_dependency": True, "control_seconds": pytest.approx(0.8)}),
        (at_dependency(200, trapped={"a": 500}), {"at_dependency": True, "control_seconds": pytest.approx(2.2)}),
    ],
)
def test_the_second_stop_tests_what_else_could_explain_the_first(first: ObservedStop, changes: dict) -> None:
    second = StopVariation(**{"is_second_opinion": True, "at_dependency": False} | changes)

    assert attempts_for(first, first) == [FIRST_ATTEMPT, second]


@pytest.mark.parametrize(
    ("first", "stops", "changes"),
    [
        (cut(), [cut()], [{}]),
        (at_dependency(0), [clean(), clean()], [{"at_dependency": True}] * 2),
        (cut(), [at_dependency(500, 0.1), cut()], [{}, {"control_seconds": pytest.approx(0.8)}]),
        (
            serving_until_killed(suspensions=at_dependency(200).suspensions),
            [clean(), cut()],
            [
                {"suspends_until_grace": True, "at_dependency": True},
                {"suspends_until_grace": True, "suspends_only_head": True},
            ],
        ),
        (serving_until_killed(), [OF_NEW_KIND, cut()], [{"suspends_until_grace": True}] * 2),
    ],
)
def test_the_last_stop_with_another_signal_decides(first: ObservedStop, stops: list, changes: list[dict]) -> None:
    stop_task = mock.Mock(side_effect=stops)
    usual = {"server_signal": "SIGINT", "is_second_opinion": True, "at_dependency": False}

    assert stop_with_signal(stop_task, first, "SIGINT") is stops[-1]
    assert [call.args[0] for call in stop_task.call_args_list] == [StopVariation(**usual | each) for each in changes]


def test_only_a_loss_that_no_suspension_explains_will_likely_recur() -> None:
    stops = [cut(), CUT, cut(suspensions=at_dependency(200).suspensions)]

    assert list(map(will_likely_recur, stops)) == [True, False, False]


SLOW_CLIENTS = cutting_suspensions(after=5.0, longest_request=8)
NOTHING = clean(suspensions=())


@pytest.mark.parametrize(
    ("stops", "reason", "remedy"),
    [
        ([NOTHING], "no request stayed in flight", "takes 0.1 s or more"),
        ([clean(suspensions=(), is_close_delimited=True)], "no request stayed", "database. Its response needs"),
        ([clean(suspensions=(), suspension_obstacle="EPERM")], "(EPERM)", "database. Or use Linux"),
        ([clean(suspensions=(), latency=1, completed=1, longest_request=2)], "waits for its handlers", "takes 2 s"),
        ([SLOW_CLIENTS, clean(), cutting_suspensions(after=3.0, lead=2)], "slow client after 5 s", "takes 8 s"),
    ],
)
def test_stops_that_prove_nothing_say_why(stops: list[ObservedStop], reason: str, remedy: str) -> None:
    untested = why_untested(stops)

    assert reason in untested.reason
    assert remedy in untested.remedy


@pytest.mark.parametrize(
    "stops",
    [
        [cut(), NOTHING, clean()],
        [CUT, CUT],
        [SLOW_CLIENTS, cutting_suspensions(after=5.0, lead=2)],
        [SLOW_CLIENTS, cutting_suspensions(after=3.0, lead=3)],
        [SLOW_CLIENTS, cut(suspensions=SLOW_CLIENTS.suspensions)],
        [SLOW_CLIENTS, cut()],
    ],
)
def test_evidence_or_a_loss_that_follows_the_signal_is_a_verdict(stops: list[ObservedStop]) -> None:
    assert why_untested(stops) is None
