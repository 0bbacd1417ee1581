"""What a cluster gets of a planned stack, and what is reported before it boots."""

from __future__ import annotations

import io
import json
import os
import tarfile
from pathlib import Path
from types import SimpleNamespace
from typing import Any

import pytest
from docker.errors import APIError, ImageNotFound

from pytest_swarm.cluster.compose import provisioning
from pytest_swarm.cluster.compose.compose_files import BadStack, Merged
from pytest_swarm.cluster.compose.plan import StackPlan, plan_stack
from pytest_swarm.cluster.compose.provisioning import image_sources, stack_archive
from pytest_swarm.stack.stack import Stack, caveats_of
from tests.unit.pytest_swarm.memory_swarm import MemorySwarm


def plan(hint: str = "", **configuration: Any) -> StackPlan:
    return plan_stack("shop", Merged(configuration, project="shop", hint=hint), "ingress")


def engine(*names: str) -> Any:
    """A local engine that has these images."""

    def get(name: str) -> None:
        if name.endswith(":"):
            raise APIError("invalid reference format", response=SimpleNamespace(status_code=400))  # type: ignore[arg-type]
        if name not in names:
            raise ImageNotFound("no such image")

    return SimpleNamespace(images=SimpleNamespace(get=get))


@pytest.fixture(autouse=True)
def pulled(monkeypatch: pytest.MonkeyPatch) -> list[Any]:
    """The services whose images were requested from a registry that has only the repository `public`."""
    bodies = []

    def pull(body: Any, *_: object) -> str:
        bodies.append(body)
        return "" if body["image"].startswith("public:") else "denied"

    monkeypatch.setattr(provisioning, "pull", pull)
    return bodies


def archived(found: StackPlan) -> dict[str, str]:
    """What the manager gets: the file's name -> its text."""
    with tarfile.open(fileobj=io.BytesIO(stack_archive(found))) as archive:
        return {each.name.rpartition("/")[2]: archive.extractfile(each).read().decode() for each in archive}


def test_what_docker_printed_is_not_interpolated_again(tmp_path: Path) -> None:
    """Docker leaves keys alone, so a `$` there stays one."""
    web = {
        "image": "w:1",
        "environment": {"PASSWORD": "a$b", "a$b": "c"},
        "healthcheck": {"test": ["CMD-SHELL", "pg_isready -U $POSTGRES_USER"]},
        "deploy": {"replicas": 2},
    }

    stack = json.loads(archived(plan(version="3.1", services={"web": web}))["stack.json"])

    # With `version`, Docker would reject its own output: 3.1 lacks these forms of ports and external networks.
    assert stack == {
        "services": {
            "web": {
                "image": "w:1",
                "environment": {"PASSWORD": "a$$b", "a$b": "c"},
                "healthcheck": {"test": ["CMD-SHELL", "pg_isready -U $$POSTGRES_USER"]},
                "deploy": {"replicas": 2},
            }
        }
    }


def test_secrets_and_configs_are_included(tmp_path: Path) -> None:
    (tmp_path / "key").write_text("k")
    (tmp_path / "link").symlink_to("key")
    secrets = {"key": {"file": str(tmp_path / "link")}}
    configs = {"site": {"content": "a $5 site"}}

    files = archived(plan(services={"web": {"image": "w:1"}}, secrets=secrets, configs=configs))

    stack = json.loads(files["stack.json"])
    assert files[stack["secrets"]["key"]["file"].rpartition("/")[2]] == "k"
    assert files[stack["configs"]["site"]["file"].rpartition("/")[2]] == "a $5 site"
    assert "content" not in stack["configs"]["site"]


def test_images_are_found_under_either_name_of_docker_compose(tmp_path: Path) -> None:
    found = plan(services={"web": {"build": {"context": "/shop", "dockerfile_inline": "FROM x"}}})

    for name in ("shop-web", "shop_web"):
        assert image_sources(engine(name), found, print) == {"shop-web:latest": name}


def test_everything_that_is_missing_is_one_line(tmp_path: Path) -> None:
    services = {"web": {"image": "w:"}, "db": {"image": "db:1"}, "job": {"build": {"context": str(tmp_path)}}}
    found = plan("TAG is not set", services=services, secrets={"key": {"file": "/no/key"}})

    with pytest.raises(BadStack) as caught:
        image_sources(engine(), found, print)

    assert str(caught.value).split("; ") == [
        "the images w:, db:1 are not in the local engine, and cannot be pulled (denied): run `docker login` or "
        "`docker compose build`, or leave the service out",
        f"there is no {tmp_path}/Dockerfile, which the image shop-job is built from",
        "there is no content for the secret key (/no/key is not on this machine): "
        'pass secrets={"key": ...}, each with a text or a Path',
        "TAG is not set",
    ]


def test_a_port_that_no_task_serves_is_reported_once() -> None:
    def service(*tasks: tuple[str, str]) -> Any:
        return SimpleNamespace(tasks=lambda: [{"Status": {"State": state, "Err": error}} for state, error in tasks])

    dead = "nothing listens on published port 8443/tcp"
    stack = Stack("shop", {"web": service(("running", dead), ("running", dead), ("shutdown", "x")), "db": service()})

    assert caveats_of(stack) == [f"web: {dead}"]


@pytest.mark.parametrize(("restart", "state"), [("on-failure", "failed"), ("none", "complete"), ("any", "failed")])
def test_an_undeclared_one_shot_that_failed_is_quoted(restart: str, state: str) -> None:
    with MemorySwarm() as swarm:
        setup = swarm.add("setup", restart=restart, state=state)
        setup.last_words = lambda lines: ["no database", "giving up"]

        caveats = caveats_of(Stack("shop", {"setup": setup}))

    assert caveats == ["setup failed in the first deploy: no database | giving up"] * (restart == "on-failure")


def test_a_stack_gives_its_services_and_is_not_updated_itself() -> None:
    web: Any = object()
    stack: Any = Stack("shop", {"web": web})

    assert dict(stack) == {"web": web}
    with pytest.raises(KeyError, match="stack shop has no service 'db': it has web"):
        stack["db"]
    with pytest.raises(AttributeError):
        stack.update(image="shop:2")


def test_a_missing_image_is_pulled_unless_its_name_is_generated_or_its_policy_forbids_it(pulled: list[Any]) -> None:
    services = {
        "cache": {"image": "public:1", "platform": "linux/amd64"},
        "local": {"image": "public:2", "pull_policy": "never"},
        "web": {"build": {"context": "/shop", "dockerfile_inline": "FROM x"}},
    }
    found = plan_stack("shop", Merged({"services": services}, all_services=services), "ingress")

    with pytest.raises(BadStack, match=r"the image public:2 is not .*pull_policy is never"):
        image_sources(engine(), found, print)

    assert pulled == [services["cache"]]


@pytest.mark.parametrize(
    ("settings", "created_at", "has_environment"),
    [
        ({}, "/home/code/env", False),
        ({"command": ["/usr/bin/env", "/opt/env/bin/python"]}, "/home/code/env", False),
        ({"command": ["env/bin/python"]}, "/home/code/env", True),
        ({"environment": {"VIRTUAL_ENV": "/code/env"}}, "/home/code/env", True),
        ({}, "/code/env", True),
    ],
)
def test_a_copy_lacks_git_and_the_environments_that_no_container_uses(tmp_path, settings, created_at, has_environment):
    for name in ("app.py", "node_modules/a/index.js", ".git/HEAD", "env/pyvenv.cfg", "env/bin/activate"):
        (tmp_path / name).parent.mkdir(parents=True, exist_ok=True)
        (tmp_path / name).write_text(f'VIRTUAL_ENV="{created_at}"')
    os.truncate(tmp_path / ".git/HEAD", 250_000_000)
    volumes = [{"type": "bind", "source": str(tmp_path), "target": "/code"}]
    found = plan(services={"web": {"image": "w:1", "volumes": volumes, **settings}})

    with tarfile.open(fileobj=io.BytesIO(provisioning._archive(found.mounts, found.left_out))) as archive:
        names = {Path(member.name).name for member in archive if member.isfile()}

    assert names == {"app.py", "index.js", *(["pyvenv.cfg", "activate"] if has_environment else [])}


@pytest.mark.parametrize(
    ("body", "source", "pulls"),
    [
        ({"image": "public:1"}, "public:1", 0),
        ({"image": "public:1", "pull_policy": "always"}, "public:1", 1),
        ({"image": "private:1", "pull_policy": "always"}, "private:1", 1),
        ({"image": "public:1", "pull_policy": "build", "build": {"context": "git@a:b"}}, "built", 0),
        ({"pull_policy": "always", "build": {"context": "git@a:b"}}, "built", 0),
    ],
)
def test_the_pull_policy_renews_a_local_image(body, source, pulls, pulled, monkeypatch) -> None:
    monkeypatch.setattr(provisioning, "build_services", lambda builds, *_: dict.fromkeys(builds, "built"))
    found = plan_stack("shop", Merged({"services": {"web": body}}, all_services={"web": body}), "ingress")
    notes: list[str] = []

    sources = image_sources(engine("public:1", "private:1"), found, print, notes.append)

    assert (list(sources.values()), len(pulled)) == ([source], pulls)
    assert ("may be stale" in str(notes)) is (source == "private:1")
