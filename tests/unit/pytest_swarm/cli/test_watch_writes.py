"""`swarm-rollout watch --read-back`, against servers on the loopback that know the outcome of each write."""

from __future__ import annotations

import contextlib
import json
import sqlite3
import sys
import threading
import time
from collections import Counter
from collections.abc import Callable
from pathlib import Path
from typing import Any

import pytest

from pytest_swarm.cli.main import main
from tests.support.printed import unwrapped
from tests.unit.pytest_swarm.function_server import Received, Reply, function_server

pytestmark = pytest.mark.integration

BEGUN = Path("begun")
MIGRATE_A_COPY = """
import os, sqlite3, time
with sqlite3.connect("shop.db") as old, sqlite3.connect("copy.db") as copy:
    old.backup(copy)
    copy.execute("alter table orders add column note")
time.sleep(1)
os.rename("copy.db", "begun")
"""


def watch(respond: Callable[[Received], Reply], *options: str, command: str = "touch begun; sleep 0.3") -> int:
    def versioned(request: Received) -> Reply:
        status, headers, body = respond(request)
        return status, {**headers, "X-Version": str(1 + BEGUN.exists())}, body

    with function_server(versioned) as port:
        url = f"http://127.0.0.1:{port}/orders"
        return main(["watch", url, "-d", "{id}", "--rate", "40", "--after", "0.5", *options, "--", "sh", "-c", command])


def the_run() -> Any:
    (run,) = json.loads(Path("swarm-report/summary.json").read_text())["runs"]
    return run


def test_each_planted_outcome_is_counted_once(capfd: pytest.CaptureFixture[str]) -> None:
    planted = iter(["drop", "drop", "vanish", "late", "twice", "store-and-fail", "store-and-close", "close", "outage"])
    fates: dict[str, str] = {}
    reads: Counter[str] = Counter()

    def respond(request: Received) -> Reply:
        if request.method == "POST":
            fate = fates[request.body] = next(planted, "ok") if BEGUN.exists() else "ok"
            return {"store-and-fail": 500, "store-and-close": 0, "close": 0}.get(fate, 201), {}, ""
        marker = request.path.partition("=")[2]
        reads[marker] += 1
        fate, is_again = fates.get(marker, "drop"), reads[marker] > 1
        if fate == "vanish":
            Path("was-read").touch()
        if fate == "outage" and reads[marker] < 3:
            return 503, {}, ""
        copies = {"drop": 0, "close": 0, "twice": 2, "vanish": not is_again, "late": reads[marker] > 2}.get(fate, 1)
        return 200, {}, json.dumps({"orders": [{"name": marker, "url": f"/{marker}"}] * copies})

    # A write can vanish only if it was read before the final reads.
    command = "touch begun; until [ -e was-read ]; do sleep 0.1; done; sleep 0.3"
    options = ["--read-back", "/orders?name={id}", "--read-back-timeout", "0.4", "--loss-budget", "lost=3"]
    status = watch(respond, *options, command=command)

    run, output = the_run(), capfd.readouterr().out
    counts = {"acknowledged": len(fates) - 3, "lost": 3, "vanished": 1, "late": 1, "duplicated": 1, "unread": 0}
    assert run["audits"]["writes"].items() >= {**counts, "unacknowledged": 2, "unknown": 1}.items(), output
    assert (status, run["sent"], run["lost"]) == (1, len(fates), 3)
    assert f": 3 of {len(fates) - 3} acknowledged writes lost, 1 late, 1 duplicated" in output
    assert "2 never appeared and 1 had been read before" in Path("swarm-report/report.html").read_text()


@pytest.mark.soak
@pytest.mark.parametrize("template", ["/by-name/{id}", "{location}", "/by-id/{json.order.id}"])
def test_a_migration_of_a_copy_loses_writes(template: str, capfd: pytest.CaptureFixture[str]) -> None:
    """The copy gives the ids of the lost orders to new ones."""
    acknowledged, lock = set(), threading.Lock()

    def query(statement: str, *values: str) -> list[Any]:
        with lock, contextlib.closing(sqlite3.connect(BEGUN if BEGUN.exists() else "shop.db")) as database, database:
            return database.execute(statement, values).fetchall()

    def respond(request: Received) -> Reply:
        if request.method == "POST":
            ((number,),) = query("insert into orders (name) values (?) returning id", request.body)
            acknowledged.add(request.body)
            return 201, {"Location": f"/by-id/{number}"}, json.dumps({"order": {"id": number}})
        _, column, value = request.path.replace("by-", "").split("/")
        rows = query(f"select name from orders where {column} = ?", value)
        return 200 if rows else 404, {}, json.dumps(rows)

    query("create table orders (id integer primary key, name)")
    Path("deploy.py").write_text(MIGRATE_A_COPY)
    status = watch(respond, "--read-back", template, "--read-back-timeout", "2s", command=f"{sys.executable} deploy.py")

    lost, output = acknowledged - {name for (name,) in query("select name from orders")}, capfd.readouterr().out
    assert (status, the_run()["lost"]) == (1, 0)
    assert len(lost) > 10
    assert f"{len(lost)} of {len(acknowledged)} acknowledged writes lost" in output
    assert "a migration on a copy" in unwrapped(output)


@pytest.mark.soak
@pytest.mark.parametrize(
    ("template", "stored", "missing", "problem"),
    [
        ("/{id}", (200, "ok"), (200, "ok"), "did not show an acknowledged write within 1 s (status 200)"),
        ("/{id}", (200, "{id}"), (200, "no {id}"), "also finds a write that was never made"),
        ("/{id}", (404, ""), (404, ""), "did not show an acknowledged write within 1 s (status 404)"),
        ("/{id}", (401, ""), (401, ""), "GET /{id} fails (status 401): check --read-back and --header"),
        ("/{id}", (200, "{id}"), (500, ""), "fails for a write that was never made (status 500)"),
        ("/{json.id}", (200, "{id}"), (404, ""), "the response to a write has no value for /{json.id}"),
    ],
)
def test_a_read_that_proves_nothing_prevents_the_deploy(
    template: str, stored: tuple[int, str], missing: tuple[int, str], problem: str, capfd: pytest.CaptureFixture[str]
) -> None:
    written = set()

    def respond(request: Received) -> Reply:
        written.add(request.body)
        status, body = stored if request.path[1:] in written else missing
        return (201, {}, "") if request.method == "POST" else (status, {}, body.replace("{id}", request.path))

    assert watch(respond, "--read-back", template, "--read-back-timeout", "1s") == 6
    assert problem in "".join(capfd.readouterr())
    assert not BEGUN.exists()


@pytest.mark.soak
@pytest.mark.parametrize(("read", "write", "status"), [(500, 201, 6), (404, 404, 1)], ids=["reads-fail", "no-route"])
def test_a_failed_read_is_not_a_lost_write(read: int, write: int, status: int) -> None:
    written = set()

    def respond(request: Received) -> Reply:
        written.add(request.body)
        if BEGUN.exists():
            return write if request.method == "POST" else read, {}, ""
        return 200 if request.method == "POST" or request.path[1:] in written else 404, {}, "ok"

    assert watch(respond, "--read-back", "/{id}", "--read-back-timeout", "1s") == status
    writes = the_run()["audits"]["writes"]
    assert (writes["lost"], writes["unread"]) == (0, writes["acknowledged"])


@pytest.mark.soak
def test_writes_are_read_after_the_undo() -> None:
    """The deploy fails one request, and the undo restores a backup from before the deploy."""
    written: dict[str, bool] = {}
    failures = iter([500])

    def respond(request: Received) -> Reply:
        is_undone = Path("undone").exists()
        if request.method == "GET":
            is_dropped = written.get(request.path[1:])
            return 404 if is_dropped is None or (is_dropped and is_undone) else 200, {}, ""
        if BEGUN.exists() and next(failures, None):
            return 500, {}, ""
        written[request.body] = BEGUN.exists() and not is_undone
        return 201, {}, ""

    watch(respond, "--read-back", "/{id}", "--read-back-timeout", "1s", "--undo", "sleep 0.5; touch undone")

    assert the_run()["audits"]["writes"]["lost"] == sum(written.values()) > 0


@pytest.mark.soak
def test_a_backlog_of_jobs_is_late_but_not_lost() -> None:
    """The worker is slower than the load, and its status page names the job before it is done."""
    done: dict[str, float] = {}

    def respond(request: Received) -> Reply:
        if request.method == "POST":
            done[request.body] = max(time.monotonic(), *done.values(), 0) + 0.07
            return 202, {}, ""
        state = "done" if done.get(request.path[1:], float("inf")) < time.monotonic() else "queued"
        return 200, {}, f"{request.path} is {state}"

    assert watch(respond, "--read-back", "/{id}", "--read-back-contains", "is done", "--read-back-timeout", "2s") == 0
    writes = the_run()["audits"]["writes"]
    assert (writes["lost"], writes["unread"], writes["acknowledged"]) == (0, 0, len(done))
    assert writes["late"] > 0


@pytest.mark.soak
def test_202_without_reading_back_proves_acceptance_only(capfd: pytest.CaptureFixture[str]) -> None:
    assert watch(lambda _: (202, {}, "")) == 0
    warnings = unwrapped(capfd.readouterr().err)
    assert "202, which proves acceptance only: check that the work was done with --read-back" in warnings
