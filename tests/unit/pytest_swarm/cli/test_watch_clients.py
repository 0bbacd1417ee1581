"""Keep-alive connections that the server closes: a request is lost if a browser's user would notice."""

from __future__ import annotations

import json
import re
import threading
import time
from collections import Counter
from pathlib import Path
from typing import Any

import pytest

from pytest_swarm.cli.main import main
from pytest_swarm.watch.url_target import KEEP_ALIVE_EVERY
from tests.support.printed import unwrapped
from tests.unit.pytest_swarm.scripted_server import scripted_server

pytestmark = pytest.mark.integration


class Closing:
    """Closes a few keep-alive connections `after` seconds after a request arrives."""

    def __init__(self, times: int, after: float) -> None:
        self._after = after
        self._times = times
        self._connection = threading.local()  # the server has a thread for each
        self.closed: set[str] = set()

    def __call__(self, identity: str) -> str:
        # The request number is no guide: while all keep-alive clients are busy, a request gets a new connection.
        is_kept, self._connection.is_used = hasattr(self._connection, "is_used"), True
        if not Path("begun").exists():
            return "ok"
        if not is_kept or len(self.closed) == self._times or identity in self.closed:
            return "newer"
        self.closed.add(identity)
        time.sleep(self._after)
        return "close"


def watch(closing: Closing, *options: str) -> tuple[int, dict[str, Any], Counter[str]]:
    with scripted_server(closing) as server:
        arguments = ["--after", "1s", "--rate", "40", *options]
        url = f"http://127.0.0.1:{server.port}/"
        status = main(["watch", url, *arguments, "--", "sh", "-c", "touch begun; sleep 1"])
    (run,) = json.loads(Path("swarm-report/summary.json").read_text())["runs"]
    return status, run, server.seen


def records() -> list[dict[str, Any]]:
    return [json.loads(line) for line in next(Path("swarm-report").rglob("requests.jsonl")).read_text().splitlines()]


def test_a_request_that_races_with_the_close_of_an_idle_connection_is_retried(
    capfd: pytest.CaptureFixture[str],
) -> None:
    closing = Closing(times=5, after=0.0)
    status, run, seen = watch(closing)

    # A starved server may close only when the request has been in flight for too long to be retried.
    late = {each["request_id"] for each in records() if not each["status"] and each["finished"] - each["sent"] >= 0.2}
    assert (status, run["lost"]) == (int(bool(late)), len(late))
    assert {identity for identity, count in seen.items() if count == 2} == closing.closed - late
    assert len(seen) == run["sent"]
    retried = {record["request_id"] for record in records() if record.get("sent_again")}
    assert retried == closing.closed - late
    assert re.search(rf" {len(retried)} requests? met a keep-alive connection ", unwrapped(capfd.readouterr().out))


def test_an_in_flight_request_on_a_keep_alive_connection_is_lost(capfd: pytest.CaptureFixture[str]) -> None:
    # Fewer than the number of keep-alive clients.
    status, run, seen = watch(Closing(times=3, after=0.5))

    assert status == 1
    assert run["kinds"] == {"closed-early-reused": 3}
    assert set(seen.values()) == {1}
    kept = sum(bool(record.get("keeps")) for record in records())
    assert kept > 20
    expected = f"lost 3 of {kept}; clients with new ones lost 0 of {len(seen) - kept} "
    assert expected in unwrapped(capfd.readouterr().out)


def test_a_post_is_never_retried() -> None:
    status, run, seen = watch(Closing(times=2, after=0.0), "--data", "item=7")

    assert status == 1
    assert run["kinds"] == {"closed-early-reused": 2}
    assert set(seen.values()) == {1}


@pytest.mark.weekly
def test_keep_alive_is_not_mentioned_if_no_connection_closes(capfd: pytest.CaptureFixture[str]) -> None:
    status, run, seen = watch(Closing(times=0, after=0.0))

    assert (status, run["lost"]) == (0, 0)
    assert set(seen.values()) == {1}
    assert "keep-alive" not in unwrapped(capfd.readouterr().out, *run["conclusion"]["facts"])
    kept = [record for record in records() if record.get("keeps")]
    # After a stall, all keep-alive clients may be busy, and a request then opens a new connection.
    assert 0.8 * len(seen) // KEEP_ALIVE_EVERY <= len(kept) <= len(seen) // KEEP_ALIVE_EVERY
    assert sum(record["reused"] for record in kept) >= len(kept) - 4
