"""A failing search keeps the promises of pytest and of its plugins."""

import pytest

pytestmark = pytest.mark.integration

CONFTEST = """
from unittest import mock

import pytest


@pytest.fixture(scope="session")
def swarm():
    swarm = mock.MagicMock(services=())
    swarm.reset.side_effect = lambda **_: print("reset", file=open("events", "a"))
    return swarm


@pytest.fixture(scope="module")
def broken_teardown():
    yield
    raise RuntimeError("the teardown failed")
"""


@pytest.fixture
def search(pytester, run_apart):
    def run(source, *arguments):
        pytester.makeconftest(CONFTEST)
        pytester.makefile("", events="")
        pytester.makepyfile(test_search=f"import signal, pytest\n{source}")
        return run_apart("--swarm-histories=1", *arguments)

    return run


def test_the_parameters_may_come_from_an_iterator(search):
    source = """
@pytest.mark.parametrize("replicas", iter([2]))
class TestUpdate:
    def test_update(self, replicas, disturbances):
        assert vars(self).setdefault("token", id(disturbances)) == id(disturbances)
        assert replicas != 2
"""
    result = search(source, "-Wignore")

    result.assert_outcomes(failed=1)
    result.stdout.fnmatch_lines(["*in 3 of 3 repetitions*"])


def test_each_repetition_has_the_whole_timeout(search):
    source = """
@pytest.mark.timeout(600, method="signal")
def test_update(disturbances):
    seconds_left, _ = signal.setitimer(signal.ITIMER_REAL, 0)
    assert seconds_left > 500
    signal.raise_signal(signal.SIGALRM)
"""
    result = search(source)

    result.assert_outcomes(failed=1)
    result.stdout.fnmatch_lines(["*in 3 of 3 repetitions*"])


@pytest.mark.parametrize(("shrink_time", "resets"), [("0", 0), ("1m", 3)])
def test_exitfirst_leaves_the_last_failure_on_the_cluster(search, pytester, shrink_time, resets):
    search("def test_update(disturbances): 1 / 0", "-x", "--swarm-histories=2", f"--swarm-shrink-time={shrink_time}")

    assert (pytester.path / "events").read_text().count("reset") == resets


def test_a_failed_teardown_is_reported(search):
    result = search("def test_update(broken_teardown, disturbances): 1 / 0")

    result.assert_outcomes(failed=1, errors=1)
    result.stdout.fnmatch_lines(["E *the teardown failed"])


@pytest.mark.skipif(not hasattr(pytest, "Subtests"), reason="subtests are new in pytest 9")
def test_the_subtests_of_attempts_are_not_reported(search):
    source = """
def test_update(subtests, disturbances):
    with subtests.test("latency"):
        assert False
    assert False
"""
    search(source).assert_outcomes(failed=2)
