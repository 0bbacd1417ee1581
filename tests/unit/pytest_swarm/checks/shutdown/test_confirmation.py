"""What each further stop is asked to do."""

from __future__ import annotations

from unittest import mock

import pytest

from pytest_swarm.checks.shutdown.confirmation import StopVariation, stop_until_confirmed, stop_with_signal
from pytest_swarm.checks.shutdown.observation import ObservedStop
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


def test_a_handler_that_responds_without_its_dependency_is_replaced_by_slow_clients() -> None:
    assert [attempt.at_dependency for attempt in attempts_for(at_dependency(200, 0.5), clean())] == [True, False]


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
