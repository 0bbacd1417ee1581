"""Postpones a wait until the test could notice the difference, which may be never."""

from __future__ import annotations

import functools
import sys
import threading
from collections.abc import Callable
from typing import Any

_CONTACTS = frozenset({"socket.connect", "http.client.send", "subprocess.Popen", "os.system", "os.fork"})
"""The audit events with which a test reaches a cluster through an address or a client that it got earlier."""
_waits: dict[int, Callable[[], None]] = {}
"""By the thread that postponed them."""
_thread = threading.local()


def postpone(wait: Callable[[], None]) -> None:
    """Run `wait` at `finish`, or before this thread's next connection, HTTP request or process.

    Other threads run it before their first IP connection. The observers go on, because they use Unix sockets.
    """
    finish()
    _install_hook()
    _waits[threading.get_ident()] = wait


def finish() -> None:
    if wait := _waits.pop(threading.get_ident(), None):
        wait()


def cancel() -> None:
    _waits.pop(threading.get_ident(), None)


@functools.cache
def _install_hook() -> None:
    sys.addaudithook(_before)


def _before(event: str, arguments: tuple[Any, ...]) -> None:
    if event in _CONTACTS:
        finish()
    if event == "socket.connect" and isinstance(arguments[1], tuple):
        for wait in list(_waits.values()):
            if getattr(_thread, "last_wait", None) is not wait:
                _thread.last_wait = wait
                wait()
