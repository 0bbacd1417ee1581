"""GitHub's step summary and `report.html` show a reviewer the same result, figures and changes."""

from __future__ import annotations

import dataclasses
from pathlib import Path

import lxml.html
import pytest
from markdown_it import MarkdownIt
from msgspec import structs

from pytest_swarm import Result
from pytest_swarm.analysis.audits.collection import Audits
from pytest_swarm.analysis.audits.release.commits import ChangedFiles, Commit, Commits
from pytest_swarm.analysis.audits.release.release import VersionNames
from pytest_swarm.analysis.audits.release.states import State
from pytest_swarm.analysis.baseline import compare, parse_tolerances
from pytest_swarm.analysis.causes import fixes
from pytest_swarm.analysis.causes.advice import Cause
from pytest_swarm.analysis.findings import Code
from pytest_swarm.session.outcome import from_message, outcome_of, to_message
from pytest_swarm.session.reports import write_reports
from pytest_swarm.verdict.conclusion import verdict_of
from pytest_swarm.verdict.explainer import Explainer
from pytest_swarm.verdict.sections import (
    Excerpt,
    ExcerptLine,
    Grid,
    GridRow,
    Listing,
    ListItem,
    Position,
    ReportSection,
)
from tests.unit.pytest_swarm import proofs
from tests.unit.pytest_swarm.checks.release.scripted_stack import Site
from tests.unit.pytest_swarm.checks.release.steps.changed_code.traced_stack import TracedStack
from tests.unit.pytest_swarm.rollouts import books, failed_test, load_run, session_of
from tests.unit.pytest_swarm.verdict.releases import RELEASE, release, three_problems

HOSTILE = "<img src=x>\n\n![a](b) `c` |"
COMMITS = Commits(Commit("a" * 40, "Add the shop"), Commit("b" * 40, "Send <b>invoices</b>"), True)
NAMES = VersionNames(
    "main", "the working tree", commits=COMMITS, changed_files=ChangedFiles(60, ("invoice.py", HOSTILE))
)


@pytest.fixture
def reports(tmp_path: Path, monkeypatch: pytest.MonkeyPatch):
    """Return a function that writes a session's reports, and returns the rendered step summary and the page."""
    monkeypatch.setenv("GITHUB_STEP_SUMMARY", str(tmp_path / "step.md"))

    def write(*runs: Result, **state: object):
        session = dataclasses.replace(session_of(*runs), **state)
        session.options = dataclasses.replace(session.options, report_dir=tmp_path)
        list(write_reports(session))
        rendered = MarkdownIt("gfm-like", {"linkify": False}).render((tmp_path / "step.md").read_text("utf-8"))
        page = lxml.html.fromstring((tmp_path / "report.html").read_bytes())
        return lxml.html.fromstring(f"<div>{rendered}</div>"), page.body

    return write


def text(element) -> str:
    return " ".join(element.text_content().split())


def from_a_ref(*losses: tuple[Cause, range]) -> Result:
    return release(Audits(release=structs.replace(RELEASE, names=NAMES)), *losses)


def with_a_log() -> Result:
    ledger, update = books(60, {30: "duplicate", 31: "reset"})
    return load_run(ledger, [update])


@pytest.mark.integration
@pytest.mark.parametrize(("make", "duplicates"), [(three_problems, "not detectable"), (with_a_log, "1")])
def test_each_figure_of_the_table_is_that_of_the_page(reports, make, duplicates: str) -> None:
    summary, page = reports(run := make())

    (table,) = summary.xpath("//table[thead]")
    row = dict(zip(map(text, table.iter("th")), map(text, table.iter("td")), strict=True))
    on_page = {text(term): text(term.getnext()) for term in page.iter("dt")}
    steps = dict(step.split(" ", 1) for step in row.pop("steps").split(", "))
    figures = {label: value for label, value in row.items() if label not in ("", "test", "verdict")}
    assert {**figures, **steps}.items() <= on_page.items()
    assert (figures["sent"], figures["lost"]) == (str(run.ledger.sent), str(run.ledger.lost))
    assert figures["duplicates"] == duplicates
    assert steps == {operation.name: f"{operation.seconds:.3f} s" for operation in run.operations}


def test_both_have_every_note_and_warning_in_full(reports) -> None:
    run = dataclasses.replace(from_a_ref(), findings=(Code.NOT_CHECKED(limit="a word " * 90), Code.NO_REQUEST_LOG()))
    conclusion, _ = verdict_of(run, session_of().dialect)

    summary, page = reports(run)

    assert conclusion.warnings
    for line in (conclusion.totals, *conclusion.warnings, *conclusion.facts, *conclusion.notes):
        assert line.strip() in text(summary)
        assert line.strip().replace("`", "") in text(page)
    assert "above" not in text(summary)


@pytest.mark.parametrize("runs", [1, 2])
def test_both_name_the_commits_and_list_the_changed_files_beside_the_routes(reports, runs: int) -> None:
    for report in reports(*[from_a_ref()] * runs):
        shown = text(report)
        assert 'old: aaaaaaaaaa "Add the shop" new: bbbbbbbbbb "Send <b>invoices</b>", with uncommitted' in shown
        assert "Changed files (60)" in shown
        assert "Tested routes (1)" in shown
        assert {"invoice.py", "and 58 more", "GET /grants"} <= set(map(text, report.iter("code")))
        assert "We do not know whether the changed files ran" in shown
        assert report.xpath(".//img") == []


def with_traced_code(patch, *ran: int) -> Result:
    audit = TracedStack(patch, server=ran).trace()
    return release(Audits(release=structs.replace(RELEASE, names=NAMES), changed_code=audit))


def test_both_say_which_code_ran_and_the_page_marks_its_lines(reports, monkeypatch) -> None:
    summary, page = reports(with_traced_code(monkeypatch, 2))

    for report in (summary, page):
        assert "Ran 1 of 2 changed functions; not run: refund (shop.py:4)." in text(report).replace("`", "")
        assert "We do not know" not in text(report)
    assert [list(map(text, row)) for row in page.xpath("//table[@class='diff']/tr")][1:6] == [
        ["", "", "- return *"],
        ["ran", "2", "+ return a<b>c"],
        ["", "3", "def refund():"],
        ["not run", "4", "+ return *"],
        ["", "5", ""],
    ]


@pytest.mark.parametrize(("runs", "lines"), [([[2]], [4]), ([[], []], [2, 4]), ([[2], [4]], [])])
def test_github_marks_the_lines_that_no_run_has_reached(monkeypatch, runs, lines) -> None:
    monkeypatch.setenv("GITHUB_ACTIONS", "true")
    monkeypatch.delenv("GITHUB_STEP_SUMMARY", raising=False)

    printed = write_reports(session_of(*(with_traced_code(monkeypatch, *ran) for ran in runs)))

    places = [line.partition(",title=")[0] for line in map(str, printed) if line.startswith("::")]
    assert places == [f"::notice file=shop.py,line={line},endLine={line}" for line in lines]


def test_both_show_the_text_of_the_override_instead_of_a_path_on_the_runner(reports) -> None:
    run = from_a_ref((Cause.ONE_REPLICA, range(160, 165)))
    settings = fixes.for_service([fixes.start_first("update_config")], "web", fixes.Form.COMPOSE)
    config = dataclasses.replace(run.config, results=Path("/runner/work"))
    run = dataclasses.replace(run, inferred=(proofs.revised(run.inferred[0], settings=settings),), config=config)

    for report in reports(run):
        assert "services:\n  web:\n    deploy:\n      update_config:\n" in report.text_content()
        assert "save this as compose.fixes-" in text(report)
        assert "/runner/work" not in text(report)


REGRESSED = compare({"a": {"lost": 0}}, {"a": {"lost": 1}}, parse_tolerances("lost:0"))


@pytest.mark.parametrize(
    ("state", "heading"),
    [
        ({"failed_tests": [failed_test("test_other")]}, "FAILED 1 test failed. 1 load: all passed"),
        ({"comparison": REGRESSED}, "FAILED The figures are worse than the baseline. 1 load: all passed"),
        ({}, "FAILED The session failed or was interrupted: see its output. 1 load: all passed"),
    ],
)
def test_a_passing_load_does_not_hide_a_failed_session(reports, state: dict[str, object], heading: str) -> None:
    summary, page = reports(from_a_ref(), has_failed=True, **state)

    assert text(summary.find("h2")) == f"❌ {heading}"
    assert [(text(h1), h1.get("class")) for h1 in page.iter("h1")] == [(heading, "bad")]


def test_a_session_that_is_interrupted_in_its_first_load_is_red(reports) -> None:
    for report in reports(has_failed=True):
        assert "FAILED The session failed or was interrupted: see its output. No load completed" in text(report)


def test_an_unproven_load_is_red_if_it_fails_its_test(reports) -> None:
    run = dataclasses.replace(from_a_ref(), findings=(Code.SERVICE_NOT_REACHED(service="web", advice="try"),))

    summary, _ = reports(run, is_pytest=True, has_failed=True, failed_tests=[failed_test(run.config.scenario)])

    assert text(summary.find("h2")).startswith("❌ FAILED")
    assert text(summary.find("table/tbody/tr/td")) == "❌"


def test_a_change_without_code_is_not_said_to_have_run(reports, monkeypatch) -> None:
    audit = TracedStack(monkeypatch, sources=[]).trace()

    for report in reports(release(Audits(release=structs.replace(RELEASE, names=NAMES), changed_code=audit))):
        assert "We do not know whether the changed files ran" in text(report)
        assert "the changed code may not have run" in text(report)


class HostileExplainer(Explainer):
    def sections(self, run):
        yield ReportSection(
            f"title {HOSTILE}",
            Grid({HOSTILE: HOSTILE}, [GridRow(f"row {HOSTILE}", {HOSTILE: "accepted"}, f"remark {HOSTILE}")]),
            Excerpt(HOSTILE, [ExcerptLine("+", 1, f"line {HOSTILE}", False)], HOSTILE, f"label {HOSTILE}", HOSTILE),
            table=[{f"column {HOSTILE}": f"cell {HOSTILE}"}],
            listings=[Listing(f"listing {HOSTILE}", [f"name {HOSTILE}"])],
            items=[ListItem(f"item {HOSTILE}", f"code {HOSTILE}", [f"log {HOSTILE}"])],
            sentences=[f"sentence {HOSTILE}"],
            position=Position.CHANGES,
        )


def test_each_part_of_a_new_section_is_shown_as_text_also_from_a_worker(reports) -> None:
    run = from_a_ref()
    run = dataclasses.replace(run, config=dataclasses.replace(run.config, explainers=[HostileExplainer()]))
    worker = session_of(run)
    worker.options = dataclasses.replace(worker.options, report_dir=Path())

    summary, page = reports(outcomes_of_workers=[from_message(to_message(outcome_of(worker)))])

    in_both = ["title", "listing", "name", "sentence"]
    on_page = [*in_both, "row", "remark", "line", "label", "column", "cell", "item", "code", "log"]
    for report, parts in ((summary, in_both), (page, on_page)):
        assert [part for part in parts if f"{part} {' '.join(HOSTILE.split())}" not in text(report)] == []
        assert report.xpath(".//img") == []
    assert "! accepted" in text(page)


def test_the_page_has_the_sections_of_the_sweeps_and_the_jobs(reports, monkeypatch) -> None:
    site = Site(monkeypatch, jobs=lambda state: ["finished", "failed" if state is State.NEW else "finished"]).release()
    sweeps = site.result.audits.sweeps

    _, page = reports(release(site.result.audits))

    (grid,) = page.find_class("matrix")
    assert text(grid.find("summary")) == sweeps.coverage()
    outcomes = {text(row[0]): [cell.get("class") for cell in row[1:]] for row in grid.iterfind(".//tbody/tr")}
    assert outcomes["jobs"][sweeps.states.index(State.NEW)] == "failed"
    assert {task.name for task in sweeps.tasks} < outcomes.keys()
    titles = set(map(text, page.iter("summary")))
    assert {sweeps.jobs.summary, f"Observations that did not pass ({len(sweeps.cells)})"} <= titles
