"""Releases of a correct application that is hostile to a crawler. `--swarm-repeat=10` repeats them."""

from __future__ import annotations

import shutil
from concurrent.futures import ThreadPoolExecutor
from pathlib import Path

import pytest

from pytest_swarm import BudgetBroken
from pytest_swarm.analysis.findings import Severity
from pytest_swarm.cluster.images.python_base import ensure_python_image
from pytest_swarm.cluster.services.conditions import is_running, is_updating
from tests.cluster.example_shop import commit, edit
from tests.support.until import wait_until

pytestmark = pytest.mark.timeout(900)
OF_THE_FILE = {"POST /login", "GET /", "GET /projects/1", "POST /notes"}
READ = """import sqlite3, sys
for row in sqlite3.connect("/data/site.db", isolation_level=None).execute(sys.argv[1]):
    print(row[0])"""
DELETE = "DELETE FROM projects WHERE id = 3"
PURGE = 'sql("DELETE FROM visits WHERE'


@pytest.fixture
def site(tmp_path, swarm_host, monkeypatch) -> Path:
    folder = shutil.copytree(Path(__file__).parent / "stacks/hostile", tmp_path / "hostile")
    edit(folder / "Dockerfile", "python:3.13-slim", ensure_python_image(swarm_host, progress=print))
    commit(folder)
    monkeypatch.chdir(folder)
    return folder


def deploy_main(swarm, site: Path):
    edit(site / "app.py", "VERSION = 1", "VERSION = 2")
    return swarm.deploy_stack("compose.yml", from_ref="main", migrate="python3 app.py migrate")


def select(swarm, stack, statement: str) -> set[str]:
    task = next(filter(is_running, stack["web"].tasks()))
    container = swarm.node_of(task).client.containers.get(task["Status"]["ContainerStatus"]["ContainerID"])
    return set(container.exec_run(["python3", "-c", READ, statement]).output.decode().splitlines())


def test_an_unchanged_release_passes_and_the_stack_gets_only_the_files_own_requests(swarm, load, site):
    stack = deploy_main(swarm, site)

    with load(stack, locustfile="locustfile.py") as run:
        stack.release()

    audits = run.result.audits
    assert [each for each in run.result.findings if each.severity is Severity.CAVEAT] == []
    assert {"GET /projects/*/poista", "GET /tyhjenna", "POST /asetukset"} < set(audits.sweeps.generated_routes)
    assert audits.sweeps.changed_responses == ()
    assert {each.table for each in audits.schema.housekeeping} == {"visits"}
    # The shutdown check adds requests for a path that does not exist.
    assert {each for each in select(swarm, stack, "SELECT * FROM requests") if "probe" not in each} == OF_THE_FILE
    assert select(swarm, stack, "SELECT id FROM projects WHERE NOT is_archived") == {"1", "2", "3"}


def test_a_page_that_only_a_link_reaches_fails_the_release(swarm, load, site):
    edit(site / "app.py", 'return "About us"', 'return {}["about"]')
    stack = deploy_main(swarm, site)

    with pytest.raises(BudgetBroken, match="GET /about returns 500"), load(stack, locustfile="locustfile.py") as run:
        stack.release()

    assert run.result.audits.schema.vanished_rows == ()
    (problem,) = run.result.audits.sweeps.problems
    assert [failure.route for failure in problem.failures] == ["GET /about"]


def test_a_purge_of_the_users_data_fails_although_the_old_version_has_it_too(swarm, load, site):
    edit(site / "app.py", PURGE, f'sql("DELETE FROM notes")\n{PURGE}')
    edit(site / "app.py", ', "/tyhjenna"]', "]")  # or the control has no notes left
    edit(site / "app.py", 'links([f"/notes/{key}/usun"])', '"A note"')
    commit(site)
    stack = deploy_main(swarm, site)

    with pytest.raises(BudgetBroken, match="rows of notes"), load(stack, locustfile="locustfile.py") as run:
        stack.release()

    assert "then lacks its users' data" in run.result.audits.sweeps.limits[-1]


def test_a_row_that_a_user_deletes_during_the_update_is_only_a_note(swarm, load, site):
    stack = deploy_main(swarm, site)

    def delete():
        wait_until(lambda: is_updating(stack["web"].inspect()), timeout_s=300)
        select(swarm, stack, DELETE)

    with load(stack, locustfile="locustfile.py") as run, ThreadPoolExecutor() as threads:
        deletion = threads.submit(delete)
        stack.release()
        deletion.result()

    assert "projects went from 3 rows to 2 during the update, but a twin" in " ".join(run.result.audits.sweeps.limits)


def test_a_row_that_the_start_of_the_new_version_deletes_fails_the_release(swarm, load, site):
    edit(site / "app.py", PURGE, f'sql("{DELETE}")\n{PURGE}')
    stack = deploy_main(swarm, site)

    with pytest.raises(BudgetBroken, match="rows of projects"), load(stack, locustfile="locustfile.py"):
        stack.release()
