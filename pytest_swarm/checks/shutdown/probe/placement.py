"""Chooses the suspensions that a server can carry while it still handles its signal."""

from __future__ import annotations

import contextlib
import os
import threading
import time
from collections.abc import Callable, Iterable

from pytest_swarm.checks.shutdown.probe.exchange import Client, ProbeRoute
from pytest_swarm.checks.shutdown.probe.processes import CopyRefused, NodeProcess, cpu_seconds, is_any_runnable
from pytest_swarm.checks.shutdown.probe.suspensions import ConnectionUser, NotSuspended, Suspension, SuspensionMaker

_FIRST_SECONDS = 3.0
"""How long an idle server may take to read a request."""
_BLOCKED_SECONDS = 0.3
"""The extra latency after which a server counts as having no free worker."""
_SETTLE_SECONDS = 0.02
_IDLE_SECONDS = 0.15
_MAX_BUSY_SECONDS = 5.0


class Suspender:
    """Opens the suspensions of one stop."""

    def __init__(self, maker: SuspensionMaker, route: ProbeRoute, latency: float, processes: list[NodeProcess]) -> None:
        self._maker = maker
        self._route = route
        self._latency = latency
        self._timeout = _BLOCKED_SECONDS + 2 * latency
        self._processes = processes
        self.suspensions: list[Suspension] = []
        self.obstacle: str | None = None
        """Why no response could be suspended, if the kernel refused that."""
        self.dependency_obstacle: str | None = None
        """Why no request could be suspended at a dependency."""

    def place(self, *, is_second_opinion: bool, at_dependency: bool) -> None:
        """Open the suspensions. A second opinion, after a stop that cut every suspension, tries further kinds."""
        if not (at_dependency and self._suspend_handler()):
            self._suspend_clients(is_second_opinion)

    def _suspend_handler(self) -> bool:
        handler = self.suspend_dependency()
        if handler is None:
            return False
        # Add a request whose head is completed only after the signal. Its handler starts during the stop, so it fails
        # if the server has already closed its database pool.
        if self._open(self._maker.head, self._timeout) or self._serves_others(self._route.to_unknown_path):
            return True
        self.withdraw(handler)
        if self._has_one_worker():
            return self.suspend_dependency() is not None
        self.dependency_obstacle = "the query blocks the server's event loop, which would see its signal too late"
        return False

    def _has_one_worker(self) -> bool:
        """Whether one slow client blocks all others, which it does not in an event loop."""
        head = self._open(self._maker.head, _FIRST_SECONDS)
        if head is None:
            return False
        is_blocked = not self._serves_others()
        self.withdraw(head)
        return is_blocked

    def repeat(self, kinds: Iterable[str], deadline: float) -> None:
        """Reopen the kinds that worked before. None may occupy the server's only worker beyond the deadline."""
        makers = {
            "response": self._maker.response,
            "head": self._maker.head,
            "body": self._maker.body,
            "pipeline": self._maker.pipeline,
        }
        for kind in kinds:
            timeout = min(_FIRST_SECONDS, deadline - time.monotonic())
            if timeout <= 0:
                return
            if kind != "dependency":
                self._open(makers[kind], timeout)
            elif self.suspend_dependency(timeout) is None:
                return  # the late head alone would prove nothing

    def suspend_dependency(self, timeout: float = _FIRST_SECONDS) -> Suspension | None:
        """Suspend a request at its dependency. Return None if the route does not wait for another service."""
        try:
            self.suspensions.append(self._maker.dependency(timeout, self._latency))
        except NotSuspended:
            return None
        except OSError as error:
            self.dependency_obstacle = error.strerror or str(error)
            return None
        return self.suspensions[-1]

    @property
    def is_at_dependency(self) -> bool:
        return any(suspension.kind == "dependency" for suspension in self.suspensions)

    def move_to_clients(self) -> None:
        for suspension in tuple(self.suspensions):
            self.withdraw(suspension)
        self._suspend_clients(is_second_opinion=False)

    def close(self) -> None:
        for suspension in self.suspensions:
            suspension.close()

    def _suspend_clients(self, is_second_opinion: bool) -> None:
        response = self._open(self._maker.response, _FIRST_SECONDS)
        if response is not None and not self._serves_others():
            # An event loop that is stuck in the write would see its signal only after the release.
            self.withdraw(response)
            head = self._open(self._maker.head, _FIRST_SECONDS)
            if head is None or self._serves_others():
                self._open(self._maker.body, self._timeout)
            elif is_second_opinion:
                # The server has one worker, which finishes its request in either case.
                self.withdraw(head)
                self._open(self._maker.response, _FIRST_SECONDS)
            return
        if is_second_opinion:
            self._add_pipeline()
        # The server has just served another request, so it has a worker for this one.
        self._open(self._maker.head, _FIRST_SECONDS)
        self._open(self._maker.body, self._timeout)

    def confirmed(self, next_user: ConnectionUser) -> list[Suspension]:
        """Return the suspensions that the kernel shows in flight now, and close the others."""
        for suspension in tuple(self.suspensions):
            if suspension.is_suspended and (suspension.is_read or suspension.kind == "pipeline"):
                suspension.next_user = next_user
                suspension.drip()
            else:
                self.suspensions.remove(suspension)
                suspension.close()
        return self.suspensions

    def _open(self, open_suspension: Callable[[float], Suspension], timeout: float) -> Suspension | None:
        try:
            self.suspensions.append(open_suspension(timeout))
        except CopyRefused as error:
            self.obstacle = error.strerror
            return None
        except (NotSuspended, OSError):
            return None
        return self.suspensions[-1]

    def withdraw(self, suspension: Suspension) -> None:
        self.suspensions.remove(suspension)
        suspension.finish(self._route.timeout)

    def _serves_others(self, route: ProbeRoute | None = None) -> bool:
        """Whether the server responds to another client. Only idle time counts, because the cores may be overloaded."""
        time.sleep(_SETTLE_SECONDS)
        request = threading.Thread(target=self._send_request, args=(route or self._route,), daemon=True)
        request.start()
        pids = [os.getpid(), *(process.node_pid for process in self._processes)]
        idle_since = time.monotonic()
        deadline = idle_since + _MAX_BUSY_SECONDS
        while time.monotonic() < min(deadline, idle_since + self._timeout):
            request.join(_SETTLE_SECONDS)
            if not request.is_alive():
                return True
            if is_any_runnable(pids):
                idle_since = time.monotonic()
        return False

    def _send_request(self, route: ProbeRoute) -> None:
        with contextlib.suppress(OSError):
            Client(route).send()

    def _add_pipeline(self) -> None:
        pipeline = self._open(self._maker.pipeline, _FIRST_SECONDS)
        # A server that is still working through the requests would only seem to wait.
        if pipeline is not None and not (self._becomes_idle() and self._serves_others()):
            self.suspensions.remove(pipeline)
            pipeline.close()
            self._becomes_idle()

    def _becomes_idle(self) -> bool:
        deadline = time.monotonic() + _MAX_BUSY_SECONDS
        while time.monotonic() < deadline:
            used = cpu_seconds(self._processes)
            time.sleep(_IDLE_SECONDS)
            if cpu_seconds(self._processes) == used:
                return True
        return False
