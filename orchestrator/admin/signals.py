"""Handles termination signals, such as Ctrl-C or a hangup, so that a command rolls back its partial work first."""

import contextlib
import signal
from collections.abc import Iterator
from types import FrameType

_TERMINATION_SIGNALS = (signal.SIGINT, signal.SIGTERM, signal.SIGHUP)


def exit_on_termination() -> None:
    """Make the first termination signal raise `SystemExit` with status 128 + signal. Later ones are ignored."""

    def handler(number: int, _: FrameType | None) -> None:
        for each in _TERMINATION_SIGNALS:
            signal.signal(each, signal.SIG_IGN)
        raise SystemExit(128 + number)

    for each in _TERMINATION_SIGNALS:
        # `nohup` ignores SIGHUP.
        if signal.getsignal(each) is not signal.SIG_IGN:
            signal.signal(each, handler)


@contextlib.contextmanager
def blocked() -> Iterator[None]:
    """Block termination signals within this block. Child processes inherit the mask."""
    previous_mask = signal.pthread_sigmask(signal.SIG_BLOCK, _TERMINATION_SIGNALS)
    try:
        yield
    finally:
        signal.pthread_sigmask(signal.SIG_SETMASK, previous_mask)


@contextlib.contextmanager
def unblocked() -> Iterator[None]:
    """Unblock termination signals within this block; for use inside `blocked`."""
    previous_mask = signal.pthread_sigmask(signal.SIG_UNBLOCK, _TERMINATION_SIGNALS)
    try:
        yield
    finally:
        signal.pthread_sigmask(signal.SIG_SETMASK, previous_mask)
