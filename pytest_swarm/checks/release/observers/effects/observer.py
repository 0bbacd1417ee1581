"""Demands the effects of the jobs in each state, and stands in for a broker that cannot be read."""

from __future__ import annotations

import contextlib
import math
from collections.abc import Iterable, Iterator, Mapping, Sequence

from msgspec.structs import replace

from pytest_swarm.analysis.audits.collection import Audits
from pytest_swarm.analysis.audits.release.jobs import OTHER_EFFECTS, REPEATED, UNREQUESTED, EffectCount, WorkerStop
from pytest_swarm.analysis.audits.release.observations import (
    Aspect,
    Cell,
    Example,
    Row,
    Subject,
    Weight,
    failure,
    gap,
)
from pytest_swarm.analysis.audits.release.states import State
from pytest_swarm.analysis.audits.release.sweeps import SweepAudit
from pytest_swarm.checks.release.observers.effects.confirmation import Confirmation, SetUp
from pytest_swarm.checks.release.observers.effects.effects import (
    gains_more_rows,
    unexplained,
    unfinished,
    with_effects,
    with_outcomes,
)
from pytest_swarm.checks.release.observers.effects.job_effects import JobEffects
from pytest_swarm.checks.release.observers.effects.problems import EffectsExplainer
from pytest_swarm.checks.release.observers.effects.rates import Rates
from pytest_swarm.checks.release.observers.jobs.background import (
    RUNNING_SECONDS,
    SWEEPS_FOR_A_JOB,
    WORKER_START_SECONDS,
    BackgroundWork,
    JobWitness,
)
from pytest_swarm.checks.release.observers.jobs.ledger import Delivery
from pytest_swarm.checks.release.observers.observer import ObservedStack, SweepObserver
from pytest_swarm.checks.release.observers.order import Asset
from pytest_swarm.checks.release.stages.swarm.site import Scene
from pytest_swarm.runtime import clock
from pytest_swarm.runtime.messages import counted
from pytest_swarm.verdict.wording import listed

_IDLE_SECONDS = 30.0


class EffectsObserver(SweepObserver, JobWitness):
    explainers = (EffectsExplainer(),)
    needs = frozenset({Asset.JOBS})

    def __init__(self, stack: ObservedStack) -> None:
        super().__init__(stack)
        self._background = background = stack.observer(BackgroundWork)
        background.witness = self
        self._jobs = background.jobs
        self._tables = background.brokers.tables
        self.effects = JobEffects(self._tables, background.roles, stack.cause_jobs, stack.cluster.limit_factor)
        self._unread: set[str] = set()
        """The workers in a stack without a broker that can be read, so that only effects show their jobs."""
        self._scheduled: dict[str, str] = {}
        """The tables that gain rows without a request, each with its warning or ""."""
        self._surpluses: list[tuple[State, str, int]] = []
        self.of_servers: list[EffectCount] = []

    @contextlib.contextmanager
    def during_tasks(self, scene: Scene) -> Iterator[None]:
        yield
        if not self.effects.resumed:
            return
        if scene.state in (State.OLD, State.MIGRATED):
            self.effects.old_until = clock.now()
        elif scene.state is State.NEW:
            self.effects.end_new(self._began(State.NEW), is_only_witness=bool(self._unread))
        elif scene.state.is_mix:  # the copies are about to be killed
            self.effects.settle(self._began(scene.state))

    def learn(self) -> None:
        """Find out what the workers write, and which tables are their queues."""
        if not self._tables.is_searching:
            return
        roles = self._background.roles
        of_brokers = self._jobs.refresh()
        roles.update()
        candidates = roles.unobserved - {self._jobs.producer_of(each) for each in of_brokers}

        def await_brokers() -> None:
            if of_brokers:
                self._background.wait_for_jobs(State.OLD, 0.0, clock.now())

        may_sleep = bool(candidates) and not of_brokers
        self.effects.learn(await_brokers, has_other_queue=bool(of_brokers), may_sleep=may_sleep)
        self._jobs.resumed = self.effects.resumed
        # A service with a port may also be a server that the Locust file does not reach.
        likeliest = candidates - roles.listening or candidates
        if self._tables.names and len(likeliest) == 1:
            self._jobs.table_worker = min(likeliest)
        elif not (self._tables.names or of_brokers):
            self._unread = candidates

    def needs_more(self, state: State, since: float, runs: int) -> bool:
        if not self.workers or self.effects.has_any(self._began(state)):
            return False
        # Only these states start a worker, which may take its time.
        return state in (State.NEW, State.ROLLED_BACK, State.OLD_WORKERS) or runs < SWEEPS_FOR_A_JOB

    def conclude(self, set_up: SetUp) -> None:
        """Complete the count, unless a fault may have lost jobs. The stack's own workers run again."""
        background = self._background
        effects = self.effects
        if self._stack.timeline.disturbances(0.0, clock.now()):
            effects.abandon()
            return
        background.periods[State.WORKER_STOP] = self._began(State.WORKER_STOP), clock.now()
        effects.conclude(lambda: self._explained(self._jobs.refresh()), is_only_witness=bool(self._unread))
        self._jobs.end()
        effects.read()  # a job that has just ended no longer explains its row
        self._surpluses = list(effects.surpluses(self._jobs.first_pause, self._began(State.WORKER_STOP)))
        self._watch_without_requests()
        ahead = [each for each in effects.known if each.is_ahead]
        may_be_doubled = not effects.has_other_sources and any(not self._scheduled.get(each.table) for each in ahead)
        stops = [stop for stop in background.stops.values() if isinstance(stop, WorkerStop)]
        states = [state for state in background.swept if not self._stack.why_untested(state)]
        states += [State.WORKER_STOP] if stops else []
        self._confirmation().run(set_up, states, may_be_doubled=may_be_doubled)
        stops = [stop for stop in stops if stop.service in self.workers]
        counts = self._counts(self._confirmation().cells())
        background.stops |= {stop.service: stop for stop in with_outcomes(stops, counts)}

    def last_rows(self, others: Audits) -> Iterator[Row]:
        yield from self._confirmation().rows()
        yield from _warnings(self.effects.final, self._surpluses, self._scheduled)
        for state in self._background.swept if self.workers else ():
            if state is not State.OLD and not self.effects.has_any(*self._background.periods[state]):
                subject = Subject(Aspect.JOB, listed(sorted(self.workers)))
                yield gap(state, subject, f"no job had an effect {state.description}")

    def amend(self, audit: SweepAudit) -> SweepAudit:
        # The ledger already has the jobs of a table.
        counts = [count for count in self._counts(audit.cells) if count.lost or count.table not in self._tables.names]
        counts += self.of_servers
        if audit.jobs or counts:
            audit = replace(audit, jobs=(audit.jobs or self._background.ledger(audit.cells)).with_effects(counts))
        return replace(audit, reached_limits=(*audit.reached_limits, *self.effects.reached_limits))

    @property
    def workers(self) -> set[str]:
        return self._unread if self.effects.known else set()

    def has_counted(self) -> bool:
        return bool(self._unread and (self.effects.final or self.effects.known))

    def awaited(self, state: State, since: float, waited: float) -> str:
        if not self.workers:
            return ""
        if waited < RUNNING_SECONDS and not self.effects.is_settled(since):
            return "rows are waiting for their effects"
        began = self._began(state)
        may_start = clock.now() < began + WORKER_START_SECONDS and not self.effects.has_any(began)
        return "a worker is starting" if may_start and self._background.roles.is_any_starting() else ""

    def completed(self, deliveries: list[Delivery]) -> list[Delivery]:
        for effect in self.effects.known:
            deliveries = list(with_effects(deliveries, effect))
        return deliveries

    def _began(self, state: State) -> float:
        return self._background.periods.get(state, (math.inf,))[0]

    def _watch_without_requests(self) -> None:
        """Find the tables that a scheduler writes, if it may have become more active, or may seem to repeat jobs."""
        old_until = self.effects.old_until
        mixed = min(self._jobs.first_pause, clock.now())  # a copy may run the scheduler too
        seconds = old_until - self._tables.started
        known = {each.table for each in self.effects.known}
        unclear = {}
        for table, times in self.effects.unrequested().items():
            before = [time for time in times if time < old_until]
            after = [time for time in times if old_until <= time < mixed]
            if gains_more_rows(before, seconds, after, mixed - old_until) or (table in known and times and not before):
                unclear[table] = before
            elif before:
                self._scheduled[table] = ""
        idle = self.effects.idle(_IDLE_SECONDS) if unclear else {}
        for table, before in unclear.items():
            times = idle.get(table, [])
            if gains_more_rows(before, seconds, times, _IDLE_SECONDS):
                old = f"{len(before)} in {seconds:.0f} s before the release"
                self._scheduled[table] = f"gained {counted(len(times), 'row')} in {_IDLE_SECONDS:g} s, against {old}"
            elif times:
                self._scheduled[table] = ""

    def _confirmation(self) -> Confirmation:
        return Confirmation(self.effects, self._rates, list(self._stack.table.rows))

    def _rates(self) -> list[Rates]:
        explained = self._explained(self._jobs.deliveries)
        rounds = self.effects.rounds
        state_at = self._background.state_at
        return [Rates(each, unexplained(each, explained), rounds, state_at) for each in self.effects.known]

    def _counts(self, cells: Sequence[Cell]) -> list[EffectCount]:
        return self.effects.final or [each.count(cells) for each in self._rates()]

    def _explained(self, deliveries: Sequence[Delivery]) -> list[float]:
        tables = set(self._tables.names) - {name.name for name in self._background.queues.stalled}
        return list(unfinished(deliveries, tables, self._jobs.at_stops))


def _warnings(
    counts: Sequence[EffectCount], surpluses: Iterable[tuple[State, str, int]], scheduled: Mapping[str, str]
) -> Iterator[Row]:
    for count in counts:
        if count.has_changed:
            example = Example(f"no longer give each row of {count.source} {count.what}", worker="the workers")
            yield failure(State.NEW, Subject(Aspect.EFFECT, count.table), OTHER_EFFECTS, example, Weight.HINT)
    for state, table, jobs in surpluses:
        if jobs > 0 and table not in scheduled:
            example = Example(f"got the rows of {counted(jobs, 'job')} more than the requests caused")
            yield failure(state, Subject(Aspect.EFFECT, table), REPEATED, example, Weight.HINT)
    for table, text in scheduled.items():
        if text:
            yield failure(State.NEW, Subject(Aspect.EFFECT, table), UNREQUESTED, Example(text), Weight.HINT)
