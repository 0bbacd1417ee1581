"""A new version that serves and then fails is rolled back, without losing the requests that it can still serve.

`test_planned_changes` covers a version that never serves.
"""

from __future__ import annotations

from collections.abc import Callable, Mapping, Sequence
from typing import Protocol

import pytest

from pytest_swarm import Load, LoadRun
from pytest_swarm.cluster.local import Cluster
from pytest_swarm.cluster.services.conditions import OperationFailed
from pytest_swarm.cluster.services.service import Service
from tests.cluster.command_line import begin_update, recorded_operation, tasks_of, wait_for_update
from tests.cluster.conftest import IMAGE, NEXT_IMAGE, QUICK
from tests.cluster.losses import assert_nothing_lost

pytestmark = pytest.mark.cluster

USERS = 10
ROLL_BACK = ["--update-failure-action", "rollback", "--update-monitor", "5s"]
HEALTHY_ONCE = [
    "--health-cmd=test ! -e /tmp/seen && : > /tmp/seen",
    "--health-interval=500ms",
    "--health-retries=2",
]
"""Only the first healthcheck passes."""
DIES_SOON = [
    "--entrypoint=sh -c '/docker-swarm-test & sleep 1; exit 3'",
    "--restart-max-attempts=1",
    "--update-delay=2s",
]
"""Serves for a second and then exits. The update delay is longer, so that replicas fail one at a time."""


class RollBack(Protocol):
    """Update to a failing version under load and wait for the rollback; return the run and the failed tasks."""

    def __call__(self, *update_options: str) -> tuple[LoadRun, Sequence[Mapping[str, str]]]: ...


@pytest.fixture(params=["stop-first", "start-first"])
def roll_back(request: pytest.FixtureRequest, swarm: Cluster, deploy: Callable[..., Service], load: Load) -> RollBack:
    def update(*options: str) -> tuple[LoadRun, Sequence[Mapping[str, str]]]:
        web = deploy(replicas=3, env=QUICK, order=request.param)
        with (
            load(web, users=USERS, requests=None, targets="all-nodes") as run,
            recorded_operation(swarm, "automatic rollback"),
        ):
            begin_update(swarm.leader, web.name, "--image", NEXT_IMAGE, *ROLL_BACK, *options)
            wait_for_update(swarm.leader, web.name, "rollback_completed")
        tasks = tasks_of(swarm.leader, web.name)
        return run, [
            task for task in tasks if task["Image"] == NEXT_IMAGE and task["CurrentState"].startswith("Failed")
        ]

    return update


def test_a_version_that_turns_unhealthy_is_rolled_back_and_nothing_is_lost(roll_back: RollBack) -> None:
    run, failed = roll_back(*HEALTHY_ONCE)

    assert_nothing_lost(run)
    assert any("unhealthy container" in task["Error"] for task in failed)


@pytest.mark.loss_budget(refused="any", reset="any", closed_early="any")
def test_crashing_version_loses_only_its_in_flight_requests(roll_back: RollBack) -> None:
    run, failed = roll_back(*DIES_SOON)

    assert failed
    assert {event.version for loss in run.ledger.losses for event in loss.received} <= {"2"}
    # Requests that reached no task were refused by a task that had just crashed.
    assert {loss.request_class for loss in run.ledger.losses} <= {"refused", "reset", "closed-early"}
    assert sum(bool(loss.received) for loss in run.ledger.losses) <= USERS * len(failed)
    # Connections are refused until every node learns of the crash; how many depends on the machine's speed.
    assert run.ledger.seconds_with_loss <= 2 * len(failed)


def test_deploy_with_a_missing_command_fails_fast(swarm: Cluster) -> None:
    with pytest.raises(OperationFailed, match=r"its tasks cannot start: .*/not-there"):
        swarm.deploy(f"{IMAGE}:1", name="web", command=["/not-there"])
