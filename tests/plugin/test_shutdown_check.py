"""When a test's shutdown check runs, and what its result does to the test. The stops are fabricated."""

from __future__ import annotations

import json
from xml.etree import ElementTree

import pytest

from tests.plugin.test_loss_budget import FAKE_LOAD, NO_REWRITING

FAKE_CHECK = """
    from pytest_swarm.analysis.audits.shutdown import ShutdownAudit, ShutdownFault, TaskStop
    from pytest_swarm.analysis.causes.fixes import Fix


    class Service(Changed):
        name, published_ports = "web", [80]

        def __init__(self, swarm, abandoned, image="app:2", is_certain=True):
            self.swarm, self.abandoned, self.stops, self.is_certain = swarm, abandoned, 0, is_certain
            self.deployment = SimpleNamespace(publish={80: 80}, stack="", image=image)
            swarm.services.append(self)

        def inspect(self):
            return {"Spec": {"TaskTemplate": {"ContainerSpec": {}}}}

        def tasks(self):
            return []

        def audit(self):
            self.stops += 1
            counts = {"abandoned": self.abandoned, "completed": 0, "rejected": 0}
            stop = TaskStop(signal="SIGTERM", exit_seconds=0.0, exit_code=143, was_killed=False, **counts)
            fix = {"fix": "Wait:", "config": "STOPSIGNAL X", "fixes": (Fix(instruction="STOPSIGNAL X"),)}
            fault = ShutdownFault(code="c", title="it exits", seen="", cost="", is_certain=self.is_certain, **fix)
            found = {"abandoned": self.abandoned, "fault": fault} if self.abandoned else {}
            return ShutdownAudit(service="web", image=self.deployment.image, request="GET /", stops=(stop,), **found)

        def check_shutdown(self):
            self.swarm.shutdown_checks.append(self.audit())


    @pytest.fixture(scope="session", autouse=True)
    def fake_check(fake_changes):
        monkeypatch = fake_changes
        monkeypatch.setattr(shutdown, "_versions", lambda service, result: (None, service.inspect()["Spec"]))
        monkeypatch.setattr("pytest_swarm.checks.shutdown.earlier._image_id", lambda _, subject: subject.service)
        monkeypatch.setattr(shutdown, "listens", lambda *_: True)
        monkeypatch.setattr(shutdown, "clients_of", lambda *_: shutdown.ClientKind.ANY)
        check = lambda swarm, subject, traffic: SimpleNamespace(run=subject.service.audit)
        monkeypatch.setattr(shutdown, "ShutdownTrial", check)


    @pytest.fixture(scope="session")
    def deploy(swarm):
        swarm.network, swarm.nodes = "network", [SimpleNamespace(address="n1")]
        swarm.shutdown_checks = []
        return lambda abandoned, **options: Service(swarm, abandoned, **options)
"""
UPDATE = """
    import pytest

    {marker}
    def test_update(deploy, load):
        with load(deploy({abandoned})):
            pass
"""
LIMITED = "@pytest.mark.loss_budget(abandoned=0)"
ACCEPTED = '@pytest.mark.loss_budget(abandoned="any")'
SAMPLE = "3, image='docker-swarm-test:2'"


@pytest.fixture
def run(pytester: pytest.Pytester, monkeypatch: pytest.MonkeyPatch):
    monkeypatch.delenv("SWARM_NO_SHUTDOWN_CHECK", raising=False)
    pytester.makeconftest(FAKE_LOAD + FAKE_CHECK)

    def run_source(source: str, *arguments: str) -> pytest.RunResult:
        pytester.makepyfile(source)
        return pytester.runpytest_inprocess(
            NO_REWRITING, "--swarm-report-dir=report", "--junitxml=junit.xml", *arguments
        )

    return run_source


def summary_of(pytester: pytest.Pytester) -> dict:
    return json.loads((pytester.path / "report/summary.json").read_text())


def properties_of(pytester: pytest.Pytester) -> dict[str, str]:
    found = ElementTree.parse(pytester.path / "junit.xml").iter("property")
    return {element.get("name"): element.get("value") for element in found}


def test_an_accepted_fault_warns_in_every_report_even_if_warnings_are_errors(run, pytester: pytest.Pytester) -> None:
    result = run(UPDATE.format(marker=ACCEPTED, abandoned=3), "-W", "error")

    result.assert_outcomes(passed=1, warnings=1)
    result.stdout.fnmatch_lines(["*PytestWarning: the shutdown of app:2 abandons requests: it exits", "*STOPSIGNAL X"])
    (load,) = summary_of(pytester)["runs"]
    assert (load["status"], load["problems"], load["audits"]["shutdown"]["abandoned"]) == ("passed", [], 3)
    assert properties_of(pytester)["swarm.load1.abandoned"] == "3"
    assert "STOPSIGNAL X" in (pytester.path / "report/report.html").read_text()


@pytest.mark.integration
@pytest.mark.parametrize("service", [SAMPLE, "3, is_certain=False"], ids=["sample", "uncertain"])
def test_some_faults_fail_only_if_the_key_is_named(run, service: str) -> None:
    run(UPDATE.format(marker="", abandoned=service)).assert_outcomes(passed=1, warnings=1)
    run(UPDATE.format(marker=LIMITED, abandoned=service)).assert_outcomes(failed=1)


@pytest.mark.parametrize(("image", "warnings"), [("docker-swarm-test", 1), ("app", 2)])
def test_only_the_sample_has_one_warning_for_all_its_versions(run, image: str, warnings: int) -> None:
    marker = f"{ACCEPTED}\n    @pytest.mark.parametrize('tag', '12')"
    source = UPDATE.format(marker=marker, abandoned=f"3, image='{image}:' + tag").replace("load):", "load, tag):")

    assert run(source).stdout.str().count("PytestWarning: the shutdown") == warnings


def test_a_fault_fails_without_a_marker(run, pytester: pytest.Pytester) -> None:
    result = run(UPDATE.format(marker="", abandoned=3))

    result.assert_outcomes(failed=1)
    result.stdout.fnmatch_lines(
        ["*with load(deploy(3)):", "E *BudgetBroken: *abandoned: allowed 0, seen 3", "E *STOPSIGNAL X"]
    )
    (load,) = summary_of(pytester)["runs"]
    assert (load["status"], [problem["code"] for problem in load["problems"]]) == ("over-budget", ["c"])
    assert load["problems"][0]["accepted_by"] == ACCEPTED


def test_the_limits_of_every_stop_are_printed_only_with_v(run, pytester: pytest.Pytester) -> None:
    result = run(UPDATE.format(marker=LIMITED, abandoned=0))

    result.assert_outcomes(passed=1)
    verdict = ["*= swarm =*", "PASSED", "* Tested *", "the shutdown of app:2 was graceful for GET /"]
    result.stdout.fnmatch_lines([*verdict, "Report: *"], consecutive=True)
    result.stdout.no_fnmatch_line("note: *")
    assert "longest_request=" in str(summary_of(pytester)["runs"][0]["conclusion"]["notes"])
    assert "longest_request=" in run(UPDATE.format(marker=LIMITED, abandoned=0), "-v").stdout.str()


@pytest.mark.integration
@pytest.mark.parametrize("option", ["--tb=auto", "--tb=no", "--tb=long", "--tb=native", "-vv"])
def test_a_problem_and_its_fix_are_printed_once(run, monkeypatch: pytest.MonkeyPatch, option: str) -> None:
    monkeypatch.setenv("CI", "true")

    output = run(UPDATE.format(marker=LIMITED, abandoned=3), option).stdout.str()

    assert (output.count("1. The shutdown of"), output.count("STOPSIGNAL X")) == (1, 1)


def test_the_option_turns_the_check_off_and_the_budget_key_then_fails(run, pytester: pytest.Pytester) -> None:
    run(UPDATE.format(marker="", abandoned=3), "--swarm-no-shutdown-check").assert_outcomes(passed=1, warnings=0)
    assert "audits" not in summary_of(pytester)["runs"][0]

    result = run(UPDATE.format(marker=LIMITED, abandoned=0), "--swarm-no-shutdown-check")

    result.assert_outcomes(failed=1)
    result.stdout.fnmatch_lines(["E *abandoned: allowed 0, not measured: the shutdown check is turned off"])


def test_a_check_that_cannot_fail_stops_nothing_that_a_test_can_observe(run, pytester: pytest.Pytester) -> None:
    source = """
        import pytest

        @pytest.fixture(scope="module")
        def lasting(deploy):
            return deploy(0)

        @pytest.fixture
        def own(deploy, swarm):
            yield (web := deploy(0))
            assert web.stops == 0

        def test_lasting(lasting, load):
            with load(lasting):
                pass

        def test_own(lasting, own, load):
            assert lasting.stops == 0
            with load(own):
                pass

        def test_failing(deploy, load):
            with load(deploy(0)):
                pass
            assert False

        def test_kept(deploy, load):
            with load(deploy(0)):
                pass
    """

    run(source, "--swarm-keep=always", "--swarm-loss-budget=abandoned=any").assert_outcomes(passed=3, failed=1)

    reasons = [load["audits"]["shutdown"]["not_tested"] for load in summary_of(pytester)["runs"]]
    assert [reason[:20] for reason in reasons] == [
        "the service outlives",
        "",
        "the test did not pas",
        "the cluster is kept,",
    ]


def test_an_existing_swarm_is_never_stopped(run) -> None:
    source = UPDATE.format(marker=LIMITED, abandoned=0).replace("load):", "load, swarm):\n        swarm.network = None")

    run(source).stdout.fnmatch_lines(["E *not measured: * only on a disposable cluster"])


@pytest.mark.parametrize(("abandoned", "outcome"), [(0, "passed"), (2, "failed")])
def test_the_marker_applies_to_an_explicit_check(run, pytester: pytest.Pytester, abandoned: int, outcome: str) -> None:
    source = f"import pytest\n{LIMITED}\ndef test_image(deploy):\n    deploy({abandoned}).check_shutdown()"

    result = run(source)

    result.assert_outcomes(**{outcome: 1})
    result.stdout.fnmatch_lines(["*::test_image check_shutdown", "the shutdown of app:2 *"])
    assert [check["result"]["abandoned"] for check in summary_of(pytester)["shutdowns"]] == [abandoned]
    assert properties_of(pytester)["shutdown1.abandoned"] == str(abandoned)
    assert "1 shutdown check" in (pytester.path / "report/report.html").read_text()


def test_an_explicit_check_fails_until_the_printed_marker_accepts_it(run) -> None:
    source = "import pytest\n{}\ndef test_image(deploy):\n    deploy(2).check_shutdown()"

    result = run(source.format(""))

    result.assert_outcomes(failed=1)
    assert f"To accept it: {ACCEPTED}" in result.outlines
    run(source.format(ACCEPTED)).assert_outcomes(passed=1)


def test_an_explicit_check_does_not_stand_in_for_a_load(run) -> None:
    source = (
        "import pytest\n@pytest.mark.loss_budget(lost=0, abandoned=0)\ndef test_it(deploy): deploy(0).check_shutdown()"
    )

    run(source).stdout.fnmatch_lines(["*loss_budget of test_it was not applied*"])


def test_the_default_applies_to_a_load_that_a_fixture_holds(run) -> None:
    source = """
        import pytest

        @pytest.fixture
        def loaded(deploy, load):
            with load(deploy(3)):
                yield

        def test_update(loaded):
            pass
    """

    result = run(source)

    result.assert_outcomes(passed=1, errors=1)
    result.stdout.fnmatch_lines(["E *abandoned: allowed 0, seen 3"])
    result.stdout.no_fnmatch_line("*expected by the test*")
