"""`watch` tells a balancer that still has a closed server from an outage."""

from __future__ import annotations

import random
from collections.abc import Callable

import pytest

from pytest_swarm.verdict.model import Problem
from pytest_swarm.verdict.problems import problems_of
from swarm_loadgen.record import ANSWERED, REFUSED, RESET
from tests.unit.pytest_swarm.cli.test_watch_rules import record, run_of

Period = tuple[float, float, float]
"""From when, until when, and which share of the new connections is lost."""
THREE_STOPS = [(11.0, 12.5, 1 / 3), (14.5, 16.0, 1 / 3), (18.0, 19.5, 1 / 3)]


def problem_of(periods: list[Period], rate: int = 20, fate: Callable[[int], str] = lambda _: REFUSED) -> Problem:
    """The deploy lasts from 10 s to 20 s. Every fourth request reuses a connection, and succeeds."""
    chance = random.Random(1)
    records = []
    for number in range(35 * rate):
        due = number / rate
        is_reused = number % 4 == 0
        is_lost = not is_reused and any(
            since <= due < until and chance.random() < share for since, until, share in periods
        )
        records.append(record(due, fate=fate(number) if is_lost else ANSWERED))
        records[-1].reused = is_reused
    (problem,) = problems_of(run_of(records))
    return problem


@pytest.mark.parametrize("rate", [10, 100])
def test_the_old_server_must_keep_listening_if_only_some_connections_are_refused(rate: int) -> None:
    problem = problem_of(THREE_STOPS, rate)

    assert problem.code == "unavailable"
    assert problem.title == "New connections were refused in short bursts, while others succeeded"
    assert problem.fix.startswith("Keep the old server listening until the balancer has dropped it, as a preStop")


def test_a_few_resets_do_not_change_the_advice() -> None:
    assert "preStop" in problem_of(THREE_STOPS, fate=lambda number: REFUSED if number % 10 else RESET).fix


@pytest.mark.parametrize(
    "periods",
    [
        pytest.param([(12.0, 15.0, 1)], id="an outage"),
        pytest.param([(12.0, 12.1, 1)], id="a quick restart"),
        pytest.param([(12.0, 12.1, 1), (13.5, 13.6, 1), (15.0, 15.1, 1)], id="three quick restarts"),
        pytest.param([(12.0, 12.6, 1), (12.8, 13.4, 1), (13.6, 14.2, 1)], id="a crash loop"),
        pytest.param([*THREE_STOPS, (12.8, 14.2, 1)], id="bursts and an outage"),
        pytest.param([(11.0, 30.0, 1 / 3)], id="one server is down for long"),
        pytest.param([(28.0, 35.0, 1 / 3)], id="one server stays down"),
    ],
)
def test_an_outage_gets_the_general_advice(periods: list[Period]) -> None:
    assert problem_of(periods).fix.startswith("Start the new version first")


def test_requests_that_are_cut_need_a_graceful_shutdown() -> None:
    assert "gracefully" in problem_of(THREE_STOPS, fate=lambda number: REFUSED if number % 2 else RESET).fix
