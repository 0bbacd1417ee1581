"""The marks in Locust's report, on the template of the installed Locust."""

import importlib.metadata
import json
import math
import re
from pathlib import Path

import pytest

from pytest_swarm.analysis.phases import Operation
from pytest_swarm.load.locust_report import mark_report, with_marks

UPDATE = Operation("update", 60.2, 70.2)


@pytest.fixture(scope="module")
def page() -> str:
    # An import of Locust would monkey-patch this process.
    return importlib.metadata.distribution("locust").locate_file("locust/webui/dist/report.html").read_text("utf-8")


def marks_in(page: str) -> list[tuple[str, str, int, int | None]]:
    (data,) = re.findall(r"^window\.swarmMarks = (.*);$", page, re.MULTILINE)
    return [(mark["series"]["name"], mark["label"], mark["started"], mark["finished"]) for mark in json.loads(data)]


def test_each_change_and_fault_has_a_mark(page: str, tmp_path: Path) -> None:
    killed = Operation("n2 killed", 60.9, 80.0, is_fault=True)
    paused = Operation("n3 paused", 65.0, math.inf, is_fault=True)
    (tmp_path / "locust.html").write_text(page, "utf-8")

    mark_report(tmp_path, [paused, UPDATE, killed])

    marked = (tmp_path / "locust.html").read_text("utf-8")
    assert marks_in(marked) == [
        ("Changes", "update", 60_200, 70_200),
        ("Faults", "n2 killed", 60_900, 80_000),
        ("Faults", "n3 paused", 65_000, None),
    ]
    assert marked.count("...window.swarmSeries") == 1
    assert "n2 killed from 00:01:00 UTC for 19.1 s; n3 paused from 00:01:05 UTC until after the load</p>" in marked


def test_a_name_stays_text(page: str) -> None:
    name = "drain </script><img src=gotcha>"

    marked = with_marks(page, [Operation(name, 1.0, 2.0)])

    assert "<img src=gotcha>" not in marked
    assert marks_in(marked) == [("Changes", name, 1000, 2000)]


def test_an_unknown_version_of_the_report_gets_only_the_list() -> None:
    marked = with_marks("<head></head><body></body>", [UPDATE])

    assert "update from 00:01:00 UTC for 10.0 s" in marked
    assert "<script>" not in marked


def test_a_missing_or_truncated_report_is_left_alone(tmp_path: Path) -> None:
    mark_report(tmp_path, [UPDATE])

    assert list(tmp_path.iterdir()) == []
    assert with_marks("<head>", [UPDATE]) == "<head>"
