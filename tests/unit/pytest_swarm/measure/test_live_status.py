"""The status line of a running load."""

from __future__ import annotations

import json
import time
from collections import Counter
from pathlib import Path

from pytest_swarm.analysis.task_lifetimes import Transition
from pytest_swarm.load.record_reader import RecordReader
from pytest_swarm.measure import live_status
from pytest_swarm.measure.live_status import LiveStatus
from tests.support.until import wait_until
from tests.unit.pytest_swarm.books import record


def line(fate: str) -> str:
    return json.dumps(vars(record(1, fate))) + "\n"


def test_the_counts_follow_the_records(tmp_path: Path) -> None:
    records = tmp_path / "requests.jsonl"
    transitions = [Transition(time.time() - 60, "a", 1, "n1", "running", "running")]
    live = LiveStatus(RecordReader(records).counts, lambda: transitions, lambda text: None, lambda text: None)
    assert live.line().startswith("0 sent, 0 failed")

    last = line("answered")
    records.write_text(line("answered") + line("refused") + line("unsent") + last[:50])
    assert live.line().startswith("2 sent, 1 failed")
    assert "replacing" not in live.line()

    with records.open("a") as file:
        file.write(last[50:])
    transitions.append(Transition(time.time(), "b", 2, "n1", "starting", "running"))
    assert live.line().startswith("3 sent, 1 failed")
    assert live.line().endswith(", replacing slot 2")


def test_new_failures_are_announced_once(monkeypatch) -> None:
    monkeypatch.setattr(live_status, "ANNOUNCE_SECONDS", 0)
    monkeypatch.setattr(live_status, "_PERIOD_SECONDS", 0.001)
    shown, announced = [], []
    live = LiveStatus(lambda: Counter(answered=5, refused=2 * (len(shown) > 3)), list, shown.append, announced.append)

    live.start()
    wait_until(lambda: len(shown) > 8)
    live.stop()

    assert announced == ["7 sent, 2 failed, 7 per second"]
