"""Every change that is planned loses nothing, from a service that dies at once, with a connection for each request.

`test_rolling_update`, `test_scale_and_drain`, `test_single_replica`, `test_slow_requests`, `test_healthcheck` and
`test_source_ports` have the others.
"""

from __future__ import annotations

from collections.abc import Callable

import pytest

from pytest_swarm import Load
from pytest_swarm.analysis.causes import Cause
from pytest_swarm.cluster.service import Service
from pytest_swarm.providers.local import Cluster
from pytest_swarm.runtime.waiting import Done, NotYet, wait_until
from tests.cluster.command_line import begin_update, recorded_operation, succeed, wait_for_update
from tests.cluster.conftest import COMMAND, IMAGE, NEXT_IMAGE, QUICK
from tests.cluster.losses import assert_nothing_lost, assert_only_docker_loses

pytestmark = pytest.mark.cluster

NOWHERE = "no-such-image:1"
USERS = 10
# Both engines give a task that never starts this long before they judge the update.
WATCH = ["--update-monitor", "1s", "--rollback-monitor", "1s"]


@pytest.mark.gate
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
    # What goes on all the same ends when it may try no more.
    once = ["--restart-condition", "none", "--update-failure-action", action, *WATCH]

    with load(web, users=USERS, requests=None, targets="all-nodes") as run:
        with recorded_operation(swarm, f"update that fails, {action}"):
            begin_update(swarm.leader, web.name, "--image", NOWHERE, *once)
            wait_for_update(swarm.leader, web.name, state)
        # It is put right, whatever became of it.
        with recorded_operation(swarm, "update"):
            begin_update(swarm.leader, web.name, "--image", NEXT_IMAGE, "--update-failure-action", "pause")
            wait_for_update(swarm.leader, web.name, "completed")

    assert_nothing_lost(run)


def test_two_services_updated_at_once_lose_nothing(swarm: Cluster, deploy: Callable[..., Service], load: Load) -> None:
    web = deploy(replicas=3, env=QUICK)
    api = swarm.deploy(f"{IMAGE}:1", name="api", command=COMMAND, replicas=3, env=QUICK, publish={8081: 8080})

    with (
        load(web, users=USERS, requests=None, targets="all-nodes") as of_web,
        load(api, users=USERS, requests=None, targets="all-nodes") as of_api,
    ):
        for service in (web, api):
            begin_update(swarm.leader, service.name, "--image", NEXT_IMAGE)
        for service in (web, api):
            service.wait_converged(NEXT_IMAGE)

    for run in (of_web, of_api):
        assert_nothing_lost(run)


def test_removal_answers_what_is_in_flight_and_refuses_the_rest(
    swarm: Cluster, deploy: Callable[..., Service], load: Load
) -> None:
    web = deploy(replicas=3)

    with load(web, users=USERS, requests=100, targets="all-nodes") as run:
        succeed(swarm.leader, "service", "rm", web.name)

    assert run.ledger.counts["answered"] + run.ledger.counts["refused"] == run.ledger.sent, run.explain()
    assert run.ledger.counts["refused"] > 0, run.explain()
    assert {finding.cause for finding in run.causes} == {Cause.NO_TASK_LEFT}, run.explain()
    # At once: nobody hangs on an address that nobody answers any more.
    assert max(loss.record.seconds for loss in run.ledger.losses) < 1.0, run.explain()


def test_a_drain_has_its_deadline_and_says_what_it_cut_off(deploy: Callable[..., Service], load: Load) -> None:
    web = deploy(replicas=2, env={"BLOCK_SECONDS": "8"}, labels={"swarm.drain-timeout": "2s"})

    # Users would all wait at the same time. So there is always a request that has just begun.
    with load(web, rate=2, late_after=5, targets="all-nodes") as run:
        web.update(image=NEXT_IMAGE)

    assert run.lost > 0, run.explain()
    assert all(loss.received for loss in run.ledger.losses), run.explain()
    errors = [task["Status"].get("Err", "") for task in web.tasks() if task["DesiredState"] == "shutdown"]
    cut_off = [int(error.split(":")[1].split()[0]) for error in errors if "drain timeout" in error]
    # One that ended between the last look and the stop is not lost.
    assert run.lost <= sum(cut_off) <= run.lost + len(cut_off), (errors, run.explain())


def test_kept_connections_lose_only_what_was_sent_as_they_were_cut(deploy: Callable[..., Service], load: Load) -> None:
    """A connection outlives its task's withdrawal; when the drain timeout ends it, at most the request on it is lost.

    Who keeps connections must send again what was not received: RFC 9112, section 9.3.1.
    """
    web = deploy(replicas=3, env=QUICK, labels={"swarm.drain-timeout": "3s"})

    with load(web, users=USERS, requests=None, targets="all-nodes", keep_alive=True) as run:
        web.update(image=NEXT_IMAGE)

    assert all(loss.record.reused for loss in run.ledger.losses), run.explain()
    # Each connection is cut once with each task it leads to, and there are three.
    assert run.lost <= 3 * USERS, run.explain()
    assert run.duplicates == 0, run.explain()


def test_kept_connections_to_a_service_that_closes_them_itself_lose_nothing(
    deploy: Callable[..., Service], load: Load
) -> None:
    web = deploy(replicas=3, env={**QUICK, "GRACEFUL": "1"}, labels={"swarm.drain-timeout": "3s"})

    # One node each: a connection that pauses for seconds may be closed in the very moment when it is used again.
    with load(web, users=USERS, requests=None, targets="one-node", keep_alive=True) as run:
        web.update(image=NEXT_IMAGE)

    assert_nothing_lost(run)


LATE_SECONDS = 20
"""Longer than a task is waited for at a port where no earlier one listened."""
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
