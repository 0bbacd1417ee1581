"""A function disturbs an update at each of its moments, on either orchestrator."""

from __future__ import annotations

from collections.abc import Callable

import pytest

from pytest_swarm import Cluster, Healthcheck, InvalidRun, Load, OperationFailed, Service
from tests.cluster.conftest import IMAGE, NEXT_IMAGE, QUICK

pytestmark = pytest.mark.cluster

Deploy = Callable[..., Service]
FIRST_IMAGE = f"{IMAGE}:1"
PROBE = ["CMD", "python3", "-c", "import socket; socket.socket().connect(('127.0.0.1', 8080))"]
HEALTHCHECK = Healthcheck(PROBE, timeout="10s", start_period="1m")
ENV = {**QUICK, "GRACEFUL": "1"}
SLOW_START = {"BOOT_SECONDS": "4"}


def running_images(web: Service) -> list[str]:
    running = [task for task in web.tasks() if task["Status"]["State"] == "running"]
    return sorted(task["Spec"]["ContainerSpec"]["Image"].partition("@")[0] for task in running)


def test_the_leader_dies_once_the_update_is_submitted(swarm: Cluster, deploy: Deploy) -> None:
    web = deploy(replicas=2, env=ENV, constraints="node.role == worker")

    update = web.update(image=NEXT_IMAGE, during=lambda: swarm.kill_leader(limit="5m"))

    fault = swarm.operations[-2]
    assert fault.is_fault
    assert update.started < fault.started < update.finished < fault.finished < float("inf")
    assert running_images(web) == [NEXT_IMAGE] * 2


def test_the_service_is_scaled_while_a_replacement_is_starting(deploy: Deploy) -> None:
    web = deploy(replicas=2, env=ENV, healthcheck=HEALTHCHECK)

    update = web.update(image=NEXT_IMAGE, env=SLOW_START, during=lambda: web.scale(3), when="starting")

    assert not update.is_superseded
    assert running_images(web) == [NEXT_IMAGE] * 3


@pytest.mark.usefixtures("docker_may_lose")
def test_a_rollback_between_two_batches_supersedes_the_update(deploy: Deploy, load: Load) -> None:
    web = deploy(replicas=2, env=ENV, order="start-first", delay="5s")

    with load(web, rate=10) as run:
        update = web.update(image=NEXT_IMAGE, during=web.rollback, when="between-batches")

    assert update.is_superseded
    assert [operation.name for operation in run.operations] == ["rollback", "update"]
    assert run.update_seconds == pytest.approx(update.seconds)
    assert running_images(web) == [FIRST_IMAGE] * 2


def test_a_second_update_while_the_last_task_is_monitored(deploy: Deploy) -> None:
    web = deploy(replicas=1, env=ENV, monitor="8s")

    update = web.update(image=NEXT_IMAGE, during=lambda: web.update(image=FIRST_IMAGE), when="monitoring")

    assert update.is_superseded
    assert running_images(web) == [FIRST_IMAGE]


@pytest.mark.usefixtures("docker_may_lose")
def test_a_moment_that_never_comes_makes_the_run_unproven(deploy: Deploy, load: Load) -> None:
    web = deploy(replicas=1, env=ENV, order="start-first")

    with pytest.raises(InvalidRun, match="between-batches"), load(web, rate=10) as run:
        web.update(image=NEXT_IMAGE, during=lambda: pytest.fail("one replica has one batch"), when="between-batches")

    assert "moment-missed" in [finding.code for finding in run.result.findings]


def test_a_failed_update_is_rolled_back_with_the_given_settings(deploy: Deploy) -> None:
    web = deploy(replicas=2, env=ENV, failure_action="rollback", max_failure_ratio=0.1, rollback_order="start-first")

    with pytest.raises(OperationFailed, match="rollback"):
        web.update(image=NEXT_IMAGE, command=["python3", "-c", "raise SystemExit(1)"])
    web.wait_converged(FIRST_IMAGE, ends=["rollback_completed"])

    policy = web.inspect()["Spec"]["RollbackConfig"]
    assert (policy["Order"], policy["Parallelism"]) == ("start-first", 1)
    assert running_images(web) == [FIRST_IMAGE] * 2
