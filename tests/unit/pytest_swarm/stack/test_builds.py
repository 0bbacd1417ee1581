"""What Compose is given to build, and which services get the image."""

import json
from pathlib import Path
from subprocess import CompletedProcess
from unittest.mock import MagicMock

import pytest

from pytest_swarm.cluster.compose import compose_build
from pytest_swarm.cluster.compose.compose_files import BadStack, Merged, resolve
from pytest_swarm.stack.builds import built_images

pytestmark = pytest.mark.integration

COMPOSE = """name: shop
services:
  base: {build: ., profiles: [build]}
  web: {build: {args: [FLAVOUR, UNSET], tags: [mine], additional_contexts: {base: 'service:base'}}}
  plain: {build: .}
  worker: {image: shop-web}
  beat: {image: 'mine:latest'}
  other: {image: 'mine:1'}
"""


@pytest.fixture(scope="module")
def merged(tmp_path_factory: pytest.TempPathFactory) -> Merged:
    folder = tmp_path_factory.mktemp("shop")
    for name, text in {"compose.yml": COMPOSE, ".env": "FLAVOUR=otter-1", "Dockerfile": "FROM base"}.items():
        (folder / name).write_text(text)
    return resolve([folder / "compose.yml"], print)


@pytest.fixture
def compose(monkeypatch: pytest.MonkeyPatch, tmp_path: Path) -> MagicMock:
    run = MagicMock(return_value=CompletedProcess([], 0))
    monkeypatch.setenv("XDG_CACHE_HOME", str(tmp_path))
    monkeypatch.setattr(compose_build, "run_compose", run)
    monkeypatch.setattr(compose_build, "has_buildx", lambda _: True)
    monkeypatch.setattr(compose_build, "fingerprint", lambda _: "1")
    return run


def test_compose_gets_the_whole_build_but_none_of_the_users_tags(merged: Merged, compose: MagicMock) -> None:
    images = built_images(merged, ["web"], MagicMock(), None, print)

    model = compose.call_args.args[0]
    services = json.loads(model)["services"]
    assert list(services) == ["web", "base"]
    assert services["web"]["build"]["args"] == {"FLAVOUR": "otter-1"}
    assert services["web"]["build"]["context"] == str(merged.folder)
    assert '"mine"' not in model
    assert images == dict.fromkeys(["web", "worker", "beat"], "swarm-rollout-shop:1")


def test_a_failure_quotes_the_masked_step(merged: Merged, compose: MagicMock) -> None:
    compose.return_value = CompletedProcess([], 1, b"#5 0.1 no otter-1\n#5 ERROR: 3", b"failed to solve: 3\n\nView")

    with pytest.raises(BadStack, match=r"building web failed: failed to solve: 3\n.*\n +no \*$"):
        built_images(merged, ["web"], MagicMock(), None, print)


def test_only_a_plain_build_does_without_a_compose_that_rejects_buildx(merged, compose, monkeypatch) -> None:
    compose.return_value = CompletedProcess([], 1, b"", b"compose build requires buildx 0.17.0 or later")
    docker = MagicMock(return_value=CompletedProcess([], 0))
    monkeypatch.setattr("pytest_swarm.cluster.images.building.run_program", docker)

    with pytest.raises(BadStack, match="the build of web needs BuildKit, and Docker Compose needs a newer buildx"):
        built_images(merged, ["plain", "web"], MagicMock(), None, print)

    docker.assert_called_once()


@pytest.mark.weekly
def test_an_ssh_key_that_compose_cannot_print_has_a_remedy(tmp_path: Path) -> None:
    (tmp_path / "compose.yml").write_text("services: {web: {build: {context: ., ssh: [deploy=./key]}}}")

    with pytest.raises(BadStack, match=r"write `ssh: \[default\]`"):
        resolve([tmp_path / "compose.yml"], print)
