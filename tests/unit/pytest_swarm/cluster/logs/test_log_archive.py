"""Saved logs are masked, ordered and bounded, and say what they lack."""

from __future__ import annotations

import threading
import time
from collections.abc import Iterator
from pathlib import Path

import pytest

from pytest_swarm.cluster.logs import log_archive
from pytest_swarm.cluster.logs.log_archive import LogArchive, bounded_log
from pytest_swarm.cluster.logs.log_files import LogSource, RawLog, log_files
from pytest_swarm.cluster.logs.log_lines import parse_lines
from tests.unit.pytest_swarm.log_engine import frame, log_engine


def source(task: str, *variables: str, role: str = "") -> LogSource:
    service = task.partition(".")[0]
    container = {"Image": f"{service}:1@sha256:0a", "Env": list(variables)}
    return LogSource(service, task, f"tasks/{task}", {"TaskTemplate": {"ContainerSpec": container}}, role)


def line(number: int, text: str) -> str:
    return f"2026-01-01T00:00:00.{number:09}Z {text}"


def saved(archive: LogArchive, results: Path) -> list[str]:
    assert archive.save(results, ()) == ""
    return (results / "logs/web.log").read_text().splitlines()


def test_the_tasks_of_a_service_are_merged_by_time_and_masked_with_the_secrets_of_all_services() -> None:
    logs = [
        RawLog(source("web.1", "DB_PASSWORD=wombat-walks"), [line(1, "up"), line(3, "cookie otter-swims")]),
        RawLog(source("web.2", role="migration"), [line(2, "\x1b[31mtoken=unknown-value")]),
        RawLog(source("db.1"), [line(1, "rejected wombat-walks")]),
    ]

    files = log_files(logs, ["otter-swims"])

    assert files["web"].splitlines() == [
        line(1, "web.1 (web:1) | up"),
        line(2, "web.2 (web:1, migration) | token=*"),
        line(3, "web.1 (web:1) | cookie *"),
    ]
    assert files["db"] == line(1, "db.1 (db:1) | rejected *\n")


def long_log(errors: dict[int, str]) -> list[str]:
    """Return 6,000 lines, a microsecond apart."""
    return [line(1000 * each, errors.get(each, f"n{each}")) for each in range(6000)]


def labelled(lines: list[str]) -> list[str]:
    return [each.replace(" ", " web.1 (web:1) | ", 1) for each in lines]


def test_a_cut_log_keeps_the_lines_around_a_quoted_error_masked_and_once(tmp_path: Path) -> None:
    lines = long_log({300: "KeyError: wombat-walks"})
    parsed = parse_lines(lines)
    archive = LogArchive()
    for quoted in (300, 310, 990):
        archive.keep_around("tasks/web.1", parsed, parsed[quoted].time, parsed[quoted].time)
    archive.add([bounded_log(source("web.1", "DB_PASSWORD=wombat-walks"), lines)])

    note, *kept = saved(archive, tmp_path)

    masked = labelled(long_log({300: "KeyError: *"}))
    assert note == "[cut: only the last 5000 lines of web.1 (web:1) are saved, and 171 earlier lines around its errors]"
    assert kept == [*masked[250:361], *masked[940:]]


def test_a_repeated_error_is_kept_where_it_first_occurs(tmp_path: Path) -> None:
    lines = long_log({100: "KeyError: 17", 400: "KeyError: 18", 700: '{"level": "error", "msg": "no \\"disk\\""}'})
    archive = LogArchive()
    archive.keep_around_errors("tasks/web.1", parse_lines(lines))
    archive.add([bounded_log(source("web.1"), lines)])

    assert saved(archive, tmp_path)[1:] == labelled([*lines[50:151], *lines[650:751], *lines[1000:]])


def test_a_long_line_is_not_cut_inside_a_secret() -> None:
    text = log_files([RawLog(source("web.1"), [line(1, "x " * 3997 + "wombat-walks")])], ["wombat-walks"])["web"]

    assert text.endswith(" [cut]\n")
    assert "womb" not in text


@pytest.mark.integration
@pytest.mark.parametrize("limit", ["_MAX_LINES", "_MAX_BYTES"])
def test_a_large_log_keeps_its_end(limit: str, tmp_path: Path, monkeypatch: pytest.MonkeyPatch) -> None:
    monkeypatch.setattr(log_archive, limit, 100)
    archive = LogArchive()
    with log_engine(lambda _: (frame(line(each, f"n{each}\n").encode()) for each in range(300))) as api:
        archive.read(api, [source("web.1")])

    note, *lines = saved(archive, tmp_path)

    assert note == f"[cut: only the last {len(lines)} lines of web.1 (web:1) are saved]"
    assert lines == [line(each, f"web.1 (web:1) | n{each}") for each in range(300 - len(lines), 300)]
    assert 0 < len(lines) <= 100


@pytest.mark.integration
def test_the_parts_of_a_long_line_are_masked_together_and_are_no_read_error(tmp_path: Path) -> None:
    parts = [line(1, "login wombat"), line(1, "-walks\n"), "the rest of an interrupted line\n"]
    archive = LogArchive()
    with log_engine(lambda _: [frame(part.encode()) for part in parts]) as api:
        archive.read(api, [source("web.1", "DB_PASSWORD=wombat-walks")])

    assert saved(archive, tmp_path) == [line(1, "web.1 (web:1) | login *")]


@pytest.mark.integration
def test_an_unreachable_node_makes_a_log_incomplete(tmp_path: Path) -> None:
    archive = LogArchive()
    with log_engine(lambda _: [frame(b"Error grabbing logs: node n2 is not available\n")]) as api:
        archive.read(api, [source("web.1")])

    assert saved(archive, tmp_path)[0].endswith("could not be read: Error grabbing logs: node n2 is not available]")


@pytest.mark.integration
def test_stalled_logs_share_one_deadline(tmp_path: Path, monkeypatch: pytest.MonkeyPatch) -> None:
    def stalling(ended: threading.Event) -> Iterator[bytes]:
        yield frame(line(1, "first\n").encode()) + frame(line(2, "half a secr").encode())
        ended.wait(30)

    monkeypatch.setattr(log_archive, "_READERS", 1)
    archive, began = LogArchive(), time.monotonic()
    with log_engine(stalling) as api:
        archive.read(api, [source(f"web.{number}") for number in range(40)], seconds=0.5)
        assert time.monotonic() - began < 10

    lines = saved(archive, tmp_path)

    assert lines[0] == "[incomplete: web.0 (web:1) could not be read: it sent nothing for 0.5 s]"
    assert lines[40:] == [line(1, "web.0 (web:1) | first")]


@pytest.mark.integration
@pytest.mark.parametrize(("total", "is_whole"), [(20, True), (0.6, False)])
def test_a_slow_log_is_read_while_it_keeps_arriving(
    total: float, is_whole: bool, tmp_path: Path, monkeypatch: pytest.MonkeyPatch
) -> None:
    def slow(ended: threading.Event) -> Iterator[bytes]:
        for number in range(20):
            yield frame(line(number, "up\n").encode())
            ended.wait(0.04)

    monkeypatch.setattr(log_archive, "MAX_READ_SECONDS", total)
    archive = LogArchive()
    with log_engine(slow) as api:
        archive.read(api, [source("web.1")], seconds=0.6)

    lines = saved(archive, tmp_path)

    assert lines[0].endswith("| up" if is_whole else "it did not end within 0.6 s]")
    assert lines[-1].startswith(line(19, "")) is is_whole


@pytest.mark.integration
@pytest.mark.parametrize("is_final", [False, True])
def test_a_failed_read_keeps_the_earlier_one(is_final: bool, tmp_path: Path) -> None:
    archive = LogArchive()
    with log_engine(lambda _: [frame(line(1, "up\n").encode())]) as api:
        archive.read(api, [source("web.1")], is_final=is_final)
    with log_engine(lambda _: [b'{"message": "no such task"}'], status=404) as api:
        archive.read(api, [source("web.1")])

    notes = [] if is_final else ["[incomplete: web.1 (web:1) could not be read: no such task]"]
    assert saved(archive, tmp_path) == [*notes, line(1, "web.1 (web:1) | up")]


def test_a_folder_that_cannot_be_written_is_reported(tmp_path: Path) -> None:
    (tmp_path / "logs").touch()
    archive = LogArchive()
    archive.add([RawLog(source("web.1"))])

    assert "File exists" in archive.save(tmp_path, ())


@pytest.mark.integration
def test_a_followed_log_keeps_all_new_lines_until_it_is_trimmed() -> None:
    lines = [line(each, f"n{each}") for each in range(12_000)]
    responses = [lines[:100], lines[90:]]
    archive = LogArchive()
    archive.follow(1)
    with log_engine(lambda _: [frame("\n".join([*responses.pop(0), ""]).encode())]) as api:
        archive.read(api, [source("web.1")])
        archive.add_streamed([bounded_log(source("web.1"), lines)])
        archive.read(api, [source("web.1")])

    assert archive.logs() == [RawLog(source("web.1"), lines)]
    archive.trim()
    assert archive.logs() == [RawLog(source("web.1"), lines[-5000:], is_cut=True)]
