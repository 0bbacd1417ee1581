"""A team's test on the example shop: its own Compose file, its Locust file, and a git ref as the old version."""

from __future__ import annotations

import json
import shutil
import subprocess
import sys
from pathlib import Path

import pytest

from pytest_swarm import BudgetBroken
from pytest_swarm.analysis.causes.causes import Cause
from pytest_swarm.runtime.messages import KEYWORDS
from pytest_swarm.verdict.conclusion import verdict_of
from tests.cluster.example_shop import commit, copy_shop, edit

pytestmark = pytest.mark.timeout(600)
DEVELOPMENT = """
services:
  web:
    build: .
    entrypoint: [sh, -c, "exec python3 web.py"]
    environment: {DATABASE: /app/shop.db}
    volumes: ["./app:/app"]
    ports: ["9000:8080"]
    deploy: {update_config: {order: start-first}}
  absent:
    image: absent:1
    pull_policy: never
"""
SEED = "import sqlite3; sqlite3.connect('shop.db').executescript('insert into orders (item, address) values (1, 2)')"
SEED_AT_LOCALHOST = "import urllib.request as r; r.urlopen('http://127.0.0.1:8080/orders', b'item=1&address=2')"


@pytest.fixture
def shop(tmp_path, swarm_host, monkeypatch) -> Path:
    folder = copy_shop(tmp_path / "shop", swarm_host)
    monkeypatch.chdir(folder)
    return folder


@pytest.mark.shutdown_check
@pytest.mark.loss_budget(lost=0, abandoned=0)
def test_without_a_change_every_task_of_the_project_is_replaced(swarm, load, shop):
    stack = swarm.deploy_stack("compose.yml", from_ref="main")

    with load(stack, locustfile="locustfile.py") as run:
        stack.release()

    assert [len(stack[name].tasks()) for name in ("web", "worker")] == [2, 2]
    assert run.result.status == "passed"
    assert "only replaced the tasks of web, worker" in " ".join(run.not_checked)


@pytest.mark.loss_budget(lost=0)
def test_each_version_mounts_its_own_code_and_both_use_the_seeded_database(swarm, load, shop):
    (shop / "compose.yml").write_text(DEVELOPMENT)
    (shop / "Dockerfile").rename(shop / "dockerfile")
    shutil.copytree(shop / "releases/1", shop / "app", dirs_exist_ok=True)
    commit(shop)
    shutil.copytree(shop / "releases/3", shop / "app", dirs_exist_ok=True)
    edit(shop / "app/web.py", 'os.environ["RELEASE"]', '"mounted"')
    seeds = [f'python3 -c "{source}"' for source in (SEED, SEED_AT_LOCALHOST)]
    stack = swarm.deploy_stack(
        "compose.yml", from_ref="main", migrate="python3 migrate.py", seed=seeds, without="absent"
    )

    with load(stack, rate=20, path="/orders/2") as run:
        stack.release()

    assert run.versions == {"1", "mounted"}
    assert {"migrated", "new"} <= set(run.result.audits.sweeps.states)
    assert run.result.audits.sweeps.generated_routes
    assert run.result.audits.sweeps.still_tables == ()
    assert run.result.status == "passed"
    assert [migration.is_command for migration in run.result.audits.release.migrations] == [True]
    assert run.result.audits.schema.compared
    assert run.result.audits.schema.not_watched == {}


def rename_a_column(shop: Path) -> None:
    edit(shop / "Dockerfile", "RELEASE=1", "RELEASE=2")


def forget_the_migration(shop: Path) -> None:
    edit(shop / "Dockerfile", "RELEASE=1", "RELEASE=3")
    edit(shop / "compose.yml", "command: python3 migrate.py", "command: python3 migrate.py\n    deploy: {replicas: 0}")


def stop_first(shop: Path) -> None:
    edit(shop / "Dockerfile", "RELEASE=1", "RELEASE=3")
    edit(shop / "compose.yml", "start-first", "stop-first")


@pytest.mark.loss_budget(lost=0)
@pytest.mark.parametrize(
    ("fault", "code"),
    [
        (rename_a_column, Cause.OLD_VERSION_MIGRATED.code),
        (forget_the_migration, "migration-skipped"),
        (stop_first, "only-replica-stopped"),
    ],
)
def test_a_test_and_check_give_the_same_problem_codes(swarm, load, shop, tmp_path, fault, code):
    fault(shop)
    stack = swarm.deploy_stack("compose.yml", from_ref="main")
    with pytest.raises(BudgetBroken), load(stack, locustfile="locustfile.py") as run:
        stack.release()
    stack.remove()
    command = [sys.executable, "-m", "pytest_swarm", "check", "compose.yml", "--from", "main", "--nodes", "1"]
    options = ["--locustfile", "locustfile.py", "--report-dir", str(tmp_path / "report"), "--no-shutdown-check"]

    checked = subprocess.run([*command, *options], capture_output=True, text=True, check=False)

    summary = json.loads((tmp_path / "report/summary.json").read_text())
    of_check = {problem["code"] for problem in summary["runs"][0]["problems"]}
    assert {problem.code for problem in verdict_of(run.result, KEYWORDS)[1]} == of_check, checked.stdout + run.explain()
    assert code in of_check


@pytest.mark.loss_budget(lost=0)
def test_a_worker_that_takes_no_row_and_deleted_rows_both_fail(swarm, load, shop):
    purge = 'with transaction() as db:\n    db.execute("DELETE FROM orders WHERE id < 15")\n'
    edit(shop / "app/worker.py", "    run_jobs()\n", "")
    edit(shop / "app/worker.py", "stopping = threading", f"{purge}stopping = threading")
    stack = swarm.deploy_stack("compose.yml", from_ref="main")

    with pytest.raises(BudgetBroken), load(stack, locustfile="locustfile.py") as run:
        stack.release()

    assert {verdict.key for verdict in run.broken} >= {"queues_stalled.jobs", "rows_lost.orders"}
    audits = run.result.audits
    assert [queue.name for queue in audits.sweeps.stalled_queues] == ["jobs"]
    assert {counts.queue for counts in audits.sweeps.jobs.counts} == {"jobs"}
    assert [rows.table for rows in audits.schema.vanished_rows] == ["orders"]
