"""The gate, as an action and as a reusable workflow. Its scripts run here with GitHub's shell options."""

from __future__ import annotations

import os
import re
import subprocess
import sys
from pathlib import Path

import pytest
import yaml

from pytest_swarm.analysis.budget import Budget
from pytest_swarm.plugin.options import resolve
from pytest_swarm.stack.git_ref import checked_out
from tests.unit.pytest_swarm.cli.release.test_from_ref import commit
from tests.unit.pytest_swarm.stack.test_git_ref import git, write

CHECKOUT = Path(__file__).parents[4]
FOLDER = CHECKOUT / ".github/actions/gate"
ACTION = yaml.safe_load((FOLDER / "action.yml").read_text())
SCRIPTS = {step["name"]: step for step in ACTION["runs"]["steps"] if "run" in step}
IN_BACKEND = {"working-directory": "backend"}


def run(name: str, *, on_default_branch: str = "false", **given: str) -> subprocess.CompletedProcess[str]:
    """Run a step in the current folder, with these inputs."""
    inputs = {key: declared.get("default", "") for key, declared in ACTION["inputs"].items()} | given
    environment = os.environ | {"GITHUB_ACTION_PATH": str(FOLDER), "GITHUB_OUTPUT": "outputs"}
    for variable, value in SCRIPTS[name].get("env", {}).items():
        environment[variable] = re.sub(r"\$\{\{ inputs\.(\S+) }}", lambda found: inputs[found[1]], value)
    environment["ON_DEFAULT_BRANCH"] = on_default_branch
    command = ["bash", "--noprofile", "--norc", "-eo", "pipefail", "-c", SCRIPTS[name]["run"]]
    folder = inputs["working-directory"] if "working-directory" in SCRIPTS[name] else ""
    return subprocess.run(
        command, cwd=folder or None, env=environment, capture_output=True, text=True, timeout=300, check=False
    )


def replace_program(name: str, script: str, monkeypatch: pytest.MonkeyPatch) -> None:
    write(Path.cwd(), {f"bin/{name}": f"#!/bin/sh\n{script}\n"})
    Path("bin", name).chmod(0o755)
    monkeypatch.setenv("PATH", str(Path("bin").resolve()), prepend=os.pathsep)


def test_the_workflow_has_the_steps_and_defaults_of_the_action() -> None:
    workflow = yaml.safe_load((CHECKOUT / ".github/workflows/gate.yml").read_text())
    _checkout, _python, _install, *steps = workflow["jobs"]["gate"]["steps"]
    inputs = workflow[True]["workflow_call"]["inputs"]  # YAML parses the key `on` as a boolean

    assert [step | {"shell": "bash"} if "run" in step else step for step in steps] == ACTION["runs"]["steps"][1:]
    for name in inputs.keys() - {"plugin", "tests", "python-version"}:
        assert str(inputs[name]["default"]).lower() == ACTION["inputs"][name]["default"]


def test_nothing_that_users_type_is_pasted_into_a_script() -> None:
    assert [name for name, step in SCRIPTS.items() if "${{" in step["run"]] == []


@pytest.fixture
def pull_request(tmp_path: Path, monkeypatch: pytest.MonkeyPatch) -> str:
    """Check out a pull request's merge commit as actions/checkout does, and return its base. `main` has moved on."""
    monkeypatch.setenv("GIT_ALLOW_PROTOCOL", "file")
    commit(library := tmp_path / "library", {"a": "old"})
    commit(shop := tmp_path / "shop", {"app.py": ""})
    git(shop, "submodule", "-q", "add", library.as_uri(), "lib")
    base = commit(shop, {})
    commit(shop, {"later": ""})
    git(shop, "checkout", "-q", "--detach", base)
    commit(library, {"a": "new"})
    git(shop / "lib", "pull", "-q")
    head = commit(shop, {})
    merge = git(shop, "commit-tree", "-p", base, "-p", head, "-m", "Merge", "HEAD^{tree}").strip()
    git(shop, "update-ref", "refs/pull/1/merge", merge)
    git(tmp_path, "init", "-q", "runner")
    git(runner := tmp_path / "runner", "remote", "add", "origin", shop.as_uri())
    git(runner, "fetch", "-q", "--no-tags", "--depth=1", "origin", f"+{merge}:refs/remotes/pull/1/merge")
    git(runner, "checkout", "-q", "refs/remotes/pull/1/merge")
    git(runner, "submodule", "-q", "update", "--init", "--depth=1")
    monkeypatch.chdir(runner)
    return base


@pytest.mark.integration
def test_a_test_finds_the_base_branch_and_its_submodules(pull_request: str) -> None:
    Path("backend").mkdir()
    for _ in range(2):  # the second time, the clone is complete and has the branch
        ended = run("Fetch the history", **IN_BACKEND)
        assert (ended.returncode, ended.stdout, ended.stderr) == (0, "", "")

    with checked_out("main", Path.cwd()) as (old, _):
        assert old.base.commit == pull_request
        assert (old.root / "lib/a").read_text() == "old"
    assert git(Path.cwd(), "status", "--porcelain") == ""


@pytest.mark.integration
@pytest.mark.usefixtures("pull_request")
def test_a_failed_fetch_does_not_stop_tests_that_need_no_history(tmp_path: Path) -> None:
    (tmp_path / "shop").rename(tmp_path / "gone")

    ended = run("Fetch the history")

    assert ended.returncode == 0
    assert ended.stdout.startswith("::warning::the history could not be fetched")


@pytest.mark.integration
@pytest.mark.parametrize(
    ("on_default_branch", "saved", "expected"),
    [("true", "main", ("main", None)), ("false", "main", (None, "main")), ("false", "other", (None, None))],
)
def test_pytest_gets_the_inputs_and_decides_the_status(
    monkeypatch: pytest.MonkeyPatch, on_default_branch: str, saved: str, expected: tuple[str | None, str | None]
) -> None:
    replace_program("python", 'echo "$@" > arguments; env | grep ^SWARM_ > variables; exit 1', monkeypatch)
    write(Path.cwd(), {f".swarm/{saved}.json": ""})

    ended = run("Update under load", tests="a b", nodes="2", baseline="main", on_default_branch=on_default_branch)

    variables = dict(line.split("=", 1) for line in Path("variables").read_text().splitlines())
    options = resolve(lambda _: None, variables, lambda _: None)
    assert ended.returncode == 1
    assert Path("arguments").read_text() == "-m pytest --junit-xml=swarm-report/junit.xml a b\n"
    assert (options.nodes, options.fail_unproven, options.budget) == (2, True, Budget())
    assert (options.save, options.compare) == expected
    assert Path("outputs").exists() is bool(options.save)


@pytest.mark.integration
def test_several_workers_install_and_use_xdist(monkeypatch: pytest.MonkeyPatch) -> None:
    replace_program("python", 'echo "$@" >> calls', monkeypatch)

    run("Install pytest-xdist", workers="3")
    run("Update under load", tests="a", workers="3")

    installed, tested = Path("calls").read_text().splitlines()
    assert installed.startswith("-m pip install pytest-xdist")
    assert tested.endswith("junit.xml --numprocesses=3 --maxschedchunk=1 a")


@pytest.mark.integration
def test_a_runner_without_a_recent_python_gets_advice(monkeypatch: pytest.MonkeyPatch) -> None:
    replace_program("python", "exit 1", monkeypatch)

    ended = run("Install")

    assert ended.returncode == 1
    assert "put actions/setup-python before it" in ended.stdout


@pytest.mark.integration
def test_a_project_in_a_subfolder_is_installed_and_tested_there(monkeypatch: pytest.MonkeyPatch) -> None:
    replace_program("python", 'echo "$@" >> calls', monkeypatch)
    Path("backend").mkdir()

    run("Install", install="-r requirements.txt", **IN_BACKEND)
    run("Update under load", tests="test_it.py", **IN_BACKEND)

    calls = Path("backend/calls").read_text()
    assert re.search(r"install --requirement \S+\n.*install --constraint .*pytest .* test_it.py", calls, re.DOTALL)
    assert all("inputs.working-directory" in step["with"]["path"] for step in ACTION["runs"]["steps"] if "with" in step)


@pytest.mark.integration
@pytest.mark.parametrize(("status", "notices"), [(0, 0), (1, 1)])
def test_the_job_goes_on_without_ipvs(monkeypatch: pytest.MonkeyPatch, status: int, notices: int) -> None:
    replace_program("sudo", f"exit {status}", monkeypatch)

    ended = run("Load IPVS")

    assert ended.returncode == 0
    assert ended.stdout.count("::notice::ip_vs was not loaded") == notices


@pytest.mark.integration
def test_a_profile_that_stays_loaded_does_not_stop_the_job(monkeypatch: pytest.MonkeyPatch) -> None:
    step = "Unload MySQL's AppArmor profile"
    replace_program("sudo", "exit 254", monkeypatch)
    monkeypatch.setitem(SCRIPTS[step]["env"], "PROFILE", "profile")
    assert run(step).stdout == ""
    Path("profile").write_text("rules")

    ended = run(step)

    assert ended.returncode == 0
    assert ended.stdout.startswith("::notice::profile was not unloaded")


@pytest.mark.integration
def test_the_rules_of_another_repository_drop_no_source_of_a_copy(tmp_path: Path) -> None:
    sources = ["pytest_swarm/cluster/logs/a.py", "pytest_swarm/cli/release/a.py", "pytest_swarm/report/a.min.js"]
    copy = tmp_path / ".github/swarm-rollout"
    write(tmp_path, {".gitignore": "logs\n[Rr]elease/\nreport/\n*.min.js\n"})
    write(copy, dict.fromkeys([*sources, "pytest_swarm/__pycache__/a.pyc"], ""))
    write(copy, {".gitignore": (CHECKOUT / ".gitignore").read_text()})
    git(tmp_path, "init", "-q")

    git(tmp_path, "add", ".")

    assert git(copy, "ls-files", "pytest_swarm").split() == sorted(sources)


@pytest.mark.soak
@pytest.mark.parametrize(
    ("requirements", "replaced"),
    [
        ("six\nurllib3==2.5.0\ncertifi==2026.1.4", []),
        ("six==1.16.0 --hash=sha256:8abb2f1d86890a2dfb989f9a77cfcfd3e47c2a354b01111771326f8aa26e0254", []),
        ("six\npytest==7.4.4", ["pytest==7.4.4"]),
    ],
    ids=["pinned", "hashed", "too old"],
)
def test_it_installs_the_plugin_beside_the_requirements_of_the_tests(
    tmp_path: Path, monkeypatch: pytest.MonkeyPatch, requirements: str, replaced: list[str]
) -> None:
    subprocess.run([sys.executable, "-m", "venv", "environment"], check=True, timeout=120)
    monkeypatch.setenv("PATH", str(tmp_path / "environment/bin"), prepend=os.pathsep)
    project = tmp_path / "backend"
    write(project, {"requirements.txt": requirements, "test_it.py": "import six\ndef test_it(swarm_engine): pass"})

    installed = run("Install", install="-r requirements.txt", **IN_BACKEND)
    tested = run("Update under load", tests="test_it.py", **IN_BACKEND)

    assert (installed.returncode, tested.returncode) == (0, 0), installed.stderr + tested.stdout
    assert re.findall(r"::warning::.* replaced: (.*)", installed.stdout) == replaced
    assert (project / "swarm-report/junit.xml").exists()
    assert list(project.glob(".swarm-requirements.*")) == []
