"""The page with the table of deploys: the latest measurement of each method."""

from __future__ import annotations

from pathlib import Path

from tests.benchmarks.deploys.page import FOLDER, WAYS, page_of, read_rows, write_rows
from tests.benchmarks.watched import Row


def row(lost: int, gap: float = 0.5) -> Row:
    return Row(lost, 900, gap, 2.0, {"refused-no-listener": lost} if lost else {}, "2026-12-20", "Linux")


def test_a_method_that_is_measured_again_replaces_only_its_own_rows(tmp_path: Path) -> None:
    write_rows(tmp_path, "nginx", [row(0)])
    write_rows(tmp_path, "recreate", [row(50)])
    write_rows(tmp_path, "recreate", [row(0), row(7), row(9, gap=1.5)])

    page = page_of(read_rows(tmp_path))

    first, second = [line.split("|")[1:-1] for line in page.splitlines() if line.startswith("| ")][1:]
    assert [cell.strip() for cell in first] == [
        "[`docker compose up` recreates the container](ways/recreate)",
        "0/7/9",
        "0.50/0.50/1.50",
        "2.0",
        "1 of 3",
        "16 refused-no-listener",
    ]
    assert WAYS["nginx"].title in second[0]


def test_each_method_shows_how_it_deploys() -> None:
    assert {path.name for path in (FOLDER / "ways").iterdir()} == {way.folder for way in WAYS.values() if way.folder}
    assert all(way.command for way in WAYS.values())
    assert WAYS["haproxy-pause"].command.endswith("USR2 front\nsleep 3\ndocker compose stop blue")
