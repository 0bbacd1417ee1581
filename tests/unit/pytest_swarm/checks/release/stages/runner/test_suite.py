"""The team's test command, and the results that its runner writes."""

from __future__ import annotations

import json
import shlex
import sys
import time
import venv
from pathlib import Path

import pytest

from pytest_swarm.analysis.audits.release.combinations import Outcome
from pytest_swarm.analysis.audits.release.skew import WHOLE_COMMAND
from pytest_swarm.checks.release.stages.runner.junit_results import cases_in
from pytest_swarm.checks.release.stages.runner.suite import Suite, run_suite
from tests.unit.pytest_swarm.stack.test_git_ref import write

URL = "http://127.0.0.1:1"
TESTS = """
import os, time, pytest
def test_url():
    assert os.environ["BASE_URL"] == "http://127.0.0.1:1"
def test_total():
    open("ran", "w").write(str(time.time()))
    assert 1 + 1 == 3
@pytest.mark.skip
def test_later(): ...
"""
PLAYWRIGHT = b"""<testsuites><testsuite name="a.spec.ts" hostname="chromium">
<testcase name="buys" classname="a.spec.ts" time="2"/></testsuite><testsuite name="a.spec.ts" hostname="firefox">
<testcase name="buys" classname="a.spec.ts" time="nan"><failure message="a.spec.ts:3:5 buys"/></testcase>
</testsuite></testsuites>"""


@pytest.mark.integration
@pytest.mark.parametrize("options", ["-p swarm_rollout", "--junitxml=own.xml"])
def test_pytest_reports_each_test(options: str, tmp_path: Path, monkeypatch: pytest.MonkeyPatch) -> None:
    monkeypatch.chdir(tmp_path)
    (tmp_path / "test_shop.py").write_text(TESTS)
    command = f"{shlex.quote(sys.executable)} -m pytest --disable-plugin-autoload {options}"

    run = run_suite(Suite(command, is_quiet=True), URL)

    assert [(each.name, each.outcome) for each in run.cases] == [
        ("test_shop::test_url", Outcome.PASSED),
        ("test_shop::test_total", Outcome.FAILED),
        ("test_shop::test_later", Outcome.SKIPPED),
    ]
    assert run.cases[1].message == "assert (1 + 1) == 3"
    if "swarm_rollout" in options:
        assert run.cases[0].finished <= run.cases[1].started <= float(Path("ran").read_text()) <= run.cases[1].finished


@pytest.mark.integration
@pytest.mark.parametrize(
    ("command", "cases"),
    [
        ("false\ntrue", [(WHOLE_COMMAND, "failed", "exit status 1")]),
        ("false; true\n", [(WHOLE_COMMAND, "passed", "")]),
        ("echo \"<testcase name='a[$BASE_URL/b]'/>\" >$JUNIT_XML", [("a[$BASE_URL/b]", "passed", "")]),
        ("true", [(WHOLE_COMMAND, "passed", "")]),
        ("echo 'KeyError: id'; exit 3", [(WHOLE_COMMAND, "failed", "exit status 3: KeyError: id")]),
        ("echo broken >$JUNIT_XML", [(WHOLE_COMMAND, "passed", "")]),
        ("echo '<testcase name=\"a\"/>' >$JUNIT_XML", [("a", "passed", "")]),
        (
            "echo '<testcase name=\"a\"/>' >$JUNIT_XML; false",
            [("a", "passed", ""), (WHOLE_COMMAND, "failed", "exit status 1")],
        ),
    ],
)
def test_the_exit_status_counts_where_no_report_explains_it(command: str, cases: list[tuple[str, str, str]]) -> None:
    assert [
        (each.name, each.outcome, each.message) for each in run_suite(Suite(command, is_quiet=True), URL).cases
    ] == cases


@pytest.mark.integration
def test_a_command_that_hangs_is_ended() -> None:
    started = time.monotonic()

    (case,) = run_suite(Suite("sleep 100", timeout=0.6, is_quiet=True), URL).cases

    assert (case.message, time.monotonic() - started < 50) == ("it did not end within 1 s", True)


def test_a_name_that_repeats_is_numbered_and_times_are_estimated_from_the_end() -> None:
    first, second = cases_in(PLAYWRIGHT, 100.0)

    assert (first.name, second.name, second.outcome) == ("a.spec.ts::buys", "a.spec.ts::buys (2)", Outcome.FAILED)
    assert (first.started < 98, first.finished) == (True, 100.0)


@pytest.mark.integration
def test_a_later_runner_does_not_hide_the_results_of_an_earlier_one(
    tmp_path: Path, monkeypatch: pytest.MonkeyPatch
) -> None:
    monkeypatch.chdir(tmp_path)
    (tmp_path / "test_shop.py").write_text(TESTS)
    runner = f"{shlex.quote(sys.executable)} -m pytest --disable-plugin-autoload"

    run = run_suite(Suite(f"{runner} -k total; {runner} -k url", is_quiet=True), URL)

    assert [each.outcome for each in run.cases] == [Outcome.FAILED, Outcome.PASSED]


EDITABLE_FINDER = """
import sys, importlib.util
MAPPING = {"client": "TREE/client"}
def find_spec(name, *_):
    return importlib.util.spec_from_file_location(name, MAPPING[name] + ".py") if name in MAPPING else None
sys.meta_path.append(sys.modules[__name__])
"""


@pytest.mark.integration
@pytest.mark.parametrize(
    "installed",
    [
        {"shop.pth": "TREE"},
        {"shop.pth": "import __editable___shop_finder", "__editable___shop_finder.py": EDITABLE_FINDER},
        {
            "client.py": "1 / 0",
            "shop.dist-info/RECORD": "client.py,,",
            "shop.dist-info/direct_url.json": json.dumps({"url": "file://TREE"}),
        },
    ],
    ids=["path", "finder", "copy"],
)
def test_the_old_tests_import_the_old_code(
    installed: dict[str, str], tmp_path: Path, monkeypatch: pytest.MonkeyPatch
) -> None:
    tree, export = tmp_path / "shop", tmp_path / "old/shop"
    write(tree, {"client.py": "1 / 0", "e2e/run.py": ""})
    write(export, {"client.py": "", "e2e/run.py": "import client, library"})
    venv.create(tree / ".venv", symlinks=True)
    (packages,) = tree.glob(".venv/lib/*/site-packages")
    write(packages, {"library.py": "", **{name: text.replace("TREE", str(tree)) for name, text in installed.items()}})
    monkeypatch.chdir(tree / "e2e")

    (case,) = run_suite(Suite(f"{tree}/.venv/bin/python run.py", folder=export / "e2e", is_quiet=True), URL).cases

    assert (case.outcome, case.message) == (Outcome.PASSED, "")
