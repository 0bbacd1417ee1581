"""An existing swarm: tests make only permitted changes, and every node is restored afterwards."""

from __future__ import annotations

import base64
import json
import threading
from pathlib import Path
from types import SimpleNamespace
from typing import Any

import pytest
from docker.errors import APIError

from pytest_swarm.cluster.endpoints import EngineEndpoint
from pytest_swarm.cluster.existing import ExistingSwarm, Refused
from pytest_swarm.cluster.services.service_spec import with_image
from pytest_swarm.runtime.progress import Progress

MODE = {"Replicated": {"Replicas": 1}}
SPEC = {"Name": "shop_web", "Mode": MODE, "TaskTemplate": {"ContainerSpec": {"Image": "web:1"}}}


class Engine:
    """The manager n1 of a swarm of three nodes; n3 is paused by its owner. `killed` are containers."""

    base_url = "http://manager"
    api_version, timeout = "1.45", 60
    credstore_env, _auth_configs = None, None

    def __init__(self) -> None:
        self.availability = {"n1": "active", "n2": "active", "n3": "pause"}
        self.killed: list[str] = []
        self.on = "n1"

    def get(self, url: str) -> Any:
        return SimpleNamespace(ok=False)

    def nodes(self) -> list[dict[str, Any]]:
        return [
            {
                "ID": f"id of {name}",
                "Version": {"Index": 1},
                "Spec": {"Availability": availability},
                "Description": {"Hostname": name, "Engine": {"EngineVersion": "29.1.0" if name == "n1" else "28.5.2"}},
                "Status": {"State": "ready", "Addr": f"10.0.0.{name[1:]}"},
            }
            for name, availability in self.availability.items()
        ]

    def update_node(self, node_id: str, version: int, spec: dict[str, str]) -> None:
        self.availability[node_id.removeprefix("id of ")] = spec["Availability"]

    def inspect_service(self, name: str) -> dict[str, Any]:
        return {"ID": "web", "Spec": SPEC, "Version": {"Index": 7}}

    def post(self, url: str, *, headers: dict[str, str], **_: Any) -> Any:
        self.headers = headers
        return SimpleNamespace(raise_for_status=lambda: None)

    def tasks(self, filters: object = None) -> list[dict[str, Any]]:
        """One task, which is replaced after its container is killed."""
        status = {"State": "running", "ContainerStatus": {"ContainerID": f"container{len(self.killed)}"}}
        node = f"id of {self.on}"
        task = {"ID": f"task{len(self.killed)}", "ServiceID": "web", "NodeID": node, "Slot": 1, "Spec": {}}
        return [task | {"DesiredState": "running", "Status": status, "Spec": SPEC["TaskTemplate"]}]

    def kill(self, container: str) -> None:
        self.killed.append(container)


def swarm_of(engine: Engine, *, allow_faults: bool = False, **more: bool) -> ExistingSwarm:
    client: Any = SimpleNamespace(
        api=engine, info=lambda: {"Swarm": {"NodeID": "id of n1"}}, close=lambda: engine.killed.append("the client")
    )
    endpoint = EngineEndpoint("staging", "tcp://10.0.0.1:2376")
    return ExistingSwarm(client, endpoint, "", Progress(None), allow_faults=allow_faults, **more)


def test_every_docker_version_of_the_nodes_is_named() -> None:
    with swarm_of(Engine()) as swarm:
        assert swarm.engine.title_on(swarm.docker_version) == "Docker's swarm mode (Docker 28.5.2, 29.1.0)"


@pytest.mark.parametrize(
    ("act", "reason"),
    [
        (lambda swarm: swarm.drain("n2"), "^swarm.drain disrupts .* staging: allow it with --swarm-allow-faults$"),
        (lambda swarm: swarm.activate("n3"), "--swarm-allow-faults$"),
        (lambda swarm: swarm.kill_task({"ID": "a", "DesiredState": "running", "Status": {}}), "--swarm-allow-faults$"),
        (lambda swarm: swarm.kill("n2"), "^swarm.kill needs the nodes' machines"),
        (lambda swarm: swarm.deploy("web:1"), "^swarm.deploy needs a local cluster"),
        (lambda swarm: swarm.service("shop_web").remove(), "^shop_web existed before the tests"),
    ],
    ids=["drain", "activate", "kill_task", "kill", "deploy", "remove"],
)
def test_disruptive_operations_are_refused(act: Any, reason: str) -> None:
    engine = Engine()

    with swarm_of(engine, allow_faults=False) as swarm, pytest.raises(Refused, match=reason):
        act(swarm)

    assert engine.availability == {"n1": "active", "n2": "active", "n3": "pause"}


def test_a_service_that_is_forgotten_is_no_longer_watched() -> None:
    with swarm_of(Engine()) as swarm:
        before = set(threading.enumerate())
        service = swarm.service("shop_web")
        (observer,) = set(threading.enumerate()) - before

        swarm.forget(service)

        assert not swarm.services
        assert not observer.is_alive()


def test_each_node_is_available_as_before() -> None:
    engine = Engine()
    with swarm_of(engine, allow_faults=True) as swarm:
        swarm.drain("n2")
        swarm.activate("n3")
        assert engine.availability == {"n1": "active", "n2": "drain", "n3": "active"}

        swarm.reset()
        assert engine.availability == {"n1": "active", "n2": "active", "n3": "pause"}

        swarm.drain("n3")

    assert engine.availability == {"n1": "active", "n2": "active", "n3": "pause"}


def test_a_failed_restore_reports_the_command_to_run(monkeypatch: pytest.MonkeyPatch) -> None:
    engine = Engine()

    def refuse(*_: object) -> None:
        raise APIError("this node is no manager any more")

    swarm = swarm_of(engine, allow_faults=True)
    swarm.drain("n2")
    monkeypatch.setattr(engine, "update_node", refuse)
    with pytest.raises(ExceptionGroup) as caught:
        swarm.__exit__(None, None, None)

    (error,) = caught.value.exceptions
    assert "(this node is no manager any more): run docker node update --availability active n2" in str(error)
    assert engine.killed == ["the client"]


def test_a_task_is_killed_if_its_engine_is_reachable() -> None:
    engine = Engine()
    with swarm_of(engine, allow_faults=True) as swarm:
        web = swarm.service("shop_web")

        operation = swarm.kill_task(web.tasks()[0])

        assert engine.killed == ["container0"]
        assert operation.is_fault
        assert swarm.operations == [operation]
        assert swarm.service("web") is web

        engine.on = "n2"
        with pytest.raises(Refused, match="the engine of n2 is not reachable"):
            swarm.kill_task(web.tasks()[0])


def test_a_task_that_has_ended_cannot_be_killed() -> None:
    engine = Engine()
    with swarm_of(engine, allow_faults=True) as swarm:
        (task,) = swarm.service("shop_web").tasks()

        with pytest.raises(ValueError, match=r"^task task0 is not running: its state is complete$"):
            swarm.kill_task({**task, "Status": {"State": "complete"}})

    assert engine.killed == ["the client"]


def test_an_unknown_method_is_an_attribute_error() -> None:
    with swarm_of(Engine(), allow_faults=True) as swarm, pytest.raises(AttributeError, match="'dran'"):
        swarm.dran("n2")


@pytest.mark.parametrize("is_wanted", [True, False])
def test_the_nodes_get_the_registry_login_on_request(
    is_wanted: bool, tmp_path: Path, monkeypatch: pytest.MonkeyPatch
) -> None:
    """Otherwise they use the one that the service has."""
    login = {"username": "me", "password": "secret"}
    auth = base64.b64encode(b"me:secret").decode()
    (tmp_path / "config.json").write_text(json.dumps({"auths": {"registry.example:5000": {"auth": auth}}}))
    monkeypatch.setenv("DOCKER_CONFIG", str(tmp_path))
    engine = Engine()

    with swarm_of(engine, with_registry_auth=is_wanted) as swarm:
        swarm.service("shop_web").reconfigure(lambda spec: with_image(spec, "registry.example:5000/web:2"))

    sent = engine.headers.get("X-Registry-Auth", "")
    assert login.items() <= json.loads(base64.urlsafe_b64decode(sent)).items() if is_wanted else not sent
