"""The exit status, pytest's closing line, JUnit, `report.html` and the step summary agree, however a session ends."""

from __future__ import annotations

import dataclasses
import html
import json
import re
import textwrap
from collections.abc import Callable, Sequence
from xml.etree import ElementTree

import pytest

from tests.plugin.test_loss_budget import FAKE_LOAD

CONFTEST = f"""{FAKE_LOAD}

    import dataclasses
    from pytest_swarm.analysis.findings import Code
    from tests.unit.pytest_swarm.books import record


    @pytest.fixture
    def measures(monkeypatch):
        '''Set the one request of the test's loads, and their findings.'''

        def choose(fate="answered", seconds=1.0, findings=()):
            def finish(target, change):
                records = [record(1, fate, seconds=seconds)]
                ledger = balance(records, [], split_into_phases(0.0, 2.0, []), 1)
                expected = Expectations(0, 0, LoadOutput(records, 1, 0, Control(1, 0, 0.0)))
                found = [Code[name]() for name in findings]
                return Observation(target.workload, ledger, [], expected, found, address="http://shop/")

            monkeypatch.setattr(Target, "finish", finish)
            monkeypatch.setattr(Target, "abort", lambda target, error: None, raising=False)

        choose()
        return choose


    @pytest.fixture
    def bad_setup():
        raise RuntimeError("no seed data")


    @pytest.fixture
    def bad_teardown():
        yield
        raise RuntimeError("no clean-up")


    def pytest_sessionfinish(session):
        if session.config.cache.get("veto", False):
            session.exitstatus = 7
"""
LOAD = 'with load("web") as run:\n    pass'
BUDGET = "@pytest.mark.loss_budget(lost=0)"
GATE = ("--swarm-compare=main", "--swarm-compare-fail=p99:10%")
REGRESSION = "p99 was 1 s in baseline main, and is 1.5 s now (it may rise by 10 %)"
MEASURES = "@pytest.mark.loss_budget(lost='any')"


@dataclasses.dataclass(frozen=True)
class Ending:
    """A test, and how its session ends. Each output with text must contain `reason`."""

    status: int
    body: str = LOAD
    reason: str = ""
    marker: str = BUDGET
    fixtures: str = ""
    options: Sequence[str] = ()
    word: str = ""
    """How the terminal's verdict of the load begins."""
    unwritable: str = ""


ENDINGS = {
    "over budget": Ending(1, f'measures("reset")\n{LOAD}', "connection reset", word="FAILED"),
    "invalid": Ending(1, f'measures(findings=["CONTROL_UNUSED"])\n{LOAD}', "received no request", word="INVALID"),
    "losses without a marker": Ending(1, f'measures("reset")\n{LOAD}', "connection reset", marker="", word="FAILED"),
    "unproven": Ending(1, f'measures(findings=["NO_TASK_REPLACED"])\n{LOAD}', "replaced no task", word="UNPROVEN"),
    "unproven and over budget": Ending(
        1, f'measures("reset", findings=["NO_TASK_REPLACED"])\n{LOAD}', "replaced no task", word="UNPROVEN"
    ),
    "assertion after the load": Ending(1, f'{LOAD}\nassert not run, "wrong version"', "wrong version", word="FAILED"),
    "assertion on measured losses": Ending(
        1, f'measures("reset")\n{LOAD}\nassert run.lost == 0', "assert 1 == 0", marker=MEASURES, word="FAILED"
    ),
    "assertion after a caught breach": Ending(
        1,
        'measures("reset")\nwith pytest.raises(AssertionError), load("web"):\n    pass\nassert 0, "the real reason"',
        "the real reason",
        word="FAILED",
    ),
    "exception in the load": Ending(1, 'with load("web"):\n    1 / 0', "division by zero", word="INVALID"),
    "pytest.fail in the load": Ending(1, 'with load("web"):\n    pytest.fail("gave up")', "gave up", word="INVALID"),
    "caught exception under a budget": Ending(
        1, 'with pytest.raises(ZeroDivisionError), load("web"):\n    1 / 0', "was not applied", word="INVALID"
    ),
    "no load under a budget": Ending(1, "pass", "was not applied"),
    "setup": Ending(1, reason="no seed data", fixtures="bad_setup"),
    "teardown": Ending(1, reason="no clean-up", fixtures="bad_teardown", word="FAILED"),
    "strict xfail passes": Ending(1, reason="XPASS", marker="@pytest.mark.xfail(strict=True)", word="FAILED"),
    "import": Ending(2, reason="shop_client", marker="import shop_client"),
    "bad marker": Ending(2, reason="did you mean lost?", marker="@pytest.mark.loss_budget(lots=0)"),
    "misspelt marker": Ending(2, reason="did you mean loss_budget?", marker="@pytest.mark.loss_budgt(lost=0)"),
    "regression": Ending(1, f"measures(seconds=1.5)\n{LOAD}", REGRESSION, options=GATE, word="FAILED"),
    "regression and a failed test": Ending(
        1, f"measures(seconds=1.5)\n{LOAD}\nassert False", REGRESSION, options=GATE, word="FAILED"
    ),
    "nothing compared": Ending(1, "pass", "nothing was compared", marker="", options=GATE),
    "Ctrl-C in the load": Ending(2, 'with load("web"):\n    raise KeyboardInterrupt', "was interrupted"),
    "Ctrl-C after the load": Ending(2, f"{LOAD}\nraise KeyboardInterrupt", "was interrupted", word="FAILED"),
    "pytest.exit": Ending(9, f'{LOAD}\npytest.exit("enough", 9)', "exits with status 9"),
    "missing file": Ending(4, reason="exits with status 4", options=["test_gone.py"]),
    "another plugin": Ending(7, f'{LOAD}\ncache.set("veto", True)', "exits with status 7", fixtures="cache"),
    "unwritable page": Ending(1, reason="reports were not written", unwritable="out/report.html"),
    "unwritable step summary": Ending(1, reason="reports were not written", unwritable="step.md"),
    "unwritable baseline": Ending(
        1, reason="reports were not written", options=["--swarm-save=next"], unwritable=".swarm/next.json"
    ),
    "pass": Ending(0, word="PASSED"),
    "pytest.exit with 0": Ending(0, f'{LOAD}\npytest.exit("done", 0)', word="PASSED"),
    "pass within the baseline": Ending(0, options=GATE, word="PASSED"),
    "measured losses": Ending(0, f'measures("reset")\n{LOAD}', marker=MEASURES, word="MEASURED"),
    "caught breach": Ending(
        0, 'measures("reset")\nwith pytest.raises(AssertionError), load("web"):\n    pass', word="EXPECTED FAILURE"
    ),
    "caught exception": Ending(
        0,
        'with pytest.raises(ZeroDivisionError, match="^division by zero$"), load("web"):\n    1 / 0',
        marker="",
        word="EXPECTED FAILURE",
    ),
    "xfail": Ending(0, f'measures("reset")\n{LOAD}', marker=f"@pytest.mark.xfail\n{BUDGET}", word="EXPECTED FAILURE"),
}
if hasattr(pytest.ExitCode, "MAX_WARNINGS_ERROR"):
    ENDINGS["too many warnings"] = Ending(
        6, f'{LOAD}\nimport warnings\nwarnings.warn("old")', "limit of warnings", options=["--max-warnings=0"]
    )


@pytest.fixture
def project(pytester: pytest.Pytester, monkeypatch: pytest.MonkeyPatch) -> pytest.Pytester:
    monkeypatch.setenv("GITHUB_ACTIONS", "true")
    monkeypatch.setenv("GITHUB_STEP_SUMMARY", str(pytester.path / "step.md"))
    pytester.makeconftest(CONFTEST)
    baseline = {"format": 2, "runs": {"test_shop.py::test_update load1": {"p99": 1.0}}}
    (pytester.mkdir(".swarm") / "main.json").write_text(json.dumps(baseline))
    return pytester


def prepare(project: pytest.Pytester, ending: Ending) -> list[str]:
    """Write the test, and return pytest's arguments."""
    body = textwrap.indent(ending.body, "    ")
    source = f"import pytest\n{ending.marker}\ndef test_update(load, measures, {ending.fixtures}):\n{body}\n"
    (project.path / "test_shop.py").write_text(source)
    if ending.unwritable:
        (project.path / ending.unwritable / "in-the-way").mkdir(parents=True)
    return ["--swarm-report-dir=out", "--junit-xml=junit.xml", "--assert=plain", "-Wdefault", *ending.options]


def one_line(text: str) -> str:
    return " ".join(text.split())


def assert_agreement(project: pytest.Pytester, ending: Ending, status: int, terminal: str) -> None:
    must_fail = ending.status != 0
    assert status == ending.status

    closing_line = re.findall(r"^=+ (.*) in [\d.]+s", terminal, re.MULTILINE)[-1]
    assert bool(re.search(r"\d+ (failed|error)", closing_line)) == must_fail
    assert ("\n::error" in terminal) <= must_fail
    if ending.word:
        assert f"\n{ending.word}" in terminal.partition(" swarm ==")[2]

    suite = ElementTree.parse(project.path / "junit.xml").find("testsuite")
    failures = [*suite.iter("failure"), *suite.iter("error")]
    assert int(suite.get("failures")) + int(suite.get("errors")) == len(failures)
    assert bool(failures) == must_fail
    assert ending.reason in one_line(" ".join(failure.text for failure in failures))

    if ending.unwritable != "out/report.html":
        page = html.unescape((project.path / "out/report.html").read_text())
        assert bool(re.search(r"<title>(FAILED|INVALID)", page)) == must_fail
        assert ending.reason in one_line(page)
        assert not ('class="run good" id="run-' in page and ending.word in ("FAILED", "INVALID", "MEASURED"))

    if ending.unwritable != "step.md":
        summary = html.unescape((project.path / "step.md").read_text())
        assert summary.startswith("## ❌") == ("❌" in summary) == must_fail
        assert ending.reason in one_line(summary)
        assert not (must_fail and ending.word and ("\nPASSED" in summary or "✅" in summary))


@pytest.mark.integration
@pytest.mark.parametrize("ending", ENDINGS.values(), ids=ENDINGS)
def test_the_five_outputs_agree(project: pytest.Pytester, capsys: pytest.CaptureFixture[str], ending: Ending) -> None:
    recorder = project.inline_run(*prepare(project, ending), no_reraise_ctrlc=True)

    assert_agreement(project, ending, recorder.ret, capsys.readouterr().out)


@pytest.mark.weekly
@pytest.mark.parametrize("name", ["regression", "assertion after the load", "bad marker", "caught breach", "xfail"])
def test_the_five_outputs_agree_with_workers(
    project: pytest.Pytester, run_apart: Callable[..., pytest.RunResult], name: str
) -> None:
    # pytest-xdist does not end a session for an error in the collection.
    ending = dataclasses.replace(ENDINGS[name], status=min(ENDINGS[name].status, 1))

    result = run_apart(*prepare(project, ending), "-n2")

    assert_agreement(project, ending, result.ret, result.stdout.str())


@pytest.mark.weekly
def test_a_bad_marker_keeps_the_workers_from_running_other_tests(
    project: pytest.Pytester, run_apart: Callable[..., pytest.RunResult]
) -> None:
    project.makepyfile(test_other="def test_other(): pass")

    run_apart(*prepare(project, ENDINGS["bad marker"]), "-n2").assert_outcomes(errors=1)


@pytest.mark.parametrize(("marker", "options"), [(MEASURES, []), ("", ["--swarm-loss-budget=lost=any,update=9s"])])
def test_every_report_says_if_no_budget_limited_the_losses(
    project: pytest.Pytester, marker: str, options: list[str]
) -> None:
    ending = Ending(0, f'measures("reset")\n{LOAD}', marker=marker, options=options)
    remark = "The budget does not limit lost requests."

    result = project.runpytest_inprocess(*prepare(project, ending))

    result.assert_outcomes(passed=1)
    assert remark in one_line(result.stdout.str())
    assert remark in one_line((project.path / "step.md").read_text())
    assert remark in (project.path / "out/report.html").read_text()


def test_a_regression_keeps_the_meaning_of_the_json_fields(project: pytest.Pytester) -> None:
    project.runpytest_inprocess(*prepare(project, ENDINGS["regression"]))

    summary = json.loads((project.path / "out/summary.json").read_text())
    (run,) = summary["runs"]
    assert (run["status"], run["conclusion"]["result"], run["test_failed"]) == ("passed", "passed", False)
    assert run["regressions"] == [REGRESSION]
    assert summary["session_failure"] == "The figures are worse than the baseline"
    assert "failed_tests" not in summary
    assert not (project.path / ".pytest_cache/v/cache/lastfailed").exists()


def test_a_regression_fails_a_session_without_a_terminal(project: pytest.Pytester) -> None:
    recorder = project.inline_run(*prepare(project, ENDINGS["regression"]), "-p", "no:terminal")

    assert recorder.ret == pytest.ExitCode.TESTS_FAILED
    assert REGRESSION in (project.path / "junit.xml").read_text()


def test_a_regression_fails_a_session_without_junit(project: pytest.Pytester) -> None:
    arguments = [argument for argument in prepare(project, ENDINGS["regression"]) if "junit" not in argument]

    project.runpytest_inprocess(*arguments, "-p", "no:junitxml").assert_outcomes(passed=1, failed=1)


def test_a_regression_keeps_another_exit_status(project: pytest.Pytester) -> None:
    regression = ENDINGS["regression"]
    ending = dataclasses.replace(regression, body=f'{regression.body}\ncache.set("veto", True)', fixtures="cache")

    assert project.inline_run(*prepare(project, ending)).ret == 7
    assert REGRESSION in (project.path / "junit.xml").read_text()


def test_other_plugins_see_a_regression_as_a_test_that_stops_nothing(
    project: pytest.Pytester, capsys: pytest.CaptureFixture[str]
) -> None:
    recorder = project.inline_run(*prepare(project, ENDINGS["regression"]), "-x", "--stepwise", "--last-failed")

    name = "test_shop.py::test_update load1 (regression)"
    reports = [report for report in recorder.getreports("pytest_runtest_logreport") if report.nodeid == name]
    assert [(report.when, report.longreprtext) for report in reports if report.failed] == [("call", REGRESSION)]
    assert [report.when for report in reports] == ["setup", "call", "teardown"]
    (finish,) = recorder.getcalls("pytest_sessionfinish")
    assert (finish.session.shouldfail, finish.session.shouldstop) == (False, False)
    assert not any(name in file.read_text() for file in (project.path / ".pytest_cache/v/cache").iterdir())
    assert set(re.findall(r"\[ *(\d+)%\]", capsys.readouterr().out)) == {"100"}


@pytest.mark.integration
def test_an_interrupted_session_without_the_plugin_reports_nothing(
    project: pytest.Pytester, capsys: pytest.CaptureFixture[str]
) -> None:
    project.makeconftest("")
    project.makepyfile("def test_it():\n    raise KeyboardInterrupt")

    project.inline_run("--swarm-report-dir=out", no_reraise_ctrlc=True)

    assert "swarm::" not in capsys.readouterr().out
    assert not (project.path / "out").exists()
