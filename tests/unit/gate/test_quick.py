"""A slow test cannot drift into `make test`."""

import pytest

from tests.gate import quick

pytestmark = pytest.mark.integration

TESTS = """
    import asyncio, socket, subprocess, threading, time
    import pytest

    def listen():
        socket.create_server(("127.0.0.1", 0)).close()

    @pytest.fixture
    def server():
        listen()

    {marker}
    def test_it({fixture}):
        {body}
"""


def run(pytester, body, fixture="", marker="", selection=""):
    pytester.makeini("[pytest]\nmarkers = integration")
    pytester.makepyfile(**{"tests/unit/test_it": TESTS.format(body=body, fixture=fixture, marker=marker)})
    return pytester.runpytest_inprocess(
        "--disable-plugin-autoload", "--import-mode=importlib", "-m", selection, plugins=[quick]
    )


@pytest.mark.parametrize(
    ("body", "fixture", "offence"),
    [
        ("listen()", "", "uses a socket"),
        ("pass", "server", "uses a socket"),
        ("thread = threading.Thread(target=listen); thread.start(); thread.join()", "", "uses a socket"),
        ("subprocess.run(['true'])", "", "starts a process"),
    ],
)
def test_a_socket_or_a_process_needs_the_marker(pytester, body, fixture, offence):
    run(pytester, body, fixture).stdout.fnmatch_lines([f"this test {offence} *: mark it with pytest.mark.integration"])
    run(pytester, body, fixture, "@pytest.mark.integration").assert_outcomes(passed=1)


@pytest.mark.parametrize(
    ("limit", "body"),
    [("MAX_CPU_SECONDS", "sum(range(10_000_000))"), ("MAX_SECONDS", "time.sleep(0.1)")],
)
def test_a_long_test_needs_the_marker(pytester, monkeypatch, limit, body):
    monkeypatch.setattr(quick, limit, 0.01)

    run(pytester, body, selection="not integration").stdout.fnmatch_lines(["this test takes more than 0.01 s*"])
    run(pytester, body).assert_outcomes(passed=1)


def test_an_event_loop_is_quick(pytester):
    run(pytester, "asyncio.run(asyncio.sleep(0))").assert_outcomes(passed=1)


def test_a_marker_that_the_gate_would_not_find_is_refused(pytester):
    result = run(pytester, "pass", marker="@getattr(pytest.mark, 'integration')")

    result.stderr.fnmatch_lines(["ERROR: tests/unit/test_it.py::test_it: write pytest.mark.integration in *"])
