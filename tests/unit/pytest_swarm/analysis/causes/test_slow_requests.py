"""The cause of an exceeded latency limit. One request a second goes to an old task, and from 25 s on to a new one."""

from __future__ import annotations

from dataclasses import replace

import pytest

from pytest_swarm.analysis.causes.slow_requests import cause_of_slow_requests
from pytest_swarm.analysis.connection_tracking import TaskPlace
from pytest_swarm.analysis.ledger import balance
from pytest_swarm.analysis.phases import Operation, Replacement, split_into_phases
from tests.unit.pytest_swarm.books import record

UPDATE = Operation("update", 20.0, 40.0, (Replacement("slot 1", 20.0, 25.0, "new"),))


def cause(slow: range, *, held: float | None = None, operation: Operation = UPDATE) -> str:
    records = []
    led_to = {}
    for second in range(45):
        request = record(second, at=second, seconds=3.0 if second in slow else 0.01)
        records.append(replace(request, status=200, held_seconds=held))
        led_to[request.request_id] = TaskPlace("web.1.old" if second < 25 else "web.1.new", "n1", "", frozenset(), 0.0)
    ledger = balance(records, [], split_into_phases(0.0, 50.0, [operation]), len(records), led_to)
    found = cause_of_slow_requests(ledger, [operation], 2.0)
    return f"{found.text} {found.fix}" if found else ""


@pytest.mark.parametrize(
    ("slow", "settings", "text"),
    [
        (range(25, 30), {}, "a cold start: the first requests of new tasks took up to 3.0 s"),
        (range(25, 45), {}, "still slow at the end"),
        (range(25, 45), {}, "The image is the same"),
        (range(25, 45), {"operation": replace(UPDATE, images=("shop:1", "shop:2"))}, "the new one is slower"),
        (range(20, 25), {"operation": replace(UPDATE, images=("minio:1", "minio:2"))}, "must not run twice"),
        (range(0, 45, 5), {}, "already that slow"),
        (range(20, 25), {}, "only for a while"),
        (range(30, 35), {}, "only for a while"),
        (range(25, 30), {"held": 2.9}, "waited for a task"),
        (range(25, 30), {"operation": replace(UPDATE, is_fault=True)}, "injected fault"),
    ],
)
def test_the_times_and_tasks_of_slow_requests_show_their_cause(slow: range, settings: dict, text: str) -> None:
    assert text in cause(slow, **settings)


@pytest.mark.parametrize("name", ["update", "failed update", "rollback", "scale to 5", "drain n2", "migration"])
@pytest.mark.parametrize(
    ("slow", "held", "advice"),
    [(range(20, 25), None, "start-first"), (range(25, 30), 2.9, "start-first"), (range(25, 45), None, "The image")],
)
def test_only_an_update_gets_advice_about_updates(name: str, slow: range, held: float | None, advice: str) -> None:
    text = cause(slow, held=held, operation=replace(UPDATE, name=name))

    assert (advice in text) is name.endswith(("update", "rollback"))


def test_there_is_no_cause_without_a_slow_request() -> None:
    assert cause(range(0)) == ""
