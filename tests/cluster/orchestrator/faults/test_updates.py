"""Updates under the article's load while managers are killed, paused, out of disk space or have a skewed clock."""

from __future__ import annotations

from collections.abc import Callable

import pytest

from pytest_swarm import Load
from pytest_swarm.cluster.local import Cluster
from pytest_swarm.cluster.services.service import Service
from tests.cluster.conftest import NEXT_IMAGE
from tests.cluster.orchestrator.faults.tasks import containers, others, report, running, updating, wait_running

pytestmark = pytest.mark.cluster

UPDATE_SECONDS = 60.0
"""Four times the usual duration of an update of three tasks."""


def update_while_the_leader_dies(swarm: Cluster, web: Service) -> None:
    """Kill the leader once the first task is replaced; the others run new tasks while it is dead."""
    with updating(swarm, web), swarm.kill_leader() as fault:
        wait_running(web, web.deployment.replicas, NEXT_IMAGE, on=others(swarm, fault.node))


def test_the_leader_dies_during_an_update(swarm: Cluster, deploy: Callable[..., Service], load: Load) -> None:
    leader = swarm.leader
    elsewhere = [f"node.hostname!={leader.name}"]
    web = deploy(replicas=2, constraints=elsewhere)

    with load(web, users=5, requests=None, targets=others(swarm, leader)) as run:
        update_while_the_leader_dies(swarm, web)

    report("leader killed during an update", run)
    assert run.lost == 0, run.explain()
    assert run.duplicates == 0, run.explain()


@pytest.mark.usefixtures("docker_may_lose")
def test_a_leader_with_tasks_dies_during_an_update(swarm: Cluster, deploy: Callable[..., Service], load: Load) -> None:
    leader = swarm.leader
    web = deploy(replicas=4)

    with load(web, users=5, requests=None, targets=others(swarm, leader), connect_timeout=2.0) as run:
        update_while_the_leader_dies(swarm, web)

    report("leader with a task killed during an update", run)
    assert run.duplicates == 0, run.explain()


def test_a_leader_that_was_paused_during_an_update_changes_nothing_on_resume(
    swarm: Cluster, deploy: Callable[..., Service], load: Load
) -> None:
    """The old leader resumes mid-update, after its successor has finished the update and scaled the service."""
    leader = swarm.leader
    left = others(swarm, leader)
    web = deploy(replicas=2, constraints=[f"node.hostname!={leader.name}"])

    with load(web, requests=None, targets=left) as run, updating(swarm, web), swarm.pause(leader):
        wait_running(web, 2, NEXT_IMAGE, on=left)
        web.scale(3)
        before = sorted(running(web, on=left)), containers(swarm, web, on=left)

    report("leader paused during an update", run)
    assert (sorted(running(web, on=left)), containers(swarm, web, on=left)) == before
    assert run.lost == 0, run.explain()
    assert run.duplicates == 0, run.explain()


def test_a_full_disk_on_the_leader_during_an_update_loses_nothing(
    swarm: Cluster, deploy: Callable[..., Service], load: Load
) -> None:
    """A manager with free disk space takes over; the update completes while the disk is still full."""
    leader = swarm.leader
    if leader.container.exec_run(["mountpoint", "-q", swarm.engine.state_directory])[0] != 0:
        pytest.skip("this machine has no loop devices")
    web = deploy(replicas=2)

    with (
        load(web, requests=None, targets="all-nodes") as run,
        updating(swarm, web) as update,
        swarm.fill_disk(leader),
    ):
        seconds = update.result().seconds
        web.scale(5)

    report(f"the leader's disk filled up, and the update took {seconds:.1f} s", run)
    assert seconds < UPDATE_SECONDS
    assert run.lost == 0, run.explain()
    assert run.duplicates == 0, run.explain()


def test_a_clock_jump_during_an_update_loses_nothing(
    swarm: Cluster, deploy: Callable[..., Service], load: Load
) -> None:
    """The clock jumps an hour ahead and back: no drain is cut short or prolonged."""
    if swarm.engine.name == "docker":
        pytest.skip("the clock of Docker's engine cannot be skewed separately from the machine's")
    web = deploy(replicas=3)
    for node in swarm.nodes[: swarm.managers]:
        # The first skew restarts the daemon, so it must happen before the update.
        swarm.skew_clock(node, 0.0).heal()
    leader = swarm.leader

    with load(web, requests=None, targets="all-nodes") as run, updating(swarm, web) as update:
        with swarm.skew_clock(leader, 3600.0):
            wait_running(web, 2, NEXT_IMAGE, on=others(swarm))
        seconds = update.result().seconds

    report(f"the leader's clock jumped by an hour and back, and the update took {seconds:.1f} s", run)
    assert seconds < UPDATE_SECONDS
    assert run.lost == 0, run.explain()
    assert run.duplicates == 0, run.explain()
