"""Selecting tests, and their times and places, with the real runners."""

from __future__ import annotations

import dataclasses
import os
import shlex
import sys
from pathlib import Path

import pytest

from pytest_swarm.checks.release.stages.runner.junit_results import reported
from pytest_swarm.checks.release.stages.runner.places import place_in
from pytest_swarm.checks.release.stages.runner.suite import Suite, run_suite
from tests.unit.pytest_swarm.stack.test_git_ref import write

URL = "http://127.0.0.1:1"
UNUSED_PLUGINS = "-p no:swarm_rollout -p no:locust -p no:hypothesispytest -p no:schemathesis -p no:anyio"
PYTEST = f"{shlex.quote(sys.executable)} -m pytest {UNUSED_PLUGINS}"
TESTS = """import os, time, pytest
def test_fails(): assert time.time() == 0
@pytest.mark.parametrize("item", ["a b", "c::[d"])
def test_item(item): ...
@pytest.mark.parametrize("url", [os.environ["BASE_URL"]])
def test_url(url, request):
    request.addfinalizer(lambda: open("ended", "w").write(str(time.time())))
"""
SPEC = """const { test, expect } = require("playwright/test");
test("fails", () => { expect(Date.now()).toBe(0); });
test.describe.serial("basket", () => {
  for (const name of ["fills", "pays", "leaves"]) test(name, {tag: "@a"}, () => {}); });
"""
CONFIG = """module.exports = { workers: 1, projects: [
{ name: "login", testMatch: "login.js" }, { name: "a" }, { name: "b", dependencies: ["login"] }] };"""


@pytest.fixture(autouse=True)
def _in_folder(tmp_path: Path, monkeypatch: pytest.MonkeyPatch) -> None:
    monkeypatch.chdir(tmp_path)
    monkeypatch.delenv("PYTEST_DISABLE_PLUGIN_AUTOLOAD", raising=False)
    write(tmp_path, {"test_shop.py": TESTS, "test_other.py": "def test_other(): ..."})


@pytest.mark.integration
@pytest.mark.parametrize(
    "command",
    [f"{PYTEST} test_other.py && {PYTEST} test_shop.py", pytest.param(f"{PYTEST} -n1", marks=pytest.mark.weekly)],
)
def test_pytest_selects_without_our_plugin(command: str) -> None:
    suite = Suite(f"{command} -x --tb=no", is_quiet=True)

    first = run_suite(suite, URL)
    second = run_suite(dataclasses.replace(suite, only=first.cases[3:]), "http://127.0.0.1:2")

    assert (first.can_select, first.cases[1].place) == (True, "test_shop.py:2")
    assert [each.name for each in second.cases] == ["test_shop::test_item[c::[d]", "test_shop::test_url[$BASE_URL]"]
    assert second.cases[1].started < float(Path("ended").read_text()) < second.cases[1].finished
    assert (second.status, second.cases[1].is_estimated) == (0, False)


@pytest.mark.integration
def test_a_pytest_that_cannot_see_the_hook_runs_as_usual() -> None:
    run = run_suite(Suite(f"PYTHONPATH=. {PYTEST}", is_quiet=True), URL)

    assert (run.can_select, len(run.cases), run.cases[1].place) == (False, 5, "test_shop.py:2")


@pytest.mark.integration
def test_playwright_selects_a_test_with_what_it_depends_on(tmp_path: Path) -> None:
    program = Path(os.environ.get("NODE_PATH", ""), "playwright/cli.js")
    if not program.exists():
        pytest.skip("NODE_PATH names no folder with Playwright Test")
    login = 'require("playwright/test").test("logs in", () => {});'
    write(tmp_path, {"a.spec.js": SPEC, "login.js": login, "playwright.config.js": CONFIG})
    runner = f"node {program} test -x --reporter=junit"

    first = run_suite(Suite(runner, is_quiet=True), URL)
    only = [each for each in first.cases if each.name.endswith("pays [b]")]
    second = run_suite(Suite(f"{runner} --project a && {runner}", only=only, is_quiet=True), URL)

    assert (first.can_select, len(first.cases), first.cases[1].place) == (True, 9, "a.spec.js:2")
    assert [each.name.split()[-2:] for each in second.cases] == [["in", "[login]"], ["fills", "[b]"], ["pays", "[b]"]]


@pytest.mark.integration
def test_a_folder_of_reports_is_read() -> None:
    command = """mkdir $JUNIT_XML; for n in a b; do echo "<testcase name='$n'/>" >$JUNIT_XML/$n.xml; done"""

    assert [each.name for each in run_suite(Suite(command), URL).cases] == ["a", "b"]


@pytest.mark.parametrize("written", [90.0, 99.99], ids=["after each feature", "at the end"])
def test_the_times_of_several_files_enclose_their_tests(written: float) -> None:
    first, _ = reported([], [(written, b'<testcase name="a" time="5"/>'), (100, b'<testcase name="b" time="10"/>')])

    assert 84 < first.started <= 85
    assert first.finished >= 90


@pytest.mark.parametrize(
    ("trace", "place"),
    [
        ('File "/tmp/a b/e2e.py", line 4\nFile "/usr/lib/python3.11/urllib/request.py", line 9', "e2e.py:4"),
        ("at buy (/tmp/x/a.spec.ts:3:5)\nat /x/node_modules/b.js:1:1", "a.spec.ts:3"),
        ("# ./spec/shop_spec.rb:12:in `block'", "shop_spec.rb:12"),
        ("127.0.0.1:4000 at 12:30 http://localhost/app.js:7", ""),
    ],
)
def test_a_place_has_only_the_teams_files_and_lines(trace: str, place: str) -> None:
    assert place_in(trace) == place
