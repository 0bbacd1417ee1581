"""Each cause of a loss is reproduced in a fabricated ledger and diagnosed."""

from __future__ import annotations

import dataclasses
import math
import random

import pytest

from pytest_swarm.analysis.causes import Cause, ServiceFacts, find_causes
from pytest_swarm.analysis.connection_tracking import TaskPlace
from pytest_swarm.analysis.fixes import Form
from pytest_swarm.analysis.ledger import ClientRecord, balance
from pytest_swarm.analysis.phases import Operation, Replacement, split_into_phases
from pytest_swarm.analysis.proxies import NGINX, TRAEFIK, Proxy
from pytest_swarm.analysis.service_facts import StaleAddress, StopFacts
from pytest_swarm.analysis.task_lifetimes import TaskLifetime, Transition, lifetimes_of
from swarm_loadgen.record import Shape
from tests.unit.pytest_swarm.books import finished, received, record

UPDATE = Operation("update", 20.0, 40.0)
TASK_KILLED = Operation("task of web killed", 24.0, 30.0, (Replacement("slot 1", 24.0, 30.0),), is_fault=True)
KILLED = Operation("n2 killed", 20.0, 40.0, is_fault=True, killed=("n2",))
DAEMON_KILLED = Operation("swarmd of n2 killed", 20.0, 40.0, is_fault=True)
OLD, NEW = TaskLifetime(1, 0.0, 25.0), TaskLifetime(1, 26.0, math.inf)
OTHER = TaskLifetime(2, 0.0, math.inf)
LEAVING = TaskLifetime(2, 0.0, math.inf, stop_requested=25.0)
CRASHED = TaskLifetime(1, 0.0, 25.0, has_failed=True)
TWO = ServiceFacts(replicas=2, order="stop-first", has_healthcheck=False, target_port=8000)

TOGETHER = dataclasses.replace(TWO, parallelism=0)
BOTH = (OLD, TaskLifetime(2, 0.0, 25.2), NEW, TaskLifetime(2, 26.5, math.inf))
ONE = dataclasses.replace(TWO, replicas=1, is_proxied=True)
RECENT = TaskLifetime(2, 15.0, math.inf)


def lost(fate: str, at: float, stage: str = "head", status: int | None = None) -> ClientRecord:
    return dataclasses.replace(record(2, fate, at=at, seconds=0.5), stage=stage, status=status)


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


@pytest.mark.parametrize(
    ("task", "at", "is_backlog"),
    [
        ("old", 19.0, True),
        ("old", 22.5, True),
        ("old", 27.0, False),
        ("other", 36.0, True),
        ("new", 36.0, True),
        ("", 21.0, True),
        ("", 36.0, False),
    ],
)
def test_a_connection_timeout_at_a_task_in_service_is_a_full_backlog(task: str, at: float, is_backlog: bool) -> None:
    """A task that is stopping or gone explains it as well, also where the request's task is unknown."""
    lives = [TaskLifetime(1, 0.0, 33.0, stop_requested=22.0, task="old"), TaskLifetime(1, 34.0, math.inf, task="new")]
    lives.append(dataclasses.replace(OTHER, task="other"))
    loss = dataclasses.replace(record(1, "timed-out", at=at, seconds=5.0), stage="connect")
    led_to = {loss.request_id: TaskPlace(f"web.1.{task}", "n1", "shop:1", frozenset(), 0.0)} if task else {}
    ledger = balance([loss], [], split_into_phases(0.0, 50.0, [UPDATE]), 1, led_to)

    (finding,) = find_causes(ledger, lives, TWO)

    assert (finding.cause is Cause.BACKLOG_FULL) == is_backlog
    assert ("listen backlog" in finding.advice) == is_backlog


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


@pytest.mark.parametrize(("task", "cause"), [("old", Cause.STOPPED_BUSY), ("new", Cause.PROXY)])
def test_a_proxy_may_time_out_on_a_stopped_task_that_had_the_request(task: str, cause: Cause) -> None:
    """The proxy was not notified of the stop. The service's log shows which task had the request."""
    lives = [dataclasses.replace(OLD, task="old"), dataclasses.replace(NEW, task="new"), OTHER]
    records = [record(1, at=0.0), record(2, "timed-out", at=24.0, seconds=10.0), record(3, at=50.0)]
    events = [received(1), finished(1), received(2, task=f"web.1.{task}")]
    ledger = balance(records, events, split_into_phases(0.0, 51.0, [UPDATE]), 3)

    findings = find_causes(ledger, lives, dataclasses.replace(TWO, is_proxied=True))

    assert [finding.cause for finding in findings] == [cause]


def test_a_transition_that_is_observed_late_may_have_happened_earlier() -> None:
    """On an overloaded machine, polls are seconds apart: the old task ended at 25 s, with the request."""

    def seen(time: float, task: str, state: str, unseen: float = 0.2) -> Transition:
        return Transition(time, task, 1, "n1", state, state, unseen)

    old = [seen(0.0, "old", "running"), seen(28.0, "old", "shutdown", unseen=3.2)]
    ledger = balance([lost("closed-early", 24.5)], [], split_into_phases(0.0, 50.0, [UPDATE]), 1)

    (finding,) = find_causes(ledger, lifetimes_of([*old, seen(28.0, "new", "running", unseen=3.2)]), TWO)

    assert finding.cause is Cause.STOPPED_BUSY


@pytest.mark.parametrize(
    ("loss", "operation", "lives", "facts", "cause", "lines"),
    [
        (lost("closed-early", 24.8), UPDATE, (OLD, NEW, OTHER), TWO, Cause.STOPPED_BUSY, ""),
        (lost("http-error", 24.8, status=502), UPDATE, (OLD, NEW, OTHER), TWO, Cause.STOPPED_BUSY, ""),
        (lost("http-error", 24.8, status=503), UPDATE, (OLD, NEW, OTHER), TWO, Cause.ERRORS_WHILE_STOPPING, ""),
        (lost("refused", 27.0, "connect"), UPDATE, (OLD, NEW, OTHER), TWO, Cause.NOT_LISTENING, "127.0.0.1:8000/"),
        (
            lost("http-error", 28.0, status=500),
            UPDATE,
            (OLD, NEW, OTHER),
            dataclasses.replace(TWO, has_healthcheck=True),
            Cause.HEALTHY_TOO_EARLY,
            "start_period",
        ),
        (
            lost("refused", 25.1, "connect"),
            UPDATE,
            (OLD, NEW),
            dataclasses.replace(TWO, replicas=1),
            Cause.ONE_REPLICA,
            "order: start-first",
        ),
        (lost("refused", 25.5, "connect"), UPDATE, BOTH, TOGETHER, Cause.ALL_REPLICAS, "parallelism: 1"),
        (lost("refused", 27.0, "connect"), UPDATE, BOTH, TOGETHER, Cause.ALL_REPLICAS, "healthcheck"),
        (
            lost("http-error", 25.5, status=502),
            UPDATE,
            BOTH,
            dataclasses.replace(TOGETHER, is_proxied=True),
            Cause.ALL_REPLICAS,
            "parallelism: 1",
        ),
        (lost("refused", 27.0, "connect"), UPDATE, (OLD, NEW, OTHER), TOGETHER, Cause.NOT_LISTENING, "healthcheck"),
        (
            lost("http-error", 30.0, status=502),
            UPDATE,
            (OLD, NEW, OTHER),
            dataclasses.replace(TWO, is_proxied=True, has_healthcheck=True),
            Cause.PROXY,
            "",
        ),
        (
            lost("http-error", 25.2, status=502),
            UPDATE,
            (OLD, NEW),
            dataclasses.replace(TWO, is_proxied=True, replicas=1),
            Cause.ONE_REPLICA,
            "order: start-first",
        ),
        (lost("http-error", 28.0, status=502), UPDATE, (OLD, NEW), ONE, Cause.ONE_REPLICA, "order: start-first"),
        (
            lost("http-error", 28.0, status=502),
            UPDATE,
            (dataclasses.replace(OLD, finished=35.0, stop_requested=27.0), NEW),
            dataclasses.replace(ONE, order="start-first"),
            Cause.NOT_LISTENING,
            "healthcheck",
        ),
        (lost("refused", 45.0, "connect"), UPDATE, (OLD, NEW, OTHER), TWO, Cause.NOT_LISTENING, "healthcheck"),
        # Both tasks ran, and served, when the update began.
        (lost("http-error", 21.0, status=500), UPDATE, (OLD, RECENT), TWO, Cause.UNEXPLAINED, ""),
        (lost("refused", 24.8, "connect"), UPDATE, (OLD, LEAVING), TWO, Cause.NO_TASK_LEFT, ""),
        (lost("refused", 50.0, "connect"), UPDATE, (OLD, LEAVING), TWO, Cause.NO_TASK_LEFT, ""),
        (lost("timed-out", 30.0), KILLED, (OTHER,), TWO, Cause.NODE_DIED, ""),
        (lost("refused", 30.0, "connect"), DAEMON_KILLED, (OLD, NEW, OTHER), TWO, Cause.FAULT, ""),
        (lost("http-error", 50.0, status=500), UPDATE, (OLD, NEW, OTHER), TWO, Cause.OWN_FAILURE, ""),
        (lost("closed-early", 24.8), UPDATE, (CRASHED, NEW, OTHER), TWO, Cause.OWN_FAILURE, ""),
        (
            lost("refused", 28.0, "connect"),
            UPDATE,
            (CRASHED, TaskLifetime(1, 31.0, math.inf)),
            dataclasses.replace(TWO, replicas=1),
            Cause.OWN_FAILURE,
            "",
        ),
        (lost("refused", 22.5, "connect"), UPDATE, (CRASHED, NEW, OTHER), TWO, Cause.OWN_FAILURE, ""),
        (lost("closed-early", 24.8), TASK_KILLED, (CRASHED, NEW, OTHER), TWO, Cause.TASK_KILLED, ""),
    ],
    ids=lambda value: value.name if isinstance(value, Cause) else "",
)
def test_a_cause_is_found_by_what_happened_to_the_tasks(
    loss: ClientRecord,
    operation: Operation,
    lives: tuple[TaskLifetime, ...],
    facts: ServiceFacts,
    cause: Cause,
    lines: str,
) -> None:
    records = [record(1, at=0.0), loss, record(3, at=60.0)]
    ledger = balance(records, [], split_into_phases(0.0, 61.0, [operation]), 3)

    (finding,) = find_causes(ledger, lives, facts)

    assert (finding.cause, finding.count, finding.requests) == (cause, 1, (loss.request_id,))
    assert lines in finding.lines


@pytest.mark.parametrize(
    ("last_response", "has_stale_upstreams", "causes"),
    [
        (46.9, False, [Cause.PROXY]),
        (56.0, True, [Cause.PROXY]),
        (56.0, False, [Cause.NOT_LISTENING, Cause.PROXY]),
    ],
    ids=["no task responds any more", "others respond for the old task again", "new tasks respond"],
)
def test_a_proxy_without_upstreams_is_no_sign_that_new_tasks_do_not_listen(
    last_response: float, has_stale_upstreams: bool, causes: list[Cause]
) -> None:
    """Other tasks served the old address until the proxy timed out; then the proxy failed each request at once."""
    behind = dataclasses.replace(TWO, is_proxied=True, has_stale_upstreams=has_stale_upstreams)
    waited = dataclasses.replace(record(2, "http-error", at=43.0, seconds=4.0), status=502)
    at_once = [
        dataclasses.replace(lost("http-error", 47.0 + number, status=502), request_id=f"late-{number}")
        for number in range(9)
    ]
    records = [record(1, at=30.0), waited, *at_once, record(3, at=last_response, seconds=0.1)]
    ledger = balance(records, [], split_into_phases(0.0, 57.0, [UPDATE]), len(records))

    assert [finding.cause for finding in find_causes(ledger, (OLD, NEW, OTHER), behind)] == causes


@pytest.mark.parametrize(
    ("proxy", "is_dnsrr", "cause"),
    [(NGINX, False, Cause.HEALTHY_TOO_EARLY), (NGINX, True, Cause.PROXY), (TRAEFIK, False, Cause.PROXY)],
    ids=["nginx and an address that stays", "nginx and names", "one that knows the tasks"],
)
def test_a_service_with_a_stable_address_is_not_blamed_on_stale_dns(proxy: Proxy, is_dnsrr: bool, cause: Cause) -> None:
    facts = dataclasses.replace(TWO, has_healthcheck=True, is_proxied=True, proxy=proxy, is_dnsrr=is_dnsrr)
    refused = dataclasses.replace(record(2, "http-error", at=27.0, seconds=0.01), status=502)
    ledger = balance([record(1), refused, record(3, at=59.0)], [], split_into_phases(0.0, 61.0, [UPDATE]), 3)

    assert [finding.cause for finding in find_causes(ledger, (OLD, NEW, OTHER), facts)] == [cause]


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


@pytest.mark.parametrize(
    ("task", "seconds", "is_too_short"),
    [
        (StopFacts("shop:1", exit_code=137), 10.5, True),
        (StopFacts("shop:1", exit_code=137), 3.0, False),
        (StopFacts("shop:1", exit_code=137, is_behind_shell=True), 10.5, False),
        (StopFacts("shop:1", exit_code=137, grace_seconds=60.0), 61.0, False),
        (StopFacts("shop:1", exit_code=0), 10.5, False),
    ],
    ids=["finishing", "accepted after the signal", "a shell", "out of memory", "exited"],
)
def test_the_task_that_stopped_decides_the_advice(task: StopFacts, seconds: float, is_too_short: bool) -> None:
    """The rollback stops a task of the other version, which loses nothing."""
    lives = [
        TaskLifetime(1, -60.0, 33.0, stop_requested=21.0, task="old"),
        TaskLifetime(1, 34.0, 39.0, stop_requested=37.0, task="new"),
    ]
    stops = {"old": task, "new": StopFacts("shop:2", exit_code=0)}
    loss = dataclasses.replace(record(1, "closed-early", at=33.0 - seconds, seconds=seconds), stage="head")
    ledger = balance([loss], [], split_into_phases(-30.0, 50.0, [UPDATE]), 1)

    (finding,) = find_causes(ledger, lives, dataclasses.replace(TWO, stops=stops, form=Form.DEPLOY))

    assert finding.stopped_images == ("shop:1",)
    assert finding.lines == ("stop_grace_period: 21s" if is_too_short else "")
    assert str(finding).endswith("stop_grace_period=21") is is_too_short


@pytest.mark.parametrize("is_proxied", [False, True], ids=["load(web)", "load(backend, through=web)"])
@pytest.mark.parametrize(("at", "is_stale"), [(22.0, False), (30.0, True), (44.0, True), (48.0, False)])
def test_a_stale_address_explains_the_losses_while_it_was_used(is_proxied: bool, at: float, is_stale: bool) -> None:
    stale = StaleAddress("web", "backend", since=24.0, until=35.0)
    facts = dataclasses.replace(TWO, is_proxied=is_proxied, stale_addresses=[stale])
    records = [record(1, at=45.0), lost("http-error", at, "done", 500)]
    ledger = balance(records, [], split_into_phases(0.0, 50.0, [UPDATE]), 2)

    (finding,) = find_causes(ledger, (OLD, NEW) if is_proxied else (OTHER,), facts)

    assert (finding.cause is Cause.STALE_ADDRESS) is is_stale
    assert finding.advice.startswith("web kept connecting to a stopped task of backend.") is is_stale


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


def test_losses_are_grouped_not_listed() -> None:
    records = [dataclasses.replace(lost("refused", 27.0, "connect"), request_id=f"run-{n:06d}") for n in range(1, 21)]
    ledger = balance(records, [], split_into_phases(0.0, 61.0, [UPDATE]), 20)

    (finding,) = find_causes(ledger, (OLD, NEW, OTHER), TWO)

    assert finding.requests == ("run-000001", "run-000002", "run-000003")
    first, second, *_ = str(finding).splitlines()
    assert first.startswith("20 lost because a new task received traffic before it was listening. Add a healthcheck")
    assert second == "    healthcheck:"


def test_a_task_lives_from_its_first_running_to_its_end() -> None:
    states = [(1.0, "a", "starting"), (2.0, "a", "running"), (3.0, "b", "running"), (5.0, "a", "shutdown")]
    changes = [Transition(time, task, 1, "n1", state, "running") for time, task, state in states]

    assert lifetimes_of(changes) == (TaskLifetime(1, 2.0, 5.0), TaskLifetime(1, 3.0, math.inf))


@pytest.mark.parametrize(
    ("states", "has_failed"),
    [
        ([("running", "running"), ("failed", "running")], True),
        # Its successor appears before the next poll.
        ([("running", "running"), ("failed", "shutdown")], True),
        ([("running", "running"), ("complete", "shutdown")], True),
        ([("running", "running"), ("running", "shutdown"), ("failed", "shutdown")], False),
        ([("running", "running"), ("shutdown", "shutdown")], False),
    ],
)
def test_a_task_that_ended_while_its_desired_state_was_running_has_failed(
    states: list[tuple[str, str]], has_failed: bool
) -> None:
    changes = [Transition(time, "a", 1, "n1", *each) for time, each in enumerate(states)]

    (life,) = lifetimes_of(changes)

    assert life.has_failed is has_failed
