"""Paces a release for the loads that measure it, and tells them which state it is in."""

from __future__ import annotations

import contextlib
import time
from collections.abc import Iterator, Mapping

from pytest_swarm.analysis.audits.release.states import State
from pytest_swarm.analysis.load_settings.settings import AFTER_SECONDS
from pytest_swarm.cluster.access import RunningLoad
from pytest_swarm.cluster.services.service import Service
from pytest_swarm.cluster.swarm import Swarm


def loads_on(swarm: Swarm, services: Mapping[str, Service]) -> list[RunningLoad]:
    return [load for load in swarm.running_loads if load.service in services.values()]


class UnderLoad:
    """The running loads on the services of a release. Without one, nothing here waits or observes.

    Each observation is made once for a release, so a check of version skew can open it around more than the step.
    """

    def __init__(self, swarm: Swarm, services: Mapping[str, Service]) -> None:
        self._swarm = swarm
        self._services = services
        self._settled = 0.0
        self._has_watched = False
        self._has_counted = False

    @property
    def loads(self) -> list[RunningLoad]:
        return loads_on(self._swarm, self._services)

    @property
    def can_pause(self) -> bool:
        """A load with a fixed duration or number of requests could end during a pause, and miss the update."""
        return all(load.is_open_ended for load in self.loads)

    def end_step(self) -> None:
        self._settled = time.monotonic() + AFTER_SECONDS

    def settle(self) -> None:
        """Let the current version serve alone for a while, so that it shows its own failures."""
        seconds = self._settled - time.monotonic()
        if seconds > 0 and self.loads and self.can_pause:
            with self._swarm.progress.durations.of("release: one version serves alone"):
                time.sleep(seconds)

    def reach(self, release: object, state: State) -> None:
        """Let the loads test a state. If all have shown that the migrated data works, `settle` no longer waits."""
        works = [load.on_state(release, state) for load in self.loads]
        if state is State.MIGRATED and all(works):
            self._settled = 0.0

    @contextlib.contextmanager
    def watching_migration(self, step: State) -> Iterator[None]:
        """Sample the locks during the first step that may migrate, and count the rows around it."""
        with contextlib.ExitStack() as watches:
            if not self._has_watched:
                self._has_watched = True
                for load in self.loads:
                    watches.enter_context(load.during_state(step))
            yield

    @contextlib.contextmanager
    def counting_table_use(self) -> Iterator[None]:
        """Observe which migrated tables the old version uses during the block, and until it has settled."""
        with contextlib.ExitStack() as counters:
            if self.can_pause and not self._has_counted:
                self._has_counted = True
                for load in self.loads:
                    counters.enter_context(load.during_state(State.MIGRATED))
            yield
            self.settle()
