"""The shrinker accepts only a failure with the cause of the first one."""

import pytest

SEARCH = """
from unittest import mock

import pytest

errors = iter([ValueError, ValueError, KeyError, ValueError])


@pytest.fixture(scope="session")
def swarm():
    return mock.MagicMock(services=())


def test_update(disturbances):
    raise next(errors)
"""


def test_a_repetition_that_fails_in_another_way_does_not_count(pytester: pytest.Pytester) -> None:
    pytester.makepyfile(SEARCH)

    result = pytester.runpytest_inprocess("--swarm-histories=1", "--assert=plain")

    result.stdout.fnmatch_lines(["*in 2 of 3 repetitions*"])
