"""A user's Locust file runs unchanged, and its requests are recorded as far as its client reports them."""

from __future__ import annotations

import json
from collections import Counter
from pathlib import Path

import pytest

from pytest_swarm.analysis.ledger import Ledger, balance
from pytest_swarm.analysis.load_settings.settings import parse_settings
from pytest_swarm.analysis.phases import split_into_phases
from tests.unit.pytest_swarm.locust_runs import records_in, run_user_file
from tests.unit.pytest_swarm.scripted_server import ScriptedServer, scripted_server

pytestmark = pytest.mark.integration

THEIRS = """
import itertools

from locust import FastHttpUser, HttpUser, constant, events, exception, task

numbers, verdicts = itertools.count(), itertools.count()


@events.init_command_line_parser.add_listener
def arguments(parser):
    parser.add_argument("--path", default="/")


class Visitor({base}):
    wait_time = constant(0.05)
    {timeouts}

    @task
    def visit(self):
        headers = {{"X-Request-Id": f"theirs-{{next(numbers)}}", "Connection": "close"}}
        with self.client.get("/", headers=headers, catch_response=True{options}) as response:
            {verdict}
"""
REFUSES_REDIRECTS = "if response.status_code == 302: response.failure('unexpected redirect')"
ACTIONS = ("ok", "held", "error", "redirect", "short-body", "close", "reset", "hang", "ok")
USERS = 3


def run(
    directory: Path,
    base: str,
    server: ScriptedServer,
    *,
    client_timeout: float = 2.0,
    read_timeout: float = 5.0,
    duration: float = 3.0,
    verdict: str = REFUSES_REDIRECTS,
) -> tuple[Ledger, dict[str, object]]:
    file = directory / "locustfile.py"
    fast = base == "FastHttpUser"
    file.write_text(
        THEIRS.format(
            base=base,
            timeouts=f"network_timeout = connection_timeout = {client_timeout}" if fast else "",
            verdict=verdict,
            options=", allow_redirects=False" + ("" if fast else f", timeout={client_timeout}"),
        )
    )
    settings = parse_settings({"locustfile": file, "users": USERS, "duration": duration, "read_timeout": read_timeout})
    target = f"127.0.0.1:{server.port}"
    status, output = run_user_file(settings, target, control=target)
    assert status == 0, output
    account = json.loads((directory / "end.json").read_text())
    records = records_in(directory / "requests.jsonl")
    return balance(records, server.log, split_into_phases(0, 1, []), account["requested"]), account


@pytest.mark.parametrize("base", ["HttpUser", "FastHttpUser"])
def test_the_requests_of_a_user_s_file_are_recorded(tmp_path: Path, base: str) -> None:
    def action_of(identity: str) -> str:
        return "ok" if identity.startswith("control") else ACTIONS[int(identity.rpartition("-")[2]) % len(ACTIONS)]

    def script(identity: str) -> str:
        # Ended by a number of requests, not by time: a busy machine sends few.
        if identity == f"theirs-{2 * len(ACTIONS)}":
            (tmp_path / "stop").touch()
        return action_of(identity)

    with scripted_server(script) as server:
        ledger, account = run(tmp_path, base, server, duration=600.0)

    sent = {identity for identity in server.seen if identity.startswith("theirs")}
    expected = Counter(map(action_of, sent))
    assert account["clients"] == [base]
    assert ledger.requested == len(sent)
    assert set(expected) == set(ACTIONS)
    assert ledger.versions == {"7"}
    assert ledger.counts["timed-out"] == expected["hang"]
    assert ledger.counts["reset"] + ledger.counts["closed-early"] == expected["reset"] + expected["close"]
    assert ledger.counts["truncated"] == expected["short-body"]
    # The user's file judges the redirect.
    assert ledger.counts["http-error"] == expected["error"] + expected["redirect"]
    assert ledger.counts["answered"] == expected["ok"] + expected["held"]
    assert [entry.record.held_seconds for entry in ledger.held] == [0.25] * expected["held"]
    assert {record.request_class for record in records_in(tmp_path / "control.jsonl")} == {"answered"}
    assert "connection" not in ledger.losses[0].story()


@pytest.mark.parametrize("base", ["HttpUser", "FastHttpUser"])
@pytest.mark.parametrize(
    "verdict",
    ["response.success()", "response.json()", pytest.param("response.failure('sold out')", marks=pytest.mark.soak)],
)
def test_a_missing_response_is_a_loss_whatever_the_user_s_file_reports(tmp_path: Path, base: str, verdict: str) -> None:
    """The server is down for a while, and the file judges all responses alike."""
    fates = ("ok", "redirect", "close", "reset")

    def script(identity: str) -> str:
        if identity == f"theirs-{2 * len(fates)}":
            (tmp_path / "stop").touch()
        return "ok" if identity.startswith("control") else fates[int(identity.rpartition("-")[2]) % len(fates)]

    with scripted_server(script) as server:
        ledger, _ = run(tmp_path, base, server, duration=600.0, verdict=verdict)

    expected = Counter(script(identity) for identity in server.seen if identity.startswith("theirs"))
    assert set(expected) == set(fates)
    assert ledger.counts["reset"] + ledger.counts["closed-early"] == expected["reset"] + expected["close"]
    # No response is JSON.
    judged = "answered" if "success" in verdict else "http-error"
    assert ledger.counts[judged] == expected["ok"] + expected["redirect"]


def test_a_response_at_which_the_user_s_file_raises_is_a_loss(tmp_path: Path) -> None:
    """A maintenance page may have status 200. A task that only reschedules itself reports no failure."""
    verdict = """
            raise (
                AssertionError("no orders at /shop?for=O'Brien&sig=secret\\n<html>"),
                AssertionError(),
                FileNotFoundError(2, "No such file", "orders.json"),
                exception.RescheduleTask(),
                exception.RescheduleTaskImmediately(),
            )[next(verdicts) % 5]
"""

    def script(identity: str) -> str:
        if identity == "theirs-20":
            (tmp_path / "stop").touch()
        return "ok"

    with scripted_server(script) as server:
        run(tmp_path, "HttpUser", server, duration=600.0, verdict=verdict)

    assert {(each.request_class, each.error, each.detail) for each in records_in(tmp_path / "requests.jsonl")} == {
        ("http-error", "AssertionError", "AssertionError: no orders at /shop"),
        ("http-error", "AssertionError", "AssertionError"),
        ("http-error", "FileNotFoundError", "FileNotFoundError: [Errno 2] No such file: 'orders.json'"),
        ("answered", None, None),
    }


def test_the_users_are_stopped_once_the_change_is_over(tmp_path: Path) -> None:
    def script(identity: str) -> str:
        if identity == "theirs-20":
            (tmp_path / "stop").touch()
        return "ok"

    with scripted_server(script) as server:
        ledger, account = run(tmp_path, "HttpUser", server, duration=600.0)

    assert account["in_flight"] == 0
    assert ledger.answered == ledger.requested >= 20


@pytest.mark.parametrize("base", ["HttpUser", pytest.param("FastHttpUser", marks=pytest.mark.soak)])
def test_requests_that_hang_to_the_end_are_counted(tmp_path: Path, base: str) -> None:
    """The clients' timeout exceeds Locust's stop timeout, so Locust kills the users without firing an event."""

    def script(identity: str) -> str:
        return "ok" if identity.startswith("control") else "hang"

    with scripted_server(script) as server:
        ledger, account = run(tmp_path, base, server, client_timeout=60.0, read_timeout=1.0)

    assert account["in_flight"] == USERS
    assert ledger.requested == 0
