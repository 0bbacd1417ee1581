"""A test's changes to the shared cluster are all undone, even if some steps fail."""

from __future__ import annotations

from types import SimpleNamespace
from typing import Any

import pytest
from docker.errors import APIError

from pytest_swarm.cluster.faults.fault import Kind
from pytest_swarm.cluster.lifecycle.boot import Booted, BootTimes
from pytest_swarm.cluster.local import Cluster

pytestmark = pytest.mark.integration


class Service:
    """A service whose removal may fail."""

    def __init__(self, name: str, actions: list[str], refuses: bool = False) -> None:
        self.name = name
        self._actions = actions
        self._refuses = refuses

    def request_removal(self) -> None:
        self._actions.append(f"removed {self.name}")
        if self._refuses:
            raise RuntimeError(f"{self.name} does not go")

    def wait_removed(self) -> None:
        self._actions.append(f"waited for {self.name}")


class Bench(Cluster):
    """A cluster of three nodes, of which n1 is active; `actions` records the calls to it."""

    def __init__(self) -> None:
        self.actions: list[str] = []
        nodes = [_node("n1", "active"), _node("n2", "drain"), _node("n3", "pause")]
        client = SimpleNamespace(api=SimpleNamespace(nodes=lambda: nodes))
        plan: Any = SimpleNamespace(
            shares_layers=False,
            host=None,
            owner=None,
            directory=None,
            engine=None,
            image="node:1",
            managers=1,
            unpacked=None,
            host_ports=(),
        )
        node: Any = SimpleNamespace(name="n1", client=client, is_down=False)
        network: Any = SimpleNamespace(attrs={"IPAM": {"Config": [{"Gateway": "127.0.0.1"}]}})
        link: Any = SimpleNamespace(close=lambda: None)
        booted = Booted((node,), network, BootTimes(0.0, 0.0, 0.0, 0.0), "26.1.5", link)
        super().__init__(plan, booted, SimpleNamespace())  # type: ignore[arg-type]
        self._manager_client = client

    def deploy_fake(self, name: str, *, refuses: bool = False) -> Any:
        service: Any = Service(name, self.actions, refuses)
        self._services.append(service)
        return service

    def activate(self, name: str, *, timeout: float = 0.0) -> None:
        self.actions.append(f"activated {name}")
        if name == "n2":
            raise RuntimeError("n2 stays away")


def _node(name: str, availability: str) -> dict[str, Any]:
    spec = {"Availability": availability, "Role": "manager"}
    return {"Spec": spec, "Status": {"State": "ready"}, "Description": {"Hostname": name}}


def test_everything_is_undone_even_when_parts_fail() -> None:
    cluster = Bench()
    cluster.deploy_fake("first", refuses=True)
    cluster.deploy_fake("second")

    with pytest.raises(ExceptionGroup) as caught:
        cluster.reset()

    removal = ["removed first", "removed second", "waited for first", "waited for second"]
    assert cluster.actions == [*removal, "activated n2", "activated n3"]
    removal, activation = caught.value.exceptions
    assert str(removal) == "first does not go"
    assert isinstance(activation, ExceptionGroup)
    assert [str(each) for each in activation.exceptions] == ["n2 stays away"]


def test_all_services_are_removed_before_any_is_waited_for() -> None:
    """The broker would otherwise drain its worker's blocking request until the timeout."""
    cluster = Bench()
    cluster.deploy_fake("broker")
    cluster.deploy_fake("worker")

    with pytest.raises(ExceptionGroup):
        cluster.reset()

    assert cluster.actions[:4] == ["removed broker", "removed worker", "waited for broker", "waited for worker"]


def test_a_daemon_that_has_crashed_is_waited_for(monkeypatch: pytest.MonkeyPatch) -> None:
    cluster = Bench()
    calls: list[str] = []

    def nodes() -> None:
        calls.append("n1")
        if len(calls) < 3:
            raise ConnectionRefusedError("the daemon starts again")
        raise APIError("this node is no manager")

    cluster.nodes[0].client.api.nodes = nodes
    monkeypatch.setattr(cluster, "wait_for_leader", lambda timeout: calls.append("the leader"))

    cluster.wait_answering()
    assert calls == ["n1", "n1", "n1", "the leader"]
    cluster.wait_answering()
    assert calls[4:] == ["n1"]


def test_services_of_wider_fixtures_stay() -> None:
    cluster = Bench()
    wide = cluster.deploy_fake("wide")
    cluster.deploy_fake("narrow")

    with pytest.raises(ExceptionGroup, match="could not be reset"):
        cluster.reset(keep={wide})

    assert cluster.actions[0] == "removed narrow"
    assert "removed wide" not in cluster.actions


def test_a_fault_does_not_heal_itself_once_its_cluster_is_closed() -> None:
    cluster = Bench()
    cluster.nodes[0].close = lambda: None
    cluster.faults.before_fault = list
    fault = cluster.faults.begin(Kind.KILLED, "n1 killed", [], list, lambda: cluster.actions.append("started n1"), 60.0)

    cluster.close()

    fault._timer.join(30.0)
    assert (fault._timer.is_alive(), cluster.actions) == (False, [])
