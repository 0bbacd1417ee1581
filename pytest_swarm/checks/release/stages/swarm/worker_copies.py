"""Runs private copies of workers, in the place of the stack's own tasks or beside them."""

from __future__ import annotations

import contextlib
from collections.abc import Collection, Iterator, Mapping, Sequence
from typing import Protocol

from pytest_swarm.checks.release.stages.swarm.containers import (
    WorkerContainer,
    containers_of,
    is_any_busy,
    pause,
    resume,
)
from pytest_swarm.cluster.local import Cluster
from pytest_swarm.cluster.services.conditions import OperationFailed, is_running
from pytest_swarm.cluster.services.service_spec import Spec
from pytest_swarm.cluster.services.submission import api_errors
from pytest_swarm.runtime.one_line import one_line
from pytest_swarm.runtime.waiting import DeadlineExceeded, Done, NotYet, wait_until
from pytest_swarm.stack.client.versions import START_SECONDS, CopyFailed
from pytest_swarm.stack.copies import CopiedServices
from pytest_swarm.stack.release import Release

_BUSY_SECONDS = 10.0
_BOOT_SECONDS = 30.0
_POLL_SECONDS = 0.2


class Subscribers(Protocol):
    """The consumers of a broker that pushes its jobs, also to a paused worker. A failure only sets `problem`."""

    service: str
    problem: str

    def remember(self) -> None: ...

    def suspended(self) -> contextlib.AbstractContextManager[None]: ...


class JobRouter(Protocol):
    """Knows who takes the jobs of a stack, and steers them to the copies."""

    def subscribers(self) -> Sequence[Subscribers]: ...

    def add_copy(self, service_id: str, name: str) -> None: ...

    def refresh(self) -> object: ...

    def is_consuming(self, task: str) -> bool: ...

    @property
    def broker_workers(self) -> set[str]: ...

    def withhold_from(self, services: Collection[str]) -> None: ...

    def end_pause(self) -> None: ...


class WorkerCopies:
    """One copy of each service in `specs`, which gets all its jobs. Raises CopyFailed, and the engine's errors."""

    def __init__(
        self, cluster: Cluster, release: Release, jobs: JobRouter, specs: Mapping[str, Spec], suffix: str
    ) -> None:
        self._cluster = cluster
        self._release = release
        self._jobs = jobs
        self._specs = specs
        self._copies = CopiedServices(cluster, suffix)
        self.ids = self._copies.ids
        self._paused: list[WorkerContainer] = []
        self.containers: dict[str, WorkerContainer] = {}
        self.consumers = jobs.subscribers()

    @contextlib.contextmanager
    def running(self) -> Iterator[None]:
        with contextlib.ExitStack() as cleanup:
            self._start(cleanup)
            yield

    def check(self) -> Done[None] | NotYet:
        """Return whether all copies have started. Raises CopyFailed if one has ended."""
        for name in self.ids:
            if not ((task := self._copies.task_of(name)) and is_running(task)):
                return NotYet(f"the copy of {name} has not started")
        return Done(None)

    def release_locks(self) -> None:
        if self._paused:
            self._jobs.end_pause()
            resume(self._paused)
            _wait_while_busy(self._paused)
            self._pause()

    def resume(self) -> None:
        self._jobs.end_pause()
        resume(self._paused)
        self._paused = []

    def _start(self, cleanup: contextlib.ExitStack) -> None:
        services = self._release.services
        for earlier in self.consumers:
            earlier.remember()
        cleanup.callback(self._remove)
        for name, spec in self._specs.items():
            self._copies.create(name, services[name], spec)
            self._jobs.add_copy(self.ids[name], name)
        own = containers_of(self._cluster, [services[name].id for name in self._specs])
        _wait_while_busy(own)
        wait_until(self.check, what="the copies of the workers", timeout=START_SECONDS * self._cluster.limit_factor)
        for name, key in self.ids.items():
            for container in containers_of(self._cluster, [key]):
                self.containers[name] = container
        with contextlib.suppress(DeadlineExceeded):  # the ledger shows a copy that takes no job
            wait_until(self._have_booted, what="the copies to boot", timeout=_BOOT_SECONDS, interval=_POLL_SECONDS)
        for earlier in self.consumers:
            cleanup.enter_context(earlier.suspended())
        # As late as possible, because a paused task fails its healthcheck.
        self._paused = own
        cleanup.callback(self.resume)
        self._pause()

    def _have_booted(self) -> Done[None] | NotYet:
        self.check()
        self._jobs.refresh()
        booting = {name: copy for name, copy in self.containers.items() if not self._jobs.is_consuming(copy.task)}
        if not self._jobs.broker_workers.isdisjoint(booting) or is_any_busy(list(booting.values())):
            return NotYet("they take no jobs yet")
        return Done(None)

    def _pause(self) -> None:
        pause(self._paused)
        self._jobs.withhold_from(self._specs)

    def _remove(self) -> None:
        """Kill the copies, keep their logs, and remove their services."""
        for copy in self.containers.values():
            # A graceful stop would take jobs of the next state.
            with contextlib.suppress(*api_errors(RuntimeError)):  # it has ended
                copy.signal_all("KILL")
        self._jobs.refresh()
        self._copies.close()


@contextlib.contextmanager
def sharing_jobs(cluster: Cluster, release: Release, specs: Mapping[str, Spec]) -> Iterator[dict[str, str]]:
    """Run one further task of each worker, and yield the copies' IDs by service name. Raises CopyFailed."""
    copies = CopiedServices(cluster, "copy")
    try:
        try:
            for name, spec in specs.items():
                # A worker takes real jobs, so it needs its time to finish them.
                copies.create(name, release.services[name], spec, is_full=True)
            for service_id in copies.ids.values():
                cluster.service(service_id).wait_converged(timeout=START_SECONDS)
        except api_errors(OperationFailed, DeadlineExceeded) as error:
            raise CopyFailed(one_line(error)) from None
        yield copies.ids
    finally:
        copies.close(wait=True)


def _wait_while_busy(containers: Sequence[WorkerContainer]) -> None:
    def is_idle() -> Done[None] | NotYet:
        return NotYet("they use the CPU") if is_any_busy(containers) else Done(None)

    with contextlib.suppress(DeadlineExceeded):  # some workers are never idle
        wait_until(is_idle, what="the workers to finish their jobs", timeout=_BUSY_SECONDS, interval=0)
