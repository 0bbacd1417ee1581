"""The fixture `disturbances` makes an item of each seed, and a failure is shrunk and printed as a test."""

import re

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


def test_another_cause_does_not_count_as_a_repetition(search):
    check = 'raise KeyError() if open("events").read().count("deploy") > 1 else ValueError()'

    search(FOUR_STEPS, "--swarm-histories=1", check=check).stdout.fnmatch_lines(["*4 steps to 4 *0 of 3 repetitions:"])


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
