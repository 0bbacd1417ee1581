"""`skew` finds and selects a stack as Docker Compose does, and names all obstacles at once."""

from __future__ import annotations

import contextlib
import json
import subprocess
from pathlib import Path
from typing import Any
from unittest.mock import Mock

import pytest

from pytest_swarm.analysis.load_settings.settings import parse_settings
from pytest_swarm.checks.release.stages.compose.chosen_stack import chosen_stack
from pytest_swarm.checks.release.stages.compose.deployment import ComposeConfig
from pytest_swarm.checks.release.stages.compose.dormant import with_dormant_migration
from pytest_swarm.checks.release.stages.compose.entrance import entrances_of, main_of
from pytest_swarm.cluster.compose.compose_files import Merged, outline
from pytest_swarm.cluster.compose.compose_program import compose_command
from pytest_swarm.cluster.compose.selection import Selection
from pytest_swarm.cluster.compose.translation import BadStack
from pytest_swarm.runtime.progress import Progress
from pytest_swarm.stack.members import declared_members
from pytest_swarm.stack.release_plan import ReleaseRequest
from pytest_swarm.stack.start_failures import explain

RELEASE = ReleaseRequest(("app:2",))
STACK = """services:
  web: {image: "app:1", build: ., ports: ["80:80"], depends_on: [db, mail]}
  worker: {image: "app:1", links: [db]}
  migrate: {image: "app:1"}
  db: {image: postgres, ports: ["5432:5432"]}
  mail: {image: axllent/mailpit, ports: ["8025:8025"]}
  docs: {image: docs, profiles: [docs]}
  debug: {image: debug, profiles: [debug]}
"""


@pytest.fixture(autouse=True)
def project(tmp_path: Path, monkeypatch: pytest.MonkeyPatch) -> None:
    monkeypatch.chdir(tmp_path)
    Path("compose.yml").write_text(STACK)


def chosen(selection: Selection, **more: Any) -> contextlib.AbstractContextManager[tuple[ComposeConfig, object]]:
    config = ComposeConfig((), RELEASE, parse_settings({}), selection=selection, **more)
    return chosen_stack(Mock(), config, Progress(None), print)


def ours(**selection: tuple[str, ...]) -> Merged:
    with chosen(Selection(**selection), needs_entrance=False) as (config, _):
        return outline(config.files, print)


def theirs(*arguments: str) -> dict[str, str]:
    command = [*compose_command(print), *arguments, "--format=json"]
    return images(json.loads(subprocess.run(command, capture_output=True, check=True, timeout=60).stdout))


def images(model: dict) -> dict[str, str]:
    return {name: body["image"] for name, body in model["services"].items()}


@pytest.mark.integration
@pytest.mark.parametrize(
    ("names", "dotenv"),
    [
        ("compose.yaml docker-compose.override.yml compose.override.yaml", "TAG=1"),
        pytest.param(
            "in/docker-compose.yml in/docker-compose.yaml in/compose.override.yml in/compose.override.yaml",
            "",
            marks=pytest.mark.weekly,
        ),
        (
            "a.yml b.yml compose.override.yml",
            "\ufeffCOMPOSE_FILE=../a.yml,../b.yml\r\nCOMPOSE_PATH_SEPARATOR=,\r\nTAG=1",
        ),
    ],
)
def test_files_are_found_as_compose_finds_them(names: str, dotenv: str, monkeypatch: pytest.MonkeyPatch) -> None:
    Path("in").mkdir()
    Path("in/.env").write_text(dotenv)
    Path(".env").write_text("TAG=2\nNAME=outer")
    for file in map(Path, names.split()):
        file.write_text(json.dumps({"services": {file.name: {"image": "${NAME-app}:${TAG-0}"}}}))
    monkeypatch.chdir("in")
    assert images(ours().model) == theirs("config")


@pytest.mark.integration
def test_services_and_profiles_are_selected_as_in_compose(monkeypatch: pytest.MonkeyPatch) -> None:
    monkeypatch.setenv("COMPOSE_PROFILES", "debug")
    assert images(ours(profiles=("docs",)).model) == theirs("--profile=docs", "config")
    model = ours(services=("worker", "docs")).model
    assert images(model) == theirs("config", "worker", "docs")
    assert model["services"]["worker"]["build"]
    monkeypatch.setenv("COMPOSE_PROFILES", "*")
    merged = ours(without=("mail",))
    assert theirs("config").keys() - merged.depends_on.keys() == {"mail"}
    assert list(merged.depends_on["web"]) == ["db"]


@pytest.mark.integration
@pytest.mark.parametrize("selection", [Selection(services=("web",)), Selection(without=("migrate",))])
def test_a_selection_does_not_hide_a_migration(selection: Selection, tmp_path: Path) -> None:
    with chosen(selection) as (config, _):
        files, _, plan = with_dormant_migration(config.files, config.release, tmp_path, print)
        assert ("migrate" in outline(files, print).depends_on) == (not plan.skipped) == (not selection.without)


@pytest.mark.integration
def test_all_obstacles_are_named_with_what_removes_them() -> None:
    if subprocess.check_output([*compose_command(print), "version", "--short"], timeout=60).lstrip(b"v")[:2] == b"2.":
        pytest.skip("Compose 2 stops at a missing env file, even with --no-env-resolution")
    Path(".env.example").touch()
    Path("compose.override.yml").write_text("""services:
      web: {ports: !reset []}
      proxy: {image: traefik, ports: ["80:80"], volumes: ["./engine.sock:/engine.sock"]}
      e2e: {image: e2e, ipc: host, env_file: .env}
    """)
    expected = r"5 obstacles.*\.env\.example.*--without e2e.*--without proxy.*names typo.*--through web:PORT"
    with pytest.raises(BadStack, match=expected), chosen(Selection(profiles=("typo",))):
        pass
    with chosen(Selection(without=("e2e", "proxy", "gone")), through="web:80"):
        pass


@pytest.mark.integration
def test_a_changed_database_is_no_entrance() -> None:
    merged = ours()
    main = main_of(merged, declared_members(merged, images(merged.model)), ["db", "worker"], RELEASE, "")
    assert (main, [each.service for each in entrances_of(merged, main, "", None)]) == ("worker", ["web"])


@pytest.mark.integration
def test_a_dashboard_with_the_image_of_the_application_is_no_entrance() -> None:
    Path("compose.yml").write_text("""services:
      web: {image: "app:1"}
      monitor: {image: "app:1", command: celery flower, ports: ["5555:5555"]}
      edge: {image: nginx, ports: ["80:80"], depends_on: [web]}
    """)
    merged = ours()
    main = main_of(merged, declared_members(merged, images(merged.model)), ["monitor", "web"], RELEASE, "")
    assert (main, [each.service for each in entrances_of(merged, main, "", None)]) == ("web", ["edge"])


def test_missing_packages_are_explained_only_with_evidence(tmp_path: Path) -> None:
    body = {"volumes": [{"type": "bind", "source": str(tmp_path), "target": "/app"}]}
    log = "Failed opening required '/app/vendor/autoload.php'"
    Path("composer.json").touch()
    assert "volumes: [/app/vendor]" in next(explain("web", body, log))
    assert "no route out" in next(explain("web", body, "getaddrinfo EAI_AGAIN registry.npmjs.org"))
    Path("vendor/composer").mkdir(parents=True)
    assert not list(explain("web", body, f"{log}\nModuleNotFoundError\nCould not resolve placeholder"))
    assert "if that is outside the stack" in next(explain("web", body, "uv run app\ngetaddrinfo EAI_AGAIN db"))
    assert "installs packages" in next(explain("web", body, "Failed to download `ruff==0.8.0`\ndns error"))
