"""Follows the users of this process: whether each has left `on_start`, and whether it has a request in flight."""

from __future__ import annotations

import functools
import time
import weakref
from collections.abc import Callable
from typing import Any

import gevent
from locust import TaskSet, User
from locust.runners import Runner

from swarm_loadgen import patches
from swarm_loadgen.sweep.context import current_sweep
from swarm_loadgen.user_file.hosts import HTTP_USERS
from swarm_loadgen.user_file.reports import UserCounts

_POLL_SECONDS = 0.05
_TIMEOUT_MARGIN = 0.5


def user_of(greenlet: Any, runner: Runner) -> User | None:
    """Return the load's user that a greenlet runs. A killed one may still finish its request, but has no arguments."""
    return greenlet.args[0] if greenlet in runner.user_greenlets and greenlet.args else None


def live_users(runner: Runner) -> dict[Any, User]:
    """Return the load's users by their greenlets."""
    return {each: user for each in runner.user_greenlets if not each.dead and (user := user_of(each, runner))}


class Users:
    """Each user is a greenlet. Locust has no events for the start of a task or of a request, so this wraps both."""

    def __init__(self, runner: Runner) -> None:
        self.unfinished = 0
        """The requests that were, or may have been, in flight when their users were killed. Those fire no event."""
        self._runner = runner
        self._running: weakref.WeakSet[Any] = weakref.WeakSet()
        self._requesting: set[Any] = set()
        self._first_failures: weakref.WeakKeyDictionary[Any, str] = weakref.WeakKeyDictionary()
        self._is_spawning = True
        self._is_overdue = False

    def observe(self) -> None:
        self._runner.environment.events.spawning_complete.add_listener(self._on_spawned)  # type: ignore[no-untyped-call]
        patches.TASK_START.replace(self._noting_task)
        patches.REQUEST_START.replace(self._noting_request)

    def counts(self) -> UserCounts:
        greenlets = live_users(self._runner)
        starting = sum(map(self.is_starting, greenlets))
        has_shape = self._runner.environment.shape_class is not None
        return UserCounts(starting, len(greenlets) - starting, self._is_spawning, has_shape)

    def is_starting(self, greenlet: Any) -> bool:
        user = user_of(greenlet, self._runner)
        # A class with a `run` of its own has neither `on_start` nor tasks.
        return user is not None and greenlet not in self._running and type(user).run is User.run

    def note_failure(self, request_id: str) -> str | None:
        """Return the id of the first request that has failed in the current user's task, unless it is this one."""
        greenlet = gevent.getcurrent()
        if greenlet not in self._running:  # only a task has a known beginning
            return None
        first = self._first_failures.setdefault(greenlet, request_id)
        return None if first == request_id else first

    def end_after(self, timeout: float) -> None:
        """Give the stopping users this long to finish their tasks, and as long again for their in-flight requests."""
        gevent.sleep(timeout)
        self._is_overdue = True
        deadline = time.monotonic() + timeout + _TIMEOUT_MARGIN
        while self._requesting and time.monotonic() < deadline:
            gevent.sleep(_POLL_SECONDS)
        unknown = {greenlet for greenlet, user in live_users(self._runner).items() if not isinstance(user, HTTP_USERS)}
        self.unfinished = len(self._requesting | unknown)
        self._runner.user_greenlets.kill(block=False)

    def _on_spawned(self, **_: Any) -> None:
        self._is_spawning = False

    def _noting_task(self, execute: Callable[..., None]) -> Callable[..., None]:
        def execute_task(task_set: TaskSet, task: object) -> None:
            if not isinstance(task, type):  # a nested task set has its own `on_start`
                self._running.add(gevent.getcurrent())
            self._first_failures.pop(gevent.getcurrent(), None)
            execute(task_set, task)

        return execute_task

    def _noting_request(self, send: Callable[..., Any]) -> Callable[..., Any]:
        @functools.wraps(send)
        def request(*arguments: Any, **keywords: Any) -> Any:
            if current_sweep():
                return send(*arguments, **keywords)
            greenlet = gevent.getcurrent()
            if self._is_overdue and greenlet in self._runner.user_greenlets:
                raise gevent.GreenletExit
            self._requesting.add(greenlet)
            try:
                return send(*arguments, **keywords)
            finally:
                self._requesting.discard(greenlet)

        return request
