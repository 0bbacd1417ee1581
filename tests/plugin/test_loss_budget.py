"""The `loss_budget` marker in an inner pytest, with fabricated loads."""

from __future__ import annotations

import json
from xml.etree import ElementTree

import pytest

# A load whose outcome the test chooses, on a fake cluster.
FAKE_LOAD = """
    from types import SimpleNamespace

    import pytest
    from pytest_swarm.analysis.guards import Control, Expectations, LoadOutput
    from pytest_swarm.analysis.ledger import balance
    from pytest_swarm.analysis.phases import split_into_phases
    from pytest_swarm.cluster.logs.log_archive import LogArchive
    import pytest_swarm.checks.shutdown.after_loads as shutdown
    import pytest_swarm.measure.series as series
    from pytest_swarm.measure.result import Observation


    class Changed:
        pass


    class Unchanged:
        deployment = SimpleNamespace(image="shop:1")


    class Target:
        run_id, operations = "run", ()

        def __init__(self, swarm, service, name, through, prepared, checks):
            self.swarm, self.service, self.entrance = swarm, service, service

        def start(self, workload, config):
            self.workload = workload

        def finish(self, change):
            ledger = balance([], [], split_into_phases(0.0, 0.0, []), 0)
            expected = Expectations(0, 0, LoadOutput([], 0, 0, Control(1, 0, 0.0)))
            return Observation(self.workload, ledger, [], expected, address="http://shop/")

        def close(self):
            pass


    @pytest.fixture(scope="session")
    def swarm(tmp_path_factory):
        nothing = lambda **options: None
        directory = tmp_path_factory.mktemp("cluster")
        engine = SimpleNamespace(name="orchestrator")
        return SimpleNamespace(
            directory=directory, services=[], reset=nothing, heal=nothing, engine=engine, confidential=set(),
            log_archive=LogArchive(), progress=print, service=lambda name: Unchanged(),
        )


    @pytest.fixture(scope="session", autouse=True)
    def fake_changes():
        with pytest.MonkeyPatch.context() as monkeypatch:
            monkeypatch.setattr(shutdown, "_changed", lambda service, result: isinstance(service, Changed))
            yield monkeypatch


    @pytest.fixture(autouse=True)
    def fake_runs(monkeypatch):
        monkeypatch.setattr(series, "ServiceTarget", Target)
        monkeypatch.setattr(series, "published_port", lambda *_: 80)
"""


@pytest.fixture
def project(pytester: pytest.Pytester) -> pytest.Pytester:
    pytester.makeconftest(FAKE_LOAD)
    return pytester


def run(project: pytest.Pytester, source: str, *arguments: str) -> pytest.RunResult:
    project.makepyfile(source)
    return project.runpytest_inprocess("--strict-markers", *arguments)


def test_the_marker_is_documented(project: pytest.Pytester) -> None:
    project.runpytest_inprocess("--markers").stdout.fnmatch_lines(["@pytest.mark.loss_budget(*lost='any', *): *"])


def test_a_marker_wins_for_the_keys_it_names(project: pytest.Pytester) -> None:
    source = """
        import pytest

        pytestmark = pytest.mark.loss_budget(reset=7, refused=7)

        @pytest.mark.loss_budget(lost=3, refused=0)
        def test_it(load):
            with load("web") as run:
                pass
            print(f"allowed: {run.budget}")
    """
    result = run(project, source, "-s", "--swarm-loss-budget=lost=0,longest_gap=2s")

    result.assert_outcomes(passed=1)
    result.stdout.fnmatch_lines(["*allowed: lost=3, longest_gap=2 s, reset=7, refused=0*"])


@pytest.mark.integration
@pytest.mark.parametrize(
    ("words", "message"),
    [
        ("lots=0", "the marker loss_budget of test_it: unknown key 'lots': did you mean lost[?]"),
        ("p99='soon'", 'the marker loss_budget of test_it: p99 is \'soon\': expected "500ms", "2s" or 2'),
        ("'lost=0'", "the marker loss_budget of test_it: expected limits by name, such as lost=0, p99='2s'"),
        ("", "the marker loss_budget of test_it: expected limits by name, such as lost=0, p99='2s'"),
    ],
)
def test_an_invalid_marker_is_an_error_of_the_collection(project: pytest.Pytester, words: str, message: str) -> None:
    source = f"""
        import pytest

        @pytest.mark.loss_budget({words})
        def test_it(load):
            pass

        def test_another():
            pass
    """
    result = run(project, source)

    result.assert_outcomes(errors=1)
    result.stdout.fnmatch_lines(["*ERROR collecting *", message], consecutive=True)
    run(project, source, "--collect-only", "-q").stdout.fnmatch_lines([message])
    run(project, source, "--continue-on-collection-errors").assert_outcomes(errors=1, passed=1)
    run(project, source, "-k", "test_another").assert_outcomes(passed=1, deselected=1)


@pytest.mark.integration
@pytest.mark.parametrize(
    ("marker", "fixture", "is_mistake"),
    [
        ("loss_budgt", "load", True),
        ("lost_budget", "watch", True),
        ("LossBudget", "load", True),
        ("time_budget", "load", False),
        ("cost_budget", "load", False),
        ("loss_budgt", "tmp_path", False),
    ],
)
def test_a_misspelt_marker_gets_the_nearest_name(
    project: pytest.Pytester, marker: str, fixture: str, is_mistake: bool
) -> None:
    project.makeini("[pytest]\nmarkers =\n    cost_budget(euros): the project's own")
    project.makepyfile(f"import pytest\n\n@pytest.mark.{marker}(lost=0)\ndef test_it({fixture}): pass")

    result = project.runpytest_inprocess("-W", "ignore")

    result.assert_outcomes(errors=int(is_mistake), passed=int(not is_mistake))
    assert (f"unknown marker '{marker}' on test_it: did you mean loss_budget?" in result.stdout.str()) == is_mistake


@pytest.mark.parametrize("fixture", ["", "load"])
def test_a_budget_that_applied_to_no_load_does_not_pass(project: pytest.Pytester, fixture: str) -> None:
    source = f"""
        import pytest

        @pytest.mark.loss_budget(lost=0)
        def test_it({fixture}):
            pass
    """
    result = run(project, source)

    result.assert_outcomes(failed=1)
    result.stdout.fnmatch_lines(["the marker loss_budget of test_it was not applied: no run *"])


def test_a_bad_option_is_one_line(project: pytest.Pytester) -> None:
    result = run(project, "", "--swarm-loss-budget=lost=0,p99=soon")

    assert result.ret == pytest.ExitCode.USAGE_ERROR
    result.stderr.fnmatch_lines(["ERROR: --swarm-loss-budget is 'lost=0,p99=soon': p99 is 'soon': expected *"])


def test_github_annotates_the_test_that_exceeded_its_budget(
    project: pytest.Pytester, monkeypatch: pytest.MonkeyPatch
) -> None:
    source = """
        import pytest


        @pytest.mark.loss_budget(duplicates=0)
        def test_it(load):
            with load("web"):
                pass
    """
    run(project, source).stdout.no_fnmatch_line("::error*")
    monkeypatch.setenv("GITHUB_ACTIONS", "true")
    monkeypatch.setenv("GITHUB_WORKSPACE", str(project.path.parent))

    result = run(project, source)

    result.assert_outcomes(failed=1)
    file = f"{project.path.name}/test_github_annotates_the_test_that_exceeded_its_budget.py"
    result.stdout.fnmatch_lines([f"::error file={file},line=4,title=loss budget broken::*"])


def test_reports_say_that_a_test_expects_its_exceeded_budget(
    project: pytest.Pytester, monkeypatch: pytest.MonkeyPatch
) -> None:
    source = """
        import pytest
        from pytest_swarm import BudgetBroken

        @pytest.mark.loss_budget(duplicates=0)
        @pytest.mark.parametrize("passes", [True, False])
        def test_it(load, passes):
            with pytest.raises(BudgetBroken), load("web"):
                pass
            assert passes
    """
    monkeypatch.setenv("GITHUB_ACTIONS", "true")
    monkeypatch.setenv("GITHUB_STEP_SUMMARY", str(project.path / "step.md"))

    result = run(project, source, "--swarm-report-dir=report")

    result.assert_outcomes(passed=1, failed=1)
    runs = json.loads((project.path / "report/summary.json").read_text())["runs"]
    assert [each.get("expected") for each in runs] == [True, None]
    assert result.stdout.str().count("EXPECTED FAILURE  test_it[True]: duplicates: allowed 0") == 1
    (annotation,) = [line for line in result.outlines if line.startswith("::error")]
    assert "test_it[False]" in annotation
    assert (project.path / "step.md").read_text().count("| ❌") == 1
    assert (project.path / "report/report.html").read_text().count('<details class="run bad"') == 1


@pytest.mark.integration
def test_a_junit_file_has_the_metrics_of_each_load(project: pytest.Pytester) -> None:
    source = """
        def test_it(load):
            with load("web"):
                pass
            with load("web"):
                pass
    """
    project.makepyfile(source)
    # In isolation: modules that other tests imported make pytest warn, and warnings are errors here.
    project.runpytest_subprocess("--junit-xml=junit.xml", "-W", "error").assert_outcomes(passed=1)

    case = ElementTree.parse(project.path / "junit.xml").find(".//testcase")
    assert case is not None
    properties = {each.get("name"): each.get("value") for each in case.iter("property")}
    assert properties["swarm.load1.lost"] == "0"
    assert properties["swarm.load2.valid"] == "yes"
    assert properties["swarm.load2.verdict"] == "nothing was sent, so nothing is proved"


NO_REWRITING = "--assert=plain"
"""Otherwise the inner pytest warns of the modules that the outer one has imported."""
UNPROVEN = """
    import dataclasses

    import pytest
    from conftest import Target
    from pytest_swarm.analysis.findings import Code

    def test_unproven(load, monkeypatch):
        finish = Target.finish
        findings = [Code.NO_TASK_REPLACED()]
        monkeypatch.setattr(Target, "finish", lambda *args: dataclasses.replace(finish(*args), findings=findings))
        with load("web"):
            pass

    @pytest.mark.loss_budget(lost=0)
    def test_proven(load):
        with load("web"):
            pass
"""


@pytest.mark.parametrize("filters", [(), ("-W", "error")])
def test_a_setting_makes_an_unproven_run_only_warn_even_in_a_strict_suite(project: pytest.Pytester, filters) -> None:
    project.makeini("[pytest]\nswarm_fail_unproven = false")

    result = run(project, UNPROVEN, NO_REWRITING, *filters)

    result.assert_outcomes(passed=2, warnings=1)
    warning = "*.py:7: PytestWarning: load1 is unproven: the update replaced no task*"
    result.stdout.fnmatch_lines(["*::test_unproven", warning], consecutive=True)


def test_an_exceeded_budget_fails_an_unproven_run(project: pytest.Pytester) -> None:
    """The load has no successful response, so it cannot keep a limit on the latency."""
    options = ("--swarm-loss-budget=p99=1s", "--swarm-report-dir=report", "-k", "test_unproven")

    result = run(project, UNPROVEN, NO_REWRITING, *options)

    result.stdout.fnmatch_lines(["E *BudgetBroken: *p99*", "FAILED *::test_unproven*"])
    (summary,) = json.loads((project.path / "report/summary.json").read_text())["runs"]
    assert summary["status"] == "unproven"


def test_an_unproven_run_fails(project: pytest.Pytester) -> None:
    result = run(project, UNPROVEN, NO_REWRITING)

    result.assert_outcomes(passed=1, failed=1, warnings=0)
    result.stdout.fnmatch_lines(["E *InvalidRun: unproven: the update replaced no task*", "FAILED *::test_unproven*"])
