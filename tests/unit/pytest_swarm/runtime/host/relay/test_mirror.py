"""A mirror copies files in an order that lets the receiver trust a summary or a configuration."""

from __future__ import annotations

import contextlib
import json
import socket
import sys
import time
from collections.abc import Callable, Iterator
from pathlib import Path
from types import SimpleNamespace

import pytest

from pytest_swarm.runtime.host.relay import mirror as mirror_module
from pytest_swarm.runtime.host.relay.mirror import Mirror
from pytest_swarm.runtime.waiting import Done, NotYet, wait_until


@pytest.fixture(params=sorted({sys.platform, "darwin"}))
def mirror(tmp_path: Path, request: pytest.FixtureRequest, monkeypatch: pytest.MonkeyPatch) -> Iterator[Mirror]:
    """The end that receives the folder `there` as `here`. On Linux, only events wake it."""
    monkeypatch.setattr(mirror_module, "sys", SimpleNamespace(platform=request.param))
    monkeypatch.setattr(mirror_module, "_SILENT_MILLISECONDS", 3_600_000)
    for name in ("here", "there", "unused"):
        (tmp_path / name).mkdir()
    ours, theirs = socket.socketpair()
    with (
        contextlib.closing(Mirror(theirs, tmp_path / "there", tmp_path / "unused")),
        contextlib.closing(Mirror(ours, tmp_path / "unused", tmp_path / "here")) as mirror,
    ):
        yield mirror


def until(condition: Callable[[], object]) -> None:
    wait_until(lambda: Done(None) if condition() else NotYet("no"), what="the mirror", timeout=10, interval=0.001)


def test_records_are_complete_when_the_summary_appears(mirror: Mirror, tmp_path: Path) -> None:
    here, there = tmp_path / "here", tmp_path / "there"
    with (there / "requests.jsonl").open("w") as records:
        records.write("first\n")
        records.flush()
        until((here / "requests.jsonl").exists)
        records.write("record\n" * 100_000)
    (there / "end.json").touch()

    until((here / "end.json").exists)

    assert (here / "requests.jsonl").read_text() == "first\n" + "record\n" * 100_000


def test_a_removed_file_is_removed_at_the_other_end(mirror: Mirror, tmp_path: Path) -> None:
    (tmp_path / "there/config.json").write_text("a password")
    until((tmp_path / "here/config.json").exists)

    (tmp_path / "there/config.json").unlink()

    until(lambda: not (tmp_path / "here/config.json").exists())


def test_a_file_that_is_moved_into_the_folder_arrives(mirror: Mirror, tmp_path: Path) -> None:
    (tmp_path / "targets").write_text("n1")
    mirror.fetch_all(10)

    (tmp_path / "targets").rename(tmp_path / "there/targets")

    until((tmp_path / "here/targets").exists)


@pytest.mark.skipif(sys.platform != "linux", reason="needs inotify")
@pytest.mark.parametrize("mirror", ["linux"], indirect=True)
def test_an_unchanged_folder_is_not_read(mirror: Mirror, tmp_path: Path, monkeypatch: pytest.MonkeyPatch) -> None:
    (tmp_path / "there/end.json").touch()
    until((tmp_path / "here/end.json").exists)
    read: list[Path] = []
    monkeypatch.setattr(mirror_module, "_live_files", lambda folder: read.append(folder) or [])

    time.sleep(0.08)

    assert len(read) <= 3


def test_reports_and_subfolders_arrive_on_request(mirror: Mirror, tmp_path: Path) -> None:
    (tmp_path / "there/more").mkdir()
    for name in ("locust.html", "more/data.csv"):
        (tmp_path / "there" / name).write_text(name)

    mirror.fetch_all(10)

    assert (tmp_path / "here/locust.html").read_text() == "locust.html"
    assert (tmp_path / "here/more/data.csv").read_text() == "more/data.csv"


@pytest.mark.parametrize(("name", "size"), [("../outside", 1), ("end.json", 2)], ids=["outside", "truncated"])
def test_a_bad_message_ends_the_mirror_and_writes_nothing(tmp_path: Path, name: str, size: int) -> None:
    (tmp_path / "here").mkdir()
    ours, theirs = socket.socketpair()
    with theirs:
        theirs.sendall(json.dumps(["replace", name, size]).encode() + b"\nx")
    mirror = Mirror(ours, tmp_path / "here", tmp_path / "here")

    mirror.wait()

    assert mirror.failure is not None
    assert list(tmp_path.rglob("*")) == [tmp_path / "here"]
