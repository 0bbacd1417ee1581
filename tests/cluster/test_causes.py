"""Provokes each cause of a loss, and checks that the same update loses nothing with the report's advice."""

from __future__ import annotations

import contextlib
import threading
import time
from collections.abc import Callable, Mapping
from typing import Any, Protocol

import pytest

from pytest_swarm import BudgetBroken, InvalidRun, Load, LoadRun
from pytest_swarm.analysis.causes.causes import Cause
from pytest_swarm.cluster.local import Cluster
from pytest_swarm.cluster.services.service import Service
from pytest_swarm.cluster.services.service_spec import Healthcheck
from tests.cluster.conftest import IMAGE, NEXT_IMAGE, QUICK, command_of
from tests.support.pasting import keywords_in

pytestmark = pytest.mark.cluster

RATE = 20.0
TRIES = 3
UNREADY = {"swarm.readiness": "off"}
"""Emulates an orchestrator that routes to any running task, ready or not."""
UNDRAINED = {"swarm.drain": "off", "swarm.withdraw": "off"}
"""Emulates an orchestrator that stops a task regardless of in-flight requests."""
SLOW_START = {"env": {**QUICK, "BOOT_SECONDS": "2"}, "replicas": 2, "labels": UNREADY}
LONG_REQUESTS = {
    "env": {"BLOCK_SECONDS": "2", "GRACEFUL": "1"},
    "replicas": 2,
    "labels": UNDRAINED,
    "stop_grace_period": 1,
}


class RunWith(Protocol):
    """Deploy a service, apply a change to it under load, and return the run."""

    def __call__(self, change: Callable[[Service], object], **deployment: Any) -> LoadRun: ...


@pytest.fixture
def run_with(deploy: Callable[..., Service], load: Load) -> RunWith:
    """Retries an invalid run: on a busy machine, some requests are not sent on time."""

    def try_once(change: Callable[[Service], object], deployment: dict[str, Any]) -> LoadRun:
        service = deploy(**deployment)
        try:
            # Only the verdict of a failed run has the fix.
            with contextlib.suppress(BudgetBroken), load(service, rate=RATE) as run:
                change(service)
        finally:
            service.remove()
        return run

    def run_until_valid(change: Callable[[Service], object], **deployment: Any) -> LoadRun:
        for _ in range(TRIES - 1):
            with contextlib.suppress(InvalidRun):
                return try_once(change, deployment)
        return try_once(change, deployment)

    return run_until_valid


def update(service: Service) -> None:
    service.update(image=NEXT_IMAGE)


@pytest.mark.parametrize(
    ("cause", "deployment"),
    [
        (Cause.ONE_REPLICA, {"replicas": 1, "env": QUICK}),
        (Cause.ONE_REPLICA, {**SLOW_START, "replicas": 1}),
        # swarmd always leaves one replica in service.
        (Cause.NOT_LISTENING, {**SLOW_START, "parallelism": 2}),
        (Cause.NOT_LISTENING, SLOW_START),
        (Cause.HEALTHY_TOO_EARLY, {**SLOW_START, "healthcheck": Healthcheck(["python3", "-c", ""], interval=0.5)}),
        (Cause.STOPPED_BUSY, LONG_REQUESTS),
    ],
    ids=lambda value: value.name if isinstance(value, Cause) else "",
)
def test_the_pasted_fix_prevents_the_loss(swarm: Cluster, run_with: RunWith, cause: Cause, deployment: dict) -> None:
    if swarm.engine.name == "docker":
        pytest.skip("Docker's swarm mode ignores the labels that provoke these losses")
    run = run_with(update, **deployment)

    assert run.lost > 0
    assert run.causes[0].cause is cause, run.explain()

    run = run_with(update, **{**deployment, **keywords_in(run.explain())})

    assert run.lost == 0, run.explain()


def test_replacing_all_replicas_at_once_is_reported_until_the_fix_is_pasted(swarm: Cluster, run_with: RunWith) -> None:
    if swarm.engine.name != "docker":
        pytest.skip("only Docker's swarm mode stops all replicas at once")
    deployment = {**SLOW_START, "parallelism": 2}
    run = run_with(update, **deployment)

    assert run.causes[0].cause is Cause.ALL_REPLICAS, run.explain()

    run = run_with(update, **{**deployment, **keywords_in(run.explain())})

    assert Cause.ALL_REPLICAS not in [finding.cause for finding in run.causes], run.explain()


def test_a_longer_grace_period_is_advised_for_a_task_that_was_killed_while_finishing(run_with: RunWith) -> None:
    """The requests outlast the grace period, and the 2 s for which Docker delays the signal."""
    env = {"BLOCK_SECONDS": "4", "GRACEFUL": "1"}

    run = run_with(update, env=env, replicas=2, labels=UNDRAINED, stop_grace_period=1.0)

    (finding,) = [finding for finding in run.causes if finding.cause is Cause.STOPPED_BUSY]
    assert finding.stopped_images == (f"{IMAGE}:1",)
    assert "killed (exit code 137)" in finding.advice
    assert finding.lines.startswith("stop_grace_period: ")
    assert "stop_grace_period=" in run.explain()


def test_a_dead_node_is_reported_as_the_cause(swarm: Cluster, run_with: RunWith) -> None:
    def kill_one(_: Service) -> None:
        with swarm.kill(swarm.nodes[-1]):
            pass

    on_workers = {"replicas": 2, "constraints": ["node.role == worker"]}
    run = run_with(kill_one, **(on_workers if len(swarm.nodes) > 4 else {"replicas": 4}))

    assert {finding.cause for finding in run.causes} <= {Cause.NODE_DIED}
    assert run.lost == sum(finding.count for finding in run.causes)


def crash(swarm: Cluster, task: Mapping[str, Any]) -> None:
    """Kill a task's container directly, so that it looks like a crash to the managers."""
    swarm.node_of(task).client.api.kill(task["Status"]["ContainerStatus"]["ContainerID"])


@pytest.mark.parametrize(
    ("end", "cause"), [(crash, Cause.OWN_FAILURE), (Cluster.kill_task, Cause.TASK_KILLED)], ids=["crash", "fault"]
)
def test_a_crash_is_distinguished_from_an_injected_kill(
    swarm: Cluster, run_with: RunWith, end: Callable[..., object], cause: Cause
) -> None:
    run = run_with(lambda web: end(swarm, web.tasks()[0]), replicas=2)

    assert run.lost > 0
    assert {finding.cause for finding in run.causes} == {cause}, run.explain()


@pytest.mark.loss_budget(lost="any")
def test_a_stalled_task_with_a_short_backlog_is_reported_and_does_not_delay_the_update(
    swarm: Cluster, load: Load
) -> None:
    web = swarm.deploy(f"{IMAGE}:1", name="web", command=command_of("stalling_server.py"), replicas=2)
    task = web.tasks()[0]
    node, process = swarm.node_of(task), str(task["Status"]["ContainerStatus"]["PID"])
    resume = threading.Timer(6.0, node.run_command, [["sh", "-c", f"kill -CONT {process}"]])

    with load(web, rate=RATE, connect_timeout=1.5) as run:
        node.run_command(["sh", "-c", f"kill -STOP {process}"])
        resume.start()
        # Some clients time out before the task is withdrawn.
        time.sleep(1.5)
        web.update(image=NEXT_IMAGE)
        resume.join()

    assert [finding.cause for finding in run.causes] == [Cause.BACKLOG_FULL], run.explain()
    assert run.update_seconds < 30
