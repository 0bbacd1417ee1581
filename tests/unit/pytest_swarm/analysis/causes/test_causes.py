"""Each cause of a loss is reproduced in a fabricated ledger and diagnosed."""

from __future__ import annotations

import dataclasses
import math

import pytest

from pytest_swarm.analysis.causes.causes import Cause, ServiceFacts, find_causes
from pytest_swarm.analysis.causes.service_facts import TaskFacts
from pytest_swarm.analysis.connection_tracking import TaskPlace
from pytest_swarm.analysis.ledger import ClientRecord, balance
from pytest_swarm.analysis.phases import Operation, Replacement, split_into_phases
from pytest_swarm.analysis.task_lifetimes import TaskLifetime
from swarm_loadgen.record import MISSING_ASSET
from tests.unit.pytest_swarm.analysis.losses import NEW, OLD, OTHER, TWO, UPDATE, lost
from tests.unit.pytest_swarm.books import record

TASK_KILLED = Operation("task of web killed", 24.0, 30.0, (Replacement("slot 1", 24.0, 30.0),), is_fault=True)
KILLED = Operation("n2 killed", 20.0, 40.0, is_fault=True, killed=("n2",))
DAEMON_KILLED = Operation("swarmd of n2 killed", 20.0, 40.0, is_fault=True)
LEAVING = TaskLifetime(2, 0.0, math.inf, stop_requested=25.0)
CRASHED = TaskLifetime(1, 0.0, 25.0, has_failed=True)
TOGETHER = dataclasses.replace(TWO, parallelism=0)
BOTH = (OLD, TaskLifetime(2, 0.0, 25.2), NEW, TaskLifetime(2, 26.5, math.inf))
ONE = dataclasses.replace(TWO, replicas=1, is_proxied=True)
RECENT = TaskLifetime(2, 15.0, math.inf)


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
            "",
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


@pytest.mark.parametrize(("disrupted", "cause"), [((), Cause.BACKLOG_FULL), (("n1",), Cause.UNEXPLAINED)])
def test_a_connection_timeout_after_the_fault_of_a_node_is_not_blamed_on_the_service(disrupted, cause) -> None:
    fault = Operation("n1 isolated", 5.0, 10.0, is_fault=True, disrupted=disrupted)
    loss = dataclasses.replace(record(1, "timed-out", at=30.0, seconds=5.0), stage="connect")
    ledger = balance([loss], [], split_into_phases(0.0, 50.0, [fault]), 1)

    (finding,) = find_causes(ledger, [OTHER], TWO)

    assert finding.cause is cause


def test_losses_are_grouped_not_listed() -> None:
    records = [dataclasses.replace(lost("refused", 27.0, "connect"), request_id=f"run-{n:06d}") for n in range(1, 21)]
    ledger = balance(records, [], split_into_phases(0.0, 61.0, [UPDATE]), 20)

    (finding,) = find_causes(ledger, (OLD, NEW, OTHER), TWO)

    assert finding.requests == ("run-000001", "run-000002", "run-000003")
    first, second, *_ = str(finding).splitlines()
    assert first.startswith("20 lost because a new task received traffic before it was listening. Add a healthcheck")
    assert second == "    healthcheck:"


@pytest.mark.parametrize(
    ("fate", "at", "old", "difference"),
    [
        ("refused", 27.0, TaskFacts(healthcheck=("CMD", "true")), "only the old version has a healthcheck"),
        ("refused", 27.0, TaskFacts(signal="SIGINT"), ""),
        ("reset", 24.8, TaskFacts(signal="SIGINT"), "the old version stops on SIGINT, and the new one on SIGTERM"),
        ("reset", 24.8, TaskFacts(healthcheck=("CMD", "true")), ""),
    ],
)
def test_a_difference_of_the_versions_is_named_if_it_bears_on_the_cause(
    fate: str, at: float, old: TaskFacts, difference: str
) -> None:
    lives = [dataclasses.replace(OLD, task="old"), dataclasses.replace(NEW, task="new"), OTHER]
    ledger = balance([lost(fate, at)], [], split_into_phases(0.0, 61.0, [UPDATE]), 1)

    (finding,) = find_causes(ledger, lives, dataclasses.replace(TWO, stops={"old": old, "new": TaskFacts()}))

    assert finding.difference == difference


@pytest.mark.parametrize(("new_version", "cause"), [(0, Cause.ASSETS_NOT_READY), (1, Cause.FILE_UNKNOWN)])
def test_a_missing_asset_is_version_skew_only_with_two_versions(new_version: int, cause: Cause) -> None:
    loss = dataclasses.replace(lost("http-error", 27.0, "done", 404), error=MISSING_ASSET)
    ledger = balance([loss], [], split_into_phases(0.0, 61.0, [UPDATE]), 1)
    facts = dataclasses.replace(TWO, stops={"old": TaskFacts(), "new": TaskFacts(version=new_version)})

    assert [finding.cause for finding in find_causes(ledger, (OLD, NEW, OTHER), facts)] == [cause]
