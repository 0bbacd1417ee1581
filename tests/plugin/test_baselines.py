"""--swarm-save and --swarm-compare in an inner pytest, with fabricated runs."""

from __future__ import annotations

import json

import pytest

FAKE_RUNS = """
    import pytest
    from pytest_swarm.analysis.ledger import ClientRecord, balance
    from pytest_swarm.analysis.phases import split_into_phases
    from pytest_swarm.report.junit import properties_of
    from tests.unit.pytest_swarm.rollouts import load_run


    @pytest.fixture
    def ran(record_property):
        def add(fate, seconds=1.0, violations=()):
            record = ClientRecord("load1-000001", "n1:80", 0.0, 0.0, request_class=fate, finished=seconds)
            record.finished_monotonic = seconds
            ledger = balance([record], [], split_into_phases(0.0, seconds, []), 1)
            run = load_run(ledger, [], budget="", violations=violations)
            for name, value in properties_of([run]):
                record_property(name, value)

        return add
"""


@pytest.fixture
def project(pytester: pytest.Pytester) -> pytest.Pytester:
    pytester.makeconftest(FAKE_RUNS)
    return pytester


def run(project: pytest.Pytester, body: str, *arguments: str) -> pytest.RunResult:
    project.makepyfile(f"def test_it(ran):\n    {body}\n")
    return project.runpytest_inprocess(*arguments)


@pytest.mark.integration
def test_a_session_that_lost_more_than_the_baseline_fails(project: pytest.Pytester) -> None:
    saved = run(project, "ran('answered')", "--swarm-save=main")
    assert saved.ret == 0
    saved.stdout.fnmatch_lines(["saved: .swarm/main.json with 1 run; compare with --swarm-compare=main"])

    same = run(project, "ran('answered')", "--swarm-compare=main", "--swarm-compare-fail=lost:0,slowest:10%")
    assert same.ret == 0
    same.stdout.fnmatch_lines(["compared with baseline main:", "*::test_it load1", "*slowest*1 s*1 s*10 %*"])

    worse = run(project, "ran('reset')", "--swarm-compare=main", "--swarm-compare-fail=lost:0")
    assert worse.ret == pytest.ExitCode.TESTS_FAILED
    worse.assert_outcomes(passed=1, failed=1)
    worse.stdout.fnmatch_lines(["*lost*0*1*+1*REGRESSION*", "REGRESSION: *::test_it load1:*"])
    assert "load1: lost was 0 in baseline main, and is 1 now" in " ".join(worse.stdout.str().split())

    shown = run(project, "ran('reset')", "--swarm-compare=main")
    assert shown.ret == 0


def test_tests_of_the_same_name_have_separate_metrics(project: pytest.Pytester) -> None:
    for folder, fate in (("orders", "answered"), ("payments", "answered")):
        (project.path / folder).mkdir()
        (project.path / folder / "test_rollout.py").write_text(f"def test_update(ran):\n    ran('{fate}')\n")
    arguments = ("--import-mode=importlib", "--swarm-compare-fail=lost:0", "--swarm-compare=main")
    assert project.runpytest_inprocess(arguments[0], "--swarm-save=main").ret == 0
    assert project.runpytest_inprocess(*arguments).ret == 0

    (project.path / "orders" / "test_rollout.py").write_text("def test_update(ran):\n    ran('reset')\n")
    worse = project.runpytest_inprocess(*arguments)

    assert worse.ret == pytest.ExitCode.TESTS_FAILED
    worse.stdout.fnmatch_lines(["REGRESSION: orders/test_rollout.py::test_update load1: lost was 0 in baseline *"])


def test_a_baseline_of_format_1_is_still_read(project: pytest.Pytester) -> None:
    (project.path / "orders").mkdir()
    (project.path / "orders" / "test_rollout.py").write_text("def test_update(ran):\n    ran('reset')\n")
    (project.path / ".swarm").mkdir()
    runs = {"test_rollout.py::test_update load1": {"lost": 0}}
    (project.path / ".swarm" / "old.json").write_text(json.dumps({"format": 1, "created": 1.0, "runs": runs}))

    worse = project.runpytest_inprocess("--swarm-compare=old", "--swarm-compare-fail=lost:0")

    assert worse.ret == pytest.ExitCode.TESTS_FAILED
    worse.stdout.fnmatch_lines(["REGRESSION: orders/test_rollout.py::test_update load1: lost was 0 in baseline *"])


def test_a_gate_that_compares_nothing_fails(project: pytest.Pytester) -> None:
    run(project, "ran('answered')", "--swarm-save=main")

    nothing = run(project, "pass", "--swarm-compare=main", "--swarm-compare-fail=lost:0")

    assert nothing.ret == pytest.ExitCode.TESTS_FAILED
    nothing.stdout.fnmatch_lines(["REGRESSION: no run of this session has a counterpart in baseline main: *"])
    collected = run(project, "pass", "--collect-only", "--swarm-compare=main", "--swarm-compare-fail=lost:0")
    assert collected.ret == 0


def test_an_invalid_run_is_not_saved_as_a_baseline(project: pytest.Pytester) -> None:
    result = run(project, "ran('answered', violations=['too thin'])", "--swarm-save=main")

    result.stdout.fnmatch_lines(["not saved: there is no valid run to save as baseline main"])
    assert not (project.path / ".swarm").exists()


@pytest.mark.integration
def test_a_failed_session_does_not_replace_the_baseline(project: pytest.Pytester) -> None:
    gate = ("--swarm-save=main", "--swarm-compare=main", "--swarm-compare-fail=lost:0")
    run(project, "ran('answered')", "--swarm-save=main")
    saved = (project.path / ".swarm/main.json").read_text()

    for body in ("ran('reset')", "ran('answered', seconds=2.0); assert False"):
        result = run(project, body, *gate)
        assert result.ret == pytest.ExitCode.TESTS_FAILED
        result.stdout.fnmatch_lines(["not saved: only a passing run becomes baseline main; *"])
        assert (project.path / ".swarm/main.json").read_text() == saved


@pytest.mark.integration
@pytest.mark.parametrize("encoding", ["utf-8-sig", "utf-16"])
def test_a_baseline_that_an_editor_has_saved_is_read(project: pytest.Pytester, encoding: str) -> None:
    run(project, "ran('answered')", "--swarm-save=main")
    file = project.path / ".swarm/main.json"
    file.write_text(file.read_text(), encoding=encoding, newline="\r\n")

    assert run(project, "ran('answered')", "--swarm-compare=main", "--swarm-compare-fail=lost:0").ret == 0


def test_the_storage_folder_is_configurable(project: pytest.Pytester) -> None:
    run(project, "ran('answered')", "--swarm-save=main", "--swarm-storage=else/where")

    ((run_name, figures),) = json.loads((project.path / "else/where/main.json").read_text())["runs"].items()
    assert run_name.endswith("::test_it load1")
    assert figures["lost"] == 0


@pytest.mark.parametrize(
    ("arguments", "message"),
    [
        (
            ["--swarm-compare=gone"],
            "ERROR: --swarm-compare is 'gone': there is no .swarm/gone.json; *",
        ),
        (["--swarm-compare-fail=lost:0"], "ERROR: --swarm-compare-fail needs a baseline: add --swarm-compare=NAME"),
        (["--swarm-compare=a", "--swarm-compare-fail=lost"], "ERROR: --swarm-compare-fail is 'lost': expected *"),
        (["--swarm-save=../main"], "ERROR: --swarm-save is '../main': expected a name of letters, *"),
    ],
)
def test_bad_input_is_one_line(project: pytest.Pytester, arguments: list[str], message: str) -> None:
    result = run(project, "pass", *arguments)

    assert result.ret == pytest.ExitCode.USAGE_ERROR
    result.stderr.fnmatch_lines([message])
    assert len(result.stderr.str().strip().splitlines()) == 1


def test_github_gets_a_summary(project: pytest.Pytester, monkeypatch: pytest.MonkeyPatch) -> None:
    run(project, "ran('answered')", "--swarm-save=main")
    monkeypatch.setenv("GITHUB_ACTIONS", "true")
    monkeypatch.setenv("GITHUB_STEP_SUMMARY", str(project.path / "summary.md"))

    run(project, "pass", "--swarm-compare=main", "--swarm-compare-fail=lost:0")

    assert "- **no run of this session has a counterpart" in (project.path / "summary.md").read_text()
