"""Both loads count every kind of loss once and send nothing twice, tested with a real Locust process."""

from __future__ import annotations

import contextlib
import http.server
import os
import re
import threading
import time
from collections import Counter
from collections.abc import Iterator
from pathlib import Path
from typing import Any

import pytest

from pytest_swarm.analysis.ledger import balance
from pytest_swarm.analysis.phases import split_into_phases
from swarm_loadgen.config import UrlClients
from swarm_loadgen.control_target import Responder
from tests.unit.pytest_swarm.locust_runs import records_in, run_closed, run_open
from tests.unit.pytest_swarm.scripted_server import CLASS_OF, refusing_port, scripted_server, take_turns

pytestmark = pytest.mark.integration

ACTIONS = tuple(CLASS_OF)
REQUESTS = 6 * len(ACTIONS)
WITH_HANGS: dict[str, Any] = {"read_timeout": 2}
"""For a load in which some requests get no response. The others must be in time on a busy machine too."""


@contextlib.contextmanager
def control_target() -> Iterator[int]:
    """The control target itself, on a port of its own."""
    with http.server.ThreadingHTTPServer(("127.0.0.1", 0), Responder) as responder:
        threading.Thread(target=responder.serve_forever, args=(0.01,), daemon=True).start()
        yield responder.server_address[1]
        responder.shutdown()


@pytest.mark.parametrize(
    "mode",
    [
        pytest.param({}, id="fresh"),
        pytest.param({"keep_alive": True}, id="keep-alive"),
        pytest.param({"method": "POST"}, id="post", marks=pytest.mark.soak),
    ],
)
def test_every_outcome_is_counted_once_and_nothing_is_sent_twice(tmp_path: Path, mode: dict[str, Any]) -> None:
    script = take_turns(ACTIONS)
    with scripted_server(script) as server:
        targets = f"127.0.0.1:{server.port}"
        records = run_closed(tmp_path, targets, requests=REQUESTS, **WITH_HANGS, **mode)

    assert {record.request_id: record.request_class for record in records} == {
        record.request_id: CLASS_OF[script(record.request_id)] for record in records
    }
    ledger = balance(records, [], split_into_phases(0, 1, []), REQUESTS)
    assert ledger.sent == REQUESTS
    assert server.seen == Counter(record.request_id for record in records)


@pytest.mark.parametrize(
    "mode", [{}, pytest.param({"keep_alive": True}, marks=pytest.mark.soak)], ids=["fresh", "keep-alive"]
)
def test_an_open_load_counts_the_same(tmp_path: Path, mode: dict[str, Any]) -> None:
    script = take_turns(ACTIONS)
    with scripted_server(script) as server:
        targets = f"127.0.0.1:{server.port}"
        records = run_open(tmp_path, targets, requests=REQUESTS, rate=30, late_after=5, **WITH_HANGS, **mode)

    assert {record.request_id: record.request_class for record in records} == {
        record.request_id: CLASS_OF[script(record.request_id)] for record in records
    }
    assert balance(records, [], split_into_phases(0, 1, []), REQUESTS).sent == REQUESTS
    assert server.seen == Counter(record.request_id for record in records)


@pytest.mark.soak
def test_an_open_load_keeps_its_schedule_while_the_service_hangs(tmp_path: Path) -> None:
    with scripted_server(lambda _: "hang") as server:
        records = run_open(tmp_path, f"127.0.0.1:{server.port}", requests=40, rate=40, late_after=5, read_timeout=6)

    due = sorted(record.scheduled for record in records)
    assert [round(later - due[0], 3) for later in due] == [round(n / 40, 3) for n in range(40)]
    # All were sent while none of them had ended.
    assert server.seen.total() == 40
    assert min(record.finished for record in records) > due[-1]


def test_an_overdue_request_is_never_sent(tmp_path: Path) -> None:
    with scripted_server(lambda _: "ok") as server:
        targets = f"127.0.0.1:{server.port}"
        # Due all at once, and no machine sends two within a millionth of a second.
        records = run_open(tmp_path, targets, requests=300, rate=1e9, late_after=1e-6)

    classes = Counter(record.request_class for record in records)
    assert classes.keys() <= {"answered", "unsent"}
    assert classes["unsent"] > 0
    assert server.seen.total() == classes["answered"]
    unsent = next(record for record in records if record.request_class == "unsent")
    assert re.fullmatch(r"not sent: [\d.]+ s behind schedule", unsent.detail or "")


def test_an_adaptive_load_skips_requests_that_a_busy_machine_could_not_send(tmp_path: Path) -> None:
    rate, new, pipe = (tmp_path / name for name in ("rate", "new", "pipe"))
    rate.write_text("40")
    new.write_text("40")
    os.mkfifo(pipe)

    def stall() -> None:
        """Nothing is sent while the load waits for a rate."""
        pipe.rename(rate)
        with rate.open("w") as stream:
            new.rename(rate)
            time.sleep(1.5)
            stream.write("40")

    stalled = iter([threading.Thread(target=stall)])

    def script(_: str) -> str:
        for thread in stalled:
            thread.start()
        return "ok"

    with scripted_server(script) as server:
        targets, adaptive = f"127.0.0.1:{server.port}", UrlClients(str(rate), keep_alive_every=0)
        records = run_open(tmp_path, targets, requests=80, rate=40, url_clients=adaptive, late_after=60)

    lateness = sorted(record.lateness for record in records)
    # One was due just before.
    assert lateness[-2] < 1 < lateness[-1]


def test_the_kind_of_a_loss_depends_on_its_connection(tmp_path: Path) -> None:
    script = take_turns(["ok", "ok", "reset", "reset", "ok", "close", "close", "reset-in-body", "short-body"])
    with scripted_server(script) as server:
        targets = f"127.0.0.1:{server.port}"
        records = run_closed(tmp_path, targets, users=1, keep_alive=True, requests=9)

    ledger = balance(records, [], split_into_phases(0, 1, []), 9)
    assert [entry.kind for entry in ledger.entries] == [
        "answered",
        "reset-reused",
        "reset-fresh",
        "answered",
        "closed-early-reused",
        "closed-early-fresh",
        "reset-mid-body",
        "truncated-body",
        "answered",
    ]
    assert [record.nth_on_connection for record in records] == [1, 2, 1, 1, 2, 1, 1, 1, 1]
    # Locust's counts match ours.
    aggregated = (tmp_path / "locust_stats.csv").read_text().splitlines()[-1].split(",")
    assert aggregated[2:4] == ["9", "6"]


def test_refused_requests_are_counted(tmp_path: Path) -> None:
    with refusing_port() as port:
        records = run_closed(tmp_path, f"127.0.0.1:{port}", requests=20)

    assert Counter(record.request_class for record in records) == {"refused": 20}


def test_requests_left_at_the_deadline_are_unsent(tmp_path: Path) -> None:
    with scripted_server(lambda _: "hang") as server:
        targets = f"127.0.0.1:{server.port}"
        records = run_closed(tmp_path, targets, requests=500, deadline=1, read_timeout=0.5)

    classes = Counter(record.request_class for record in records)
    assert classes.keys() == {"timed-out", "unsent"}
    assert classes.total() == 500
    assert server.seen.total() == classes["timed-out"]


@pytest.mark.parametrize("kind", ["closed", pytest.param("open", marks=pytest.mark.soak)])
def test_a_load_without_an_end_sends_until_it_is_stopped(tmp_path: Path, kind: str) -> None:
    stop, last = tmp_path / "stop", 30

    def script(identity: str) -> str:
        if int(identity.rpartition("-")[2]) == last:
            stop.touch()
        return "ok"

    with scripted_server(script) as server:
        targets = f"127.0.0.1:{server.port}"
        if kind == "open":
            records = run_open(tmp_path, targets, requests=None, rate=30, late_after=5)
        else:
            records = run_closed(tmp_path, targets, requests=None)

    assert {record.request_class for record in records} == {"answered"}
    assert server.seen.total() == len(records) >= last


def test_the_control_target_is_probed_during_the_load(tmp_path: Path) -> None:
    with scripted_server(lambda _: "ok") as server, control_target() as control:
        targets = f"127.0.0.1:{server.port}"
        run_open(tmp_path, targets, requests=20, rate=10, late_after=5, control=f"127.0.0.1:{control}")

    probes = records_in(tmp_path / "control.jsonl")
    assert len(probes) >= 4
    assert {(record.request_class, record.version) for record in probes} == {("answered", None)}
    assert server.seen.total() == 20


def test_a_control_target_that_hangs_is_recorded(tmp_path: Path) -> None:
    with scripted_server(lambda identity: "hang" if identity == "control-000002" else "ok") as server:
        target = f"127.0.0.1:{server.port}"
        run_open(tmp_path, target, requests=40, rate=10, control=target, **WITH_HANGS)

    probes = records_in(tmp_path / "control.jsonl")
    assert [record.request_class for record in probes[:3]] == ["answered", "timed-out", "answered"]


def test_source_ports_are_reused_at_once(tmp_path: Path) -> None:
    with scripted_server(lambda _: "ok") as server:
        targets = f"127.0.0.1:{server.port}"
        records = run_closed(tmp_path, targets, requests=200, first_source_port=21000)

    assert Counter(record.request_class for record in records) == {"answered": 200}
    # On a busy machine the first users may have sent all 200 before the last one starts.
    assert {record.local_port for record in records} <= {21000, 21001, 21002, 21003}
