"""Loads on Locust's master and workers, against servers on the loopback."""

from __future__ import annotations

import contextlib
import csv
import itertools
import json
import signal
import statistics
from collections import Counter
from collections.abc import Iterator
from pathlib import Path
from typing import Any

import psutil
import pytest

from pytest_swarm.analysis.load_settings.settings import parse_settings
from swarm_loadgen.config import Config, UrlClients
from tests.support.until import wait_until
from tests.unit.pytest_swarm.locust_runs import (
    ForkedLocust,
    config_for,
    records_in,
    run_locust,
    run_open,
    run_user_file,
    start_locust,
)
from tests.unit.pytest_swarm.remote_workers import remote_worker
from tests.unit.pytest_swarm.scripted_server import ScriptedServer, scripted_server, take_turns

pytestmark = pytest.mark.integration

USER_FILE = """
import time
from locust import HttpUser, constant, events, task

@events.init_command_line_parser.add_listener
def add_options(parser):
    parser.add_argument("--shop", default="")

class Visitor(HttpUser):
    wait_time = constant(0.05)

    @task
    def visit(self):
        options = self.environment.parsed_options
        name = f"/{options.shop}/{self.environment.runner.worker_index}"
        self.client.get(name, headers={"X-Request-Id": "visit-1"}, timeout=10)
"""


@pytest.fixture
def server() -> Iterator[ScriptedServer]:
    with scripted_server(lambda request_id: "ok") as server:
        yield server


@contextlib.contextmanager
def running(config: Config) -> Iterator[ForkedLocust]:
    locust = start_locust(config, Path(config.results))
    try:
        yield locust
    finally:
        locust.kill()
        locust.wait()


def summary_in(folder: Path) -> dict[str, Any]:
    wait_until((folder / "end.json").exists, timeout_s=40)
    return dict(json.loads((folder / "end.json").read_text()))


def reported_requests(folder: Path) -> int:
    *_, total = csv.DictReader((folder / "locust_stats.csv").read_text().splitlines())
    return int(total["Request Count"])


def open_ended(folder: Path, server: ScriptedServer, **keywords: Any) -> Config:
    return config_for(folder, f"127.0.0.1:{server.port}", requests=None, **{"rate": 60, **keywords})


def test_two_workers_send_and_record_each_request_once(tmp_path: Path) -> None:
    with scripted_server(take_turns(["reset", "ok", "ok"])) as server:
        config = config_for(tmp_path, f"127.0.0.1:{server.port}", users=2, requests=9, failure_pause=0, workers=2)
        with running(config):
            summary = summary_in(tmp_path)

    records = records_in(tmp_path / "requests.jsonl")
    assert server.seen == {f"run-{number:06d}": 1 for number in range(1, 10)}
    assert Counter(record.request_class for record in records) == {"answered": 6, "reset": 3}
    assert summary == {"requested": 9, "in_flight": 0, "started": 9, "finished": 9, "lost_workers": []}


@pytest.mark.soak
def test_workers_share_one_schedule_and_one_report(address: str, tmp_path: Path, server: ScriptedServer) -> None:
    workers = {"workers": 2, "remote_workers": 1, "master_address": address}
    with remote_worker(address, tmp_path):
        records = run_open(tmp_path, f"127.0.0.1:{server.port}", rate=50, requests=150, late_after=5, **workers)

    due = sorted(record.scheduled for record in records)[15:-15]
    assert [later - earlier for earlier, later in itertools.pairwise(due)] == pytest.approx([0.02] * 119, abs=0.008)
    assert len({record.connection for record in records}) == 150
    assert len({record.imprint for record in records if record.imprint}) == 1
    assert reported_requests(tmp_path) == 150
    # The load takes 3 s, and each point of the charts has a count of users.
    assert (tmp_path / "locust.html").read_text().count('"user_count": [') >= 3


@pytest.mark.soak
def test_a_remote_worker_follows_the_rate_the_targets_and_the_stop(
    address: str, tmp_path: Path, server: ScriptedServer
) -> None:
    (tmp_path / "rate").write_text("20")
    workers = {"workers": 0, "remote_workers": 1, "master_address": address}
    config = open_ended(tmp_path, server, url_clients=UrlClients(str(tmp_path / "rate"), 4), **workers)
    with remote_worker(address, tmp_path), running(config), scripted_server(lambda request_id: "ok") as second:
        wait_until(lambda: server.seen.total() > 5, timeout_s=40)
        for name, text in (("rate", "100"), ("targets", f"127.0.0.1:{second.port}")):
            (tmp_path / "new").write_text(text)
            (tmp_path / "new").rename(tmp_path / name)
        wait_until(lambda: second.seen.total() > 50)
        (tmp_path / "stop").touch()
        summary = summary_in(tmp_path)

    due = sorted(record.scheduled for record in records_in(tmp_path / "requests.jsonl"))[-30:]
    assert statistics.median(b - a for a, b in itertools.pairwise(due)) == pytest.approx(0.01, abs=0.001)
    assert summary["requested"] == server.seen.total() + second.seen.total()


@pytest.mark.soak
@pytest.mark.parametrize(
    ("number", "reason"),
    [
        (signal.SIGKILL, "was killed by signal 9"),
        (signal.SIGTERM, "was stopped"),
        (signal.SIGSTOP, "did not report for 15 s"),
    ],
)
def test_a_worker_that_dies_is_reported(tmp_path: Path, server: ScriptedServer, number: int, reason: str) -> None:
    with running(open_ended(tmp_path, server, workers=2)) as locust:
        wait_until(lambda: server.seen.total() > 30)
        victim = psutil.Process(locust.pid).children()[0]
        victim.send_signal(number)
        try:
            goal = server.seen.total() + 30
            wait_until(lambda: server.seen.total() > goal)
            (tmp_path / "stop").touch()
            summary = summary_in(tmp_path)
        finally:
            with contextlib.suppress(psutil.NoSuchProcess):
                victim.kill()

    assert [lost.partition(" of 2 ")[2] for lost in summary["lost_workers"]] == [reason]
    assert summary["requested"] == len(records_in(tmp_path / "requests.jsonl"))


@pytest.mark.soak
def test_a_worker_that_stalls_keeps_its_share(tmp_path: Path, server: ScriptedServer) -> None:
    with running(open_ended(tmp_path, server, workers=2, late_after=30)) as locust:
        wait_until(lambda: server.seen.total() > 30)
        victim = psutil.Process(locust.pid).children()[0]
        victim.suspend()
        # Longer than Locust's own heartbeat allows.
        wait_until(lambda: server.seen.total() > 230)
        victim.resume()
        wait_until(lambda: server.seen.total() > 550)
        (tmp_path / "stop").touch()
        summary = summary_in(tmp_path)

    records = records_in(tmp_path / "requests.jsonl")
    assert (summary["lost_workers"], summary["requested"]) == ([], len(server.seen))
    assert len({round(record.scheduled, 3) for record in records}) == len(records)
    assert max(record.stalled or 0 for record in records) < 3


@pytest.mark.soak
def test_workers_end_with_their_master(tmp_path: Path, server: ScriptedServer) -> None:
    with running(open_ended(tmp_path, server, workers=2)) as locust:
        wait_until(lambda: server.seen.total() > 5)
        workers = psutil.Process(locust.pid).children()

    assert len(workers) == 2
    wait_until(lambda: not any(map(is_alive, workers)), timeout_s=5)


def is_alive(process: psutil.Process) -> bool:
    with contextlib.suppress(psutil.NoSuchProcess):
        return bool(process.status() != psutil.STATUS_ZOMBIE)
    return False


@pytest.mark.soak
def test_a_worker_too_many_gets_no_share(address: str, tmp_path: Path, server: ScriptedServer) -> None:
    config = open_ended(tmp_path, server, remote_workers=1, master_address=address, late_after=30)
    with remote_worker(address, tmp_path / "first"), running(config):
        wait_until(lambda: server.seen.total() > 5, timeout_s=40)
        with remote_worker(address, tmp_path / "second") as second:
            command = psutil.Process(second.pid)
            wait_until(command.children)
            attempt = command.children()[0]
            wait_until(lambda: not is_alive(attempt))
            assert second.poll() is None
        (tmp_path / "stop").touch()
        summary = summary_in(tmp_path)

    assert (summary["lost_workers"], summary["requested"]) == ([], server.seen.total())
    assert set(server.seen.values()) == {1}


@pytest.mark.soak
def test_a_worker_with_another_locustfile_is_refused(address: str, tmp_path: Path, server: ScriptedServer) -> None:
    (tmp_path / "visitors.py").write_text(USER_FILE)
    with (
        running(open_ended(tmp_path, server, remote_workers=1, master_address=address)),
        remote_worker(address, tmp_path, "--locustfile", str(tmp_path / "visitors.py")) as worker,
    ):
        _, errors = worker.communicate(timeout=40)

    assert worker.returncode == 1
    assert errors.endswith("the worker failed: the load has no Locust file: start the worker without --locustfile\n")
    assert not server.seen


@pytest.mark.soak
def test_a_users_file_runs_on_all_workers_until_its_last_slow_response(address: str, tmp_path: Path) -> None:
    file = tmp_path / "visitors.py"
    file.write_text(USER_FILE)
    workers = {"workers": 2, "remote_workers": 1, "master_address": address}
    settings = parse_settings({"locustfile": file, "users": 6, "duration": 3, "options": ["--shop", "7"], **workers})
    with (
        scripted_server(lambda request_id: "late", late_seconds=2.0) as server,
        remote_worker(address, tmp_path, "--locustfile", str(file)),
    ):
        status, output = run_user_file(settings, f"127.0.0.1:{server.port}")

    records = records_in(tmp_path / "requests.jsonl")
    assert status == 0, output
    assert Counter(record.path for record in records) == {"/7/0": 4, "/7/1": 4, "/7/2": 4}
    assert len({record.request_id for record in records}) == server.seen.total() == reported_requests(tmp_path) == 12
    assert max(record.finished for record in records) - min(record.finished for record in records) < 10
    assert summary_in(tmp_path) == {"requested": 12, "in_flight": 0, "clients": ["HttpUser"], "lost_workers": []}


@pytest.mark.soak
@pytest.mark.parametrize(
    "ending",
    [
        "self.environment.process_exit_code = 3; gevent.spawn(self.environment.runner.quit)",
        "self.environment.process_exit_code = 3; self.environment.runner.send_message('enough')",
    ],
    ids=["worker", "master"],
)
def test_a_users_file_can_end_the_load_with_its_exit_code(tmp_path: Path, server: ScriptedServer, ending: str) -> None:
    file = tmp_path / "visitors.py"
    file.write_text(f"""{USER_FILE}        if self.environment.runner.worker_index == 1:
            {ending}

import gevent

@events.init.add_listener
def listen(runner, **_):
    runner.register_message("enough", lambda **_: runner.quit())
""")

    status, output = run_user_file(parse_settings({"locustfile": file, "workers": 2}), f"127.0.0.1:{server.port}")

    assert status == 3, output
    assert summary_in(tmp_path)["lost_workers"] == []
    assert len(records_in(tmp_path / "requests.jsonl")) == server.seen.total()


@pytest.mark.soak
def test_a_master_that_cannot_listen_says_so_last(tmp_path: Path, server: ScriptedServer) -> None:
    config = open_ended(tmp_path, server, remote_workers=1, master_address=f"127.0.0.1:{server.port}")

    status, output = run_locust(config)

    assert status == 1
    assert output.endswith(f"127.0.0.1:{server.port} (Address already in use): name another master address\n")
