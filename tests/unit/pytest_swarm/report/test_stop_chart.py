"""The chart of a stop, and the shutdown check on the page."""

from __future__ import annotations

import dataclasses
import itertools
from collections.abc import Sequence
from pathlib import Path
from typing import Any

import lxml.html
import pytest
from msgspec import structs

from pytest_swarm import Result
from pytest_swarm.analysis.audits.collection import Audits
from pytest_swarm.analysis.audits.shutdown import ShutdownAudit, ShutdownFault, StopRequest, TaskStop
from pytest_swarm.checks.shutdown.check import add_audit
from pytest_swarm.report.model import FailureSummary, ShutdownSummary
from pytest_swarm.report.page import write_page
from pytest_swarm.report.stop_chart import StopChart, stop_chart
from pytest_swarm.session.outcome import summarize
from pytest_swarm.verdict.model import Evidence, Problem
from tests.unit.pytest_swarm.drawings import any_drawing
from tests.unit.pytest_swarm.rollouts import books, failed_test, load_run, session_of

TEST = "test_shop.py::test_update"
HOSTILE = '"></svg><img src=x onerror=alert(1)>'
FAULT = ShutdownFault(
    code="exits-at-once",
    title="`node` exits at once",
    seen="`node` closed its connections",
    cost="each update loses requests",
    fix="Call `server.close()`:",
    config="CMD echo `date`",
)


def stop_of(exit_seconds: float = 0.01, outcome: Any = "abandoned", **fields: Any) -> TaskStop:
    held = StopRequest(client="held response", sent=-0.3, ended=exit_seconds, outcome=outcome)
    defaults = {"signal": "SIGTERM", "exit_code": 143, "was_killed": False, "requests": (held,)}
    abandoned = int(outcome == "abandoned")
    return TaskStop(exit_seconds=exit_seconds, abandoned=abandoned, completed=0, rejected=0, **defaults | fields)


def audit_of(*stops: TaskStop, fault: ShutdownFault | None = FAULT) -> ShutdownAudit:
    abandoned = int(fault is not None)
    return ShutdownAudit(service="web", image="shop:2", request="GET /", stops=stops, fault=fault, abandoned=abandoned)


def chart_of(*stops: TaskStop, fault: ShutdownFault | None = FAULT) -> StopChart:
    chart = stop_chart(audit_of(*stops, fault=fault))
    assert chart is not None
    return chart


def run_of(audit: ShutdownAudit, budget: str = "abandoned=0", fates: dict[int, str] | None = None) -> Result:
    ledger, update = books(60, fates or {})
    run = load_run(ledger, [update], budget=budget, scenario=TEST)
    return add_audit(dataclasses.replace(run, verdicts=()), audit)


def page_of(
    directory: Path, *runs: Result, checks: Sequence[ShutdownAudit] = (), has_archive: bool = False
) -> lxml.html.HtmlElement:
    summary = structs.replace(
        summarize(session_of(*runs)),
        shutdowns=[ShutdownSummary(test=TEST, result=audit) for audit in checks],
        failures=[FailureSummary(test=TEST, archive="a.tar.gz", missing=[], digest="n1: leads")] if has_archive else [],
        failed_tests=[failed_test(TEST)] if has_archive else [],
    )
    return lxml.html.fromstring(write_page(directory, summary, [any_drawing()] * len(runs)).read_bytes())


def test_the_first_stop_is_drawn_for_a_fault_and_the_last_for_a_pass() -> None:
    stops = [stop_of(1.0), stop_of(2.0)]

    assert chart_of(*stops).stop == stops[0]
    assert chart_of(*stops, fault=None).stop == stops[1]


def test_there_is_no_chart_without_recorded_requests() -> None:
    assert stop_chart(audit_of(stop_of(requests=()))) is None
    assert stop_chart(audit_of(fault=None)) is None


def test_events_and_requests_share_one_time_axis() -> None:
    chart = chart_of(stop_of(0.7, listening_seconds=0.2, was_killed=True, exit_code=137))

    assert chart.rows == ["SIGTERM", "listener closed", "SIGKILL, code 137", "held response"]
    assert [event.x for event in chart.events] == [30, 50, 100]
    assert [(bar.row, bar.start_x, bar.end_x) for bar in chart.bars] == [(3, 0, 100)]
    assert chart.ticks == {"0 s": 30, "0.5 s": 80}


@pytest.mark.parametrize("sent", [-5.0, -0.3, 0.0])
@pytest.mark.parametrize("exit_seconds", [0.0, 0.003, 0.1, 1.5, 10.0, 600.0])
def test_ticks_are_far_apart_and_inside_the_plot(sent: float, exit_seconds: float) -> None:
    request = StopRequest(client="client 1", sent=sent, ended=exit_seconds, outcome="finished")
    ticks = chart_of(stop_of(exit_seconds, requests=(request,))).ticks

    assert "0 s" in ticks
    assert all(0 <= x <= 100 for x in ticks.values())
    assert all(right - left >= 24.9 for left, right in itertools.pairwise(ticks.values()))


def test_a_request_shorter_than_a_pixel_has_a_symbol_that_nothing_covers(tmp_path: Path) -> None:
    last = StopRequest(client="client 1", sent=9.9995, ended=10.0, outcome="abandoned")
    series = StopRequest(client="client 1", sent=-0.3, ended=9.9995, outcome="finished", count=900)
    page = page_of(tmp_path, checks=[audit_of(stop_of(10.0, requests=(last, series)))])

    assert [bar.findtext("text") for bar in page.find_class("request")] == [None, "✖"]


def test_a_failed_shutdown_has_its_chart_in_the_problem_and_the_load_folded(tmp_path: Path) -> None:
    page = page_of(tmp_path, run_of(audit_of(stop_of())))

    (chart,) = page.find_class("stop-chart")
    assert chart.getparent().getparent().get("class") == "problems"
    assert page.findtext(".//summary/strong").startswith("The shutdown abandons requests. abandoned: allowed 0")
    assert page.xpath("//details[@class='more'][not(@open)]/div[@class='figure']")


def test_a_load_with_losses_is_not_folded(tmp_path: Path) -> None:
    page = page_of(tmp_path, run_of(audit_of(stop_of()), fates={30: "reset"}))

    assert len(page.find_class("stop-chart")) == 1
    assert page.xpath("//details[@id='run-0']/div[@class='figure']")


@pytest.mark.parametrize(("fault", "is_open"), [(FAULT, True), (None, False)])
def test_a_warning_and_a_pass_have_a_chart_too(tmp_path: Path, fault: ShutdownFault | None, is_open: bool) -> None:
    page = page_of(tmp_path, run_of(audit_of(stop_of(), fault=fault), budget="abandoned=any"))

    (chart,) = page.find_class("stop-chart")
    assert ("open" in chart.getparent().attrib) is is_open
    assert "`" not in " ".join(page.xpath("//main//text()[not(ancestor::pre)]"))


def test_an_explicit_check_has_a_chart_and_rows(tmp_path: Path) -> None:
    audit = audit_of(stop_of())
    page = page_of(tmp_path, checks=[audit])

    assert len(page.find_class("stop-chart")) == 1
    assert page.xpath("//th/text()") == [*(label for label, _ in audit.evidence()), "fix"]
    assert page.xpath("//pre/text()") == [FAULT.config]


def test_an_explicit_pass_has_its_caveats_and_limits(tmp_path: Path) -> None:
    killed = stop_of(10.0, "finished", was_killed=True, requests=stop_of(1.5, "finished").requests)

    page = page_of(tmp_path, checks=[audit_of(killed, fault=None)])

    assert page.xpath("//main//p/@class") == ["warning", "note"]


def test_an_explicit_check_that_tested_nothing_has_not_passed(tmp_path: Path) -> None:
    page = page_of(tmp_path, checks=[ShutdownAudit(service="web", not_tested="no port responded")])

    assert page.findtext(".//h1") == "1 shutdown check: 1 with problems"


def test_code_spans_are_code_except_in_logs_and_configuration(tmp_path: Path) -> None:
    evidence = (Evidence("seen", f"`{HOSTILE}` and a lone `"), Evidence("log", "no table `users`"))
    problem = Problem(code="c", title="`a`", evidence=evidence, fix="`b`", config="`date`")
    summary = summarize(session_of(run_of(audit_of(stop_of()))))
    conclusion = structs.replace(summary.runs[0].concluded, warnings=("`c`",), facts=("`d`",), notes=("`e`",))
    run = structs.replace(summary.runs[0], problems=[problem], conclusion=conclusion, audits=Audits())
    page = lxml.html.fromstring(
        write_page(tmp_path, structs.replace(summary, runs=[run]), [any_drawing()]).read_bytes()
    )

    assert page.xpath("//code/text()") == ["a", HOSTILE, "b", "c", "d", "e"]
    assert page.xpath("//main//text()[contains(., '`')]") == [" and a lone `", "no table `users`", "`date`"]


def test_the_texts_of_a_chart_are_escaped(tmp_path: Path) -> None:
    request = StopRequest(client=HOSTILE, sent=-0.3, ended=0.01, outcome="abandoned")
    page = page_of(tmp_path, checks=[audit_of(stop_of(signal=HOSTILE, requests=(request,)))])

    assert not page.xpath("//img")
    assert page.xpath("//svg/text/text()").count(HOSTILE) == 2


@pytest.mark.parametrize("is_explicit", [False, True])
def test_the_archive_of_a_failed_test_is_in_its_card(tmp_path: Path, is_explicit: bool) -> None:
    audit = audit_of(stop_of())
    runs = [] if is_explicit else [run_of(audit)]
    page = page_of(tmp_path, *runs, checks=[audit] if is_explicit else [], has_archive=True)

    (card,) = page.xpath("//main/details")
    assert card.xpath(".//a/@href") == ["failures/a.tar.gz"]


def test_a_test_that_failed_after_a_good_load_is_still_shown_as_failed(tmp_path: Path) -> None:
    page = page_of(tmp_path, run_of(audit_of(stop_of(1.5, "finished"), fault=None)), has_archive=True)

    assert page.xpath("//main/details/@class") == ["failure", "run good"]
    assert page.xpath("//a/@href") == ["failures/a.tar.gz"]
