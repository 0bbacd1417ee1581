"""Keeps `make test` quick: a test without the marker `integration` may use no socket, no subprocess and little time.

This is a pytest plugin, which tests/conftest.py loads.
"""

from __future__ import annotations

import sys
import threading
import time
import traceback
from collections.abc import Generator

import pytest

from tests.gate.parts import INTEGRATION, QUICK_ON_CLUSTERS, WITHOUT_DOCKER, has_marker

MAX_CPU_SECONDS = 5.0
MAX_SECONDS = 120.0
"""Both limits are far above the slowest quick test, because a busy machine slows every test down."""
_EXEMPT = (INTEGRATION, "weekly", "soak", "benchmark")
_SLOW_EVENTS = {
    **dict.fromkeys(("socket.bind", "socket.connect", "socket.sendto"), "uses a socket"),
    **dict.fromkeys(("subprocess.Popen", "os.fork", "os.forkpty", "os.posix_spawn", "os.system"), "starts a process"),
}
"""Python's audit events. The socket pair of an event loop raises none of them."""


class Watch:
    """Records what one phase of a test does that a quick test must not. Threads of earlier tests do not count."""

    current: Watch | None = None

    def __init__(self) -> None:
        self._other_threads = {thread.ident for thread in threading.enumerate()} - {threading.get_ident()}
        self._began = time.monotonic()
        self._began_cpu = time.thread_time()
        self.offence = ""

    def note(self, event: str) -> None:
        if threading.get_ident() not in self._other_threads and not _is_importing():
            self.offence = self.offence or f"{_SLOW_EVENTS[event]} ({event})"

    def excess_of_time(self) -> str:
        if time.thread_time() - self._began_cpu > MAX_CPU_SECONDS:
            return f"takes more than {MAX_CPU_SECONDS:g} s of CPU time"
        if time.monotonic() - self._began > MAX_SECONDS:
            return f"takes more than {MAX_SECONDS:g} s"
        return ""


def _is_importing() -> bool:
    """A library may probe the machine once, as urllib3 does for IPv6. Any test could be the first to import it."""
    return any(frame.f_code.co_filename == "<frozen importlib._bootstrap>" for frame, _ in traceback.walk_stack(None))


def _on_audit_event(event: str, _: object) -> None:
    if event in _SLOW_EVENTS and Watch.current is not None:
        Watch.current.note(event)


sys.addaudithook(_on_audit_event)


def pytest_itemcollected(item: pytest.Item) -> None:
    if item.get_closest_marker("gate"):
        if item.nodeid not in QUICK_ON_CLUSTERS:
            item.add_marker(INTEGRATION)
    elif item.get_closest_marker(INTEGRATION) and not has_marker(item.path, INTEGRATION):
        # The gate chooses files by their text, so it would never run this test.
        raise pytest.UsageError(f"{item.nodeid}: write pytest.mark.{INTEGRATION} in the test's own file")


def _must_be_quick(item: pytest.Item) -> bool:
    folders = tuple(f"{folder}/" for folder in WITHOUT_DOCKER)
    return item.nodeid.startswith(folders) and not any(map(item.get_closest_marker, _EXEMPT))


def _watched(item: pytest.Item) -> Generator[None]:
    if not _must_be_quick(item):
        return (yield)
    outer = Watch.current
    watch = Watch.current = Watch()
    try:
        yield
    finally:
        Watch.current = outer
    # Outside `make test`, the same tests may run with many more cases, or in a debugger.
    is_timed = f"not {INTEGRATION}" in item.config.getoption("markexpr")
    if offence := watch.offence or (is_timed and watch.excess_of_time()):
        pytest.fail(f"this test {offence}: mark it with pytest.mark.{INTEGRATION}", pytrace=False)


@pytest.hookimpl(wrapper=True)
def pytest_runtest_setup(item: pytest.Item) -> Generator[None]:
    yield from _watched(item)


@pytest.hookimpl(wrapper=True)
def pytest_runtest_call(item: pytest.Item) -> Generator[None]:
    yield from _watched(item)


@pytest.hookimpl(wrapper=True)
def pytest_runtest_teardown(item: pytest.Item) -> Generator[None]:
    yield from _watched(item)
