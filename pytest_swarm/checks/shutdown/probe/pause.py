"""Suspends new requests if a task still serves after the first ones, to see what its server does after the pause.

The first ones are not simply kept: a server that accepts for as long as a request is in flight would never react.
"""

from __future__ import annotations

import contextlib
import math
import threading
import time
from collections.abc import Callable

from pytest_swarm.checks.shutdown.probe.clients import BusyClients
from pytest_swarm.checks.shutdown.probe.exchange import Client, ProbeRoute
from pytest_swarm.checks.shutdown.probe.placement import Suspender
from pytest_swarm.checks.shutdown.probe.suspensions import Suspension

_GAP_SECONDS = 0.25
"""The time within which a server stops if it has only waited for the first suspensions."""
_PAST_SECONDS = 0.8
"""How long the suspensions last after the server's reaction."""
_SAMPLE_SECONDS = 0.02


class PauseWatch:
    """Suspends requests during a pause. It runs in a thread, so `placement` needs a `SocketLookup` of its own."""

    def __init__(
        self, placement: Suspender, route: ProbeRoute, clients: BusyClients, has_sleep_ended: Callable[[], bool]
    ) -> None:
        self._placement = placement
        self._route = route
        self._clients = clients
        self._has_sleep_ended = has_sleep_ended
        self._has_exited = threading.Event()
        self._thread: threading.Thread | None = None
        self._suspensions: list[Suspension] = []
        self._reacted = math.inf

    def start(self, first_suspensions: list[Suspension], deadline: float) -> None:
        """Start watching for a pause. No request is suspended beyond the deadline."""
        self._thread = threading.Thread(target=self._run, args=(first_suspensions, deadline), daemon=True)
        self._thread.start()

    def finish(self, seconds: float) -> list[Suspension]:
        """After the task's exit, return the suspensions that lasted until its server reacted."""
        self._has_exited.set()
        if self._thread is None or not self._suspensions:
            return []
        self._thread.join(seconds)
        for suspension in self._suspensions:
            suspension.finish(seconds)
        return [each for each in self._suspensions if each.suspended_until > self._reacted - _PAST_SECONDS]

    def _run(self, first_suspensions: list[Suspension], deadline: float) -> None:
        while any(each.exchange.ended == math.inf for each in first_suspensions):
            if self._has_exited.wait(_SAMPLE_SECONDS):
                return
        self._has_exited.wait(_GAP_SECONDS)
        # The task may exit at any step.
        with contextlib.suppress(OSError):
            if time.monotonic() < deadline and self._serves_as_usual():
                self._placement.repeat([each.kind for each in first_suspensions], deadline)
                self._suspensions = self._placement.confirmed(self._clients.adopt)
                self._suspend_past_reaction(deadline)

    def _serves_as_usual(self) -> bool:
        # A health route may return 503 during a pause, so another path decides.
        return not (self._has_reacted() or Client(self._route.to_unknown_path).send().has_failed)

    def _has_reacted(self) -> bool:
        # A busy worker keeps its copy of the listener open, so the end of a `sleep` counts too.
        return self._has_exited.is_set() or self._clients.first_closed < math.inf or self._has_sleep_ended()

    def _suspend_past_reaction(self, deadline: float) -> None:
        while time.monotonic() < min(deadline, self._reacted + _PAST_SECONDS):
            has_exited = self._has_exited.wait(_SAMPLE_SECONDS)
            if self._has_reacted():
                self._reacted = min(self._reacted, time.monotonic())
            for suspension in self._suspensions:
                suspension.sample()
            if has_exited:
                break
        for suspension in self._suspensions:
            suspension.release()
