"""Version skew is distinguished from the stop and the warm-up of tasks."""

from __future__ import annotations

import dataclasses
import math

import pytest

from pytest_swarm.analysis.causes.causes import Cause, find_causes
from pytest_swarm.analysis.connection_tracking import TaskPlace
from pytest_swarm.analysis.ledger import balance
from pytest_swarm.analysis.phases import split_into_phases
from pytest_swarm.analysis.task_lifetimes import TaskLifetime
from swarm_loadgen.record import Shape
from tests.unit.pytest_swarm.analysis.losses import TWO, UPDATE
from tests.unit.pytest_swarm.books import record


def test_a_version_that_breaks_the_other_is_named_with_its_first_failure() -> None:
    """The new task that has just started is not blamed, though the first error response follows its start."""
    lives = [
        TaskLifetime(1, -60.0, 25.0, stop_requested=24.5, task="old1"),
        TaskLifetime(2, -60.0, 35.0, stop_requested=34.5, task="old2"),
        TaskLifetime(1, 25.5, math.inf, task="new1"),
        TaskLifetime(2, 35.5, math.inf, task="new2"),
    ]
    records, led_to = [], {}
    for number in range(120):
        at = number / 2
        life = next(each for each in lives[number % 2 :: 2] if each.started <= at + 1 <= each.finished + 1)
        is_bad = life.task == "old2" and at > 26
        response = record(number, "http-error" if is_bad else "answered", at=at, seconds=0.1)
        shape = Shape(first_words="no such column: name") if is_bad else None
        records.append(
            dataclasses.replace(
                response,
                stage="done",
                status=500 if is_bad else 200,
                detail="status 500" if is_bad else "",
                shape=shape,
            )
        )
        led_to[response.request_id] = TaskPlace(f"web.{life.slot}.{life.task}", "n1", "", frozenset(), 0.0)
    update = dataclasses.replace(UPDATE, images=("shop:1", "shop:2"))
    ledger = balance(records, [], split_into_phases(0.0, 60.0, [update]), 120, led_to)

    (finding,) = find_causes(ledger, lives, TWO)

    assert finding.cause is Cause.OLD_VERSION_BROKEN
    assert finding.first == (
        'First failure, 6.5 s after the update began: / from shop:1, status 500, "no such column: name".'
    )
    assert "Expand and contract" in finding.advice


@pytest.mark.parametrize(
    ("status", "cause"), [(503, Cause.ERRORS_WHILE_STOPPING), (None, Cause.STOPPED_BUSY)], ids=["HTTP", "TCP"]
)
def test_slow_requests_that_fail_at_a_stop_are_no_version_skew(status: int | None, cause: Cause) -> None:
    """They were sent seconds before their task was told to stop. A Locust file reports a cut session without status."""
    lives = [
        TaskLifetime(1, -60.0, 23.5, stop_requested=21.0, task="old1"),
        TaskLifetime(2, -60.0, 30.5, stop_requested=28.0, task="old2"),
        TaskLifetime(1, 27.5, math.inf, task="new1"),
        TaskLifetime(2, 34.5, math.inf, task="new2"),
    ]
    records, led_to = [], {}
    for number in range(150):
        at = number / 3
        serving = [life for life in lives if life.started <= at < life.stop_requested]
        life = serving[number % len(serving)]
        seconds = min(6.0, life.stop_requested + 2.0 - at)
        response = record(number, "http-error" if seconds < 6.0 else "answered", at=at, seconds=seconds)
        records.append(dataclasses.replace(response, stage="done", status=status if seconds < 6.0 else 200))
        led_to[response.request_id] = TaskPlace(f"web.{life.slot}.{life.task}", "n1", "", frozenset(), 0.0)
    update = dataclasses.replace(UPDATE, images=("shop:1", "shop:2"))
    ledger = balance(records, [], split_into_phases(0.0, 60.0, [update]), 150, led_to)

    assert [finding.cause for finding in find_causes(ledger, lives, TWO)] == [cause]


def test_a_warm_up_is_recognised_although_the_old_tasks_had_one_during_the_load() -> None:
    lives = [
        TaskLifetime(1, 15.0, 23.0, stop_requested=21.0, task="old1"),
        TaskLifetime(2, 15.0, 27.0, stop_requested=25.0, task="old2"),
        TaskLifetime(1, 24.5, math.inf, task="new1"),
        TaskLifetime(2, 28.5, math.inf, task="new2"),
    ]
    records, led_to = [], {}
    for number in range(500):
        at = 15.5 + number / 20
        serving = [life for life in lives if life.started <= at < life.stop_requested]
        life = serving[number % len(serving)]
        is_cold = at < life.started + (6.0 if life.task == "old2" else 3.0)
        response = record(number, "http-error" if is_cold else "answered", at=at, seconds=0.02)
        records.append(dataclasses.replace(response, stage="done", status=503 if is_cold else 200))
        led_to[response.request_id] = TaskPlace(f"web.{life.slot}.{life.task}", "n1", "", frozenset(), 0.0)
    update = dataclasses.replace(UPDATE, images=("shop:1", "shop:2"))
    ledger = balance(records, [], split_into_phases(15.5, 41.0, [update]), 500, led_to)

    findings = find_causes(ledger, lives, dataclasses.replace(TWO, has_healthcheck=True))

    assert [finding.cause for finding in findings] == [Cause.HEALTHY_TOO_EARLY]
