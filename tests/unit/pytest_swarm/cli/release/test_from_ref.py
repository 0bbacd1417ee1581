"""What `--from` compares, what it calls the versions, and how the action prepares it."""

from __future__ import annotations

import contextlib
import json
import os
import subprocess
from pathlib import Path
from typing import Any
from unittest.mock import MagicMock, Mock, patch

import certifi
import pytest
import yaml

from pytest_swarm.analysis.audits.release.release import VersionNames
from pytest_swarm.cli.main import _parser, main
from pytest_swarm.cli.release.check_config import skew_config
from pytest_swarm.cluster.compose.compose_files import resolve
from pytest_swarm.cluster.compose.translation import BadStack
from pytest_swarm.plugin.compose_switch import ComposeSwitch
from pytest_swarm.stack.changes import NothingToRelease
from pytest_swarm.stack.discovery import files_in
from pytest_swarm.stack.git import base_of
from pytest_swarm.stack.git_ref import built_versions, checked_out, releasable
from pytest_swarm.stack.release_plan import NoChange, ReleaseRequest
from pytest_swarm.stack.stack import NotStarted
from pytest_swarm.verdict.wording import Versions
from tests.unit.pytest_swarm.stack.test_git_ref import git, write

ACTION = Path(__file__).parents[5] / ".github/actions/skew/action.yml"
COMPOSE = """services:
  web: {image: python, ports: ['80:80'], volumes: ['./src:/app'], env_file: web.env, configs: [site]}
  migrate: {build: db, profiles: [tools]}
configs: {site: {file: site.conf}}
"""
OVERRIDE = {"compose.override.yml": "services: {web: {environment: {A: '2'}}}"}


def commit(folder: Path, files: dict[str, str]) -> str:
    write(folder, files)
    if not (folder / ".git").exists():
        git(folder, "init", "-qb", "main")
    git(folder, "add", ".")
    git(folder, "commit", "-qm", "Change")
    return git(folder, "rev-parse", "HEAD").strip()


@pytest.fixture
def shop(tmp_path: Path, monkeypatch: pytest.MonkeyPatch) -> Path:
    files = dict.fromkeys(["src/app.py", "web.env", "site.conf", "db/1.sql"], "A=1")
    commit(folder := tmp_path / "shop", {"compose.yml": COMPOSE, **files})
    monkeypatch.chdir(folder)
    host = Mock(info=lambda: {"NCPU": 2, "MemTotal": 2**32}, images=Mock(get=lambda _: Mock(attrs={})))
    monkeypatch.setattr("pytest_swarm.cli.release.deployment.connect_host", lambda: host)
    for module in ("cli.release.skew", "plugin.compose_switch"):
        monkeypatch.setattr(f"pytest_swarm.{module}.connected", lambda: contextlib.nullcontext(Mock()))
    return folder


def versions(shop: Path) -> Any:
    return releasable(built_versions("main", [shop / "compose.yml"], ReleaseRequest(), Mock(), None, print, print))


@pytest.mark.integration
@pytest.mark.parametrize("command", ["skew", pytest.param("check", marks=pytest.mark.weekly)])
def test_nothing_to_release_passes_in_every_report(shop: Path, command: str, monkeypatch: pytest.MonkeyPatch) -> None:
    monkeypatch.setenv("GITHUB_STEP_SUMMARY", "step.md")
    write(shop, {"README.md": "new"})
    options = ["--from=main", "--migrate=up", "--run=false", "--junitxml=junit.xml", "--report-dir=out"]

    assert main([command, "compose.yml", *options]) == 0

    for name in ("step.md", "junit.xml", "out/report.html", "out/summary.json"):
        assert "Nothing to release" in Path(name).read_text()
        assert git(shop, "rev-parse", "main")[:10] in Path(name).read_text()
    assert 'failures="0" errors="0"' in Path("junit.xml").read_text()
    assert json.loads(Path("out/summary.json").read_text())["conclusion"]["subject"] == "main -> the working tree"


@pytest.mark.integration
def test_the_fixture_skips_if_there_is_nothing_to_release(shop: Path) -> None:
    with contextlib.ExitStack() as cleanup, pytest.raises(pytest.skip.Exception, match="nothing to release"):
        ComposeSwitch(cleanup, MagicMock()).serve(shop / "compose.yml", from_ref="main")


@pytest.mark.integration
def test_the_fixture_finds_the_file_and_selects_services(shop: Path) -> None:
    commit(shop, {"compose.yml": COMPOSE.replace("services:\n", "services:\n  tool: {image: a, network_mode: host}\n")})

    with contextlib.ExitStack() as cleanup, pytest.raises(pytest.skip.Exception, match="nothing to release"):
        ComposeSwitch(cleanup, MagicMock()).serve(from_ref="main", without=["tool"])


@pytest.mark.integration
@pytest.mark.usefixtures("shop")
def test_the_fixture_reads_its_arguments_as_the_command_does() -> None:
    options = "--update=web=shop:2 --service=web --start-timeout=1m --path=/up --run=true"
    expected = skew_config(_parser().parse_args(["skew", *options.split()]))[0].stack

    config = config_of_fixture(update={"web": "shop:2"}, service="web", start_timeout="1m", path="/up")

    assert (config.release, config.start_timeout, config.workload.path) == (expected.release, 60, "/up")


@pytest.mark.integration
@pytest.mark.usefixtures("shop")
def test_the_fixture_takes_the_trust_of_a_certificate() -> None:
    site = {"from_ref": "main", "url": "https://localhost/"}

    assert config_of_fixture(**site, insecure=True).workload.insecure
    assert config_of_fixture(**site, cacert=Path(certifi.where())).workload.cacert.startswith("-----BEGIN")


def config_of_fixture(**keywords: Any) -> Any:
    with (
        patch("pytest_swarm.plugin.compose_switch.chosen_stack", side_effect=BadStack("far enough")) as chosen,
        contextlib.ExitStack() as cleanup,
        pytest.raises(pytest.fail.Exception, match="far enough"),
    ):
        ComposeSwitch(cleanup, MagicMock()).serve(**keywords)
    return chosen.call_args.args[1]


@pytest.mark.integration
def test_the_fixture_names_an_obstacle_that_only_the_old_version_has(shop: Path) -> None:
    commit(shop, {"compose.yml": COMPOSE.replace("services:\n", "services:\n  tool: {image: a, network_mode: host}\n")})
    write(shop, {"compose.yml": COMPOSE})

    expected = pytest.raises(pytest.fail.Exception, match="in the old version, service tool has `network_mode: host`")
    with contextlib.ExitStack() as cleanup, expected:
        ComposeSwitch(cleanup, MagicMock()).serve(from_ref="main")


@pytest.mark.integration
def test_a_stack_without_the_code_is_unproven(shop: Path, capsys: pytest.CaptureFixture[str]) -> None:
    commit(shop, {"compose.yml": COMPOSE.replace("./src", "./start.sh"), "start.sh": "#!/bin/sh"})
    write(shop, {"src/app.py": "new"})

    assert main(["skew", "compose.yml", "--from=main", "--run=false"]) == 6
    assert "`build:`" in capsys.readouterr().out


@pytest.mark.integration
@pytest.mark.parametrize(
    "name",
    [
        "src/app.py",
        pytest.param("web.env", marks=pytest.mark.weekly),
        pytest.param("site.conf", marks=pytest.mark.weekly),
    ],
)
def test_a_file_that_a_service_reads_is_a_release(shop: Path, name: str) -> None:
    write(shop, {name: "A=2"})

    with versions(shop) as (_, _, release):
        assert release.names.pair == ("main", "the working tree")


@pytest.mark.integration
@pytest.mark.parametrize(
    ("change", "old", "new"),
    [
        pytest.param("added", "compose.yml", "compose.yml compose.override.yml", marks=pytest.mark.weekly),
        pytest.param("removed", "compose.yml compose.override.yml", "compose.yml", marks=pytest.mark.weekly),
        ("renamed", "compose.yml", "compose.yaml compose.override.yml"),
    ],
)
def test_each_version_has_the_files_that_compose_finds_in_it(shop: Path, change: str, old: str, new: str) -> None:
    write(shop, OVERRIDE)
    git(shop, "add", ".")
    if change == "removed":
        commit(shop, {})
        git(shop, "rm", *OVERRIDE)
    if change == "renamed":
        git(shop, "mv", "compose.yml", "compose.yaml")

    found = releasable(
        built_versions("main", files_in(shop), ReleaseRequest(), Mock(), None, print, print, are_default=True)
    )
    with found as (_, files, release):
        names = [[one.name for one in each if one.name.startswith("compose")] for each in (files, release.to)]

    assert names == [old.split(), new.split()]


@pytest.mark.integration
def test_an_override_is_a_release_once_git_tracks_it(shop: Path, capsys: pytest.CaptureFixture[str]) -> None:
    write(shop, OVERRIDE)
    assert main(["skew", "--from=main", "--run=false"]) == 0
    assert "main has no compose.override.yml, so that of the working tree applies to both" in str(capsys.readouterr())

    git(shop, "add", ".")
    with patch("pytest_swarm.cli.release.skew.deployed", side_effect=NotStarted("the stack would start")):
        assert main(["skew", "--from=main", "--run=false"]) == 6
    assert "the stack would start" in str(capsys.readouterr())


@pytest.mark.integration
@pytest.mark.parametrize(
    ("changed", "options", "status"),
    [
        ("api/main.py", [], 6),
        ("api/main.py", ["--without=api"], 0),
        pytest.param("api/README.md", [], 0, marks=pytest.mark.weekly),
        pytest.param("e2e/test_shop.py", [], 0, marks=pytest.mark.weekly),
    ],
)
def test_changed_code_behind_an_inactive_profile_is_no_pass(
    shop: Path, changed: str, options: list[str], status: int, capsys: pytest.CaptureFixture[str]
) -> None:
    dormant = "".join(f"  {name}: {{build: {name}, profiles: [all]}}\n" for name in ("api", "e2e"))
    commit(shop, {"compose.yml": COMPOSE.replace("services:\n", f"services:\n{dormant}"), changed: "old"})
    write(shop, {changed: "new"})

    assert main(["skew", "--from=main", "--run=false", *options]) == status
    assert ("start api with" in " ".join(capsys.readouterr().out.split())) is bool(status)


@pytest.mark.integration
@pytest.mark.parametrize(
    "name",
    [
        "sql/2.sql",
        pytest.param("jobs/worker.py", marks=pytest.mark.weekly),
        pytest.param("README.md", marks=pytest.mark.weekly),
    ],
)
def test_a_change_that_reaches_no_service_is_named(shop: Path, name: str, monkeypatch: pytest.MonkeyPatch) -> None:
    monkeypatch.setattr("pytest_swarm.stack.git_ref.built_images", lambda *_: {"web": "same"})
    commit(shop, {"compose.yml": "services: {web: {build: .}, worker: {build: ., profiles: [jobs]}}"})
    write(shop, {name: "new"})

    with pytest.raises(NothingToRelease) as found, versions(shop):
        pass

    assert f"no service that starts has the changes to {name}" in found.value.notes
    assert (name in str(found.value.doubt)) is (name != "README.md")


@pytest.mark.integration
@pytest.mark.parametrize(
    ("name", "status"), [("sql/2.sql", 6), pytest.param("jobs/worker.py", 0, marks=pytest.mark.weekly)]
)
def test_a_service_that_is_left_out_excuses_no_shared_migration(shop: Path, name: str, status: int) -> None:
    commit(shop, {"compose.yml": COMPOSE.replace("services:\n", "services:\n  worker: {build: .}\n")})
    write(shop, {name: "new"})

    assert main(["skew", "--from=main", "--run=false", "--without=worker"]) == status


@pytest.mark.integration
@pytest.mark.parametrize(
    ("compose", "name", "text"),
    [
        ("services: {web: {image: a, environment: {A: '${B}'}}}", "ci.env", "B={}"),
        pytest.param(
            "services: {web: {image: a, env_file: '${PWD}/web.env'}}", "web.env", "A={}", marks=pytest.mark.weekly
        ),
        pytest.param(
            "include: ['${PWD}/base.yml']", "base.yml", "services: {{web: {{image: 'a:{}'}}}}", marks=pytest.mark.weekly
        ),
        ("services: {web: {image: a, secrets: [key]}}\nsecrets: {key: {file: '${PWD}/key'}}", "key", "{}"),
    ],
)
def test_each_version_reads_its_own_settings(
    shop: Path, compose: str, name: str, text: str, monkeypatch: pytest.MonkeyPatch
) -> None:
    monkeypatch.setenv("PWD", str(shop))
    monkeypatch.setenv("COMPOSE_ENV_FILES", "ci.env")
    commit(shop, {"compose.yml": compose, "ci.env": "", name: text.format(1)})
    write(shop, {name: text.format(2)})

    with versions(shop) as (_, _, release):
        assert release.to


@pytest.mark.integration
def test_the_current_folder_is_no_change(shop: Path, monkeypatch: pytest.MonkeyPatch) -> None:
    monkeypatch.setenv("PWD", str(shop))
    commit(shop, {"compose.yml": "services: {web: {image: a, working_dir: '${PWD}', volumes: ['${PWD}/src:/app']}}"})
    write(shop, {"src/app.py": "new"})

    with versions(shop) as (_, files, release):
        models = [resolve(version, print).model for version in (files, release.to)]

    assert [model["services"]["web"]["working_dir"] for model in models] == [str(shop), str(shop)]


@pytest.mark.integration
def test_a_changed_migration_that_does_not_run_is_no_pass(shop: Path) -> None:
    write(shop, {"db/2.sql": ""})

    with pytest.raises(NothingToRelease, match="only migrate has changed"), versions(shop):
        raise NoChange


@pytest.mark.integration
@pytest.mark.parametrize(
    "other",
    ["proxy: {build: db}", pytest.param("tests: {image: python, volumes: ['.:/app']}", marks=pytest.mark.weekly)],
)
@pytest.mark.parametrize("name", ["src/app.py", "README.md"])
def test_changed_code_is_no_pass_if_the_application_is_pulled(
    shop: Path, other: str, name: str, monkeypatch: pytest.MonkeyPatch
) -> None:
    monkeypatch.setattr(
        "pytest_swarm.stack.git_ref.built_images", lambda *_: {"proxy": "a"} if "build" in other else {}
    )
    commit(shop, {"compose.yml": f"services: {{web: {{image: shop}}, api: {{build: src, profiles: [a]}}, {other}}}"})
    write(shop, {name: "new"})

    with pytest.raises(NothingToRelease) as found, versions(shop):
        raise NoChange

    assert bool(found.value.doubt) is name.endswith(".py")
    assert "not compared, because they do not start: api" in found.value.notes


@pytest.mark.integration
def test_a_changed_mount_that_the_stack_leaves_out_is_no_pass(shop: Path) -> None:
    write(shop, {"src/1.sql": ""})

    with pytest.raises(NothingToRelease, match="the files that web mounts"), versions(shop):
        raise NoChange


@pytest.mark.integration
def test_a_command_that_changes_the_schema_is_a_release(shop: Path) -> None:
    request = ReleaseRequest(migrate=("psql", "-c", "DROP TABLE orders"))

    with releasable(built_versions("main", [shop / "compose.yml"], request, Mock(), None, print, print)) as (
        _,
        _,
        release,
    ):
        assert release.migrate == request.migrate


def test_a_ref_is_not_replaced_in_evidence() -> None:
    names = VersionNames("main", "the working tree", ("web:a",), ("web:b", "job:c"))
    named = Versions(("web:a",), ("web:b",), names)

    assert named.shorten("in main: web:b, job:c") == "in main: new, the working tree"
    assert (named.age("main"), str(named)) == ("old", "main -> the working tree")
    assert Versions(("main",), ("next",)).shorten("in main") == "in main"


@pytest.mark.integration
def test_a_shallow_clone_knows_only_its_parent_to_be_an_ancestor(shop: Path, tmp_path: Path) -> None:
    first, second, _ = (commit(shop, {"a": each}) for each in "123")
    git(tmp_path, "clone", "-q", "--depth=1", shop.as_uri(), "clone")
    git(clone := tmp_path / "clone", "fetch", "-q", "--depth=1", "origin", first, second)

    assert base_of(second, clone) == (second, second[:10], "")
    assert "--unshallow" in base_of(first, clone).note


def run_action(checkout: Path, **variables: str) -> list[str]:
    """Return the arguments that the action passes to the command, or its error."""
    write(checkout.parent, {(program := "swarm-rollout/bin/swarm-rollout"): '#!/bin/sh\nprintf "%s\\n" "$@"'})
    (checkout.parent / program).chmod(0o755)
    environment = os.environ | {"SKEW_REPORT_DIR": "out", "RUNNER_TEMP": str(checkout.parent)} | variables
    environment["GITHUB_ACTION_PATH"] = str(ACTION.parent)
    command = ["bash", "-eo", "pipefail", "-c", yaml.safe_load(ACTION.read_text())["runs"]["steps"][1]["run"]]
    result = subprocess.run(command, cwd=checkout, env=environment, capture_output=True, timeout=60, check=False)
    return result.stdout.decode().splitlines()


@pytest.mark.integration
def test_the_action_compares_with_the_base_that_was_merged(shop: Path) -> None:
    stale = git(shop, "rev-parse", "HEAD").strip()
    git(shop, "checkout", "-qb", "feature")
    event = {"SKEW_BASE": stale, "SKEW_HEAD": commit(shop, {"feature": ""})}
    git(shop, "checkout", "-q", "main")
    current = commit(shop, {"other": ""})
    assert "lacks the pull request" in run_action(shop, GITHUB_EVENT_NAME="pull_request_target", **event)[0]

    git(shop, "merge", "-q", "--no-edit", "feature")

    assert run_action(shop, GITHUB_EVENT_NAME="pull_request", **event)[1] == f"--from={current}"


@pytest.mark.integration
def test_the_action_fetches_the_merge_base_and_its_submodules(
    shop: Path, tmp_path: Path, monkeypatch: pytest.MonkeyPatch
) -> None:
    monkeypatch.setenv("GIT_ALLOW_PROTOCOL", "file")
    commit(library := tmp_path / "library", {"a": "old"})
    git(shop, "submodule", "-q", "add", library.as_uri(), "my lib")
    base = commit(shop, {})
    commit(shop, {"later": ""})
    git(shop, "checkout", "-qb", "feature", base)
    commit(library, {"a": "new"})
    git(shop / "my lib", "pull", "-q")
    commit(shop, {})
    git(tmp_path, "clone", "-q", "--depth=1", shop.as_uri(), "clone")
    git(clone := tmp_path / "clone", "fetch", "-q", "--depth=1", "origin", f"{base}:refs/heads/main")
    with pytest.raises(NothingToRelease, match="my lib has changed, but is not checked out"), versions(clone):
        pass
    git(clone, "submodule", "-q", "update", "--init", "--depth=1")
    with pytest.raises(BadStack, match="my lib' fetch origin"), checked_out(base, clone):
        pass
    options = "--visit /orders\r\n --migrate 'up $(x)'\n--header=A: b\n"

    assert run_action(clone, SKEW_FROM="origin/main", SKEW_OPTIONS=options)[1:] == [
        "--from=origin/main",
        "--report-dir=out",
        "--visit=/orders",
        "--migrate=up $(x)",
        "--header=A: b",
    ]
    with checked_out("origin/main", clone) as (old, _):
        assert old.base[:2] == (base, "the merge base with origin/main")
        assert ((old.root / "my lib/a").read_text(), (old.root / "later").exists()) == ("old", False)
