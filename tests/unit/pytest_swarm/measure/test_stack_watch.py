"""The exception that explains a load's losses stays in the saved log."""

from __future__ import annotations

import dataclasses
from pathlib import Path
from types import SimpleNamespace
from typing import Any
from unittest.mock import MagicMock

import pytest

from pytest_swarm.analysis.audits.release.quotes import LogLine
from pytest_swarm.analysis.ledger import balance
from pytest_swarm.analysis.phases import split_into_phases
from pytest_swarm.cluster.logs.log_archive import LogArchive
from pytest_swarm.cluster.logs.log_lines import with_timestamp
from pytest_swarm.measure import stack_watch
from tests.unit.pytest_swarm.books import record

TASK = {"ID": "t1", "Slot": 1, "Status": {"State": "running"}, "Spec": {"ContainerSpec": {"Image": "shop:1"}}}


def test_a_quoted_exception_is_saved_although_its_log_is_cut(tmp_path: Path, monkeypatch: pytest.MonkeyPatch) -> None:
    monkeypatch.setattr(stack_watch, "has_local_network", lambda _: True)
    lines = [LogLine(12.04, "KeyError: 'total'"), *(LogLine(20 + number, "up") for number in range(6000))]
    raw = list(map(with_timestamp, lines))
    collector: Any = SimpleNamespace(output=lambda: {"t1": lines}, raw_output=lambda: {"t1": raw})
    swarm: Any = SimpleNamespace(confidential=(), log_archive=LogArchive())
    service: Any = SimpleNamespace(name="web")
    failed = dataclasses.replace(record(0, "http-error", at=12, seconds=0.05), status=500, stage="done")
    watch = stack_watch.StackWatch(swarm, service, {"Name": "web"}, cpu_samples=[])
    watch._on_tasks([TASK])

    watch.keep_streamed(collector)
    watch.audits(balance([failed], [], split_into_phases(0, 40, []), 1), 10, [], collector)
    swarm.log_archive.save(tmp_path, ())

    note, first, *_ = (tmp_path / "logs/web.log").read_text().splitlines()
    assert note.endswith("and 51 earlier lines around its errors]")
    assert first == "1970-01-01T00:00:12.040000000Z web.1.t1 (shop:1) | KeyError: 'total'"


def test_the_watch_does_not_keep_the_polls_fast_after_the_users() -> None:
    service = MagicMock()

    with stack_watch.StackWatch(MagicMock(), service, {"Name": "web"}, cpu_samples=[]).watching():
        assert [name for name, *_ in service.observer.method_calls] == ["listen"]
