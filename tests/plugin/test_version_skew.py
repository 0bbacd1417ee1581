"""The marker `version_skew`, with a stand-in for the release."""

from __future__ import annotations

from collections.abc import Callable

import pytest

from pytest_swarm.plugin.markers import COMBINATIONS

pytestmark = pytest.mark.integration

PROJECT = """
import types, pytest

@pytest.fixture(scope="session")
def swarm():
    return types.SimpleNamespace(services=(), reset=lambda keep: None, heal=lambda wait: None)

class Switch:
    is_migrated, requests = False, 0
    def select(self, combination):
        self.selected, self.requests = combination, 0
    def occurs(self, combination):
        return combination != "old-web"
    def last_requests(self):
        return ["old POST /orders 500"]
    def describe(self, combination):
        return f"in {combination}"
    def note_test(self, name, combination, is_judged):
        self.is_judged = is_judged
    def missing_evidence(self):
        return ["the migration did not run"] * self.is_judged

@pytest.fixture(scope="session")
def base_url(version_switch):
    version_switch._switch = Switch()
    return version_switch._switch

pytestmark = pytest.mark.version_skew

def test_sends(base_url, version_combination):
    base_url.requests += 1
    assert (base_url.selected or "control") == version_combination

def test_fails_on_old(base_url):
    base_url.requests += 1
    assert base_url.selected != "old"

def test_silent():
    pass
"""


def test_all_tests_run_in_one_combination_before_the_next(
    pytester: pytest.Pytester, run_apart: Callable[..., pytest.RunResult]
) -> None:
    pytester.makepyfile(test_it=PROJECT)

    result = run_apart("-v", "-rN")

    started = [line.partition("[")[2].partition("]")[0] for line in result.outlines if line.startswith("test_it.py::")]
    assert started == sorted(started, key=COMBINATIONS.index)
    result.assert_outcomes(passed=3 * len(COMBINATIONS) - 4, failed=1, errors=len(COMBINATIONS) - 1, skipped=3)
    result.stdout.fnmatch_lines(
        ["*the test sent no request to base_url*", "*test_fails_on_old?old?*", "This test ran in old."]
    )
    result.stdout.fnmatch_lines(["*last requests*", "old POST /orders 500"])


def test_failed_tests_do_not_run_ahead_of_the_release(
    pytester: pytest.Pytester, run_apart: Callable[..., pytest.RunResult]
) -> None:
    pytester.makepyfile(test_it=PROJECT)
    run_apart("test_it.py::test_fails_on_old[old]").assert_outcomes(failed=1)

    result = run_apart("--failed-first", "--collect-only", "-q", "-k", "test_fails_on_old")

    listed = [line.partition("[")[2].rstrip("]") for line in result.outlines if line.startswith("test_it.py::")]
    assert listed == list(COMBINATIONS)


def test_a_passing_session_fails_without_evidence(
    pytester: pytest.Pytester, run_apart: Callable[..., pytest.RunResult]
) -> None:
    pytester.makepyfile(test_it=PROJECT)

    result = run_apart("-k", "test_sends")

    result.assert_outcomes(passed=len(COMBINATIONS) - 1, errors=1, skipped=1)
    result.stdout.fnmatch_lines(["*the release is unproven: the migration did not run*"])
