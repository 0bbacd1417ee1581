"""Handles the signals that end a process: SIGINT, SIGTERM and SIGHUP.

Python handles signals only in the main thread. In any other thread, these context managers do nothing.
"""

from __future__ import annotations

import errno
import os
import signal
import termios
import threading
from collections.abc import Callable, Iterable, Iterator
from contextlib import AbstractContextManager, contextmanager
from types import FrameType

_TERMINATING = (signal.SIGTERM, signal.SIGHUP)


def sigterm_as_interrupt() -> AbstractContextManager[None]:
    """Make SIGTERM and SIGHUP raise KeyboardInterrupt, so that a cancelled job or a closed terminal cleans up."""
    # A handler that other code has installed stays in place.
    return _handling([number for number in _TERMINATING if signal.getsignal(number) is signal.SIG_DFL], _interrupt)


@contextmanager
def defer_interrupts() -> Iterator[None]:
    """Defer a signal until the block has ended. A second signal interrupts the block immediately."""
    pending: list[signal.Signals] = []

    def defer(number: signal.Signals) -> None:
        # A closing terminal may send SIGHUP several times, which is not a user pressing Ctrl-C twice.
        if pending and number != signal.SIGHUP:
            _interrupt(number)
        pending.append(number)

    with handling_signals(defer):
        yield
    if pending:
        _interrupt(pending[0])


def handling_signals(handle: Callable[[signal.Signals], None]) -> AbstractContextManager[None]:
    """Call `handle` on SIGINT, SIGTERM and SIGHUP. Under `nohup`, SIGHUP stays ignored."""
    is_nohup = signal.getsignal(signal.SIGHUP) is signal.SIG_IGN
    return _handling([signal.SIGINT, signal.SIGTERM, *([] if is_nohup else [signal.SIGHUP])], handle)


def discard_output(descriptor: int) -> None:
    """Redirect a file descriptor that can no longer be written to /dev/null."""
    null = os.open(os.devnull, os.O_WRONLY)
    os.dup2(null, descriptor)
    os.close(null)


@contextmanager
def _handling(numbers: Iterable[signal.Signals], handle: Callable[[signal.Signals], None]) -> Iterator[None]:
    if threading.current_thread() is not threading.main_thread():
        yield
        return

    def handler(number: int, frame: FrameType | None) -> None:
        if number == signal.SIGHUP:
            _detach_closed_terminal()
        handle(signal.Signals(number))

    before = {number: signal.signal(number, handler) for number in numbers}
    try:
        yield
    finally:
        for number, previous in before.items():
            # None means a handler that was installed outside Python, which cannot be restored.
            signal.signal(number, signal.SIG_DFL if previous is None else previous)


def _detach_closed_terminal() -> None:
    """Redirect the output to /dev/null if its terminal has closed: a failed write would abort the cleanup."""
    for descriptor in (1, 2):
        try:
            termios.tcgetattr(descriptor)
        except termios.error as error:
            if error.args[0] in (errno.EIO, errno.ENXIO):
                discard_output(descriptor)


def _interrupt(number: signal.Signals) -> None:
    if number == signal.SIGHUP:
        # The shell and the kernel each send one. The second must not abort the cleanup.
        signal.signal(number, lambda *_: None)
    raise KeyboardInterrupt(f"received {number.name}")
