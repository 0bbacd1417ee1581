"""Planned changes lose nothing, with a service without graceful shutdown and a new connection for each request.

`test_rolling_update`, `test_scale_and_drain`, `test_single_replica`, `test_slow_requests`, `test_healthcheck` and
`test_source_ports` cover the other planned changes.
"""

from __future__ import annotations

from collections.abc import Callable

import pytest

from pytest_swarm import Load
from pytest_swarm.analysis.causes.causes import Cause
from pytest_swarm.cluster.local import Cluster
from pytest_swarm.cluster.services.service import Service
from pytest_swarm.runtime.waiting import Done, NotYet, wait_until
from tests.cluster.command_line import begin_update, recorded_operation, succeed, wait_for_update
from tests.cluster.conftest import COMMAND, IMAGE, NEXT_IMAGE, QUICK
from tests.cluster.losses import assert_nothing_lost, assert_only_docker_loses

pytestmark = pytest.mark.cluster

MISSING_IMAGE = "no-such-image:1"
USERS = 10
# Both engines give a task that never starts this long before they judge the update.
MONITOR = ["--update-monitor", "1s", "--rollback-monitor", "1s"]


@pytest.mark.gate
@pytest.mark.usefixtures("docker_may_lose")
def test_a_short_scaling_loses_nothing(swarm: Cluster, deploy: Callable[..., Service], load: Load) -> None:
    """The gate's form of the next test. Its update under load is in `test_dns`."""
    web = deploy(replicas=2, env=QUICK)

    with load(web, users=USERS, requests=None, targets="all-nodes") as run:
        web.scale(4)
        web.scale(2)

    assert run.duplicates == 0, run.explain()
    if swarm.engine.name == "orchestrator":  # Docker's swarm mode sends requests to tasks that start or stop
        assert run.lost == 0, run.explain()


@pytest.mark.weekly
@pytest.mark.usefixtures("docker_may_lose")
def test_one_change_after_another_loses_nothing(swarm: Cluster, deploy: Callable[..., Service], load: Load) -> None:
    """The updates are stop-first: `test_fresh_project` has one that is start-first."""
    web = deploy(replicas=2, env=QUICK)

    with load(web, users=USERS, requests=None, targets="all-nodes") as run:
        web.scale(4)
        web.scale(2)
        web.update(image=NEXT_IMAGE)
        web.rollback()
        drained = web.nodes()[-1]
        swarm.drain(drained)
        swarm.activate(drained)

    assert_only_docker_loses(run, swarm.engine.name)


def test_an_update_of_all_at_once_loses_nothing(deploy: Callable[..., Service], load: Load) -> None:
    """With `--update-parallelism 0`."""
    web = deploy(replicas=3, parallelism=0, env=QUICK)

    with load(web, users=USERS, requests=None, targets="all-nodes") as run:
        web.update(image=NEXT_IMAGE)

    assert_nothing_lost(run)


@pytest.mark.parametrize(
    ("action", "state"), [("rollback", "rollback_completed"), ("pause", "paused"), ("continue", "completed")]
)
def test_an_update_that_fails_loses_nothing(
    swarm: Cluster, deploy: Callable[..., Service], load: Load, action: str, state: str
) -> None:
    web = deploy(replicas=3, env=QUICK, order="start-first")
    # With `continue`, the update ends only once failed tasks are no longer restarted.
    no_restart = ["--restart-condition", "none", "--update-failure-action", action, *MONITOR]

    with load(web, users=USERS, requests=None, targets="all-nodes") as run:
        with recorded_operation(swarm, f"update that fails, {action}"):
            begin_update(swarm.leader, web.name, "--image", MISSING_IMAGE, *no_restart)
            wait_for_update(swarm.leader, web.name, state)
        # A working image fixes the service, whatever state the failed update left.
        with recorded_operation(swarm, "docker service update"):
            begin_update(swarm.leader, web.name, "--image", NEXT_IMAGE, "--update-failure-action", "pause")
            wait_for_update(swarm.leader, web.name, "completed")

    assert_nothing_lost(run)


def test_two_services_updated_at_once_lose_nothing(swarm: Cluster, deploy: Callable[..., Service], load: Load) -> None:
    web = deploy(replicas=3, env=QUICK)
    api = swarm.deploy(f"{IMAGE}:1", name="api", command=COMMAND, replicas=3, env=QUICK, publish={8081: 8080})

    with (
        load(web, users=USERS, requests=None, targets="all-nodes") as web_run,
        load(api, users=USERS, requests=None, targets="all-nodes") as api_run,
    ):
        for service in (web, api):
            begin_update(swarm.leader, service.name, "--image", NEXT_IMAGE)
        for service in (web, api):
            service.wait_converged(NEXT_IMAGE)

    for run in (web_run, api_run):
        assert_nothing_lost(run)


@pytest.mark.loss_budget(refused="any")
def test_removal_completes_in_flight_requests_and_refuses_the_rest(
    swarm: Cluster, deploy: Callable[..., Service], load: Load
) -> None:
    web = deploy(replicas=3)

    with load(web, users=USERS, requests=100, targets="all-nodes") as run:
        succeed(swarm.leader, "service", "rm", web.name)

    assert run.ledger.counts["answered"] + run.ledger.counts["refused"] == run.ledger.sent, run.explain()
    assert run.ledger.counts["refused"] > 0, run.explain()
    assert {finding.cause for finding in run.causes} == {Cause.NO_TASK_LEFT}, run.explain()
    # Connections are refused immediately, so no client hangs on an unreachable address.
    assert max(loss.record.seconds for loss in run.ledger.losses) < 1.0, run.explain()


@pytest.mark.loss_budget(lost="any")
def test_a_drain_times_out_and_reports_the_requests_it_cut_off(deploy: Callable[..., Service], load: Load) -> None:
    web = deploy(replicas=2, env={"BLOCK_SECONDS": "8"}, labels={"swarm.drain-timeout": "2s"})

    # Closed-loop users would all wait in step. An open-loop load always has a request that has just started.
    with load(web, rate=2, late_after=5, targets="all-nodes") as run:
        web.update(image=NEXT_IMAGE)

    assert run.lost > 0, run.explain()
    assert all(loss.received for loss in run.ledger.losses), run.explain()
    assert [found.code for found in run.causes] == ["drain-timeout"], run.explain()
    assert '"swarm.drain-timeout": "60s"' in run.explain()
    errors = [task["Status"].get("Err", "") for task in web.tasks() if task["DesiredState"] == "shutdown"]
    cut_off = [int(error.split(":")[1].split()[0]) for error in errors if "drain timeout" in error]
    # A request that completed between the last poll and the stop is not lost.
    assert run.lost <= sum(cut_off) <= run.lost + len(cut_off), (errors, run.explain())


def test_the_label_that_a_drain_timeout_prints_ends_the_losses(deploy: Callable[..., Service], load: Load) -> None:
    web = deploy(replicas=2, env={"BLOCK_SECONDS": "8"}, labels={"swarm.drain-timeout": "60s"})

    with load(web, rate=2, late_after=5, targets="all-nodes") as run:
        web.update(image=NEXT_IMAGE)

    assert run.lost == 0, run.explain()


def test_pausing_keep_alive_clients_need_no_graceful_shutdown(deploy: Callable[..., Service], load: Load) -> None:
    web = deploy(replicas=3, env=QUICK)

    with load(web, rate=20, targets="all-nodes", keep_alive=True) as run:
        web.update(image=NEXT_IMAGE)

    assert_nothing_lost(run)
    assert run.update_seconds < 45


def test_clients_that_never_pause_need_no_graceful_shutdown(deploy: Callable[..., Service], load: Load) -> None:
    web = deploy(replicas=3, env=QUICK)

    with load(web, users=USERS, requests=None, targets="one-node", keep_alive=True) as run:
        web.update(image=NEXT_IMAGE)

    assert_nothing_lost(run)
    assert run.update_seconds < 45


LATE_SECONDS = 20
"""Longer than the readiness check waits for a port that no earlier task listened on."""
TWO_SERVERS = f"(sleep {LATE_SECONDS}; PORT=8081 exec {COMMAND[0]}) & exec {COMMAND[0]}"


def test_an_update_waits_for_a_second_port_that_opens_late(swarm: Cluster, load: Load) -> None:
    ports, command = {8080: 8080, 8081: 8081}, ["sh", "-c", TWO_SERVERS]
    web = swarm.deploy(f"{IMAGE}:1", name="web", replicas=2, publish=ports, command=command, env=QUICK)
    errors = [task["Status"].get("Err") for task in web.tasks()]
    assert errors == ["nothing listens on published port 8081/tcp: the task listens on port 8080/tcp"] * 2
    wait_until(lambda: _has_no_error(web), what="the second port to be noticed", timeout=60.0)

    with load(web, users=USERS, requests=None, targets="all-nodes", port=8081) as run:
        web.update(image=NEXT_IMAGE)

    assert_nothing_lost(run)


def _has_no_error(service: Service) -> Done[None] | NotYet:
    errors = [error for task in service.tasks() if (error := task["Status"].get("Err"))]
    return NotYet("; ".join(errors)) if errors else Done(None)
