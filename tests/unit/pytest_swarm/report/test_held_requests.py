"""Requests that the ingress held, in every report: how many, for how long, and in a colour of their own."""

from __future__ import annotations

import dataclasses
import json
import math
from collections.abc import Sequence
from pathlib import Path

import jsonschema
import pytest

from pytest_swarm import Result
from pytest_swarm.analysis.ledger import balance
from pytest_swarm.analysis.phases import split_into_phases
from pytest_swarm.report.drawing import draw
from pytest_swarm.report.figure import COLOURS, HELD, figure_of
from pytest_swarm.report.page import write_page
from pytest_swarm.report.summary import SCHEMA_FILE, summarize_run, write_summary
from pytest_swarm.report.terminal import run_lines
from pytest_swarm.report.timeline import build_timeline
from pytest_swarm.session.outcome import summarize
from tests.unit.pytest_swarm.books import record
from tests.unit.pytest_swarm.drawings import a_loss, any_drawing
from tests.unit.pytest_swarm.rollouts import load_run, session_of

PAGES = ("#ffffff", "#12161d")
"""The backgrounds in report.css."""
SIGHTS = {
    "usual": [[1, 0, 0], [0, 1, 0], [0, 0, 1]],
    "no red": [[0.152, 1.053, -0.205], [0.115, 0.786, 0.099], [-0.004, -0.048, 1.052]],
    "no green": [[0.367, 0.861, -0.228], [0.280, 0.673, 0.047], [-0.012, 0.043, 0.969]],
    "no blue": [[1.256, -0.077, -0.179], [-0.078, 0.931, 0.148], [0.005, 0.691, 0.304]],
}
"""How linear RGB looks to people with each kind of sight (Machado, Oliveira and Fernandes, 2009)."""


def run_with(*held: float | None) -> Result:
    """A load whose requests were held for so many seconds and then took one more; the last one got lost."""
    records = [
        dataclasses.replace(record(number, at=number / 10, seconds=(seconds or 0.0) + 1.0), held_seconds=seconds)
        for number, seconds in enumerate(held, 1)
    ]
    records[-1] = dataclasses.replace(records[-1], request_class="http-error", status=503)
    return load_run(balance(records, [], split_into_phases(0.0, 1.0, []), len(records)), [])


def test_the_terminal_has_a_line_for_them() -> None:
    assert any(
        line == "2 requests waited for a task, the longest 1.2 s"
        for line in run_lines(summarize_run(run_with(None, 0.4, 1.2)))
    )
    assert not any("waited" in line for line in run_lines(summarize_run(run_with(None))))


@pytest.mark.integration
def test_the_summary_has_them_only_where_there_are_any(tmp_path: Path) -> None:
    path = write_summary(tmp_path, summarize(session_of(run_with(0.4, 1.2), run_with(None))))

    summary = json.loads(path.read_text())
    jsonschema.validate(summary, json.loads(SCHEMA_FILE.read_text()))
    assert summary["runs"][0]["held"] == {"requests": 2, "longest_seconds": 1.2}
    assert "held" not in summary["runs"][1]


def test_the_story_of_a_lost_one_tells_of_it() -> None:
    (loss,) = run_with(1.2).ledger.losses

    assert ": status 503 after 2.200 s (1.200 s held) in phase " in loss.story()


def test_the_page_has_a_colour_and_a_legend_for_them(tmp_path: Path) -> None:
    run = run_with(None, 0.4, 1.2)
    page = write_page(tmp_path, summarize(session_of(run)), [draw(run)]).read_text()

    assert f'<label style="--colour: {COLOURS[HELD]}"><input type="checkbox" value="held" checked>' in page
    figure = figure_of(build_timeline(run.ledger, run.operations))
    assert figure["colours"][HELD] == COLOURS[HELD]
    waits = zip(figure["bars"][HELD]["left"], figure["bars"][HELD]["right"], strict=True)
    assert [round(right - left, 3) for left, right in waits] == [0.4, 1.2]


def test_a_load_without_them_has_no_such_colour(tmp_path: Path) -> None:
    page = write_page(tmp_path, summarize(session_of(a_loss())), [any_drawing()]).read_text()

    assert COLOURS[HELD] not in page


def test_their_colour_is_seen_on_both_pages() -> None:
    assert min(_contrast(COLOURS[HELD], page) for page in PAGES) >= 3.0


@pytest.mark.parametrize("sight", SIGHTS)
def test_their_colour_is_told_from_that_of_each_class(sight: str) -> None:
    held, *others = (_perceived(COLOURS[name], sight) for name in (HELD, *(set(COLOURS) - {HELD})))

    assert min(math.dist(held, other) for other in others) >= 0.1


def _linear(colour: str) -> list[float]:
    values = [int(colour[start : start + 2], 16) / 255 for start in (1, 3, 5)]
    return [value / 12.92 if value <= 0.04045 else ((value + 0.055) / 1.055) ** 2.4 for value in values]


def _times(matrix: Sequence[Sequence[float]], vector: Sequence[float]) -> list[float]:
    return [sum(one * other for one, other in zip(row, vector, strict=True)) for row in matrix]


def _contrast(one: str, other: str) -> float:
    """The ratio of WCAG 2."""
    dark, light = sorted(_times([[0.2126, 0.7152, 0.0722]], _linear(colour))[0] for colour in (one, other))
    return (light + 0.05) / (dark + 0.05)


def _perceived(colour: str, sight: str) -> list[float]:
    """The colour in Oklab, where distances are as people see them."""
    seen = [min(max(value, 0.0), 1.0) for value in _times(SIGHTS[sight], _linear(colour))]
    cones = _times([[0.412, 0.536, 0.051], [0.212, 0.681, 0.107], [0.088, 0.282, 0.630]], seen)
    roots = [cone ** (1 / 3) for cone in cones]
    return _times([[0.210, 0.794, -0.004], [1.978, -2.429, 0.451], [0.026, 0.783, -0.809]], roots)
