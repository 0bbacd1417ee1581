"""Observes the steps of a release that empty a key-value store: by a command, or by a restart without a volume."""

from __future__ import annotations

import contextlib
from collections.abc import Callable, Iterator, Mapping
from typing import NamedTuple

from pytest_swarm.analysis.audits.release.observations import EMPTIED, Aspect, Example, Row, Subject, Weight, failure
from pytest_swarm.analysis.audits.release.states import State
from pytest_swarm.checks.release.observers.jobs.background import BackgroundWork
from pytest_swarm.checks.release.observers.observer import ObservedStack, SweepObserver
from pytest_swarm.checks.release.stages.swarm.site import Scene
from pytest_swarm.cluster.services.conditions import is_running
from pytest_swarm.cluster.services.service_copy import has_writable_volume
from pytest_swarm.cluster.services.task_scripts import run_script
from pytest_swarm.stack.database.container_access import read_errors
from pytest_swarm.stack.database.schemas import stack_containers
from pytest_swarm.stack.release import Release

_MEMCACHED_STATS = r'exec 3<>/dev/tcp/127.0.0.1/11211 && printf "stats\r\nquit\r\n" >&3 && grep "STAT cmd_flush " <&3'
_IN_ITS_NETWORK = 'timeout 2 nsenter --net --target $1 bash -c "$2" 2>/dev/null; true'
_STEP_BEFORE = {State.MIGRATED: State.MIGRATION, State.NEW: State.UPDATE, State.ROLLED_BACK: State.ROLLBACK}


class StoreReading(NamedTuple):
    task: str
    flushes: int
    is_durable: bool


class StoresObserver(SweepObserver):
    def __init__(self, stack: ObservedStack) -> None:
        super().__init__(stack)
        self._stores = EmptiedStores(StoreReader(stack.release, stack.observer(BackgroundWork).brokers.flushes).read)
        self._unswept = set(_STEP_BEFORE)

    @contextlib.contextmanager
    def during_tasks(self, scene: Scene) -> Iterator[None]:
        emptied = list(self._stores.before_sweep(scene.state)) if scene.state in self._unswept else []
        self._unswept.discard(scene.state)
        yield
        self._stack.table.extend(emptied)
        if not scene.state.is_mix:
            self._stores.after_sweep(scene.state)


class EmptiedStores:
    """Call `after_sweep` when a state has been swept, and `before_sweep` in the next one."""

    def __init__(self, read: Callable[[], Mapping[str, StoreReading]]) -> None:
        self._read = read
        self._last: Mapping[str, StoreReading] = {}
        self._in_normal_use: set[str] = set()

    def after_sweep(self, state: State) -> None:
        self._last = self._read()
        if state is State.OLD:
            self._in_normal_use = {name for name, reading in self._last.items() if reading.flushes}

    def before_sweep(self, state: State) -> Iterator[Row]:
        for name, reading in self._read().items():
            last = self._last.get(name, reading)
            is_flushed = reading.flushes > last.flushes and name not in self._in_normal_use
            is_restarted = reading.task != last.task and not reading.is_durable
            if is_flushed or is_restarted:
                # A release updates its stores before its migration, with no sweep in between.
                when = "by its restart" if is_restarted else _STEP_BEFORE[state].description
                example = Example(f"was emptied {when}")
                yield failure(state, Subject(Aspect.STORE, name), EMPTIED, example, Weight.HINT)


class StoreReader:
    """Reads how often each key-value store was flushed since the release began. The job probes watch Redis."""

    def __init__(self, release: Release, of_redis: Callable[[], Mapping[str, int]]) -> None:
        self._release = release
        self._of_redis = of_redis
        self._memcached: dict[str, int] = {}
        """The flushes of each before the release."""
        with contextlib.suppress(*read_errors()):  # then a failure only lacks this cause
            for container in stack_containers(release.swarm, release.services[release.main].deployment.stack):
                if any(name == "memcached" for name, _ in container.processes()):
                    self._memcached[container.service] = self._of_memcached(container.service)

    def read(self) -> dict[str, StoreReading]:
        readings = {}
        with contextlib.suppress(*read_errors()):
            flushes = {name: self._of_memcached(name) - before for name, before in self._memcached.items()}
            for name, count in (flushes | dict(self._of_redis())).items():
                for task in filter(is_running, self._release.services[name].tasks()):
                    readings[name] = StoreReading(
                        task["ID"], count, has_writable_volume({"TaskTemplate": task["Spec"]})
                    )
        return readings

    def _of_memcached(self, name: str) -> int:
        task = next(filter(is_running, self._release.services[name].tasks()), None)
        words = run_script(self._release.swarm, task, _IN_ITS_NETWORK, _MEMCACHED_STATS).split() if task else []
        return next((int(word) for word in words if word.isdecimal()), 0)
