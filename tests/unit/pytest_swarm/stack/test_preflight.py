"""One message names everything that a stack's files show, before anything is pulled, built or deployed."""

from __future__ import annotations

import dataclasses
from pathlib import Path
from types import SimpleNamespace
from typing import Any

import pytest

from pytest_swarm.cluster.compose import provisioning
from pytest_swarm.cluster.compose.capacity import Capacity
from pytest_swarm.cluster.compose.compose_files import BadStack, Merged, resolve
from pytest_swarm.cluster.compose.selection import Selection
from pytest_swarm.stack.preflight import Preflight
from pytest_swarm.stack.project import ProjectFiles, ProjectOptions, StackProject, plan_project
from pytest_swarm.stack.release_plan import NoChange, ReleaseRequest
from tests.unit.pytest_swarm.stack.test_stack import engine

STACK = """
services:
  web:
    image: shop:${SHOP_TAG:?}
    env_file: [a.env, b.env, {path: optional.env, required: false}]
    ports: ["80:80"]
    secrets: [cert]
  api:
    build: ./api
    environment: ["A=${SHOP_A:?}${SHOP_B:?}"]
    ports: ["80:81"]
    volumes: ["./api.conf:/api.conf", "./${SHOP_A}.conf:/a.conf"]
    deploy: {replicas: 2, placement: {max_replicas_per_node: 1}}
secrets:
  cert: {external: true}
"""
WEB = {"image": "shop:1", "ports": [{"published": 80, "target": 80}]}


@pytest.fixture(autouse=True)
def pulled(monkeypatch: pytest.MonkeyPatch) -> list[str]:
    images: list[str] = []
    monkeypatch.setattr(provisioning, "pull", lambda body, *_: images.append(body["image"]))
    return images


def preflight(said: list[Any], **settings: Any) -> Preflight:
    one_node = Capacity(1, 1)
    return Preflight(
        host=engine(),
        progress=print,
        announce=said.append,
        name="shop",
        publish_mode="ingress",
        capacity=one_node,
        **settings,
    )


@pytest.mark.integration
def test_all_obstacles_come_at_once_with_their_remedies(tmp_path: Path, pulled: list[str]) -> None:
    (file := tmp_path / "stack.yml").write_text(STACK)
    checks = preflight([], request=ReleaseRequest(service="shop"))

    with pytest.raises(BadStack) as caught, checks.completing_errors([file], Selection()):
        resolve([file], print)

    expected = [
        "the stack has 9 obstacles",
        "SHOP_A, SHOP_B, SHOP_TAG",
        "a.env is missing",
        "b.env is missing",
        "api.conf is not on this machine",
        "api and web both publish port 80",
        'pass secrets={"cert": ...}',
        "run with --swarm-nodes=2",
        "service is shop",
        "there is no api/Dockerfile",
        "the local engine lacks shop:...",
    ]
    lines = str(caught.value).splitlines()
    assert [(part, line) for part, line in zip(expected, lines, strict=True) if part not in line] == []
    assert pulled == []


def test_only_images_that_no_service_builds_are_pulled(tmp_path: Path, pulled: list[str]) -> None:
    (tmp_path / "dockerfile").touch()  # Docker accepts the lower case
    web = {"image": "shop", "build": {"context": str(tmp_path)}}

    preflight([]).check(Merged({"services": {"web": web, "job": {"image": "shop:latest"}, "db": {"image": "db:1"}}}))

    assert pulled == ["db:1"]


@pytest.mark.parametrize(
    ("settings", "advised"),
    [
        ({}, [True]),
        ({"command": ["celery", "beat"]}, [False]),
        ({"volumes": [{"type": "volume", "source": "data", "target": "/data"}]}, [False]),
        ({"image": "postgres:17"}, []),
        ({"ports": []}, []),
        ({"deploy": {"replicas": 2}}, []),
        ({"deploy": {"update_config": {"order": "start-first"}}}, []),
    ],
)
def test_a_single_server_that_stops_first_is_announced_without_harmful_advice(settings: Any, advised: Any) -> None:
    said: list[str] = []

    preflight(said).check(Merged({"services": {"web": WEB}}), Merged({"services": {"web": WEB | settings}}))

    assert ["start-first" in line for line in map(str, said) if "only replica" in line] == advised


def test_an_accepted_downtime_is_not_announced() -> None:
    said: list[str] = []

    dataclasses.replace(preflight(said), accepted_downtime={"web"}).check(Merged({"services": {"web": WEB}}))

    assert not any("only replica" in str(line) for line in said)


def test_an_ambiguous_service_is_an_obstacle_once_all_images_are_known() -> None:
    merged = Merged({"services": {"api": {"image": "api:1"}, "web": {"image": "web:1"}}})
    host: Any = SimpleNamespace(images=SimpleNamespace(get=lambda _: SimpleNamespace(attrs={})))
    said: list[object] = []
    checks = preflight(said, has_commands=True)

    checks.check(merged)

    assert ["publishes no web port" in str(line) for line in said] == [True]
    with pytest.raises(BadStack, match="could run in api or web: choose one with service="):
        dataclasses.replace(checks, host=host).check(merged)


def test_the_ref_gets_a_secret_that_is_not_committed(tmp_path: Path) -> None:
    def export(name: str) -> Merged:
        (folder := tmp_path / name).mkdir()
        return Merged({"services": {"web": WEB}, "secrets": {"token": {"file": str(folder / "token")}}}, folder=folder)

    old, new = export("old"), export("new")
    with pytest.raises(BadStack, match=r"^there is no content for the secret token"):
        preflight([]).check_exports(old, new)
    (new.folder / "token").write_text("t")

    preflight([]).check_exports(old, new)

    assert (old.folder / "token").read_text() == "t"


def planned(services: dict[str, Any], new: dict[str, Any] | None = None, **settings: Any) -> StackProject:
    def model(bodies: dict[str, Any]) -> Merged:
        return Merged({"services": bodies}, model={"services": bodies})

    options = ProjectOptions(files=(), **settings)
    return plan_project(ProjectFiles(options, model(services), new and model(new), options.release), preflight([]))


def test_without_a_build_the_applications_of_one_publisher_are_restarted() -> None:
    images = {"web": "acme/web:1", "job": "acme/job:1", "db": "acme/postgres:1", "charts": "grafana/grafana:1"}
    services = {name: {"image": image} for name, image in images.items()}

    project = planned(services)

    assert project.restarted_with("web") == {"web", "job"}


def with_volume(image: str, name: str) -> dict[str, Any]:
    return {"image": image, "volumes": [{"type": "volume", "source": name, "target": "/data"}]}


@pytest.mark.parametrize(
    ("settings", "pinned", "service"),
    [
        ({}, set(), ""),
        ({"from_ref": "main"}, {"web", "db"}, ""),
        ({"release": ReleaseRequest(images=("shop:2",)), "is_only_release": True}, {"web"}, "web"),
    ],
    ids=["no release", "a test", "a command"],
)
def test_each_service_that_a_release_may_replace_is_pinned(settings: Any, pinned: set[str], service: str) -> None:
    project = planned({"web": with_volume("shop:1", "files") | WEB, "db": with_volume("postgres:17", "db")}, **settings)

    assert (set(project.plan.updated), project.request.service) == (pinned, service)


@pytest.mark.parametrize(
    ("settings", "migrates"),
    [({}, True), ({"is_only_release": True}, False), ({"is_only_release": True, "from_ref": "main"}, True)],
)
def test_a_command_migrates_the_old_version_only_if_that_is_a_ref(settings: Any, migrates: bool) -> None:
    project = planned({"web": WEB}, release=ReleaseRequest(migrate=("up",)), **settings)

    assert bool(project.initial_commands().migrate) == migrates


def test_a_command_refuses_new_files_that_change_nothing() -> None:
    with pytest.raises(NoChange, match="describes the same stack"):
        planned({"web": WEB}, {"web": WEB}, release=ReleaseRequest(to=(Path("new.yml"),)), is_only_release=True)
