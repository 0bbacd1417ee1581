"""Waits for the jobs of each sweep, and says in which states the intended workers have taken none."""

from __future__ import annotations

import contextlib
import math
import time
from collections import defaultdict
from collections.abc import Callable, Iterator, Sequence

from pytest_swarm.analysis.audits.release.jobs import UNFINISHED, EffectCount, JobsAudit, WorkerStop
from pytest_swarm.analysis.audits.release.observations import Aspect, Cell, Judgment, Row, Subject, gap
from pytest_swarm.analysis.audits.release.states import State
from pytest_swarm.checks.release.observers.effects.effects import unfinished, with_effects, with_outcomes
from pytest_swarm.checks.release.observers.effects.job_effects import JobEffects
from pytest_swarm.checks.release.observers.jobs import rows, unended
from pytest_swarm.checks.release.observers.jobs.brokers.probe.job import Fate
from pytest_swarm.checks.release.observers.jobs.brokers.states import QueueName, Queues
from pytest_swarm.checks.release.observers.jobs.brokers.watch import Brokers
from pytest_swarm.checks.release.observers.jobs.job_watch import JobWatch
from pytest_swarm.checks.release.observers.jobs.ledger import Delivery, audit_of, with_doubts
from pytest_swarm.checks.release.observers.jobs.stalled_queues import GrowingQueues
from pytest_swarm.checks.release.observers.service_roles import ServiceRoles
from pytest_swarm.checks.release.stages.swarm.containers import is_any_busy
from pytest_swarm.cluster.local import Cluster
from pytest_swarm.runtime import clock
from pytest_swarm.runtime.waiting import DeadlineExceeded, Done, NotYet, wait_until
from pytest_swarm.stack.client.versions import JOB_SECONDS, LOG_DELAY_SECONDS
from pytest_swarm.stack.release import Release
from pytest_swarm.verdict.wording import listed

SWEEPS_FOR_A_JOB = 3
"""The number of sweeps to wait for a worker's first job, because a task may enqueue one only sometimes."""
SWEEPS_BESIDE_PAUSED = 15
"""The limit on sweeps beside a paused worker, which still gets one job per connection that blocks without a timeout."""
_RUNNING_SECONDS = 10.0
_BACKLOG_SECONDS = 60.0
_CONSUMER_SECONDS = 30.0
"""How long a queue may have no consumer, unless a worker is still starting."""
_START_SECONDS = 120.0
_POLL_SECONDS = 0.15


class BackgroundWork:
    """Observes the jobs and queues of each sweep. `state_at` returns the stack's own state at a time, or None."""

    def __init__(
        self,
        cluster: Cluster,
        release: Release,
        brokers: Brokers,
        state_at: Callable[[float], State | None],
        cause_jobs: Callable[[], None],
    ) -> None:
        self._release = release
        self._brokers = brokers
        self._state_of_stack = state_at
        self._periods: dict[State, tuple[float, float]] = {}
        self._backlogs: dict[tuple[str, State], None] = {}
        self._counted: set[int] = set()
        """The jobs that need no further row."""
        self._accepted: set[int] = set()
        """The jobs that failed in an accepted downtime."""
        self.jobs = JobWatch(release, brokers, self._state_at)
        self.roles = ServiceRoles(cluster, release, self.jobs)
        self.effects = JobEffects(brokers.tables, self.roles, cause_jobs, cluster.limit_factor)
        self._unread: set[str] = set()
        """The workers in a stack without a broker that can be read, so that only effects show their jobs."""
        self._backlog_seconds = _BACKLOG_SECONDS * cluster.limit_factor
        self._overloaded: list[str] = []
        self.queues = GrowingQueues()
        self.stops: dict[str, WorkerStop | str] = {}
        """The stop of each worker, or why it was not tested."""

    @contextlib.contextmanager
    def watching(self, state: State) -> Iterator[None]:
        """Wrap the sweeps of one state."""
        began = self._periods[state][0] if state.is_control and state in self._periods else clock.now()
        self._periods[state] = began, math.inf
        self._brokers.begin_period()
        try:
            yield
            if not self.effects.resumed:
                return
            if state in (State.OLD, State.MIGRATED):
                self.effects.old_until = clock.now()
            elif state is State.NEW:
                self.effects.end_new(began, is_only_witness=bool(self._unread))
            elif state.is_mix:  # the copies are about to be killed
                self.effects.settle(began)
        finally:
            self._periods[state] = began, clock.now()

    @property
    def reached_limits(self) -> list[str]:
        backlogs = [f"the queue {name} kept a backlog for {self._backlog_seconds:g} s" for name in self._overloaded]
        return [*backlogs, *self._brokers.reached_limits, *self.effects.reached_limits]

    @property
    def counted_by_effects(self) -> set[str]:
        """The workers whose jobs only their effects show."""
        return self._unread if self.effects.known else set()

    def learn_effects(self) -> None:
        """Find out what the workers write, and which tables are their queues."""
        tables = self._brokers.tables
        if not tables.is_searching:
            return
        of_brokers = self.jobs.refresh()
        self.roles.update()
        candidates = self.roles.unobserved - {self.jobs.producer_of(each) for each in of_brokers}

        def await_brokers() -> None:
            if of_brokers:
                self._wait_for_jobs(State.OLD, 0.0, clock.now())

        may_sleep = bool(candidates) and not of_brokers
        self.effects.learn(await_brokers, has_other_queue=bool(of_brokers), may_sleep=may_sleep)
        self.jobs.resumed = self.effects.resumed
        if tables.names and len(candidates) == 1:
            self.jobs.table_worker = candidates.pop()
        elif not (tables.names or of_brokers):
            self._unread = candidates

    def conclude(self, *, is_disturbed: bool) -> None:
        """Complete the count of the effects, unless a fault may have lost jobs. The stack's own workers run again."""
        if is_disturbed:
            self.effects.abandon()
        self._periods[State.WORKER_STOP] = self._stops_began, clock.now()
        self.effects.conclude(lambda: self._explained(self.jobs.refresh()), is_only_witness=bool(self._unread))
        stops = [stop for name in self.counted_by_effects if isinstance(stop := self.stops.get(name), WorkerStop)]
        self.stops |= {stop.service: stop for stop in with_outcomes(stops, self._effect_counts())}

    def discard(self, state: State) -> None:
        """Forget the sweeps of this state. Their jobs get no rows."""
        self._counted.update(each.job.number for each in self.jobs.deliveries if each.state is state)
        if not state.is_control:  # whose jobs would otherwise seem to be the stack's own
            self._periods.pop(state, None)
        self._backlogs = {key: None for key in self._backlogs if key[1] is not state}
        self.queues.discard(state)

    def begin_stops(self) -> None:
        self._periods.setdefault(State.WORKER_STOP, (clock.now(), math.inf))

    def settle(self, state: State, since: float) -> list[Row]:
        """Wait until the jobs of a sweep that began at `since` have ended, and return their rows."""
        ended = clock.now()
        self.jobs.refresh()
        self.roles.update()
        queues = self._wait_for_jobs(state, since, ended)
        # Only the final sample may show that a queue grows, and its consumer gets its time too.
        if self.queues.lacking(queues) and clock.now() - ended < _CONSUMER_SECONDS:
            queues = self._wait_for_jobs(state, since, ended)
        self.queues.add(state, queues)
        self.roles.update()
        own = self._of_sweep(state, since, math.inf)
        # A job may postpone itself, as behind a rate limit. If it then finishes, its retry only warns.
        finished = {each.job.origin for each in own if each.fate is Fate.FINISHED}
        own = [each for each in own if not (each.fate.is_failure and each.job.origin in finished)]
        self._counted.update(each.job.number for each in own if each.fate.is_failure)
        flaky = {each.job.queue for each in self.jobs.deliveries if each.state is State.OLD and each.fate.is_failure}
        stuck = {each.job.number for each in unended.stuck(self.jobs.overdue())}
        return list(rows.of_sweep(state, own, flaky, stuck))

    def needs_more_jobs(self, state: State, since: float, sweeps: int) -> bool:
        """Whether a paused worker has got a job of the latest sweep, or another has had none in this state yet."""
        if self.counted_by_effects:
            # Only these states start a worker, which may take its time.
            may_start = state in (State.NEW, State.ROLLED_BACK, State.OLD_WORKERS)
            return not self.effects.has_any(self._periods[state][0]) and (may_start or sweeps < SWEEPS_FOR_A_JOB)
        latest = [each for each in self.jobs.deliveries if each.job.enqueued >= since]
        if not all(each.is_intended_in(state) for each in latest):
            return True
        is_hopeless = bool(self.queues.stalled) or any(state is other for _, other in self._backlogs)
        return sweeps < SWEEPS_FOR_A_JOB and bool(self._idle_in(state)) and not is_hopeless

    def last_jobs(self) -> dict[str, float]:
        """Return when each task took its last job, by its id."""
        in_order = sorted(self.jobs.deliveries, key=lambda each: each.job.taken)
        return {each.worker.id: each.job.taken for each in in_order if each.worker}

    def active_workers(self) -> list[str]:
        """Return the services that have taken a job."""
        return sorted({each.service for each in self.jobs.deliveries} - {""} | self.counted_by_effects)

    def accept_failures(self, is_accepted: Callable[[str, float, float], bool]) -> None:
        """Set apart the failed jobs for whose worker and times `is_accepted` holds. A lost job is never accepted."""
        for each in self.jobs.deliveries:
            is_judged = each.job.number in self._counted
            if each.fate.is_failure and not is_judged and is_accepted(each.service, *_span(each)):
                self._accepted.add(each.job.number)
        self._counted |= self._accepted

    def rows(self, is_disturbed: Callable[[float, float], object]) -> Iterator[Row]:
        """Yield the rows that `settle` has not returned, except for jobs in a time for which `is_disturbed` holds."""
        yield from self.queues.rows()
        others = [each for each in self.jobs.deliveries if each.job.number not in self._counted]
        others = [each for each in others if not _is_late_retry(each)]
        overdue = {each.job.number for each in self.jobs.overdue()}
        yield from rows.of_others((each for each in others if not is_disturbed(*_span(each))), overdue)
        yield from rows.of_queues(self.jobs.deliveries)
        surpluses = self.effects.surpluses(self.jobs.first_pause, self._stops_began)
        yield from rows.of_effects(self._effect_counts(), surpluses)
        for name, stop in self.stops.items():
            yield from rows.of_stop(stop) if isinstance(stop, WorkerStop) else [rows.untested_stop(name, stop)]
        for name, state in self._backlogs:
            reason = f"the queue {name} had a backlog, so jobs of the sweeps may not have run"
            yield gap(state, Subject(Aspect.QUEUE, name), reason)
        for name, states, reason in self._untested_jobs():
            yield from (gap(state, Subject(Aspect.JOB, name), reason) for state in states)

    def audit(self, cells: Sequence[Cell]) -> JobsAudit | None:
        """Return the audit of the jobs, or None without any. `cells` are the judge's cells that have not passed."""
        erring = {
            (cell.state, cell.subject.name) for cell in cells if cell.subject.aspect is Aspect.LOG and cell.failures
        }
        stops = [stop for stop in self.stops.values() if isinstance(stop, WorkerStop)]
        logged = [cell for cell in cells if cell.subject.aspect is Aspect.LOG and cell.judgment is Judgment.FAILED]
        counts = self._effect_counts(has_errors=any(c.state is State.NEW and c.subject.is_worker for c in logged))
        # The ledger already has the jobs of a table.
        counts = [count for count in counts if count.lost or count.table not in self._brokers.tables.names]
        if not (self.jobs.deliveries or counts):
            return None
        hanging = {(cell.state, cell.subject.name) for cell in cells if cell.symptom == UNFINISHED}
        late = self.jobs.overdue()
        overdue = {each.job.number for each in late if (each.state, each.job.queue) in hanging}
        deliveries = with_doubts(self.jobs.deliveries, erring)
        for effect in self.effects.known:
            deliveries = list(with_effects(deliveries, effect))
        return audit_of(deliveries, stops, self._accepted, overdue).with_effects(counts)

    def close(self) -> None:
        self._brokers.close()

    @property
    def _stops_began(self) -> float:
        return self._periods.get(State.WORKER_STOP, (math.inf,))[0]

    def _effect_counts(self, *, has_errors: bool = False) -> list[EffectCount]:
        return self.effects.counts(self._explained(self.jobs.deliveries), self._state_at, has_errors=has_errors)

    def _explained(self, deliveries: Sequence[Delivery]) -> list[float]:
        tables = set(self._brokers.tables.names) - {name.name for name in self.queues.stalled}
        return list(unfinished(deliveries, tables, self.jobs.at_stops))

    def _untested_jobs(self) -> Iterator[tuple[str, Sequence[State], str]]:
        """Yield the services whose jobs were not tested, with the states and the reason."""
        swept = [state for state in self._periods if state is not State.WORKER_STOP and not state.is_span]
        is_counted = bool(self._unread and self._effect_counts())
        for name, problem in () if is_counted else self._brokers.problems.items():
            yield name, swept, f"the queues of {name} were not read: {problem}"
        changed = {*self._release.changes, *self._release.added}
        producers = {self.jobs.producer_of(each) for each in self.jobs.deliveries}
        if not is_counted and (names := listed(sorted(self.roles.unobserved & changed - producers))):
            yield names, swept, _why_uncounted(names, self._brokers.tables.names)
        for state, (began, ended) in self._periods.items() if self.counted_by_effects else ():
            if state in swept and not self.effects.has_any(began, ended) and state is not State.OLD:
                yield listed(sorted(self._unread)), [state], f"no job had an effect {state.description}"
        if names := listed(sorted(self.jobs.workers.difference(self.active_workers(), self.roles.both))):
            yield names, swept, f"the Locust file caused no job for {names}: add a Locust task that does"
        idle = defaultdict(list)
        for state in swept[1:] if not self.queues.stalled else ():
            for name in self._idle_in(state):
                idle[name].append(state)
        for name, states in idle.items():
            yield name, states, f"{name} took no job {', nor '.join(state.description for state in states)}"

    def _idle_in(self, state: State) -> set[str]:
        """Return the workers that had jobs in the control, and none in this state in its intended version."""
        deliveries = self.jobs.deliveries
        # The old web service has no jobs for a worker that only the new one uses.
        models = (State.OLD,) if state.has_old_server else (State.OLD, State.NEW)
        expected = {each.service for each in deliveries if each.state in models} & self.roles.workers
        return expected - {each.service for each in deliveries if each.state is state and each.is_intended_in(state)}

    def _wait_for_jobs(self, state: State, since: float, ended: float) -> Queues:
        def look() -> Done[None] | NotYet:
            return self._have_ended(state, since, ended)

        with contextlib.suppress(DeadlineExceeded):
            wait_until(look, what="the workers", timeout=_START_SECONDS + self._backlog_seconds, interval=_POLL_SECONDS)
        time.sleep(LOG_DELAY_SECONDS)
        self.jobs.refresh()
        return self._brokers.queues(is_final=True)

    def _have_ended(self, state: State, since: float, ended: float) -> Done[None] | NotYet:
        waited = clock.now() - ended
        queues = self._brokers.queues()
        lacking = self.queues.lacking(queues)
        if lacking and (waited < _CONSUMER_SECONDS or (waited < _START_SECONDS and self._is_starting())):
            return NotYet(f"nothing consumes the queue {lacking[0].name}")
        self.jobs.refresh()
        own = [each for each in self._of_sweep(state, since, ended) if each.is_due]
        waiting = {QueueName(each.broker, each.job.queue) for each in own if each.fate is Fate.WAITING}
        # RabbitMQ shows a single job only when it delivers it.
        waiting |= {name for name, queue in queues.items() if queue.waiting and name.service in self._brokers.pushing}
        backlogs = [name.name for name in waiting if name in queues and queues[name].is_consumed]
        if waited < _RUNNING_SECONDS and (backlogs or any(map(_may_be_running, own))):
            return NotYet("jobs are waiting or running")
        # A job that a later one has overtaken is not in a backlog, but may be scheduled.
        taken = {each.job.queue for each in self.jobs.deliveries if each.job.taken and each.job.enqueued > ended}
        behind = [name for name in backlogs if name not in taken]
        if behind and waited < self._backlog_seconds and not self._overloaded:
            return NotYet(f"the queue {behind[0]} has a backlog")
        if self.counted_by_effects:
            began = self._periods[state][0]
            if waited < _RUNNING_SECONDS and not self.effects.is_settled(since):
                return NotYet("rows are waiting for their effects")
            if clock.now() < began + _START_SECONDS and not self.effects.has_any(began) and self._is_starting():
                return NotYet("a worker is starting")
        elif waited < JOB_SECONDS and self.roles.unobserved:
            return NotYet("jobs that no broker shows may be running")
        self._overloaded += behind
        self._backlogs |= dict.fromkeys((name, state) for name in backlogs)
        return Done(None)

    def _is_starting(self) -> bool:
        return is_any_busy(self.roles.containers())

    def _of_sweep(self, state: State, since: float, ended: float) -> list[Delivery]:
        """Return the jobs from the time of a sweep, and the jobs that workers enqueued soon after it."""
        own = []
        for each in self.jobs.deliveries:
            follows_job = self.jobs.producer_of(each) in self.roles.workers
            if since <= each.job.enqueued <= ended + (JOB_SECONDS if follows_job else 0) and each.is_intended_in(state):
                own.append(each)
        return own

    def _state_at(self, moment: float) -> State:
        for state, (began, ended) in self._periods.items():
            if began <= moment <= ended:
                return state
        return self._state_of_stack(moment) or State.AFTER_LOAD


def _why_uncounted(services: str, queues: Sequence[str]) -> str:
    if queues:
        return f"several services may take the jobs of {listed(queues)}, so those of {services} were not told apart"
    return (
        f"the jobs of {services} were not counted: none was seen in Redis, RabbitMQ or a table, and no table has a "
        "fixed number of their effects for each row that the requests add, or a fault was injected"
    )


def _is_late_retry(delivery: Delivery) -> bool:
    """Whether an earlier job has failed again after the load. That says nothing about the control at that time."""
    is_retry = delivery.job.origin != delivery.job.number
    return is_retry and delivery.fate.is_failure and delivery.state in (State.AFTER_LOAD, State.WORKER_STOP)


def _span(delivery: Delivery) -> tuple[float, float]:
    """Return when a job began to run, and when it or else its worker ended, as far as that is known."""
    began = delivery.job.taken or delivery.job.enqueued
    worker_ended = delivery.worker.ended if delivery.worker else math.inf
    return began, delivery.ended or worker_ended


def _may_be_running(delivery: Delivery) -> bool:
    if delivery.fate is Fate.UNKNOWN and not delivery.ended:
        return clock.now() < delivery.job.taken + JOB_SECONDS
    return delivery.fate is Fate.RUNNING
