"""Postpones a wait until its thread could notice the difference, which may be never. Other threads go on."""

from __future__ import annotations

import functools
import sys
import threading
from collections.abc import Callable

_CONTACTS = {
    *("socket.connect", "socket.sendto", "http.client.send"),
    *("subprocess.Popen", "os.system", "os.fork", "_thread.start_new_thread", "_thread.start_joinable_thread"),
}
"""The audit events with which a test reaches a cluster through an address or a client that it got earlier."""


class _ThreadState(threading.local):
    wait: Callable[[], None] | None = None


_thread = _ThreadState()


def postpone(wait: Callable[[], None]) -> None:
    """Run `wait` at `finish`, or before this thread's next connection, HTTP request, process or thread."""
    finish()
    _install_hook()
    _thread.wait = wait


def finish() -> None:
    if (wait := _thread.wait) is not None:
        cancel()
        wait()


def cancel() -> None:
    _thread.wait = None


@functools.cache
def _install_hook() -> None:
    sys.addaudithook(lambda event, _: finish() if event in _CONTACTS else None)
