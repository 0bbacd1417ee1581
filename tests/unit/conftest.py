"""Shared by the tests that need no cluster."""

import functools
import signal
import socket
from collections.abc import Iterator

import pytest
from hypothesis import settings

from pytest_swarm.runtime import engine_variables
from tests.support import steady_time
from tests.support.reserved_port import reserved_port

# How long an example takes says something about the machine's other work, and nothing about the code.
settings.register_profile("at any speed", deadline=None)
settings.load_profile("at any speed")


@pytest.fixture(scope="session", autouse=True)
def interruptible() -> None:
    """A script's background job ignores SIGINT, which some tests send to their own process."""
    if signal.getsignal(signal.SIGINT) is signal.SIG_IGN:
        signal.signal(signal.SIGINT, signal.default_int_handler)


@pytest.fixture(scope="module", autouse=True)
def steady() -> Iterator[None]:
    """A timeout in an event loop counts no time in which the machine did other work."""
    with steady_time.patch_event_loops():
        yield


@pytest.fixture(autouse=True)
def own_engine() -> Iterator[None]:
    """A test may choose its engine with monkeypatch, until its first use of one."""
    restore = engine_variables.unpin()
    yield
    restore()


@pytest.fixture
def without_dns(monkeypatch: pytest.MonkeyPatch) -> None:
    """Only addresses resolve. Every name is unknown, and no DNS server is asked."""
    monkeypatch.setattr(socket, "getaddrinfo", functools.partial(socket.getaddrinfo, flags=socket.AI_NUMERICHOST))


@pytest.fixture
def address() -> Iterator[str]:
    """HOST:PORT for a server, which the kernel gives to no other process meanwhile."""
    with reserved_port() as port:
        yield f"127.0.0.1:{port}"
