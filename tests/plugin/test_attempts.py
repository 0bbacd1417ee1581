"""A test that pytest-rerunfailures runs again. The cluster, the loads and the stops are fabricated."""

from __future__ import annotations

import json
from collections.abc import Callable
from xml.etree import ElementTree

import pytest

from tests.plugin.test_loss_budget import FAKE_LOAD, NO_REWRITING
from tests.plugin.test_shutdown_check import FAKE_CHECK, summary_of

pytestmark = pytest.mark.integration

FLAKY = """
import pytest

attempts = []

@pytest.fixture(scope="module")
def lasting(swarm, deploy):
    def reset(keep):
        swarm.services[:] = keep

    swarm.reset = reset
    return deploy(0)

{marker}
def test_update(swarm, lasting, deploy, load):
    attempts.append(1)
    assert swarm.services == [lasting]
    with load(deploy(0)):
        pass
    if len(attempts) == 1:
        with load(deploy(0)):
            pass
        deploy(3).check_shutdown()
        pytest.fail("only the first attempt fails")
"""
OPTIONS = ("--swarm-report-dir=report", "--junitxml=junit.xml", "--swarm-save=main", "--swarm-storage=storage")


@pytest.mark.parametrize(
    ("marker", "later_test"),
    [("@pytest.mark.loss_budget(abandoned=0)", "def test_other(): pass"), ("", "")],
    ids=["another test follows", "the last test"],
)
def test_only_the_last_attempt_counts(
    pytester: pytest.Pytester, run_apart: Callable[..., pytest.RunResult], marker: str, later_test: str
) -> None:
    pytester.makeconftest(FAKE_LOAD + FAKE_CHECK)
    pytester.makepyfile(test_it=FLAKY.format(marker=marker) + later_test)

    result = run_apart(NO_REWRITING, "-p", "pytest_rerunfailures", "--reruns=1", "--swarm-keep=on-failure", *OPTIONS)

    assert (result.ret, result.parseoutcomes()["rerun"]) == (0, 1)
    result.stdout.fnmatch_lines(["test_it.py::test_update ran again, so the reports omit its earlier load2: *"])
    summary = summary_of(pytester)
    assert [run["audits"]["shutdown"]["not_tested"] for run in summary["runs"]] == [""]
    assert "shutdowns" not in summary
    *_, last = ElementTree.parse(pytester.path / "junit.xml").iter("properties")
    assert {element.attrib["name"].rpartition(".")[0] for element in last} == {"swarm.load1"}
    (baseline,) = (pytester.path / "storage").rglob("main.json")
    assert list(json.loads(baseline.read_text())["runs"]) == ["test_it.py::test_update load1"]
