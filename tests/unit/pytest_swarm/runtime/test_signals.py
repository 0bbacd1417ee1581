"""SIGTERM ends a session as Ctrl-C does, and only while there is a cluster to remove."""

from __future__ import annotations

import signal
import threading
from collections.abc import Iterator

import pytest

from pytest_swarm.runtime.signals import defer_interrupts, sigterm_as_interrupt


@pytest.fixture(autouse=True)
def default_handler() -> Iterator[None]:
    """Install Python's default handler: a cluster of this session, or pytest's parent, may have set another."""
    before = signal.signal(signal.SIGTERM, signal.SIG_DFL)
    yield
    signal.signal(signal.SIGTERM, before)


def test_the_signal_interrupts_inside_the_block_and_the_handler_is_restored() -> None:
    with pytest.raises(KeyboardInterrupt, match="received SIGTERM"), sigterm_as_interrupt():
        signal.raise_signal(signal.SIGTERM)

    assert signal.getsignal(signal.SIGTERM) is signal.SIG_DFL


def test_another_handler_stays() -> None:
    seen: list[int] = []
    before = signal.signal(signal.SIGTERM, lambda number, frame: seen.append(number))
    try:
        with sigterm_as_interrupt():
            signal.raise_signal(signal.SIGTERM)
    finally:
        signal.signal(signal.SIGTERM, before)

    assert seen == [signal.SIGTERM]


@pytest.mark.parametrize("number", [signal.SIGINT, signal.SIGTERM])
def test_an_uninterruptible_block_finishes_first(number: signal.Signals) -> None:
    actions: list[int] = []

    def remove_everything(interrupts: int) -> None:
        with defer_interrupts():
            for _ in range(interrupts):
                signal.raise_signal(number)
            actions.append(interrupts)

    for interrupts in (1, 2):
        with pytest.raises(KeyboardInterrupt):
            remove_everything(interrupts)

    assert actions == [1]
    assert signal.getsignal(signal.SIGTERM) is signal.SIG_DFL


def test_another_thread_changes_nothing() -> None:
    handlers: list[object] = []

    def look() -> None:
        with sigterm_as_interrupt():
            handlers.append(signal.getsignal(signal.SIGTERM))

    thread = threading.Thread(target=look)
    thread.start()
    thread.join(timeout=5)

    assert handlers == [signal.SIG_DFL]
