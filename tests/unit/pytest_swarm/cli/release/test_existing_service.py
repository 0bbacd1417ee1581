"""What `check` and `advise` send to an existing swarm, and what they leave there. The manager is a mock."""

from __future__ import annotations

import copy
import json
import os
import signal
from collections.abc import Callable, Iterator
from pathlib import Path
from typing import Any

import docker
import pytest

from pytest_swarm.cli.main import main
from pytest_swarm.cluster.existing import connect
from pytest_swarm.load import probe
from pytest_swarm.load.generator import LoadFailed
from pytest_swarm.measure.service_target import ServiceTarget
from pytest_swarm.runtime.progress import Progress
from tests.support.printed import unwrapped
from tests.unit.pytest_swarm.fake_engine import engine_at

pytestmark = pytest.mark.integration

OLD = f"registry.test/shop:latest@sha256:{'a' * 64}"
NEW = f"registry.test/shop@sha256:{'b' * 64}"
POLICY = {"Parallelism": 1, "Delay": 2_000_000_000, "Order": "start-first", "FailureAction": "pause"}


class Manager:
    """Has one service with four tasks, and like Docker omits a delay of 0. `after[n]` runs after the nth change."""

    def __init__(self) -> None:
        self.url = ""
        self.spec: dict[str, Any] = {
            "Name": "web",
            "TaskTemplate": {"ContainerSpec": {"Image": OLD}},
            "Mode": {"Replicated": {"Replicas": 4}},
            "UpdateConfig": dict(POLICY),
            "EndpointSpec": {"Ports": [{"PublishedPort": 8080, "TargetPort": 80}]},
        }
        self.changes: list[dict[str, Any]] = []
        self.after: dict[int, Callable[[], object]] = {}
        self.others: list[dict[str, Any]] = []
        self.accepts = 100
        self.status: dict[str, Any] = {}

    @property
    def images(self) -> list[str]:
        return [each["TaskTemplate"]["ContainerSpec"]["Image"] for each in self.changes]

    def responses(self) -> dict[str, Any]:
        node = {"ID": "n1", "Description": {"Hostname": "n1"}, "Status": {"State": "ready", "Addr": "127.0.0.1"}}
        return {
            "GET /nodes": [node],
            "GET /info": {"Swarm": {"NodeID": "n1"}},
            "GET /services/web": lambda _: {"ID": "web", "Version": {"Index": 1}, "Spec": self.spec, **self.status},
            "GET /services": lambda _: [{"Spec": each} for each in (self.spec, *self.others)],
            "GET /tasks": self._tasks,
            "POST /services/web/update": self._update,
        }

    def _tasks(self, _: bytes) -> list[dict[str, Any]]:
        task = {"NodeID": "n1", "DesiredState": "running", "Status": {"State": "running"}}
        return [{**task, "ID": f"t{slot}", "Slot": slot, "Spec": self.spec["TaskTemplate"]} for slot in range(1, 5)]

    def _update(self, body: bytes) -> Any:
        if len(self.changes) >= self.accepts:
            return 403, {"message": "read-only"}
        self.changes.append(json.loads(body))
        self.spec = json.loads(body)
        if config := self.spec.get("UpdateConfig"):
            kept = {key: value for key, value in config.items() if (key, value) != ("Delay", 0)}
            self.spec["UpdateConfig"] = {"FailureAction": "pause", "Order": "stop-first", **kept}
        self.after.get(len(self.changes), lambda: None)()
        return {}

    def run(self, words: str) -> int:
        command, *options = words.split()
        return main([command, "--swarm-host", self.url, "--update", f"web={NEW}", *options])


def terminate() -> None:
    os.kill(os.getpid(), signal.SIGTERM)


@pytest.fixture
def manager(tmp_path: Path, monkeypatch: pytest.MonkeyPatch) -> Iterator[Manager]:
    """No request is sent to the service: every load ends as failed."""

    def finish(*_: object) -> None:
        raise LoadFailed("this test has no load")

    monkeypatch.chdir(tmp_path)
    monkeypatch.setattr(probe, "probe", lambda _, ports, *__: dict.fromkeys(ports, ("http", 200)))
    monkeypatch.setattr(ServiceTarget, "start", lambda *_: None)
    monkeypatch.setattr(ServiceTarget, "abort", lambda *_: None)
    monkeypatch.setattr(ServiceTarget, "finish", finish)
    manager = Manager()
    with engine_at(tmp_path / "manager.sock") as engine:
        engine.responses |= manager.responses()
        manager.url = engine.url
        yield manager


@pytest.mark.parametrize(
    ("words", "images"),
    [("", [NEW]), ("--restore", [NEW, OLD]), ("--rollback", [NEW, OLD]), ("--rollback --restore", [NEW, OLD])],
)
def test_images_are_sent_with_their_digests(
    manager: Manager, capsys: pytest.CaptureFixture[str], words: str, images: list[str]
) -> None:
    manager.run(f"check {words}")

    assert manager.images == images
    assert f"web is updated from {OLD} to {NEW}" in capsys.readouterr().err


@pytest.mark.parametrize("policy", [POLICY, None])
@pytest.mark.parametrize(("words", "image"), [("--restore", OLD), ("", NEW)])
def test_an_interrupted_hold_leaves_no_policy_behind(
    manager: Manager, words: str, image: str, policy: dict[str, Any] | None
) -> None:
    if policy is None:
        del manager.spec["UpdateConfig"]
    manager.after[1] = terminate

    assert manager.run(f"check --hold 30s {words}") == 130

    # In one request: the old policy with the new image would replace more tasks.
    assert manager.images == [NEW, image]
    assert manager.spec.get("UpdateConfig") == policy


def test_an_interrupted_hold_of_a_test_leaves_no_policy_behind(manager: Manager) -> None:
    manager.after[1] = lambda: os.kill(os.getpid(), signal.SIGINT)

    with pytest.raises(KeyboardInterrupt), connect("", manager.url, "", Progress(None)) as swarm:
        swarm.service("web").update(NEW, hold=30)

    assert manager.spec["UpdateConfig"] == POLICY


@pytest.mark.parametrize("words", ["", "--allow-downtime"])
def test_advise_stops_all_tasks_only_with_consent(
    manager: Manager, capsys: pytest.CaptureFixture[str], words: str
) -> None:
    before = copy.deepcopy(manager.spec)

    manager.run(f"advise {words}")

    tried = {(each["UpdateConfig"]["Order"], each["UpdateConfig"]["Parallelism"]) for each in manager.changes}
    assert ("stop-first", 2) in tried
    assert (("stop-first", 4) in tried) == bool(words)
    assert ("--allow-downtime tries it" in capsys.readouterr().err) != bool(words)
    assert set(manager.images) == {OLD, NEW}
    assert manager.spec == before


@pytest.mark.parametrize("changes", [1, 2, 3, 7])
def test_an_interrupted_advise_restores_everything(manager: Manager, changes: int) -> None:
    before = copy.deepcopy(manager.spec)
    manager.after[changes] = terminate

    assert manager.run("advise") == 130

    assert manager.spec == before


def test_the_policy_is_restored_though_another_client_has_deployed(
    manager: Manager, capsys: pytest.CaptureFixture[str]
) -> None:
    def deploy() -> None:
        manager.spec |= {"TaskTemplate": {"ContainerSpec": {"Image": "shop:3"}}, "Labels": {"team": "shop"}}
        terminate()

    manager.after[1] = deploy

    manager.run("check --hold 30s --restore")

    assert manager.images[-1] == "shop:3"
    assert (manager.spec["UpdateConfig"], manager.spec["Labels"]) == (POLICY, {"team": "shop"})
    assert "web is not fully restored: another client has set its image to shop:3" in capsys.readouterr().err


def test_an_image_is_not_released_to_several_stacks(manager: Manager, capsys: pytest.CaptureFixture[str]) -> None:
    manager.spec["Labels"] = {"com.docker.stack.namespace": "staging"}
    manager.others = [manager.spec | {"Name": "live_web", "Labels": {"com.docker.stack.namespace": "live"}}]
    words = ["check", "--swarm-host", manager.url, "--image", NEW]

    assert main(words) != 0
    assert "several stacks (live, staging): choose one with --stack NAME" in capsys.readouterr().err
    assert manager.images == []

    main([*words, "--stack", "staging"])
    assert f": web is updated from {OLD} to {NEW}; nothing else is touched" in capsys.readouterr().err
    assert manager.images == [NEW]


def test_a_refused_restore_prints_the_command(manager: Manager, capsys: pytest.CaptureFixture[str]) -> None:
    manager.accepts = 1
    manager.after[1] = terminate

    manager.run("check --hold 30s --restore")

    command = f"docker service update --image={OLD} --update-parallelism=1 --update-delay=2s web"
    assert f"note: web could not be restored (read-only): run {command}\n" in capsys.readouterr().err


def test_the_log_of_a_failed_update_has_no_secrets_and_no_control_characters(
    manager: Manager, capsys: pytest.CaptureFixture[str], monkeypatch: pytest.MonkeyPatch
) -> None:
    variables = ["STRIPE_KEY=wombat-walks", "DB=pg://shop:otter-swims@db/shop", "MODE=production"]
    manager.spec["TaskTemplate"]["ContainerSpec"] |= {"Env": variables, "Args": ["--password", "heron-flies"]}
    manager.after[1] = lambda: manager.status.update(UpdateStatus={"State": "paused"})
    log = (
        b"\x1b[2Jproduction: wombat-walks otter-swims heron-flies\x07\ngot lynx-hides, mole-digs, hare-runs; token=bat"
    )
    monkeypatch.setattr("pytest_swarm.cluster.logs.task_logs.LogReader", lambda *_: [log])
    monkeypatch.setattr(docker.APIClient, "containers", lambda *_, **__: [])

    assert manager.run("check -H X-Shop:lynx-hides -d pin=mole-digs --path /?k=hare-runs") == 1

    assert unwrapped(capsys.readouterr().out).endswith("ends: production: * * *\ufffd got *, *, *; token=*")
