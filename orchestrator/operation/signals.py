"""Handles termination signals, such as Ctrl-C or a hangup, so that a command rolls back its partial work first."""

import contextlib
import signal
from collections.abc import Iterator
from types import FrameType

_ENDING = (signal.SIGINT, signal.SIGTERM, signal.SIGHUP)


def end_by_exception() -> None:
    """Let the first of them raise `SystemExit`, with a shell's exit code. Further ones are ignored meanwhile."""

    def end(number: int, _: FrameType | None) -> None:
        for each in _ENDING:
            signal.signal(each, signal.SIG_IGN)
        raise SystemExit(128 + number)

    for each in _ENDING:
        # `nohup` ignores one of them.
        if signal.getsignal(each) is not signal.SIG_IGN:
            signal.signal(each, end)


@contextlib.contextmanager
def held_back() -> Iterator[None]:
    """Let them wait until the end of this block, also for the commands that it runs."""
    before = signal.pthread_sigmask(signal.SIG_BLOCK, _ENDING)
    try:
        yield
    finally:
        signal.pthread_sigmask(signal.SIG_SETMASK, before)


@contextlib.contextmanager
def let_through() -> Iterator[None]:
    """Within `held_back`: they may end this block."""
    before = signal.pthread_sigmask(signal.SIG_UNBLOCK, _ENDING)
    try:
        yield
    finally:
        signal.pthread_sigmask(signal.SIG_SETMASK, before)
