"""Which tests have passed, from the files that a command leaves and from its exit status."""

import json

import pytest

from pytest_swarm.analysis.audits.release.combinations import Outcome
from pytest_swarm.analysis.audits.release.skew import WHOLE_COMMAND
from pytest_swarm.checks.release.stages.runner.junit_results import Case
from pytest_swarm.checks.release.stages.runner.suite import HOOKS, OUTPUT, REPORT, Results, Suite, variables

URL = "http://127.0.0.1:4321"
PASSED = '<testcase name="a"/>'
FAILED = '<testcase name="a"><failure message="no"/></testcase>'
SUITE = Suite("tests", is_quiet=True)


def outcomes(run):
    return {case.name: case.outcome for case in run.cases}


@pytest.mark.parametrize(
    ("report", "status", "expected"),
    [
        (PASSED, 0, {"a": "passed"}),
        (FAILED, 0, {"a": "failed"}),
        (FAILED, 1, {"a": "failed"}),
        ('<testcase name="a"><error/></testcase>', 1, {"a": "failed"}),
        ('<testcase name="a"><skipped/></testcase>', 0, {"a": "skipped"}),
        (PASSED, 1, {"a": "passed", WHOLE_COMMAND: "failed"}),
        (PASSED, None, {"a": "passed", WHOLE_COMMAND: "failed"}),
        ("broken", 0, {WHOLE_COMMAND: "passed"}),
        ("", 1, {WHOLE_COMMAND: "failed"}),
        (f'<testcase name="a[{URL}/b]"/>', 0, {"a[$BASE_URL/b]": "passed"}),
    ],
)
def test_the_exit_status_counts_where_no_test_explains_it(tmp_path, report, status, expected):
    results = Results(SUITE, tmp_path)
    (tmp_path / REPORT).write_text(report)

    assert outcomes(results.finish(status, URL)) == expected


def test_a_failed_command_is_explained_by_its_last_error(tmp_path):
    results = Results(SUITE, tmp_path)
    (tmp_path / OUTPUT).write_text("ValueError: first\nKeyError: id\ndone\n")

    assert [case.message for case in results.finish(3, URL).cases] == ["exit status 3: KeyError: id"]


def test_the_report_of_an_earlier_run_does_not_count(tmp_path):
    (report := tmp_path / "own.xml").write_text(PASSED)

    assert outcomes(Results(SUITE, tmp_path, [report]).finish(0, URL)) == {WHOLE_COMMAND: "passed"}


@pytest.mark.parametrize("reports", [(FAILED, PASSED), (PASSED, FAILED)])
def test_a_test_fails_if_any_runner_of_the_command_says_so(tmp_path, reports):
    results = Results(SUITE, tmp_path)
    for report in reports:
        (tmp_path / REPORT).write_text(report)
        results.read()

    assert outcomes(results.finish(0, URL)) == {"a": "failed"}


def test_the_hook_gives_a_test_its_exact_times_and_lets_it_be_selected(tmp_path):
    results = Results(SUITE, tmp_path)
    record = {"name": "shop::a", "outcome": "passed", "times": [1.0, 2.0], "selectors": ["a"], "aliases": ["a"]}
    (tmp_path / HOOKS / "1.jsonl").write_text(json.dumps(record) + '\n{"name": "cut')
    (tmp_path / REPORT).write_text(PASSED)

    run = results.finish(0, URL)

    assert (run.cases, run.can_select) == ([Case("shop::a", Outcome.PASSED, "", 1.0, 2.0, selectors=("a",))], True)


@pytest.mark.parametrize(("selectors", "selected"), [(("b",), ["a", "b"]), ((), None)])
def test_all_tests_run_if_one_of_the_wanted_cannot_be_selected(tmp_path, selectors, selected):
    only = [Case("a", Outcome.PASSED, selectors=("a",)), Case("b", Outcome.PASSED, selectors=selectors)]

    Results(Suite("tests", only=only), tmp_path)

    assert json.loads((tmp_path / HOOKS / "only.json").read_text()) == selected


@pytest.mark.parametrize(("line", "is_overridden"), [("addopts = --base-url=/", True), ("# --base-url=/", False)])
def test_the_tests_get_the_router_s_url_and_do_not_stop_at_a_failure(tmp_path, line, is_overridden):
    (tmp_path / "pytest.ini").write_text(line)

    added = variables("pytest", URL, tmp_path, tmp_path, {"PYTEST_ADDOPTS": "-x", "BASE_URL": "own"})

    options = added["PYTEST_ADDOPTS"].split()
    assert (added["BASE_URL"], options[0], options[-1]) == (URL, "-x", "--maxfail=0")
    assert (f"--base-url={URL}" in options) is is_overridden
