"""The fixture `disturbances` makes an item of each seed, and a failure is shrunk and printed as a test."""

import html
import json
import re
from pathlib import Path
from xml.etree import ElementTree

import pytest

pytestmark = pytest.mark.integration

CONFTEST = """
from pathlib import Path
from types import SimpleNamespace
from unittest import mock

import pytest

from tests.unit.pytest_swarm.memory_swarm import MemorySwarm


def log(event):
    with Path("events").open("a") as events:
        print(event, file=events)


@pytest.fixture(scope="session")
def swarm():
    with MemorySwarm() as swarm, mock.patch("pytest_swarm.cluster.services.steps.time"):
        swarm.faults = SimpleNamespace(roles=SimpleNamespace(managers=["n1"]))
        swarm.api.inspect_image = lambda name: {}
        swarm.reset = swarm.heal = mock.Mock()
        log("boot")
        yield swarm
        log("shutdown")
"""
TEST = """
import json
import pytest
from conftest import log

REPLICAS = 2
UNUSED = 3


@pytest.fixture
def web(swarm, tmp_path):
    swarm.api.all_tasks.clear()
    swarm.operations.clear()
    log("deploy")
    yield swarm.add("web", replicas=REPLICAS, stack="")
    swarm.forget(swarm.service("web"))


@pytest.mark.disturbances("label", "force")
def test_update(web, disturbances):
    web.update(image="shop:2", during=disturbances, when="submitted")
    check(web.inspect()["Spec"])


def check(spec):
    {check}
"""
NO_LABEL = 'assert "step" not in spec["Labels"]'
FOUR_STEPS = "--swarm-seed=0"


@pytest.fixture
def search(pytester, run_apart):
    def run(*arguments, check=NO_LABEL):
        pytester.makeconftest(CONFTEST)
        pytester.makepyfile(test_search=TEST.format(check=check))
        return run_apart(*arguments)

    return run


def events(pytester):
    return (pytester.path / "events").read_text().split()


def test_each_seed_is_an_item_that_names_its_steps(search):
    result = search("--collect-only", "-q", "--swarm-seed=7", "--swarm-histories=2")

    items = [line for line in result.outlines if "::" in line]
    assert [re.sub(r"(label|force)\+?", "", item) for item in items] == [
        "test_search.py::test_update[seed7-]",
        "test_search.py::test_update[seed8-]",
    ]


def test_a_failure_is_shrunk_once_and_printed_as_a_test_that_fails(search, pytester, run_apart):
    result = search(FOUR_STEPS, "--swarm-histories=2", "--junitxml=junit.xml", "-v")

    output = result.stdout.str()
    result.assert_outcomes(failed=2)
    assert (pytester.path / "junit.xml").read_text().count("<testcase") == 2
    assert re.findall(r"shrunk from 4 steps to 1 .* in 3 of 3 repetitions", output) != []
    assert output.count("shrunk from") == 1
    boot, *deploys, shutdown = events(pytester)
    assert (boot, set(deploys), shutdown) == ("boot", {"deploy"}, "shutdown")

    code = re.search(r"^# pytest --swarm-nodes.*?(?=^=+ )", output, re.MULTILINE | re.DOTALL)[0]
    assert re.findall("UNUSED|json|disturbances", code) == []
    pytester.makepyfile(test_pasted=code)
    pasted = run_apart("test_pasted.py")
    pasted.assert_outcomes(failed=1)
    pasted.stdout.fnmatch_lines(["E * 'step' not in *"])


def test_a_failure_that_does_not_repeat_still_fails_with_its_whole_plan(search):
    result = search(FOUR_STEPS, "--swarm-histories=1", check='assert open("events").read().count("deploy") > 1')

    result.assert_outcomes(failed=1)
    result.stdout.fnmatch_lines(["*from 4 steps to 4 *in 0 of 3 repetitions:"])
    assert result.stdout.str().count("lambda: web.update(") == 4


def test_ctrl_c_during_the_shrinking_keeps_the_result_so_far(search, pytester):
    check = f'if open("events").read().count("deploy") > 2: raise KeyboardInterrupt\n    {NO_LABEL}'

    result = search(FOUR_STEPS, check=check)

    assert result.ret == pytest.ExitCode.INTERRUPTED
    result.stdout.fnmatch_lines(["*1 of 1 history failed", "*from 4 steps to 1 *", "*lambda: web.update(labels=*"])
    assert events(pytester)[-1] == "shutdown"


def test_without_time_the_plan_is_printed_as_it_is(search, pytester):
    result = search(FOUR_STEPS, "--swarm-histories=1", "--swarm-shrink-time=0")

    result.stdout.fnmatch_lines(["*not shrunk*", "*during=Steps("])
    assert events(pytester) == ["boot", "deploy", "shutdown"]


def test_a_search_that_disturbs_nothing_fails(pytester, run_apart):
    pytester.makeconftest(CONFTEST)
    pytester.makepyfile("def test_update(disturbances): pass")

    result = run_apart("--swarm-histories=1")

    result.assert_outcomes(failed=1)
    result.stdout.fnmatch_lines(["*did not use its disturbances: pass them as during=*"])


def test_an_unknown_kind_is_an_error_of_the_collection(pytester, run_apart):
    pytester.makepyfile("import pytest\n@pytest.mark.disturbances('scal')\ndef test_update(disturbances): pass")

    run_apart().stdout.fnmatch_lines(["*unknown kind 'scal': did you mean scale?"])


def test_a_project_may_have_its_own_fixture_of_that_name(pytester, run_apart):
    pytester.makepyfile("import pytest\n@pytest.fixture\ndef disturbances(): pass\ndef test_own(disturbances): pass")

    run_apart().assert_outcomes(passed=1)


STACK = """
import pytest
from conftest import log
from pytest_swarm.stack.stack import Stack


@pytest.fixture
def stack(swarm):
    swarm.api.all_tasks.clear()
    swarm.kill_task = lambda task, wait: log(task["ServiceID"])
    services = {{name: swarm.add(f"shop_{{name}}") for name in ("web", "db", "proxy")}}
    swarm.add("shop_migrate", restart="none", state="complete")
    swarm.add("shop_idle", replicas=0)
    swarm.add("other_db", stack="other")
    return Stack("shop", services)


@pytest.mark.disturbances({marker})
def test_update(stack, disturbances):
    stack["web"].update(image="shop:2", during=disturbances, when="submitted")
    {check}
"""


@pytest.fixture
def search_stack(pytester, run_apart):
    def run(marker, *arguments, check=""):
        pytester.makeconftest(CONFTEST)
        pytester.makepyfile(test_search=STACK.format(marker=marker, check=check))
        return run_apart(*arguments)

    return run


@pytest.mark.parametrize(
    ("marker", "killed", "spared"),
    [
        ('"restarts"', ["db", "proxy", "web", "db"], []),
        ('"restarts", services=["web", "db"]', ["db", "web", "db", "web"], ["proxy"]),
        ('"restarts", "kill-task", protect=["web", "migrate"]', ["db", "proxy", "db", "proxy"], ["web"]),
        ('"label"', [], ["db, proxy"]),
    ],
)
def test_consecutive_seeds_restart_each_chosen_service(search_stack, pytester, marker, killed, spared):
    result = search_stack(marker, "--swarm-histories=4")

    result.assert_outcomes(passed=4)
    assert events(pytester)[1:-1] == [f"shop_{name}" for name in killed]
    assert re.findall(r"never disturbed directly: ([\w, ]+)", result.stdout.str()) == spared


def test_a_restart_is_shrunk_and_printed(search_stack):
    check = 'killed = open("events").read().split()[-1]; log("checked"); assert killed != "shop_db"'

    result = search_stack('"restarts", "label"', FOUR_STEPS, "--swarm-histories=1", check=check)

    call = '*lambda: swarm.kill_task(swarm.service("shop_db").newest_task(), wait=False),'
    result.stdout.fnmatch_lines(["*shrunk from 5 steps to 1 *", call])


def test_an_unknown_service_fails_in_one_line_and_is_not_shrunk(search_stack):
    result = search_stack('"restarts", services=["database"]', "--swarm-histories=1")

    result.assert_outcomes(failed=1)
    result.stdout.fnmatch_lines(["E *'database' in services= * is unknown: expected one of db, proxy, web"])
    result.stdout.no_fnmatch_line("*repetition*")


@pytest.mark.parametrize(
    ("marker", "message"),
    [
        ('services=["db"]', 'services= chooses what the group "restarts" restarts: add that group'),
        ('protect="db"', "protect is 'db': expected a list of service names"),
        ('"restarts", services=["db"], protect=["db"]', "'db' is in both services= and protect="),
        ('accept=["a"]', "accept is ['a']: expected"),
        ('accept={"a": ""}', "accept has no reason for 'a'"),
    ],
)
def test_a_bad_keyword_is_an_error_of_the_collection(search_stack, marker, message):
    result = search_stack(marker)

    assert result.ret == pytest.ExitCode.INTERRUPTED
    assert message in result.stdout.str()


def test_a_cause_is_accepted_by_the_name_that_the_summary_prints(search_stack, pytester):
    check = 'log("ran"); assert False'
    failed = search_stack('"label"', "--swarm-histories=1", "--swarm-shrink-time=0", check=check)
    (name,) = re.findall(r'accept=\{"(.+)": ""}', failed.stdout.str())
    (pytester.path / "events").unlink()

    result = search_stack(f'"label", accept={{"{name}": "known", "gone": "fixed"}}', check=check)

    result.assert_outcomes(xfailed=3)
    result.stdout.fnmatch_lines([f"  accepted ({name}) in seed0-*seed2-*: known", "  accepted, but not seen: gone"])
    assert events(pytester).count("ran") == 3
    assert not (pytester.path / ".swarm").exists()


SEVERAL_CAUSES = """
from unittest import mock
import pytest
from pytest_swarm.measure.failure_causes import FailureCause
from pytest_swarm.plugin import markers
from pytest_swarm.plugin.run import BudgetBroken


@pytest.mark.disturbances(accept={accept})
def test_update(disturbances, request, monkeypatch):
    names = ["policy", "lost"]
    monkeypatch.setattr(markers, "completed_runs", lambda item: [mock.Mock()])
    monkeypatch.setattr("pytest_swarm.plugin.search.protocol.tolerated_faults", lambda result: {{}})
    causes = lambda result: [FailureCause(name, name, name.title()) for name in names]
    monkeypatch.setattr("pytest_swarm.plugin.search.causes.failure_causes", causes)

    def check_recovery():
        if {is_unrecovered}:
            recovery.has_failed = True
            names.append("unrecovered")
            raise BudgetBroken()

    recovery = mock.Mock(has_failed=False, after_pass=check_recovery)
    request.node.stash[markers.RECOVERY_KEY] = recovery
    raise {error}()
"""


@pytest.mark.parametrize(
    ("accepted", "is_unrecovered", "error", "found"),
    [
        (["policy"], False, "BudgetBroken", ["Lost"]),
        (["policy", "lost"], False, "BudgetBroken", []),
        (["policy", "lost"], False, "KeyError", ["The test raised KeyError"]),
        (["policy", "lost"], True, "BudgetBroken", ["Unrecovered"]),
        (["policy", "lost", "unrecovered"], True, "BudgetBroken", []),
    ],
)
def test_an_accepted_cause_hides_no_other(pytester, run_apart, accepted, is_unrecovered, error, found):
    accept = dict.fromkeys(accepted, "known")
    pytester.makeconftest(CONFTEST)
    pytester.makepyfile(SEVERAL_CAUSES.format(accept=accept, is_unrecovered=is_unrecovered, error=error))

    result = run_apart("--swarm-histories=1", "--swarm-shrink-time=0")

    result.assert_outcomes(failed=len(found), xfailed=1 - len(found))
    assert re.findall(r"^(.+) \(.+\)\n  in seed0", result.stdout.str(), re.MULTILINE) == found


TWO_SEARCHES = """
import pytest
from conftest import log
from pytest_swarm.plugin.stash import session_of


@pytest.mark.parametrize("name", ["a", "b"])
def test_update(name, disturbances, request):
    log(f"{name}{disturbances.seed}")
    session_of(request.config).began -= 1000
    assert False
"""


def test_searches_share_the_time_and_skip_what_is_left(pytester, run_apart):
    pytester.makeconftest(CONFTEST)
    pytester.makepyfile(TWO_SEARCHES + TWO_SEARCHES.replace("test_update", "test_other"))

    result = run_apart("--swarm-search-time=2500s", "--swarm-shrink-time=0", "-rs")

    result.assert_outcomes(failed=3, skipped=9)
    assert events(pytester) == ["boot", "a0", "b0", "a0", "shutdown"]
    result.stdout.fnmatch_lines(
        ["*test_update[[]a]: 1 of 1 history failed, and 2 did not start within *", "SKIPPED*--swarm-search-time has*"]
    )


def test_no_shrinking_begins_after_the_time_limit(pytester, run_apart):
    pytester.makeconftest(CONFTEST)
    pytester.makepyfile(TWO_SEARCHES)

    result = run_apart("--swarm-search-time=500s")

    assert events(pytester) == ["boot", "a0", "shutdown"]
    result.stdout.fnmatch_lines(["*not shrunk, for lack of --swarm-search-time*"])


def test_the_reports_of_workers_have_the_printed_test_without_secrets(search, pytester, monkeypatch):
    monkeypatch.setenv("GITHUB_STEP_SUMMARY", "step.md")
    monkeypatch.setenv("SHOP_PASSWORD", "correct-horse-battery")
    monkeypatch.setenv("PYTHONPATH", str(Path(__file__).parents[2]))
    reports = ("--swarm-report-dir=report", "--junitxml=junit.xml", "--swarm-shrink-time=0")

    result = search("-n1", "--swarm-search-time=1h", *reports, check='assert not "<b>correct-horse-battery"')

    result.assert_outcomes(failed=3)
    (finding,) = json.loads(Path("report/summary.json").read_text())["search_findings"]
    code = finding["printed_test"]
    assert len(finding["histories"]) == 3
    assert re.findall("<b>|correct-horse|during=Steps", code) == ["<b>", "during=Steps"]
    assert [each.get("value") for each in ElementTree.parse("junit.xml").iter("property")] == [code]
    for page in (Path("report/report.html").read_text(), Path("step.md").read_text()):
        assert code in html.unescape(page)
        assert code not in page


@pytest.mark.parametrize(("options", "limit"), [(["--swarm-search-fail-on=any"], "0"), ([], "inf")])
def test_only_a_search_for_any_finding_limits_the_violations(pytester, run_apart, options, limit):
    pytester.makeconftest(CONFTEST)
    keys = ["policy_violations", "unrecovered", "unexpected_losses"]
    check = f"assert list(map(budget_of(spec.node).limit_of, {keys})) == [float({limit!r}), 0, 0]"
    text = TEST.format(check=check).replace('check(web.inspect()["Spec"])', "check(request)")
    text = text.replace("(web, disturbances)", "(web, disturbances, request)")
    pytester.makepyfile(test_search=f"from pytest_swarm.plugin.markers import budget_of\n{text}")

    run_apart("--swarm-histories=1", *options).assert_outcomes(passed=1)
