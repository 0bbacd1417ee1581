"""Waits for healthchecks, and remembers which versions have passed theirs."""

from __future__ import annotations

import time
from collections.abc import Collection

from pytest_swarm.checks.release.stages.compose.containers import NANOSECONDS, POLL_SECONDS, Task, Template
from pytest_swarm.cluster.services.conditions import OperationFailed
from pytest_swarm.runtime.waiting import DeadlineExceeded, Done, NotYet, wait_until

_RETRY_SECONDS = 10.0


class Health:
    """Waits for the healthchecks of a stack. Each service can use up the full `timeout` at most once."""

    def __init__(self, timeout: float, confidential: Collection[str]) -> None:
        self._timeout = timeout
        self._confidential = confidential
        self._healthy: set[Task] = set()
        self._failed: set[Template] = set()
        self._seconds: dict[str, float] = {}
        self.excused: dict[str, str] = {}
        """The services whose healthcheck failed before the release, each with the message."""

    def of(self, template: Template) -> bool | None:
        """Whether any container of this version has passed its healthcheck; None if it has no healthcheck."""
        return any(task.template is template for task in self._healthy) if template.health_command else None

    def wait_before_release(self, task: Task, *, is_required: bool) -> None:
        """Wait for a healthcheck, and excuse its failure: it may need something that an isolated stack does not have.

        Raises DeadlineExceeded instead if `is_required`.
        """
        try:
            self._wait(task)
        except DeadlineExceeded as error:
            if is_required:
                raise
            self.excused[task.template.service] = str(error)

    def wait(self, task: Task) -> None:
        """Wait until the healthcheck, if any, passes, or the container has exited. Raises OperationFailed."""
        try:
            self._wait(task)
        except DeadlineExceeded as error:
            if task.template.service not in self.excused:
                raise OperationFailed(str(error)) from None

    def _wait(self, task: Task) -> None:
        template = task.template
        started = time.monotonic()
        if task in self._healthy or not template.health_command:
            return

        def has_settled() -> Done[None] | NotYet:
            if failure := task.health_failure(self._confidential):
                return NotYet(failure) if task.exit_code() is None else Done(None)
            self._healthy.add(task)
            self._seconds.setdefault(template.service, time.monotonic() - started)
            return Done(None)

        what = f"{template.service} ({template.image}) to be healthy"
        timeout = self._limit(task)
        try:
            wait_until(has_settled, what=what, timeout=timeout, interval=POLL_SECONDS)
        except DeadlineExceeded:
            self._failed.add(template)
            raise

    def _limit(self, task: Task) -> float:
        template = task.template
        has_failed = template in self._failed
        is_excused = template.service in self.excused
        if has_failed and is_excused:
            return 0.0
        if has_failed or is_excused:  # a copy may have failed only because the old version still ran
            return min(self._timeout, round(_RETRY_SECONDS + 2 * self._seconds.get(template.service, 0.0)))
        start_period: float = template.healthcheck.get("StartPeriod", 0) / NANOSECONDS
        return max(self._timeout, start_period) + (template.health_interval if task.is_monitored else 0.0)
