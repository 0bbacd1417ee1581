"""Sets up the mixes of old and new services after the load, with private copies beside the stack's own tasks."""

from __future__ import annotations

import contextlib
import dataclasses
import time
from collections.abc import Iterator, Mapping, Sequence

from pytest_swarm.analysis.audits.release.states import State
from pytest_swarm.analysis.load_settings.settings import LoadSettings
from pytest_swarm.cluster.lifecycle.leftovers import STACK_LABELS
from pytest_swarm.cluster.local import Cluster
from pytest_swarm.cluster.logs.swarm_logs import LoggedService, keep_log
from pytest_swarm.cluster.services.conditions import is_live, is_running
from pytest_swarm.cluster.services.listening_ports import listening_ports
from pytest_swarm.cluster.services.service import Service
from pytest_swarm.cluster.services.service_copy import copy_spec, has_overlap
from pytest_swarm.cluster.services.service_spec import Spec
from pytest_swarm.cluster.services.submission import api_errors
from pytest_swarm.cluster.services.task_ports import socket_tables
from pytest_swarm.load.node_targets import published_port
from pytest_swarm.runtime.waiting import DeadlineExceeded, Done, NotYet, wait_until
from pytest_swarm.stack.client.versions import START_SECONDS, CopyFailed, Probe, public_origin
from pytest_swarm.stack.copies import RequestPath, SwarmCopy, exit_error, node_of, request_path
from pytest_swarm.stack.queues.rabbitmq_consumers import EarlierConsumers
from pytest_swarm.stack.release import Release
from pytest_swarm.stack.sweeps.plan import Mix, Tiers, code_of
from pytest_swarm.stack.sweeps.workers import WorkerContainer, containers_of, is_any_busy, pause, resume

_FETCH_SECONDS = 2.0
"""A paused worker's blocking read still receives a job. That of Sidekiq lasts this long."""
_BUSY_SECONDS = 10.0
_BOOT_SECONDS = 30.0


def listens(cluster: Cluster, service: Service) -> bool:
    """Whether a service accepts connections. A worker does not, and a database must never be paused or copied."""
    task = next(filter(is_running, service.tasks()), None)
    return task is not None and bool(listening_ports(socket_tables(cluster, task)))


class Mixes:
    """Call `find_tiers` first. The methods raise CopyFailed, and the engine's errors. The caller closes it."""

    def __init__(
        self, cluster: Cluster, release: Release, measured: Service, entrance: Service, workload: LoadSettings
    ) -> None:
        self._cluster = cluster
        self._release = release
        self._measured = measured
        self._entrance = entrance
        self._workload = workload
        self._path: RequestPath | None = None
        self._specs: dict[str, Spec] = {}
        """By service, the version that the stack does not run."""
        self._servers: dict[Mix, SwarmCopy] = {}
        self._spare: SwarmCopy | None = None
        self._workers: dict[str, str] = {}
        self._paused: list[WorkerContainer] = []
        self.left_out: list[str] = []
        """The changed services that are neither HTTP servers nor workers."""

    def find_tiers(self, *, is_rolled_back: bool, is_held: bool) -> Tiers:
        release = self._release
        self._specs = {}
        for name, change in release.changes.items():
            own, other = (change.old_spec, change.new_spec) if is_rolled_back else (change.new_spec, change.old_spec)
            if name not in release.services or code_of(change.service.inspect()["Spec"]) != code_of(own):
                raise CopyFailed(f"the test has changed {name} again after the release")
            if code_of(own) != code_of(other):
                self._specs[name] = other
        servers = [name for name in self._specs if listens(self._cluster, release.services[name])]
        workers = [name for name in self._specs if name not in servers and self._is_running(name)]
        on_path = self._on_path(servers)
        self.left_out = [name for name in servers if name not in on_path]
        web = [name for name in on_path if release.services[name] in (self._entrance, self._measured)] or on_path
        # A proxy stores nothing, so its overlap does not matter.
        storing = [name for name in on_path if release.services[name] is not self._entrance] or on_path
        return Tiers(
            web=tuple(web),
            back_ends=tuple(name for name in on_path if name not in web),
            workers=tuple(workers),
            overlapping=[name for name in storing if is_held or has_overlap(release.changes[name].new_spec)],
        )

    def start_spare(self) -> None:
        """Start the old servers before an update that may migrate, after which they may refuse to start."""
        tiers = self.find_tiers(is_rolled_back=True, is_held=False)  # the stack still runs the old version
        # Without an overlap, the application may not tolerate a second task.
        if self._path is not None and tiers.overlapping:
            self._spare = SwarmCopy(self._path, f"a copy of {tiers.web[0]}", is_new=False)
            self._spare.start()
            self._await(self._spare)

    def use_spare(self, mix: Mix) -> bool:
        """Let the copy from before the update serve this mix. Return whether it can."""
        if self._spare is None or mix.state is not State.OLD_WEB:
            return False
        self._servers[mix] = self._spare
        self._spare = None
        return True

    def check(self, mix: Mix) -> None:
        """Raise CopyFailed if a copy of the running mix has ended."""
        self._have_workers_started()
        if mix in self._servers:
            self._servers[mix].check()

    def start_servers(self, mix: Mix) -> None:
        """Create those copies of a mix that may start early, without waiting. A worker would take jobs at once."""
        if mix.servers and mix not in self._servers:
            assert self._path is not None
            path = dataclasses.replace(self._path, new_specs=self._by_full_name(mix.servers))
            self._servers[mix] = SwarmCopy(path, f"a copy of {mix.servers[0]}", is_new=True)
            self._servers[mix].start()

    @contextlib.contextmanager
    def running(self, mix: Mix, consumers: Sequence[EarlierConsumers]) -> Iterator[str]:
        """Yield the address of the copied entrance, or "" for the stack's own."""
        with contextlib.ExitStack() as state:
            state.callback(self._remove, mix)
            self.start_servers(mix)
            if mix.workers:
                for earlier in consumers:
                    earlier.remember()
                state.enter_context(self._replacing_workers(mix))
                for earlier in consumers:
                    state.enter_context(earlier.suspended())
            copy = self._servers.get(mix)
            if copy is None:
                yield ""
                return
            self._await(copy)
            yield copy.address
            if not copy.was_reached():
                raise CopyFailed(f"{self._entrance.name} sent no request to the copy of {mix.servers[0]}")

    def release_locks(self) -> None:
        """Let the paused workers run for a moment. One may have been paused in a transaction that blocks requests."""
        if self._paused:
            resume(self._paused)
            self._pause_workers()
            time.sleep(_FETCH_SECONDS)

    def close(self) -> None:
        if self._spare is not None:
            self._spare.close()
            self._spare = None
        while self._servers:
            self._servers.popitem()[1].close()
        self._remove_workers()

    def _await(self, copy: SwarmCopy) -> None:
        origin = public_origin(self._workload, published_port(self._entrance, self._workload.port))
        copy.ready(Probe.of_origin(origin), START_SECONDS)

    def _is_running(self, name: str) -> bool:
        return any(map(is_running, self._release.services[name].tasks()))

    def _on_path(self, servers: list[str]) -> list[str]:
        stack = list(self._release.services.values())
        changed = self._by_full_name(tuple(servers))
        if not changed:
            return []
        self._path = request_path(self._cluster, stack, self._entrance, self._measured, changed, self._workload)
        return [name for name in servers if self._release.services[name] in self._path.services]

    def _by_full_name(self, names: tuple[str, ...]) -> Mapping[str, Spec]:
        return {self._release.services[name].name: self._specs[name] for name in names}

    @contextlib.contextmanager
    def _replacing_workers(self, mix: Mix) -> Iterator[None]:
        for name in mix.workers:
            spec = copy_spec(self._specs[name], "copy", node_of(self._release.services[name]), STACK_LABELS, {})
            self._workers[name] = self._cluster.create_service(spec)
        self._paused = containers_of(self._cluster, [self._release.services[name].id for name in mix.workers])
        try:
            self._pause_workers()
            fetched = time.monotonic() + _FETCH_SECONDS
            wait_until(self._have_workers_started, what="the copies of the workers", timeout=START_SECONDS)
            copies = containers_of(self._cluster, self._workers.values())
            _wait_while_busy(copies, "the copies of the workers to start", _BOOT_SECONDS)
            time.sleep(max(fetched - time.monotonic(), 0.0))
            self._have_workers_started()
            yield
            self._have_workers_started()
            # A graceful stop would take jobs of the next state.
            for copy in copies:
                copy.signal_all("KILL")
        finally:
            resume(self._paused)
            self._paused = []

    def _pause_workers(self) -> None:
        _wait_while_busy(self._paused, "the workers to finish their jobs", _BUSY_SECONDS)
        pause(self._paused)

    def _have_workers_started(self) -> Done[None] | NotYet:
        """Raises CopyFailed if one has ended."""
        for name, key in self._workers.items():
            tasks = self._cluster.api.tasks(filters={"service": key})
            if ended := [task for task in tasks if not is_live(task)]:
                raise exit_error(self._cluster, key, self._specs[name], ended[0])
            if not any(map(is_running, tasks)):
                return NotYet(f"the copy of {name} has not started")
        return Done(None)

    def _remove(self, mix: Mix) -> None:
        if copy := self._servers.pop(mix, None):
            copy.close()
        self._remove_workers()

    def _remove_workers(self) -> None:
        """One that remains has the stack's label, and is removed with the stack."""
        while self._workers:
            name, key = self._workers.popitem()
            keep_log(self._cluster, LoggedService(key, self._specs[name], "copy"))
            with contextlib.suppress(*api_errors()):
                self._cluster.api.remove_service(key)


def _wait_while_busy(containers: Sequence[WorkerContainer], what: str, timeout: float) -> None:
    def is_idle() -> Done[None] | NotYet:
        return NotYet("they use the CPU") if is_any_busy(containers) else Done(None)

    with contextlib.suppress(DeadlineExceeded):  # some workers are never idle
        wait_until(is_idle, what=what, timeout=timeout, interval=0)
