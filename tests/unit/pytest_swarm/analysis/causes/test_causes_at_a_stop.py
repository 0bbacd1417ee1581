"""Which losses a stopped task explains, and the advice for them."""

from __future__ import annotations

import dataclasses
import math
import random

import pytest

from pytest_swarm.analysis.causes.causes import Cause, find_causes
from pytest_swarm.analysis.causes.fixes import Form
from pytest_swarm.analysis.causes.service_facts import TaskFacts
from pytest_swarm.analysis.connection_tracking import TaskPlace
from pytest_swarm.analysis.ledger import balance
from pytest_swarm.analysis.phases import split_into_phases
from pytest_swarm.analysis.task_lifetimes import TaskLifetime, Transition, lifetimes_of
from tests.unit.pytest_swarm.analysis.losses import NEW, OLD, OTHER, TWO, UPDATE, lost
from tests.unit.pytest_swarm.books import finished, received, record


def test_a_stopped_task_does_not_explain_a_request_routed_to_another() -> None:
    """Connection tracking on the nodes shows which task got the request."""
    lives = [dataclasses.replace(OLD, task="old"), dataclasses.replace(OTHER, started=-60.0, task="other")]
    records = [lost("closed-early", 24.8)]

    def cause(task: str) -> Cause:
        led_to = {records[0].request_id: TaskPlace(f"web.1.{task}", "n1", "shop:1", frozenset(), 0.0)}
        ledger = balance(records, [], split_into_phases(0.0, 50.0, [UPDATE]), 1, led_to)
        return find_causes(ledger, lives, TWO)[0].cause

    assert cause("old") is Cause.STOPPED_BUSY
    assert cause("other") is Cause.UNEXPLAINED
    lives[0] = dataclasses.replace(lives[0], finished=29.0, stop_requested=24.0)
    assert cause("old") is Cause.STOPPED_BUSY


def test_the_log_shows_which_task_had_the_request_though_managers_learn_late_of_its_end() -> None:
    """Docker's managers learn of it late behind the routing mesh. Another task had started meanwhile."""
    old = TaskLifetime(1, -60.0, 29.0, stop_requested=20.5, task="old")
    new = TaskLifetime(1, 24.0, math.inf, task="new")
    events = [received(1, task="web.1.old"), finished(1, task="web.1.old"), received(2, task="web.1.old")]
    records = [record(1, at=0.0), lost("closed-early", 24.8)]
    ledger = balance(records, events, split_into_phases(0.0, 50.0, [UPDATE]), 2)

    assert [finding.cause for finding in find_causes(ledger, (old, new), TWO)] == [Cause.STOPPED_BUSY]


@pytest.mark.parametrize(("was_received", "cause"), [(True, Cause.STOPPED_BUSY), (False, Cause.CLOSED_IDLE)])
def test_a_request_sent_as_its_connection_closed_was_never_received(was_received: bool, cause: Cause) -> None:
    """According to the service's log: a stopping task closed an idle connection."""
    records = [record(1, at=0.0), dataclasses.replace(lost("closed-early", 24.8), reused=True)]
    events = [received(1), *([received(2)] if was_received else []), finished(1)]
    ledger = balance(records, events, split_into_phases(0.0, 50.0, [UPDATE]), 2)

    assert [finding.cause for finding in find_causes(ledger, (OLD, NEW, OTHER), TWO)] == [cause]


@pytest.mark.parametrize(
    ("seen", "cause"),
    [
        ({"nth_on_connection": 14, "is_unacknowledged": True}, Cause.CLOSED_IDLE),
        ({"nth_on_connection": 14}, Cause.STOPPED_BUSY),
        ({"nth_on_connection": 1, "is_unacknowledged": True}, Cause.STOPPED_BUSY),
    ],
)
def test_the_kernel_shows_the_race_of_a_locust_user(seen: dict, cause: Cause) -> None:
    records = [record(1, at=0.0), dataclasses.replace(lost("closed-early", 24.8), reused=None, **seen)]
    ledger = dataclasses.replace(balance(records, [], split_into_phases(0.0, 50.0, [UPDATE]), 2), users_started=0.0)

    (finding,) = find_causes(ledger, (OLD, NEW, OTHER), TWO)

    assert finding.cause is cause
    assert ("max_retries" in finding.config) is (cause is Cause.CLOSED_IDLE)


@pytest.mark.integration
@pytest.mark.parametrize("seed", range(5))
def test_in_flight_requests_end_with_a_stopped_task_but_those_that_a_new_task_delays_do_not(seed: int) -> None:
    """Behind a proxy, three tasks are replaced one after another. It is unknown which task had a request."""
    chance = random.Random(seed)
    ends = [25.0, 27.5, 30.0]
    lives = [TaskLifetime(slot, 0.0, end + chance.uniform(0, 0.2)) for slot, end in enumerate(ends)]
    lives += [TaskLifetime(slot, end + 0.5, math.inf) for slot, end in enumerate(ends)]

    def share_of_stopped(moments: list[tuple[float, float]]) -> float:
        losses = [
            dataclasses.replace(record(number, "http-error", at=at, seconds=ended - at), status=502)
            for number, (at, ended) in enumerate(moments)
        ]
        records = [*losses, record(len(losses), at=50.0)]
        ledger = balance(records, [], split_into_phases(0.0, 51.0, [UPDATE]), len(records))
        findings = find_causes(ledger, lives, dataclasses.replace(TWO, replicas=3, is_proxied=True))
        return sum(each.count for each in findings if each.cause is Cause.STOPPED_BUSY) / len(losses)

    in_flight = [(end - chance.uniform(0.5, 3), end) for end in ends for _ in range(50)]
    sent = [end + 0.5 + chance.uniform(0, 3) for end in ends for _ in range(50)]

    assert share_of_stopped(in_flight) == 1
    assert share_of_stopped([(at, at + chance.uniform(0, 3)) for at in sent]) < 0.15


def test_a_transition_that_is_observed_late_may_have_happened_earlier() -> None:
    """On an overloaded machine, polls are seconds apart: the old task ended at 25 s, with the request."""

    def seen(time: float, task: str, state: str, unseen: float = 0.2) -> Transition:
        return Transition(time, task, 1, "n1", state, state, unseen)

    old = [seen(0.0, "old", "running"), seen(28.0, "old", "shutdown", unseen=3.2)]
    ledger = balance([lost("closed-early", 24.5)], [], split_into_phases(0.0, 50.0, [UPDATE]), 1)

    (finding,) = find_causes(ledger, lifetimes_of([*old, seen(28.0, "new", "running", unseen=3.2)]), TWO)

    assert finding.cause is Cause.STOPPED_BUSY


@pytest.mark.parametrize(
    ("task", "seconds", "is_too_short"),
    [
        (TaskFacts("shop:1", exit_code=137), 10.5, True),
        (TaskFacts("shop:1", exit_code=137), 3.0, False),
        (TaskFacts("shop:1", exit_code=137, is_behind_shell=True), 10.5, False),
        (TaskFacts("shop:1", exit_code=137, grace_seconds=60.0), 61.0, False),
        (TaskFacts("shop:1", exit_code=0), 10.5, False),
    ],
    ids=["finishing", "accepted after the signal", "a shell", "out of memory", "exited"],
)
def test_the_task_that_stopped_decides_the_advice(task: TaskFacts, seconds: float, is_too_short: bool) -> None:
    """The rollback stops a task of the other version, which loses nothing."""
    lives = [
        TaskLifetime(1, -60.0, 33.0, stop_requested=21.0, task="old"),
        TaskLifetime(1, 34.0, 39.0, stop_requested=37.0, task="new"),
    ]
    stops = {"old": task, "new": TaskFacts("shop:2", exit_code=0)}
    loss = dataclasses.replace(record(1, "closed-early", at=33.0 - seconds, seconds=seconds), stage="head")
    ledger = balance([loss], [], split_into_phases(-30.0, 50.0, [UPDATE]), 1)

    (finding,) = find_causes(ledger, lives, dataclasses.replace(TWO, stops=stops, form=Form.DEPLOY))

    assert finding.stopped_images == ("shop:1",)
    assert finding.lines == ("stop_grace_period: 21s" if is_too_short else "")
    assert str(finding).endswith("stop_grace_period=21") is is_too_short
