"""Stops a copy of the new servers just after their responses, if they still write then."""

from __future__ import annotations

import contextlib
import functools
from collections.abc import Callable, Iterator

from msgspec.structs import replace

from pytest_swarm.analysis.audits.release.states import State
from pytest_swarm.checks.release.observers.effects.confirmation import Confirmation
from pytest_swarm.checks.release.observers.effects.job_effects import JobEffects
from pytest_swarm.checks.release.observers.effects.observer import EffectsObserver
from pytest_swarm.checks.release.observers.effects.rates import Rates
from pytest_swarm.checks.release.observers.jobs.background import BackgroundWork
from pytest_swarm.checks.release.observers.jobs.brokers.table_watch import TableWatch
from pytest_swarm.checks.release.observers.observer import ObservedStack
from pytest_swarm.checks.release.observers.tables.growth import TablesObserver
from pytest_swarm.checks.release.probes.locust.files import LocustFiles
from pytest_swarm.checks.release.stages.swarm.blueprint import Blueprint
from pytest_swarm.checks.release.stages.swarm.stage import SwarmStage
from pytest_swarm.checks.release.steps.rehearsal.copy_stop import stop_copy
from pytest_swarm.cluster.services.service_spec import stop_grace_seconds
from pytest_swarm.runtime import clock
from pytest_swarm.verdict.wording import listed


class ServerStops:
    """The load's users must have ended. `run` raises what a sweep raises."""

    def __init__(self, stack: ObservedStack, stage: SwarmStage, files: LocustFiles) -> None:
        self._stack = stack
        self._stage = stage
        self._files = files
        self._tables = TableWatch(stack.cluster, stack.schema.schemas)
        roles = stack.observer(BackgroundWork).roles
        self._effects = JobEffects(self._tables, roles, files.cause_jobs, stack.cluster.limit_factor)
        self._new = frozenset({*stack.release.changes, *stack.release.added})

    @functools.cached_property
    def _servers(self) -> list[str]:
        """The changed ones. Callers come first."""
        return [name for name in self._stage.graph.reached_from(self._stage.entrance) if name in self._new]

    def run(self) -> None:
        stack = self._stack
        sizes = stack.observer(TablesObserver).growth.control.values()
        if stack.timeline.is_rolled_back or not (any(before < after for before, after in sizes) and self._servers):
            return
        observer = stack.observer(EffectsObserver)
        effects = self._effects
        with contextlib.closing(self._tables):
            self._tables.start()
            if not effects.learn_of_servers(max((each.lag for each in observer.effects.known), default=0.0)):
                return
            stack.cluster.progress(f"stopping {listed(self._servers)} just after a response")
            self._stop()
            stopped = clock.now()

            def state_at(moment: float) -> State:
                return State.WORKER_STOP if effects.old_until < moment < stopped else State.NEW

            def rates() -> list[Rates]:
                return [Rates(each, each.missing(), effects.rounds, state_at, "servers") for each in effects.known]

            effects.conclude(list, is_only_witness=False)
            confirmation = Confirmation(effects, rates)
            confirmation.run(self._set_up, [State.WORKER_STOP])
        cells = confirmation.cells()
        observer.of_servers = [replace(each.count(cells), servers=tuple(self._servers)) for each in rates()]
        stack.table.extend(confirmation.rows())

    @contextlib.contextmanager
    def _set_up(self, state: State) -> Iterator[Callable[[], None]]:
        yield (
            self._stop
            if state is State.WORKER_STOP
            else lambda: self._effects.cause_backlog(self._files.cause_jobs, ())
        )

    def _stop(self) -> None:
        path = tuple(self._stage.graph.between(self._stage.entrance, self._servers))
        blueprint = Blueprint(f"a copy of {self._servers[0]}", path, new=self._new)
        with self._stage.enter(blueprint) as site:
            assert site.servers is not None
            self._tables.mark()
            self._files.cause_jobs(site.address)
            for name in self._servers:
                grace = stop_grace_seconds(self._stage.spec_of(name, blueprint))
                stop_copy(site.servers, self._stack.release.services[name].name, grace)
