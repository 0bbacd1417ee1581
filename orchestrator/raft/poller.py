"""Bundles PySyncObj's file descriptors into one that an event loop can watch.

PySyncObj's own pollers block in its tick and read the sockets last, after the election timer. Here the event loop wakes
the store when the epoll descriptor is readable, and messages are handled *before* the timers. So a manager that was
stalled first reads the queued heartbeats, and does not depose a healthy leader.
"""

import select
from collections.abc import Callable
from contextlib import suppress

from pysyncobj.poller import POLL_EVENT_TYPE, Poller

Callback = Callable[[int, int], None]


class EpollPoller(Poller):  # type: ignore[misc]  # the library has no types
    """A level-triggered epoll. Call `dispatch` when `fileno` is readable."""

    def __init__(self) -> None:
        self._epoll = select.epoll()
        self._callbacks: dict[int, Callback] = {}

    def fileno(self) -> int:
        """The descriptor that is readable while any of the watched ones is ready."""
        return self._epoll.fileno()

    def subscribe(self, descr: int, callback: Callback, eventMask: int) -> None:
        """Watch a descriptor, or change its event mask. Called by PySyncObj."""
        events = select.EPOLLIN if eventMask & POLL_EVENT_TYPE.READ else 0
        events |= select.EPOLLOUT if eventMask & POLL_EVENT_TYPE.WRITE else 0
        self._callbacks[descr] = callback
        try:
            self._epoll.modify(descr, events)
        except FileNotFoundError:
            self._epoll.register(descr, events)

    def watch_writable(self, descriptor: int) -> None:
        """Also watch a subscribed connection for writability. PySyncObj resets this when its buffer is empty."""
        if descriptor in self._callbacks:
            self._epoll.modify(descriptor, select.EPOLLIN | select.EPOLLOUT)

    def unsubscribe(self, descr: int) -> None:
        """Stop watching a descriptor. Called by PySyncObj."""
        self._callbacks.pop(descr, None)
        # PySyncObj closes a socket before it calls this. The kernel has removed it already.
        with suppress(OSError):
            self._epoll.unregister(descr)

    def poll(self, timeout: float) -> None:
        """Does nothing. PySyncObj calls this at the end of its tick, after `dispatch` has run."""

    def dispatch(self) -> None:
        """Call PySyncObj's callbacks for the descriptors that are ready now. Never blocks."""
        for descriptor, events in self._epoll.poll(0):
            callback = self._callbacks.get(descriptor)
            if callback is None:
                continue
            mask = POLL_EVENT_TYPE.READ if events & select.EPOLLIN else 0
            mask |= POLL_EVENT_TYPE.WRITE if events & select.EPOLLOUT else 0
            mask |= POLL_EVENT_TYPE.ERROR if events & (select.EPOLLERR | select.EPOLLHUP) else 0
            callback(descriptor, mask)

    def close(self) -> None:
        self._callbacks.clear()
        self._epoll.close()
