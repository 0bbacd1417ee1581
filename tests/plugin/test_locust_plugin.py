"""Locust's pytest plugin comes with this package. Another `--host` option or `session` fixture overrides Locust's."""

from __future__ import annotations

from collections.abc import Callable

import pytest

pytestmark = pytest.mark.integration

RunApart = Callable[..., pytest.RunResult]

READS_THE_OPTION = """
    def test_it(request):
        print("host is", request.config.getoption("--host"))
"""

in_either_load_order = pytest.mark.parametrize("first", ["locust", "swarm_rollout"])


@in_either_load_order
def test_a_project_can_define_its_own_host_option(pytester: pytest.Pytester, run_apart: RunApart, first: str) -> None:
    pytester.makeconftest("def pytest_addoption(parser):\n    parser.addoption('--host', default='mine')")
    pytester.makepyfile(READS_THE_OPTION)

    run_apart("-p", first, "-s").stdout.fnmatch_lines(["*host is mine"])
    run_apart("-p", first, "-s", "--host=theirs").stdout.fnmatch_lines(["*host is theirs"])


@in_either_load_order
def test_locust_s_host_option_works_by_default(pytester: pytest.Pytester, run_apart: RunApart, first: str) -> None:
    pytester.makepyfile(READS_THE_OPTION)

    run_apart("-p", first, "-s", "-H", "shop").stdout.fnmatch_lines(["*host is shop"])


def test_locust_s_plugin_can_be_disabled(run_apart: RunApart) -> None:
    result = run_apart("-p", "no:locust", "--host=shop")

    assert result.ret == pytest.ExitCode.USAGE_ERROR


# These two import Locust, which monkey-patches the interpreter, so they need a subprocess.


def test_another_plugin_s_session_wins(pytester: pytest.Pytester) -> None:
    pytester.makepyfile(database="import pytest\n\n@pytest.fixture\ndef session():\n    return 'of the database'")
    pytester.makepyfile("def test_it(session, fastsession):\n    print('session', session, type(fastsession).__name__)")

    result = pytester.runpytest_subprocess("-p", "database", "-s")

    result.stdout.fnmatch_lines(["*session of the database FastHttpSession"])


@pytest.mark.weekly
def test_locust_s_session_works_by_default(pytester: pytest.Pytester) -> None:
    pytester.makepyfile("def test_it(session):\n    print('session', type(session).__name__)")

    pytester.runpytest_subprocess("-s").stdout.fnmatch_lines(["*session HttpSession"])
