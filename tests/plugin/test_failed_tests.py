"""A test that fails without a load makes the step summary and `report.html` red, and gets an annotation."""

from __future__ import annotations

import json
from collections.abc import Callable

import pytest

from tests.plugin.test_loss_budget import FAKE_LOAD

TESTS = """
    import pytest

    @pytest.fixture
    def broken(swarm):
        swarm.confidential.add("hunter2-of-the-stack")
        raise RuntimeError("cannot seed with hunter2-of-the-stack")

    def test_in_a_fixture(swarm, broken):
        pass

    def test_in_the_deploy(load):
        raise ValueError("the image does not build")

    def test_without_the_plugin():
        assert 1 == 2

    def test_passes(load):
        with load("web"):
            pass
"""


@pytest.fixture
def project(pytester: pytest.Pytester, monkeypatch: pytest.MonkeyPatch) -> pytest.Pytester:
    monkeypatch.delenv("SWARM_NODES", raising=False)
    monkeypatch.delenv("SWARM_REPORT_DIR", raising=False)
    monkeypatch.setenv("GITHUB_ACTIONS", "true")
    monkeypatch.setenv("GITHUB_STEP_SUMMARY", str(pytester.path / "step.md"))
    pytester.makeconftest(FAKE_LOAD)
    pytester.makepyfile(test_shop=TESTS)
    return pytester


def reports(project: pytest.Pytester) -> list[str]:
    return [(project.path / name).read_text("utf-8") for name in ("step.md", "out/report.html")]


def annotations(result: pytest.RunResult) -> list[str]:
    return sorted(line for line in result.outlines if line.startswith("::error"))


@pytest.mark.integration
@pytest.mark.parametrize("options", [[], pytest.param(["-n2"], marks=pytest.mark.weekly)], ids=["alone", "xdist"])
def test_every_failure_is_reported_beside_a_pass(
    project: pytest.Pytester, run_apart: Callable[..., pytest.RunResult], options: list[str]
) -> None:
    result = run_apart("--swarm-report-dir=out", *options)

    summary, page = reports(project)
    assert summary.startswith("## ❌ FAILED 3 tests failed. 1 load: all passed\n")
    assert '<h1 class="bad"><span class="mark">FAILED</span> 3 tests failed' in page
    for report in (summary, page):
        assert "RuntimeError: cannot seed with *" in report
        assert report.index("ValueError: the image does not build") < report.index("test_passes")
    assert annotations(result) == [
        "::error file=test_shop.py,line=11,title=the test failed::"
        "test_shop.py::test_in_the_deploy: ValueError: the image does not build",
        "::error file=test_shop.py,line=14,title=the test failed::test_shop.py::test_without_the_plugin: assert 1 == 2",
        "::error file=test_shop.py,line=8,title=the test failed in its setup::"
        "test_shop.py::test_in_a_fixture: RuntimeError: cannot seed with *",
    ]


@pytest.mark.integration
@pytest.mark.parametrize("options", [[], pytest.param(["-n2"], marks=pytest.mark.weekly)], ids=["alone", "xdist"])
def test_a_file_that_cannot_be_collected_replaces_an_earlier_pass(
    project: pytest.Pytester, run_apart: Callable[..., pytest.RunResult], options: list[str]
) -> None:
    project.makepyfile(test_shop="import shop_client")
    (project.mkdir("out") / "report.html").write_text("PASSED")

    result = run_apart("--swarm-report-dir=out", *options)

    for report in reports(project):
        assert "FAILED 1 test failed. No load completed" in report
        assert "ModuleNotFoundError: No module named" in report
    (annotation,) = annotations(result)
    assert annotation.startswith("::error file=test_shop.py,line=1,title=the file could not be collected::")
    (failure,) = json.loads((project.path / "out/summary.json").read_text())["failed_tests"]
    assert failure["stage"] == "collect"


@pytest.mark.weekly
def test_a_worker_that_crashes_fails_its_test(
    project: pytest.Pytester, run_apart: Callable[..., pytest.RunResult]
) -> None:
    project.makepyfile(test_shop="import os\n\ndef test_dies(load):\n    os._exit(9)")

    run_apart("--swarm-report-dir=out", "-n1")

    assert all("crashed while running" in report for report in reports(project))


@pytest.mark.parametrize(("test", "is_reported"), [("test_in_a_fixture", True), ("test_without_the_plugin", False)])
def test_only_a_session_that_uses_the_plugin_reports(project: pytest.Pytester, test: str, is_reported: bool) -> None:
    result = project.runpytest_inprocess("-k", test)

    assert (project.path / "step.md").exists() == bool(annotations(result)) == is_reported


QUOTING = r"""
    import warnings
    import pytest

    LOG = "it logged\n  ::notice::a\r::notice::b ##[notice]c"

    def test_it(load):
        with load("web"):
            print(LOG)
            warnings.warn(LOG)
        pytest.fail(LOG, pytrace=False)
"""
OTHER_PLUGIN = """
    def pytest_terminal_summary(terminalreporter):
        terminalreporter.write_line("::group::its own")
"""


def test_a_quoted_log_is_no_command_of_the_runner(project: pytest.Pytester, monkeypatch: pytest.MonkeyPatch) -> None:
    monkeypatch.setenv("CI", "true")  # the short summary then has the whole message
    project.makepyfile(test_shop=QUOTING, other_plugin=OTHER_PLUGIN)
    project.syspathinsert()

    result = project.runpytest("-p", "other_plugin", "-W", "default")

    commands = [line.split("::")[1].split()[0] for line in result.outlines if line.lstrip().startswith("::")]
    assert sorted(commands) == ["error", "group"]
    assert "##[" not in result.stdout.str()
