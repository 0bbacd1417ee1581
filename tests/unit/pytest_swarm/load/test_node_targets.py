"""Which nodes a load sends requests to while tasks start and stop."""

from __future__ import annotations

import contextlib
from collections.abc import Iterator
from pathlib import Path
from types import SimpleNamespace
from typing import Any, cast

import pytest

from pytest_swarm.analysis.load_settings.keywords import Targets as Wanted
from pytest_swarm.analysis.load_settings.settings import BadLoad
from pytest_swarm.cluster.faults.killed_nodes import KilledNodes
from pytest_swarm.cluster.local import Cluster
from pytest_swarm.cluster.services.observer import Follower
from pytest_swarm.cluster.services.service import Service
from pytest_swarm.load.node_targets import FILE_NAME, NodeTargets
from swarm_loadgen.config import DEAD_NODE_FILE
from swarm_loadgen.targets import Targets

NODES = {"n1": "id1", "n2": "id2", "n3": "id3"}


def task(number: int, state: str = "running", desired: str = "running") -> dict[str, Any]:
    return {"NodeID": f"id{number}", "Status": {"State": state}, "DesiredState": desired}


class Place:
    """Three nodes and a service with these tasks; the test notifies the service's followers."""

    def __init__(self, *tasks: dict[str, Any], mode: str = "host") -> None:
        self.nodes = [SimpleNamespace(name=name, address=f"10.0.0.{name[1]}") for name in NODES]
        self.deployment = SimpleNamespace(publish_mode=mode)
        self.killed_nodes = KilledNodes()
        self.name = "web"
        self.published_ports = [8080]
        self.followers: list[Follower] = []
        self.observer = SimpleNamespace(follow=self._follow)
        self._tasks = list(tasks)

    def node_ids(self) -> dict[str, str]:
        return NODES

    def node(self, name: str) -> SimpleNamespace:
        return next(node for node in self.nodes if node.name == name)

    def tasks(self) -> list[dict[str, Any]]:
        return self._tasks

    def targets(self, wanted: Wanted) -> NodeTargets:
        return NodeTargets(cast(Cluster, self), cast(Service, self), wanted)

    @contextlib.contextmanager
    def _follow(self, follower: Follower) -> Iterator[None]:
        self.followers.append(follower)
        yield
        self.followers.remove(follower)

    def notify(self, *tasks: dict[str, Any]) -> None:
        for follower in self.followers:
            follower(tasks)


@pytest.mark.parametrize(
    ("wanted", "hosts"),
    [("one-node", "1"), ("all-nodes", "123"), ("task-nodes", "2"), (("n3", "n1"), "31")],
)
def test_behind_a_mesh_the_configured_nodes_are_the_targets(wanted: Wanted, hosts: str, tmp_path: Path) -> None:
    place = Place(task(2), mode="ingress")
    targets = place.targets(wanted)
    targets.start(tmp_path)
    assert targets.current == [f"10.0.0.{host}:8080" for host in hosts]
    assert bool(place.followers) == (wanted == "task-nodes")
    targets.stop()
    assert not place.followers


def test_a_load_on_one_node_leaves_it_when_it_is_killed(tmp_path: Path) -> None:
    place = Place(task(2), mode="ingress")
    place.killed_nodes.add("n1")
    targets = place.targets("one-node")
    targets.start(tmp_path)
    assert targets.current == ["10.0.0.2:8080"]

    place.killed_nodes.add("n2")
    assert (tmp_path / FILE_NAME).read_text() == "10.0.0.3:8080"
    assert (tmp_path / DEAD_NODE_FILE).read_text() == "10.0.0.2"

    place.killed_nodes.add("n3")
    assert targets.current == ["10.0.0.3:8080"]


@pytest.mark.parametrize(("wanted", "killed"), [("one-node", "n2"), ("all-nodes", "n1"), (("n1",), "n1")])
def test_no_other_kill_changes_the_targets(wanted: Wanted, killed: str, tmp_path: Path) -> None:
    place = Place(task(2), mode="ingress")
    targets = place.targets(wanted)
    targets.start(tmp_path)
    before = targets.current

    place.killed_nodes.add(killed)

    assert targets.current == before
    assert not (tmp_path / DEAD_NODE_FILE).exists()


def test_on_host_ports_the_tasks_are_followed(tmp_path: Path) -> None:
    place = Place(task(1), task(2))
    targets = place.targets("all-nodes")
    targets.start(tmp_path)
    rotation = Targets(tmp_path / FILE_NAME)
    assert [rotation.next() for _ in range(3)] == [("10.0.0.1", 8080), ("10.0.0.2", 8080), ("10.0.0.1", 8080)]

    # One is about to be stopped, one is not running yet.
    place.notify(task(1), task(2, desired="shutdown"), task(3, state="starting"))
    assert {rotation.next() for _ in range(4)} == {("10.0.0.1", 8080)}

    place.notify(task(1), task(2, "shutdown", "shutdown"), task(3))
    assert {rotation.next() for _ in range(4)} == {("10.0.0.1", 8080), ("10.0.0.3", 8080)}


def test_with_no_task_left_the_last_targets_remain(tmp_path: Path) -> None:
    place = Place(task(2))
    place.targets("all-nodes").start(tmp_path)
    place.notify(task(2, "shutdown", "shutdown"))
    assert (tmp_path / FILE_NAME).read_text() == "10.0.0.2:8080"


def test_only_the_named_nodes_are_targets(tmp_path: Path) -> None:
    place = Place(task(1), task(2))
    place.targets(("n1", "n3")).start(tmp_path)
    assert (tmp_path / FILE_NAME).read_text() == "10.0.0.1:8080"
    place.notify(task(2), task(3))
    assert (tmp_path / FILE_NAME).read_text() == "10.0.0.3:8080"


def test_a_port_is_one_that_the_service_publishes(tmp_path: Path) -> None:
    place = Place(task(1), mode="ingress")
    place.published_ports = [8080, 9090]
    targets = NodeTargets(cast(Cluster, place), cast(Service, place), "one-node", 9090)
    targets.start(tmp_path)
    assert targets.current == ["10.0.0.1:9090"]

    with pytest.raises(BadLoad, match="port is 80: expected one that the service publishes, 8080 or 9090"):
        NodeTargets(cast(Cluster, place), cast(Service, place), "one-node", 80)
    place.published_ports = []
    with pytest.raises(BadLoad, match="the service web publishes no port: deploy it with publish="):
        place.targets("one-node")


def test_after_the_load_nothing_is_written(tmp_path: Path) -> None:
    place = Place(task(1))
    targets = place.targets("all-nodes")
    targets.start(tmp_path)
    (in_flight,) = place.followers
    targets.stop()
    assert not place.followers
    in_flight([task(2)])
    assert (tmp_path / FILE_NAME).read_text() == "10.0.0.1:8080"
