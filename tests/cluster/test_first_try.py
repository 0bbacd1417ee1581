"""What a first test meets in an unknown image: its port, its start, a redirect, and the ways in which it fails."""

from __future__ import annotations

import time
from collections.abc import Callable

import pytest

from pytest_swarm import Cluster, DeadlineExceeded, InvalidRun, Load, Service
from tests.cluster.conftest import COMMAND, IMAGE, command_of

pytestmark = pytest.mark.cluster

Start = Callable[..., Service]


@pytest.fixture
def start(swarm: Cluster) -> Start:
    def deploy(way: str, port: int = 8080) -> Service:
        command = [*command_of("starting_server.py"), way, str(port)]
        return swarm.deploy(f"{IMAGE}:1", name="web", command=command, replicas=2, labels={"swarm.readiness": "off"})

    return deploy


@pytest.mark.parametrize(
    ("exposed", "port"),
    [("80", 80), ("80", 8080), ("443 80", 80), ("22 80", 80)],
    ids=["as exposed", "default port", "lower of two", "higher of two"],
)
def test_the_published_port_leads_to_where_the_image_listens(
    swarm: Cluster, load: Load, exposed: str, port: int
) -> None:
    for node in swarm.nodes:
        container = node.client.containers.create(f"{IMAGE}:1", COMMAND)
        container.commit("exposing", "1", changes=f"EXPOSE {exposed}")
        container.remove()
    # swarmd's readiness gate stays on: it waits for the port that was published first.
    web = swarm.deploy("exposing:1", command=[*command_of("starting_server.py"), "at-once", str(port)], replicas=1)

    with load(web, users=1, requests=4, expect_change=False) as run:
        pass

    assert (web.deployment.publish, run.lost) == ({8080: port}, 0)


@pytest.mark.parametrize("way", ["late", "accepts-late", "unavailable"])
@pytest.mark.parametrize("settings", [{"rate": 20}, {"users": 2, "requests": 10}], ids=["open", "closed"])
@pytest.mark.loss_budget(lost=0, slowest="2s")
def test_the_first_start_is_not_part_of_the_test(start: Start, load: Load, way: str, settings: dict) -> None:
    with load(start(way), expect_change=False, **settings) as run:
        pass

    assert run.ledger.sent >= 10


@pytest.mark.loss_budget(lost="any")
def test_losses_of_the_steady_version_are_still_reported(start: Start, load: Load) -> None:
    with load(start("flaky"), rate=20, expect_change=False) as run:
        pass

    assert run.lost > run.ledger.sent / 10


def test_a_redirect_of_the_root_is_followed_unless_it_is_expected(start: Start, load: Load) -> None:
    web = start("redirects")

    with load(web, rate=20, duration=2, expect_change=False) as followed:
        pass
    with load(web, rate=20, duration=1, expect=302, expect_change=False) as expected:
        pass

    assert {(entry.record.path, entry.record.status) for entry in followed.ledger.entries} == {("/home", 200)}
    assert {(entry.record.path, entry.record.status) for entry in expected.ledger.entries} == {("/", 302)}


@pytest.mark.parametrize(
    ("way", "port", "message"),
    [
        ("crashes", 8080, r"a task of web exited with code 2\nThe log of web ends:\n +fatal: bad configuration"),
        ("at-once", 3000, r"listens on port 3000, not on 8080: deploy it with publish=\{8080: 3000\}"),
        ("localhost", 8080, "listens only on localhost, on port 8080"),
        ("not-http", 8080, "does not speak HTTP"),
    ],
    ids=["crash", "other port", "localhost", "not HTTP"],
)
def test_a_service_that_never_serves_is_inspected(start: Start, load: Load, way: str, port: int, message: str) -> None:
    with pytest.raises(InvalidRun, match=message), load(start(way, port), rate=10):
        pass


def test_a_task_that_no_node_can_run_is_refused_early(swarm: Cluster, deploy: Callable[..., Service]) -> None:
    began = time.monotonic()

    with pytest.raises(DeadlineExceeded, match="change its constraints"):
        deploy(constraints="node.labels.disk == ssd")

    assert time.monotonic() - began < 60
