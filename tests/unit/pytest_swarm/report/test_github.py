"""What GitHub shows: a summary below its limit, and at most ten annotations that it can parse."""

from __future__ import annotations

import dataclasses
from collections.abc import Sequence
from pathlib import Path

import pytest
from markdown_it import MarkdownIt

from pytest_swarm import Result
from pytest_swarm.analysis.audits.collection import Audits
from pytest_swarm.analysis.audits.stand_in import StandInAudit
from pytest_swarm.analysis.baseline import compare, parse_tolerances
from pytest_swarm.analysis.findings import Code
from pytest_swarm.analysis.ledger import balance
from pytest_swarm.analysis.phases import split_into_phases
from pytest_swarm.measure.result import ChangeOutcome
from pytest_swarm.report.github import (
    SUMMARY_BYTES_MAX,
    append_summary,
    error_commands,
    failure_annotations,
    run_annotation,
    step_summary,
)
from pytest_swarm.report.model import Summary
from pytest_swarm.report.page import Chapter
from pytest_swarm.report.process_outcome import Drawing
from pytest_swarm.session.outcome import summarize
from tests.support.printed import unwrapped
from tests.unit.pytest_swarm.books import record
from tests.unit.pytest_swarm.rollouts import load_run, session_of


def run(
    fate: str = "answered", *, violations: Sequence[str] = (), gaps: Sequence[str] = (), scenario: str = "test_it[a|b]"
) -> Result:
    ledger = balance([record(1, fate)], [], split_into_phases(0.0, 1.0, []), 1)
    unproven = [Code.SERVICE_NOT_REACHED(service="web", advice=each) for each in gaps]
    return load_run(ledger, [], scenario=scenario, violations=violations, findings=unproven)


def summarized(*runs: Result) -> Summary:
    return summarize(session_of(*runs))


def annotations_of(runs: Sequence[Result]) -> list[str]:
    return failure_annotations(summarized(*runs), list(map(run_annotation, runs)), None)


def test_a_good_run_is_a_row() -> None:
    text = step_summary(summarized(run(), run()), None)
    header, _, row = text.splitlines()[4:7]

    assert [cell.strip() for cell in header.split("|")][1:5] == ["", "test", "sent", "lost"]
    assert "✅" in row
    assert "test_it[a\\|b] load1" in row
    assert "0 of 1 lost with no recorded operation" in row
    assert "<details open" not in text


def test_the_table_names_a_stand_in_for_ipvs() -> None:
    with_stand_in = dataclasses.replace(run(), audits=Audits(stand_in=StandInAudit.of([], [])))

    assert "instead of IPVS" in step_summary(summarized(run(), with_stand_in), None)
    assert "IPVS" not in step_summary(summarized(run(), run()), None)


def test_the_only_run_has_its_verdict_above_the_table() -> None:
    assert "<pre>\nPASSED  shop:1\n0 of 1 lost" in step_summary(summarized(run()), None).partition("###")[0]


def test_a_bad_run_is_unfolded_with_its_losses() -> None:
    text = step_summary(summarized(run("reset", violations=["too thin"])), None)

    assert "❌" in text
    assert "<details open>" in text
    assert " 1. too thin 2. " in unwrapped(text)
    assert "(1 request lost) lost GET /: connection reset, once" in unwrapped(text)


HOSTILE = "![x](https://evil/y.png) `a` *b* _c_ <img src=z> | ``` \n</pre> # d"


def test_what_tests_and_services_say_stays_text() -> None:
    text = step_summary(summarized(run("reset", violations=[HOSTILE], scenario=f"test_it[{HOSTILE}]")), None)

    document = MarkdownIt("gfm-like", {"linkify": False}).parse(text)
    kinds = {token.type for each in document for token in (each, *(each.children or []))}
    assert not kinds & {"image", "link_open", "code_inline", "em_open", "strong_open", "html_inline", "fence"}
    assert [each.content for each in document if each.type == "heading_open"] == ["", ""]
    row = next(each.content for each in document if each.type == "inline" and "test_it" in each.content)
    assert "&lt;img src=z&gt;" in row
    blocks = "".join(each.content for each in document if each.type == "html_block")
    assert "<img" not in blocks
    assert blocks.count("</pre>") == 1


def test_a_comparison_is_a_table_of_its_own() -> None:
    comparison = compare({"a|b": {"lost": 0}}, {"a|b": {"lost": 1}}, parse_tolerances("lost:0"))
    text = step_summary(summarized(run()), dataclasses.replace(comparison, baseline="main"))

    assert "### Compared with baseline main" in text
    assert "- **a\\|b: lost was 0 in baseline main, and is 1 now (it may rise by 0)**" in text


@pytest.mark.parametrize("already", [0, 5000, SUMMARY_BYTES_MAX - 10, SUMMARY_BYTES_MAX])
def test_the_summary_stays_below_its_limit(tmp_path: Path, already: int) -> None:
    path = tmp_path / "summary.md"
    path.write_bytes(b"x" * already)

    append_summary(path, "é" * 100 + "\n" + "a line of it\n" * 100_000)

    content = path.read_bytes()
    assert already <= len(content) <= SUMMARY_BYTES_MAX
    if already < SUMMARY_BYTES_MAX - 1000:
        assert content.endswith(b"a line of it\n\n... truncated at GitHub's size limit.\n")
        content.decode()


def test_a_short_summary_is_written_whole(tmp_path: Path) -> None:
    append_summary(tmp_path / "summary.md", "one\n")
    append_summary(tmp_path / "summary.md", "two\n")

    assert (tmp_path / "summary.md").read_text() == "one\ntwo\n"


def test_a_broken_budget_is_annotated_at_its_test() -> None:
    (annotation,) = error_commands(annotations_of([run(), run("reset", scenario="test_it[100%]")]))
    assert annotation.startswith(
        "::error file=tests/test_shop.py,line=7,title=loss budget broken::"
        "test_it[100%25] load1: lost: allowed 0, seen 1%0A1 of 1 lost%0A"
    )
    assert "%0Asent 1 = 1 reset%0A" in annotation
    assert error_commands(annotations_of([run("reset", violations=["too thin"])]))[0].startswith(
        "::error file=tests/test_shop.py,line=7,title=invalid load::test_it[a|b] load1: too thin%0A"
    )


def test_ten_annotations_are_the_most() -> None:
    lines = error_commands(annotations_of([run("reset") for _ in range(25)]))

    assert len(lines) == 10
    assert lines[-1].endswith("::16 more loads or tests failed: see the summary of this step")
    assert len(error_commands(annotations_of([run("reset") for _ in range(10)]))) == 10
    assert "more loads" not in error_commands(annotations_of([run("reset") for _ in range(10)]))[-1]


def test_a_failed_deploy_is_not_shown_as_good_even_without_losses() -> None:
    whole = summarized(dataclasses.replace(run(), change=ChangeOutcome(exit_status=3)))
    (summary,) = whole.runs

    assert (summary.status, summary.lost) == ("change-failed", 0)
    assert "❌" in step_summary(whole, None)
    assert not Chapter(summary, Drawing(0.0, "")).is_good
