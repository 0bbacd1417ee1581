"""`swarm-rollout skew` and the fixture `compose_switch`, on the machine's own engine."""

from __future__ import annotations

import contextlib
import json
import os
import shutil
import signal
import subprocess
import sys
from collections.abc import Iterator
from pathlib import Path

import docker
import pytest
import yaml

from pytest_swarm.checks.release.stages.compose.engine import PROJECT_LABEL
from pytest_swarm.cluster.compose.compose_program import compose_command
from pytest_swarm.runtime.host.ownership import LABEL, Owner
from tests.cluster.release.test_replay import TESTS, broken_combinations
from tests.cluster.release.test_stacks import CHECK_SECONDS, STACKS, local_images  # noqa: F401 - a fixture
from tests.manual.documents import CHECKOUT, examples
from tests.unit.pytest_swarm.stack.test_git_ref import git

pytestmark = pytest.mark.cluster

SKEW = [sys.executable, "-m", "pytest_swarm", "skew", "compose.yml"]
RUN = ["--run", f"{sys.executable} tests.py"]
QUICK_TESTS = """
import json, os, urllib.request as web
web.install_opener(web.build_opener(web.ProxyHandler({})))
url = os.environ["BASE_URL"]
web.urlopen(f"{url}/orders/{json.load(web.urlopen(f'{url}/orders', b''))['id']}")
"""


@pytest.fixture
def shop(tmp_path: Path) -> Path:
    shutil.copytree(STACKS / "skewed", folder := tmp_path / "shop")
    (folder / "tests.py").write_text(QUICK_TESTS)
    return folder


def skew(folder: Path, *arguments: str) -> subprocess.CompletedProcess[str]:
    command = [*SKEW, *arguments]
    return subprocess.run(command, cwd=folder, capture_output=True, text=True, timeout=CHECK_SECONDS, check=False)


def edit(file: Path, services: dict, **sections: object) -> None:
    model = yaml.safe_load(file.read_text()) | sections
    for name, body in services.items():
        model["services"][name] = model["services"].get(name, {}) | body
    file.write_text(json.dumps(model))


def remains(client: docker.DockerClient, process_id: int) -> list[str]:
    filters = {"label": PROJECT_LABEL}
    found = [*client.api.containers(all=True, filters=filters), *client.api.networks(filters=filters)]
    found += client.api.volumes(filters=filters)["Volumes"] or []
    return [each.get("Name") or each["Id"] for each in found if f"/{process_id}/" in each["Labels"][LABEL]]


@pytest.mark.weekly
def test_a_break_is_found_beside_the_users_own_project(shop: Path, swarm_host: docker.DockerClient) -> None:
    name = Owner.current().name
    volumes = {"volumes": ["./data:/data", "kept:/kept"]}
    services = {"migrate": volumes, "web": {**volumes, "container_name": f"{name}-web"}}
    sections = {"volumes": {"kept": {"name": f"{name}-kept"}}, "networks": {"default": {"internal": True}}}
    edit(shop / "compose.yml", services, name=name, **sections)
    (shop / "data").mkdir()
    compose = [*compose_command(print), "--file", str(shop / "compose.yml")]

    def state() -> object:
        web = swarm_host.containers.get(f"{name}-web")
        listing = web.exec_run(["python3", "-c", "import os; print(os.listdir('/data'), os.listdir('/kept'))"])
        return web.id, web.attrs["State"]["StartedAt"], web.logs(), listing, sorted(os.listdir(shop / "data"))

    try:
        subprocess.run([*compose, "up", "--detach"], check=True, capture_output=True, timeout=CHECK_SECONDS)
        before = state()
        writes = "python3 -c \"open('/kept/new', 'w')\""
        edit(shop / "compose.yml", {"seed": {"image": "stack-shop:1", "entrypoint": writes, **volumes}})

        result = skew(shop, "--image", "stack-shop:2", *RUN, "--junitxml", "junit.xml")

        assert state() == before
        assert before[-1] == ["schema-1"]
    finally:
        subprocess.run([*compose, "down", "--volumes", "--timeout=0"], check=True, capture_output=True, timeout=120)
    assert result.returncode == 1, result.stdout + result.stderr
    assert broken_combinations(shop, result.stdout)[:2] == ["old", "old-writes"]
    assert "1. The migration breaks the old version" in result.stdout
    (run,) = json.loads((shop / "swarm-report/summary.json").read_text())["runs"]
    assert (run["status"], [each["cause"] for each in run["audits"]["skew"]["problems"]]) == (
        "over-budget",
        ["migration"],
    )
    assert "null value in column &#34;badge" in (shop / "swarm-report/report.html").read_text()
    assert 'name="the test command"><failure' in (shop / "junit.xml").read_text()


def test_the_version_is_chosen_behind_the_stacks_own_proxy(shop: Path) -> None:
    edge = {"image": "edge:1", "command": "/edge", "ports": ["80:80"], "environment": {"UPSTREAM": "web"}}
    edit(shop / "compose.yml", {"web": {"ports": []}, "edge": edge | {"depends_on": ["web"]}})
    (shop / "tests.py").write_text(TESTS)

    result = skew(shop, "--image", "stack-shop:2", *RUN)

    broken = broken_combinations(shop, result.stdout + result.stderr)
    assert broken[:4] == ["old", "old-writes", "alternating-new", "old-restarted"]


def test_the_action_checks_a_branch_against_its_base(shop: Path, tmp_path: Path) -> None:
    """Only the new version's tests write what the old version cannot read, and the clone lacks the base commit."""
    source = (shop / "shop.py").read_text()
    poisoned = '    if VERSION == "1" and os.path.exists("/data/coupon"):\n        return 500, "{}"\n'
    coupon = '    if path == "/coupon":\n        open("/data/coupon", "w").close()\n        return 201, "{}"\n'
    (shop / "Dockerfile").write_text("FROM stack-shop:1\nCOPY shop.py version /\n")
    web = {"build": ".", "entrypoint": ["python3", "/shop.py"], "ports": ["8080:8080"], "volumes": ["./data:/data"]}
    (shop / "compose.yml").write_text(json.dumps({"services": {"web": web}}))
    git(shop, "init", "-q", "-b", "main")
    for version, lines, test in (("1", poisoned, ""), ("2", coupon, "web.urlopen(f'{url}/coupon', b'')\n")):
        (shop / "version").write_text(version)
        (shop / "shop.py").write_text(
            source.replace("path):\n", f"path):\n{lines}").replace("f\"/data/{path.rpartition('/')[2]}\"", '"/"')
        )
        (shop / "tests.py").write_text(QUICK_TESTS + test)
        git(shop, "add", ".")
        git(shop, "commit", "-qm", f"Release {version}")
        git(shop, "checkout", "-qB", "feature")
    git(tmp_path, "clone", "-q", "--depth=1", shop.as_uri(), "clone")
    (tmp_path / "swarm-rollout").symlink_to(sys.prefix)
    step = yaml.safe_load((CHECKOUT / ".github/actions/skew/action.yml").read_text())["runs"]["steps"][1]
    given = {"SKEW_FILES": "compose.yml\n", "SKEW_RUN": RUN[1], "SKEW_BASE": git(shop, "rev-parse", "main").strip()}
    given |= {"SKEW_FROM": "", "SKEW_HEAD": "", "SKEW_OPTIONS": "", "SKEW_REPORT_DIR": str(tmp_path / "report")}
    environment = os.environ | given | {"RUNNER_TEMP": str(tmp_path), "GITHUB_STEP_SUMMARY": str(tmp_path / "step.md")}
    environment["GITHUB_ACTION_PATH"] = str(CHECKOUT / ".github/actions/skew")

    result = subprocess.run(
        ["bash", "-eo", "pipefail", "-c", step["run"]],
        cwd=tmp_path / "clone",
        env=environment,
        capture_output=True,
        text=True,
        timeout=CHECK_SECONDS,
        check=False,
    )

    assert (set(step["env"]), result.returncode) == (set(given), 1), result.stdout + result.stderr
    assert "1. The old version cannot read the format" in (tmp_path / "step.md").read_text()
    assert git(tmp_path / "clone", "status", "--porcelain") == ""


@pytest.mark.soak
@pytest.mark.parametrize("run", range(10))
def test_a_test_that_fails_one_time_in_five_raises_no_alarm(shop: Path, run: int) -> None:
    flaky = (
        "def test_flaky():\n    if random.random() < 0.2:\n        open('failed', 'w').close()\n        assert False\n"
    )
    (shop / "test_shop.py").write_text(f"import random\n{flaky}def test_order():\n    import tests\n")
    command = f"{sys.executable} -m pytest --disable-plugin-autoload test_shop.py"

    edit(shop / "compose.yml", {"migrate": {"entrypoint": ["python3", "-c", ""]}})

    result = skew(shop, "--image", "stack-shop:2", "--run", command)

    assert result.returncode == 0, result.stdout + result.stderr
    (summary,) = json.loads((shop / "swarm-report/summary.json").read_text())["runs"]
    # If it fails in its first two runs, the release may have fixed it, and the note does not call it flaky.
    is_named = any(each.endswith(": test_shop::test_flaky") for each in summary["conclusion"]["notes"])
    assert is_named is (shop / "failed").exists(), result.stdout


@contextlib.contextmanager
def during_the_tests(shop: Path) -> Iterator[subprocess.Popen[str]]:
    command = [*SKEW, "--image", "stack-shop:2", "--run", "echo testing; exec sleep 60"]
    with subprocess.Popen(command, cwd=shop, stderr=subprocess.PIPE, text=True) as process:
        assert "testing\n" in process.stderr
        yield process
        process.wait(CHECK_SECONDS)


def test_an_interrupt_removes_everything_and_the_next_run_what_a_kill_left(
    shop: Path, swarm_host: docker.DockerClient
) -> None:
    with during_the_tests(shop) as killed:
        killed.kill()
    assert remains(swarm_host, killed.pid)

    with during_the_tests(shop) as interrupted:
        interrupted.send_signal(signal.SIGINT)

    assert (interrupted.returncode, remains(swarm_host, killed.pid), remains(swarm_host, interrupted.pid)) == (
        130,
        [],
        [],
    )


def test_the_example_runs_a_test_against_each_combination(shop: Path, monkeypatch) -> None:
    monkeypatch.delenv("PYTEST_ADDOPTS", raising=False)  # options such as -v change the output that is parsed
    (example,) = [each.source for each in examples("python") if "compose_switch" in each.source]
    source = example.replace("shop:2", "stack-shop:2").replace(', json={"item": "tea"}', "")
    (shop / "test_shop.py").write_text(source)
    command = [sys.executable, "-m", "pytest", "-rfEp", "test_shop.py"]

    result = subprocess.run(command, cwd=shop, capture_output=True, text=True, timeout=CHECK_SECONDS, check=False)

    lines = [line.split() for line in result.stdout.splitlines() if "test_shop.py::test_order[" in line]
    failed = {words[1].partition("[")[2].rstrip("]") for words in lines if words[0] != "PASSED"}
    assert failed == {"old", "old-writes", "alternating-old", "old-restarted", "rolled-back"}, result.stdout
    assert "5 failed, 4 passed, 4 skipped" in result.stdout
    assert "old POST /orders 500" in result.stdout
