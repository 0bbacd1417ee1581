"""Keeps the tasks of a Locust file in flight while the plugin stops a server: each user repeats one task."""

from __future__ import annotations

import math
import time
from collections.abc import Collection, Mapping

import gevent

from swarm_loadgen.sweep.messages import TASK_SECONDS, Step
from swarm_loadgen.sweep.visitor import Visitor, has_failed
from swarm_loadgen.targets import Target

_POLL_SECONDS = 0.01
_SETTLE_SECONDS = 0.5
"""How long the last user to log in gets to reach the server with its task."""
_BUSY_SECONDS = 2.0
"""How long after the redirection the users hurry. A slow stop must not fill the database."""
_SLOW_PAUSE_SECONDS = 0.25
_MAX_SECONDS = 900.0
_MAX_STEPS = 5000


class Repetitions:
    """`users` has the tasks that each visitor skips, to run its own alone."""

    def __init__(self, users: Mapping[Visitor, Collection[str]], target: Target | None) -> None:
        self._users = users
        self._target = target
        self._steps: list[Step] = []
        self._started: set[Visitor] = set()
        self._redirected = math.inf
        self._deadline = time.time() + _MAX_SECONDS
        self._greenlets = [gevent.spawn(self._repeat, visitor) for visitor in users]

    def await_start(self) -> None:
        """Wait until each user has logged in and begun a task."""
        with gevent.Timeout(TASK_SECONDS, False):
            while not all(map(self._has_started, self._users)):
                gevent.sleep(_POLL_SECONDS)
        gevent.sleep(_SETTLE_SECONDS)

    def redirect(self, target: Target | None) -> None:
        """Send new connections to this target."""
        self._redirected = time.time()
        self._target = target
        for visitor in self._users:
            visitor.redirect(target)

    def finish(self) -> list[Step]:
        """Let the running tasks end, and return the steps that have failed."""
        self._deadline = 0.0
        gevent.joinall(self._greenlets, timeout=TASK_SECONDS + 1)
        gevent.killall(self._greenlets, timeout=TASK_SECONDS)
        for visitor in self._users:
            visitor.end_sweep()
        return self._steps

    def _has_started(self, visitor: Visitor) -> bool:
        return visitor in self._started or any(not step.is_start for step in visitor.steps)

    def _repeat(self, visitor: Visitor) -> None:
        skipped = self._users[visitor]
        while time.time() < self._deadline:
            run = visitor.start_sweep(skipped, self._target, "")
            try:
                run.join()
            finally:
                run.kill(block=False)
                self._keep(visitor.steps)
            self._started.add(visitor)
            # The task may need another one to run first.
            if not any(step.records and not (step.is_start or has_failed(step)) for step in visitor.steps):
                skipped = ()
            is_busy = time.time() < self._redirected + _BUSY_SECONDS
            gevent.sleep(_POLL_SECONDS if is_busy else _SLOW_PAUSE_SECONDS)

    def _keep(self, steps: list[Step]) -> None:
        self._steps += [step for step in steps if has_failed(step) or step.is_cut][: _MAX_STEPS - len(self._steps)]
