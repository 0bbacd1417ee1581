"""Version skew on a cluster: a recording finds the broken write, also behind a proxy, and so do marked tests."""

from __future__ import annotations

import json
import subprocess
import sys
from pathlib import Path
from typing import Any

import msgspec
import pytest
import requests

from pytest_swarm import BudgetBroken, Cluster, Load, Record
from pytest_swarm.verdict.problems import problems_of
from tests.cluster.release.test_stacks import CHECK_SECONDS, STACKS, local_images, traefik  # noqa: F401 - fixtures
from tests.manual.documents import CHECKOUT, examples
from tests.support.printed import unwrapped

pytestmark = pytest.mark.cluster

COMPOSE = STACKS / "skewed" / "compose.yml"
EXCEPTION = 'IntegrityError: null value in column "badge"'
TESTS = """
import os, requests
url = os.environ["BASE_URL"]
requests.get(f"{url}/")
requests.get(f"{url}/orders/{requests.post(f'{url}/orders').json()['id']}")
"""
ROUTER = {
    "traefik.enable": "true",
    "traefik.http.routers.web.rule": "Host(`shop.example`)",
    "traefik.http.routers.web.tls": "true",
    "traefik.http.services.web.loadbalancer.server.port": "8080",
}
TRAEFIK = {
    "image": "stack-traefik:3",
    "command": ["/traefik", "--providers.swarm.exposedbydefault=false", "--entrypoints.tls.address=:443"],
    "ports": ["443:443"],
    "volumes": ["/var/run/docker.sock:/var/run/docker.sock:ro"],
    "deploy": {"placement": {"constraints": ["node.role == manager"]}},
}


def assert_the_migration_breaks_orders(problems: list[Any]) -> None:
    (problem,) = (each for each in problems if each["code"] == "migration")
    fails, when, log = (
        [each["text"] for each in problem["evidence"] if each["label"] == label] for label in ("fails", "when", "log")
    )
    assert problem["title"] == "The migration breaks the old version", problem
    assert fails == ["POST /orders returns 500 instead of 201"], problem
    assert when[0].startswith("on old after the migration"), problem
    assert EXCEPTION in log[0], problem


def broken_combinations(folder: Path, output: str) -> list[str]:
    """Check the verdict of a command that ran in `folder`, and return the combinations in which the route failed."""
    expected = ("stack-shop:1 -> stack-shop:2", "POST /orders returns 500 instead of 201", ": 3 routes, ", EXCEPTION)
    assert all(each in unwrapped(output) for each in expected), output
    (run,) = json.loads((folder / "swarm-report/summary.json").read_text())["runs"]
    assert_the_migration_breaks_orders(run["problems"])
    return [each["combination"] for each in run["audits"]["replay"]["failures"]]


@pytest.mark.weekly
def test_a_recording_finds_the_write_that_the_migration_breaks(swarm: Cluster, load: Load, record: Record) -> None:
    stack = swarm.deploy_stack(COMPOSE)
    with record(stack.prepare_release("stack-shop:2")) as recording, requests.Session() as client:
        client.trust_env = False
        client.get(f"{recording.base_url}/")
        order = client.post(f"{recording.base_url}/orders").json()["id"]
        assert client.get(f"{recording.base_url}/orders/{order}").json() == {"version": 1}

    with pytest.raises(BudgetBroken, match="routes_failed"):
        recording.replay()
    (run,) = load.runs

    replay = run.result.audits.replay
    assert_the_migration_breaks_orders(msgspec.to_builtins(problems_of(run.result)))
    assert (len(replay.routes), EXCEPTION in unwrapped(run.explain())) == (3, True), run.explain()
    assert [each.combination for each in replay.failures] == ["old", "old-writes", "alternating-old", "old-restarted"]
    explained = sum(each.count for each in run.causes if each.code == "old-version-failed-after-migration")
    assert explained == sum(each.record.status == 500 for each in run.ledger.entries)
    assert {each.record.path for each in run.ledger.entries} == {"/", "/orders", "/orders/*"}


@pytest.mark.usefixtures("traefik")
def test_the_version_is_chosen_behind_the_stacks_own_proxy(tmp_path: Path, swarm_engine: str) -> None:
    """Traefik finds its upstreams through Docker's API, routes by host name, and terminates TLS."""
    proxied = {"services": {"edge": TRAEFIK, "web": {"deploy": {"labels": ROUTER}}}}
    (tmp_path / "proxied.json").write_text(json.dumps(proxied))
    (tmp_path / "tests.py").write_text(TESTS)
    command = [sys.executable, "-m", "pytest_swarm", "check", str(COMPOSE), "proxied.json", "--image", "stack-shop:2"]
    command += ["--through", "edge", "--url", "https://shop.example/", "-k", "--nodes", "2", "--engine", swarm_engine]
    command += ["--rollback", "--run", f"{sys.executable} tests.py"]

    result = subprocess.run(command, cwd=tmp_path, capture_output=True, text=True, timeout=CHECK_SECONDS, check=False)

    broken = broken_combinations(tmp_path, result.stdout + result.stderr)
    assert broken == ["old", "old-writes", "alternating-new", "old-restarted", "rolled-back"]
    assert result.returncode == 1


def test_the_example_runs_a_test_against_each_combination(tmp_path: Path, swarm_engine: str, monkeypatch) -> None:
    monkeypatch.delenv("PYTEST_ADDOPTS", raising=False)  # options such as -v change the output that is parsed
    page = CHECKOUT / "docs/commands/version-skew.md"
    sources = [each.source for each in examples("python") if each.path == page]
    example = "\n".join(each for each in sources if "_switch" in each)  # the last base_url wins
    source = example.replace('"compose.yml"', repr(str(COMPOSE))).replace("shop:2", "stack-shop:2")
    (tmp_path / "test_shop.py").write_text(source.replace(', json={"item": "tea"}', ""))
    command = [sys.executable, "-m", "pytest", "--swarm-nodes=2", f"--swarm-engine={swarm_engine}", "-rfEp"]

    result = subprocess.run(command, cwd=tmp_path, capture_output=True, text=True, timeout=CHECK_SECONDS, check=False)

    lines = [line.split() for line in result.stdout.splitlines() if "test_shop.py::test_order[" in line]
    outcomes = {words[1].partition("[")[2].rstrip("]"): words[0] for words in lines}
    failed = ("old", "old-writes", "alternating-old", "old-restarted", "rolled-back")
    passed = ("control", "new", "new-writes", "alternating-new")
    assert outcomes == dict.fromkeys(failed, "FAILED") | dict.fromkeys(passed, "PASSED"), result.stdout
    assert "This test ran on stack-shop:1 after the migration." in result.stdout
