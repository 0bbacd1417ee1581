"""The GitHub action for `watch`. Its steps run here with GitHub's shell options and environment."""

from __future__ import annotations

import os
import re
import subprocess
import sys
from pathlib import Path
from typing import Any

import pytest
import yaml

from tests.unit.pytest_swarm.scripted_server import scripted_server

CHECKOUT = Path(__file__).parents[4]
FOLDER = CHECKOUT / ".github/actions/watch"
ACTION = yaml.safe_load((FOLDER / "action.yml").read_text())
INSTALL, DEPLOY = ACTION["runs"]["steps"]


def run(step: dict[str, Any], tmp_path: Path, **given: str) -> subprocess.CompletedProcess[str]:
    """Run a step of the action with these inputs."""
    inputs = {name: each.get("default", "") for name, each in ACTION["inputs"].items()}
    inputs |= {name.replace("_", "-"): value for name, value in given.items()}
    set_by_github = {"RUNNER_TEMP": str(tmp_path), "GITHUB_ACTION_PATH": str(FOLDER), "GITHUB_ACTIONS": "true"}
    set_by_github["GITHUB_STEP_SUMMARY"] = str(tmp_path / "summary.md")
    typed = {name: inputs[value.split("inputs.")[1].split()[0]] for name, value in step.get("env", {}).items()}
    assert step["shell"] == "bash"
    return subprocess.run(
        ["bash", "--noprofile", "--norc", "-eo", "pipefail", "-c", step["run"]],
        env={**os.environ, **set_by_github, **typed},
        capture_output=True,
        text=True,
        timeout=120,
        check=False,
    )


def shop(_: str) -> str:
    """The response of a shop that is deployed with `touch new`."""
    return "newer" if Path("new").exists() else "ok"


@pytest.fixture
def installed(tmp_path: Path) -> None:
    """This environment's own command, where the first step would have put one."""
    folder = tmp_path / "swarm-rollout/bin"
    folder.mkdir(parents=True)
    command = f'#!/bin/sh\nPYTHONPATH={CHECKOUT} exec {sys.executable} -m pytest_swarm "$@"\n'
    (folder / "swarm-rollout").write_text(command)
    (folder / "swarm-rollout").chmod(0o755)


@pytest.mark.integration
@pytest.mark.usefixtures("installed")
def test_a_passing_run_prints_two_lines_and_writes_the_step_summary(tmp_path: Path) -> None:
    with scripted_server(shop) as server:
        url = f"http://127.0.0.1:{server.port}/"
        options = "--rate 20\n-H 'X-Shop: the best'\n--timeout=9\n"
        script = 'echo "to $TARGET"\n[[ -o errexit && -o pipefail ]] && echo "it\'s strict"; touch new'
        ended = run(DEPLOY, tmp_path, url=url, run=f"TARGET='the \"shop\"'\n{script}", after="1s", options=options)

    assert (ended.returncode, ended.stderr) == (0, "")
    first, second, header, totals = ended.stdout.splitlines()
    assert (first, second) == ('to the "shop"', "it's strict")
    assert header.startswith(f"PASSED  {url}  `bash` in ")
    assert totals.startswith("0 of ")
    assert "127.0.0.1" in (tmp_path / "summary.md").read_text()
    assert (tmp_path / "swarm-report/report.html").exists()


@pytest.mark.integration
@pytest.mark.usefixtures("installed")
def test_losses_fail_the_step_and_are_undone(tmp_path: Path) -> None:
    bad = tmp_path / "it's bad"
    with scripted_server(lambda _: "error" if bad.exists() else "ok") as server:
        ended = run(
            DEPLOY,
            tmp_path,
            url=f"http://127.0.0.1:{server.port}/",
            run='touch "it\'s bad"; sleep 60',
            undo='rm "it\'s bad"',
            loss_budget="lost=1,p99=9s",
            after="1s",
            report_dir="the report",
        )

    assert ended.returncode == 1
    assert not bad.exists()
    assert ended.stderr.startswith("note: the budget broke (lost: allowed 1, seen ")
    assert "the service recovered " in ended.stdout
    assert "::error title=loss budget broken::" in ended.stdout
    assert (tmp_path / "the report/summary.json").exists()


@pytest.mark.integration
@pytest.mark.parametrize(("options", "extras"), [("--rate=5", "http2"), ("--rate=5\n--explore", "http2,browser")])
def test_playwright_is_installed_only_to_explore(
    tmp_path: Path, monkeypatch: pytest.MonkeyPatch, options: str, extras: str
) -> None:
    programs = tmp_path / "swarm-rollout/bin"
    programs.mkdir(parents=True)
    for name in ("python3", "python", "uv", "chromium"):
        (programs / name).write_text('#!/bin/sh\necho "$@"\n')
        (programs / name).chmod(0o755)
    monkeypatch.setenv("PATH", str(programs), prepend=os.pathsep)

    ended = run(INSTALL, tmp_path, options=options)

    assert (ended.returncode, ended.stdout.split()[-1]) == (0, f".[{extras}]")


def test_nothing_that_users_type_is_pasted_into_a_script() -> None:
    assert [step["name"] for step in (INSTALL, DEPLOY) if "${{" in step["run"]] == []
    assert set(DEPLOY["env"].values()) == {f"${{{{ inputs.{name} }}}}" for name in ACTION["inputs"]}


@pytest.mark.integration
def test_a_runner_without_a_recent_python_gets_advice(tmp_path: Path, monkeypatch: pytest.MonkeyPatch) -> None:
    old = tmp_path / "python3"
    old.write_text("#!/bin/sh\nexit 1\n")
    old.chmod(0o755)
    monkeypatch.setenv("PATH", str(tmp_path), prepend=os.pathsep)
    ended = run(INSTALL, tmp_path)
    assert (ended.returncode, ended.stdout) == (
        1,
        "::error::the watch action needs Python 3.11 or later: put actions/setup-python before it\n",
    )


@pytest.mark.soak
def test_it_installs_itself_whatever_the_caller_has_set_for_uv(tmp_path: Path, monkeypatch: pytest.MonkeyPatch) -> None:
    Path("pyproject.toml").write_text('[tool.uv]\nrequired-version = "==0.1.0"\n')
    monkeypatch.setenv("UV_PYTHON", "3.9")
    monkeypatch.setenv("UV_SYSTEM_PYTHON", "1")
    ended = run(INSTALL, tmp_path)
    assert (ended.returncode, ended.stdout, ended.stderr) == (0, "", "")
    installed = subprocess.check_output([tmp_path / "swarm-rollout/bin/python", "-m", "pip", "freeze"], text=True)
    locked = (CHECKOUT / "pytest_swarm/cluster/images/locked_versions.txt").read_text().lower().split()
    assert "h2==" in installed
    pins = [each.partition("==") for each in installed.lower().split() if "==" in each]
    assert {re.sub("[_.]", "-", name) + f"=={version}" for name, _, version in pins} <= set(locked)
    with scripted_server(shop) as server:
        ended = run(DEPLOY, tmp_path, url=f"http://127.0.0.1:{server.port}/", run="touch new", after="1s")
    assert (ended.returncode, ended.stdout.count("\n")) == (0, 2)
