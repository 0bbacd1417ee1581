"""The nodes attribute each connection to the same task as the service's own log, which most services lack."""

from __future__ import annotations

from collections.abc import Callable
from pathlib import Path

import pytest

from pytest_swarm import Load
from pytest_swarm.cluster.local import Cluster
from pytest_swarm.cluster.services.service import Service
from pytest_swarm.report.timeline import build_timeline
from tests.cluster.conftest import IMAGE, NEXT_IMAGE, QUICK

pytestmark = pytest.mark.cluster


@pytest.mark.parametrize("keep_alive", [False, True], ids=["fresh", "keep-alive"])
@pytest.mark.loss_budget(lost="any")
def test_the_nodes_and_the_service_name_the_same_task(
    deploy: Callable[..., Service], load: Load, keep_alive: bool
) -> None:
    web = deploy(replicas=3, env=QUICK)

    with load(web, rate=40, targets="all-nodes", keep_alive=keep_alive) as run:
        web.update(image=NEXT_IMAGE)

    received = [entry for entry in run.ledger.entries if entry.received]
    assert len(received) > 100
    attributed = [(entry.led_to.task, entry.led_to.node) if entry.led_to else None for entry in received]
    assert attributed == [(entry.received[0].task, entry.received[0].node) for entry in received]


@pytest.mark.usefixtures("docker_may_lose")
def test_a_service_without_a_log_has_lanes_and_versions(swarm: Cluster, load: Load) -> None:
    server = (Path(__file__).parent / "plain_server.py").read_text()
    web = swarm.deploy(f"{IMAGE}:1", name="web", replicas=2, command=["/usr/bin/python3", "-ISBc", server])

    with load(web, rate=20, path="/5", targets="all-nodes") as run:
        web.update(image=NEXT_IMAGE)

    assert run.versions == {f"{IMAGE}:1", NEXT_IMAGE}, run.explain()
    assert not any("names a version" in each for each in run.not_checked)
    lanes = build_timeline(run.ledger, run.operations).lanes
    assert len(lanes) == 4, lanes
    assert all(lane.node and lane.task.startswith("web.") for lane in lanes), lanes
