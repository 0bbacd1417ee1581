"""The page: everything on it is escaped, and nothing on it is fetched."""

from __future__ import annotations

import base64
import dataclasses
import gzip
import hashlib
import json
import math
import re
from html.parser import HTMLParser
from pathlib import Path
from types import SimpleNamespace
from typing import Any, cast
from urllib.parse import unquote

import pytest

from pytest_swarm import Result
from pytest_swarm.analysis.findings import Code
from pytest_swarm.analysis.phases import Operation
from pytest_swarm.report.drawing import draw
from pytest_swarm.report.figure import lane_label
from pytest_swarm.report.page import Drawing, write_page
from pytest_swarm.report.timeline import Lane
from pytest_swarm.session import outcome
from pytest_swarm.session.outcome import from_message, joined, outcome_of, summarize, to_message
from pytest_swarm.session.reports import write_reports
from pytest_swarm.verdict.conclusion import sections_of
from pytest_swarm.verdict.problems import problems_of
from tests.unit.pytest_swarm.drawings import a_loss, any_drawing
from tests.unit.pytest_swarm.rollouts import books, failed_test, load_run, session_of
from tests.unit.pytest_swarm.verdict.releases import three_problems

HOSTILE = "</script><img src=x onerror=alert(1)>&amp;"


class Elements(HTMLParser):
    """The tags of a page with their attributes, and its text without scripts and styles."""

    def __init__(self, page: str) -> None:
        super().__init__()
        self.tags: list[tuple[str, dict[str, str | None]]] = []
        self.text: list[str] = []
        self.scripts: list[str] = []
        self.items: list[str] = []
        self._inside: tuple[str, dict[str, str | None]] = ("", {})
        self.feed(page)

    def handle_starttag(self, tag: str, attrs: list[tuple[str, str | None]]) -> None:
        self.tags.append((tag, dict(attrs)))
        self._inside = (tag, dict(attrs))

    def handle_endtag(self, tag: str) -> None:
        self._inside = ("", {})

    def handle_data(self, data: str) -> None:
        tag, attributes = self._inside
        if attributes.get("type") == "text/plain":
            self.items.append(data)
        elif tag == "script":
            self.scripts.append(data)
        elif tag != "style" and data.strip():
            self.text.append(" ".join(data.split()))


def page_of(directory: Path, *drawn: tuple[Result, Drawing]) -> Elements:
    runs, drawings = zip(*drawn, strict=True)
    sections = list(map(sections_of, runs))
    return Elements(
        write_page(directory, summarize(session_of(*runs)), drawings, sections=sections).read_text(encoding="utf-8")
    )


def figure_in(item: str) -> Any:
    return json.loads(gzip.decompress(base64.b64decode(item)))


def words_of(directory: Path, run: Result) -> Elements:
    """The page of one run, with the figure of another."""
    return page_of(directory, (run, any_drawing()))


def test_the_verdict_and_the_counts_are_shown(tmp_path: Path) -> None:
    text = words_of(tmp_path / "new", a_loss()).text

    assert text[1:3] == ["FAILED", "web:1 -> web:2"]
    assert text[5:7] == ["lost: allowed 0, seen 1", "1 of 60 lost."]
    assert any(line.startswith("sent 60 = 59 answered + 1 reset") for line in text)
    assert any(line.startswith("run-000030: connection reset after 0.950 s in phase update") for line in text)


@pytest.mark.integration
def test_the_problems_come_before_the_matrix_and_the_chart(tmp_path: Path) -> None:
    run = three_problems()
    (logs := tmp_path / summarize(session_of(run)).runs[0].folder / "logs").mkdir(parents=True)
    (logs / "web.log").touch()

    page = words_of(tmp_path, run)

    order = [*(each.heading for each in problems_of(run)), "50 routes in 12 combinations", "Timeline", "Details"]
    assert [each for each in page.text if each in order] == order
    (link,) = [attributes["href"] for tag, attributes in page.tags if tag == "a"]
    assert (tmp_path / unquote(link)).samefile(logs / "web.log")


@pytest.mark.parametrize(
    ("fates", "budget", "mark"),
    [
        ({}, "", "good"),
        ({30: "reset"}, "", "bad"),
        ({30: "duplicate"}, "", "good"),
        ({30: "reset"}, "lost=any", "bad"),
        ({30: "duplicate"}, "lost=any", "bad"),
        ({}, "lost=0", "good"),
        ({30: "reset"}, "lost=0", "bad"),
        ({30: "reset"}, "lost=1", "good"),
    ],
)
def test_a_run_is_as_good_as_its_budget_says(tmp_path: Path, fates: dict[int, str], budget: str, mark: str) -> None:
    ledger, update = books(60, fates)
    page = words_of(tmp_path, load_run(ledger, [update], budget=budget))

    assert [attributes["class"] for tag, attributes in page.tags if tag == "details"] == [f"run {mark}"]


def test_an_invalid_run_is_not_good(tmp_path: Path) -> None:
    ledger, update = books(60)
    run = load_run(ledger, [update], violations=["too thin"])
    page = words_of(tmp_path, run)

    assert [attributes["class"] for tag, attributes in page.tags if tag == "details"] == ["run bad"]
    assert {"INVALID", "too thin"} <= set(page.text)


def test_a_loss_has_the_same_time_in_the_problem_the_chart_and_the_list(tmp_path: Path) -> None:
    run = a_loss()
    page = page_of(tmp_path, (run, draw(run)))

    bars = figure_in(page.items[0])["bars"]["reset"]
    assert (bars["left"], bars["right"]) == ([0.9], [1.85])
    in_problem, in_list = [line for line in page.text if re.search(r"from 0\.9 s to 1\.[89] s$", line)]
    assert in_problem.endswith(f"once {in_list}")


def test_the_heading_counts_every_failed_test(tmp_path: Path) -> None:
    ledger, update = books(60)
    passed = load_run(ledger, [update], scenario="test_own_assertion")
    lossy = a_loss()
    failed = [lossy.config.scenario, "test_own_assertion", "test_without_result"]
    session = session_of(passed, lossy)
    session.failed_tests = list(map(failed_test, failed))

    path = write_page(tmp_path, summarize(session), [any_drawing()] * 2)

    page = Elements(path.read_text(encoding="utf-8"))
    assert page.text[1:4] == [
        "FAILED",
        "3 tests failed, 1 of them without a measurement. 2 loads: 1 with problems",
        "1 of 120 requests lost, not counting 1 failed test without a finished load",
    ]
    assert page.text.count("the test failed") == 2


@pytest.mark.parametrize(("fates", "title"), [({}, "FAILED 1 test failed. 1 load"), ({30: "reset"}, "FAILED web")])
def test_the_only_load_is_the_heading_unless_that_hides_a_failure(
    tmp_path: Path, fates: dict[int, str], title: str
) -> None:
    ledger, update = books(60, fates)
    session = session_of(run := load_run(ledger, [update]))
    session.options = dataclasses.replace(session.options, report_dir=tmp_path)
    session.failed_tests.append(failed_test(run.config.scenario))

    list(write_reports(session))

    assert Elements((tmp_path / "report.html").read_text(encoding="utf-8")).text[0].startswith(title)


def test_a_fault_without_an_end_is_said_to_have_none(tmp_path: Path) -> None:
    ledger, update = books(60)
    fault = Operation("n2 partitioned", update.started, math.inf, is_fault=True)
    text = words_of(tmp_path, load_run(ledger, [update, fault])).text

    assert text[text.index("n2 partitioned") + 1] == "outlasted the load"
    assert text[text.index("update") + 1] == "2.000 s"


@pytest.mark.parametrize(
    ("lane", "label"),
    [
        (Lane("n1", "web.1.k3id8cs7epkf7pm1wfsp41ea3", 0, 2), "n1 web.1.k3id8"),
        (Lane("n1", f"{'a' * 63}.12.k3id8cs7epkf7", 0, 2), f"n1 {'a' * 63}.12.k3id8"),
        (Lane("", "no task, 198.18.0.2", 0, 2), "no task, 198.18.0.2"),
    ],
)
def test_a_lane_has_the_whole_name_of_its_service(lane: Lane, label: str) -> None:
    assert lane_label(lane) == label


def test_the_page_is_written_where_the_summary_is(tmp_path: Path, monkeypatch: pytest.MonkeyPatch) -> None:
    monkeypatch.setattr(outcome, "draw", lambda run: any_drawing())
    session = session_of(a_loss())
    session.options = dataclasses.replace(session.options, report_dir=tmp_path)

    lines = list(write_reports(session))

    assert lines[-2:] == [f"written: {tmp_path / 'summary.json'}", f"written: {tmp_path / 'report.html'}"]
    assert (tmp_path / "report.html").exists()


def test_a_command_prints_everything_but_the_figures(
    tmp_path: Path, monkeypatch: pytest.MonkeyPatch, capsys: pytest.CaptureFixture[str]
) -> None:
    monkeypatch.setattr(outcome, "draw", lambda run: any_drawing())
    monkeypatch.setenv("GITHUB_ACTIONS", "true")
    run = dataclasses.replace(a_loss(), findings=(Code.CUT_SHORT(reason="too thin"),))
    session = session_of(run)
    session.options = dataclasses.replace(session.options, report_dir=tmp_path, storage=tmp_path, save="main")
    node = SimpleNamespace(name="n1", container_name="swarm-1-n1")
    kept = SimpleNamespace(nodes=[node], directory=tmp_path, owner=SimpleNamespace(run="k3id8"))
    session.kept_clusters.append(cast(Any, kept))

    written, page_written, annotation, saved, *hints = write_reports(session, has_figures=False)
    assert (written, page_written) == (f"written: {tmp_path / 'summary.json'}", f"written: {tmp_path / 'report.html'}")
    assert annotation.startswith("::error ")
    assert saved == "not saved: there is no valid run to save as baseline main"
    assert hints[1] == "  docker exec -it swarm-1-n1 bash"
    assert hints[-1].endswith("swarm-rollout clean k3id8")


def test_only_classes_that_occur_can_be_filtered(tmp_path: Path) -> None:
    boxes = [attributes["value"] for tag, attributes in words_of(tmp_path, a_loss()).tags if tag == "input"]

    assert boxes == ["answered", "reset"]


def test_whatever_was_said_is_escaped(tmp_path: Path) -> None:
    ledger, update = books(60, {30: "reset"}, detail=HOSTILE)
    run = load_run(ledger, [update], scenario=HOSTILE, violations=[HOSTILE])
    page = page_of(tmp_path, (run, draw(run)))

    assert [tag for tag, _ in page.tags if tag == "img"] == []
    assert page.text.count(HOSTILE) == 2  # the test and the problem
    assert any(line.endswith(HOSTILE) for line in page.text if line.startswith("run-000030"))
    assert HOSTILE in figure_in(page.items[0])["texts"]


def test_nothing_refers_to_anywhere_else(tmp_path: Path) -> None:
    page = words_of(tmp_path, a_loss())
    (policy,) = [attributes["content"] for _, attributes in page.tags if "http-equiv" in attributes]

    assert not {"src", "href", "action"} & {name for _, attributes in page.tags for name in attributes}
    assert policy is not None
    assert policy.startswith("default-src 'none';")
    assert not re.search(r"https?:", policy)


def test_no_script_can_run_but_the_page_s_own(tmp_path: Path) -> None:
    page = words_of(tmp_path, a_loss(detail=HOSTILE))
    (policy,) = [attributes["content"] or "" for _, attributes in page.tags if "http-equiv" in attributes]
    (allowed,) = re.findall(r"script-src ([^;]*);", policy)

    (script,) = page.scripts
    digest = base64.b64encode(hashlib.sha256(script.encode()).digest()).decode()
    assert allowed == f"'sha256-{digest}'"


def test_the_license_of_what_draws_it_goes_with_the_page(tmp_path: Path) -> None:
    path = write_page(tmp_path, summarize(session_of(a_loss())), [any_drawing()])

    assert "Copyright (c) 2022 Leon Sorokin" in path.read_text(encoding="utf-8")


def test_each_load_has_a_figure_of_its_own(tmp_path: Path) -> None:
    run = a_loss()
    ledger, update = books(1)
    other = load_run(ledger, [update])
    page = page_of(tmp_path, (run, any_drawing()), (other, draw(other)))

    assert [attributes["id"] for _, attributes in page.tags if attributes.get("class") == "figure"] == [
        "figure-0",
        "figure-1",
    ]
    assert [len(figure_in(item)["bars"]["answered"]["id"]) for item in page.items] == [59, 1]


def test_what_a_worker_sends_is_what_is_reported(tmp_path: Path) -> None:
    session = session_of(a_loss())
    session.options = dataclasses.replace(session.options, report_dir=tmp_path)
    sent = outcome_of(session)

    # execnet takes plain data alone, as JSON does.
    taken = from_message(json.loads(json.dumps(to_message(sent))))

    assert taken.summary == sent.summary
    assert taken.drawings == sent.drawings
    assert joined([sent, sent]).drawings == [*sent.drawings, *sent.drawings]
