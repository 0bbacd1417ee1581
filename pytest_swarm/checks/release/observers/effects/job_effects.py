"""Pauses the workers in the control to learn what they write, and demands those effects for the rest of the release."""

from __future__ import annotations

import contextlib
import itertools
import math
from collections.abc import Callable, Collection, Iterator, Sequence
from concurrent import futures
from time import sleep

from pytest_swarm.analysis.audits.release.jobs import EffectCount
from pytest_swarm.analysis.audits.release.states import State
from pytest_swarm.checks.release.observers.effects.effects import (
    ROUND_ROWS,
    JobEffect,
    Round,
    effects_among,
    unexplained,
    written_by_workers,
)
from pytest_swarm.checks.release.observers.jobs.brokers.table_queues import MIN_HELD_ROWS
from pytest_swarm.checks.release.observers.jobs.brokers.table_watch import TableWatch
from pytest_swarm.checks.release.observers.service_roles import ServiceRoles
from pytest_swarm.checks.release.stages.swarm.containers import WorkerContainer, pause, resume
from pytest_swarm.runtime import clock
from pytest_swarm.runtime.background import in_background
from pytest_swarm.runtime.waiting import DeadlineExceeded, Done, NotYet, wait_until
from pytest_swarm.stack.client.versions import JOB_SECONDS

_PAUSE_SECONDS = 2.0
"""A request may wait for its job, or for a lock of the paused worker, so no pause is longer."""
_PAUSES = 3
_SLEEP_SECONDS = 12.0
"""How long a worker may sleep between two polls."""
_CLAIM_SECONDS = 5.0
"""How long a worker that has claimed all rows of a queue at once may take to end a job."""
_REDELIVERY_SECONDS = 60.0
"""NATS and SQS deliver a job again after 30 s by default, and Kafka after 45 s."""
_DRAIN_FACTOR = 5
_PARTIAL_ROUNDS = 2
_BACKLOG_SECONDS = 5.0
"""The longest pause for a backlog after the load. A paused task fails its healthcheck."""
_LATE_SECONDS = 3.0, 8.0
"""The shortest and the longest wait for what a server writes after its response."""
_POLL_SECONDS = 0.15


class JobEffects:
    """The effects of a release's jobs. The methods raise what a sweep raises, and the engine's errors."""

    def __init__(self, tables: TableWatch, roles: ServiceRoles, cause_jobs: Callable[[], None], factor: float) -> None:
        self._tables = tables
        self._roles = roles
        self._cause_jobs = cause_jobs
        self._redelivery_seconds = _REDELIVERY_SECONDS * factor
        self._quiet_seconds = JOB_SECONDS
        """How long the count may stand still while a job is on its way."""
        self.has_other_sources = False
        """Whether the new version's requests no longer write a table, so that effects may follow other rows."""
        self._written: set[str] = set()
        """The tables that the old workers write."""
        self.final: list[EffectCount] = []
        """The counts of a new version that has none of the effects."""
        self.is_redirected = False
        """Whether the new workers write a table that the old ones did not."""
        self.rounds: list[Round] = []
        self.resumed = 0.0
        self.old_until = math.inf
        self.known: list[JobEffect] = []
        self.reached_limits: list[str] = []

    def learn(self, await_brokers: Callable[[], object], *, has_other_queue: bool, may_sleep: bool) -> None:
        """Find the effects and the queues. `may_sleep` says that no broker shows when the workers have caught up."""
        tables = self._tables
        self.resumed = self._pause_during_sweeps(tables)
        await_brokers()

        def has_queue() -> bool:
            self.read()
            return tables.search(has_other_queue=has_other_queue)

        def has_caught_up() -> bool:
            if has_queue():
                return True
            filled = [table for table in tables.activity.values() if table.held]
            may_drain = any(table.deleted and not table.changes_in_pause for table in filled)
            return not filled or (bool(self.known) and not may_drain)

        _wait(has_caught_up, _SLEEP_SECONDS if may_sleep else 0)
        if may_sleep and self.known and all(each.table == each.source for each in self.known):
            _wait(has_queue, _CLAIM_SECONDS)
        firsts = [min(time for time in (*each.effects, clock.now()) if time >= self.resumed) for each in self.known]
        self._quiet_seconds += max(firsts, default=self.resumed) - self.resumed
        self._written = set(written_by_workers(tables.activity))
        # Slow workers may catch up later.
        tables.end_search(keeps_others=bool(self.known or self._written))

    def learn_of_servers(self, lag: float) -> bool:
        """Find what the servers write after their responses. The load has ended. `lag` is that of the workers' jobs."""
        shortest, longest = _LATE_SECONDS
        self._quiet_seconds = min(shortest + lag, longest)
        self._tables.note_pause(is_paused=True)
        with _paused_for(self._cause_jobs, self._roles.containers()) as has_responded:
            self._tables.note_pause(is_paused=False)
            self.resumed = clock.now()
            has_rows = any(table.held for table in self._tables.read().values())
            found = has_responded and has_rows and _wait(lambda: bool(self.read()), self._quiet_seconds)
        self.old_until = clock.now()
        return found

    def read(self) -> list[JobEffect]:
        is_counting = self.resumed and not self.final
        self.known = effects_among(self._tables.read(), self.resumed, self.old_until) if is_counting else []
        return self.known

    def abandon(self) -> None:
        self.resumed = 0.0
        self.known = []

    def has_any(self, since: float, until: float = math.inf) -> bool:
        """Whether a job has had an effect in that time, as of the latest reading."""
        return any(since <= time <= until for each in self.known for time in each.effects)

    def rows_since(self, since: float) -> int:
        return max((sum(time >= since for time in each.rows) for each in self.known), default=0)

    def is_settled(self, since: float, quiet: float = 0.0) -> bool:
        """Whether the rows since then have their effects, or the count has stopped rising."""
        owing = [each for each in self.read() if any(time >= since for time in each.missing())]
        return all(clock.now() > max(each.rows[-1], each.effects[-1]) + self._quiet_seconds + quiet for each in owing)

    def settle(self, since: float, *, until_first: bool = False) -> None:
        _wait(lambda: self.is_settled(since) or (until_first and self.has_any(since)), self._redelivery_seconds)

    def await_sleepers(self) -> None:
        """Wait for all missing effects, until even a worker that sleeps between its polls would have written one."""
        _wait(lambda: self.is_settled(0.0, _SLEEP_SECONDS), self._redelivery_seconds)

    def cause(self, is_enough: Callable[[float], bool], sweeps: int, sweep: Callable[[], None] | None = None) -> float:
        """Cause jobs until `is_enough`, which gets the time of the first sweep. Return that time."""
        since = self._tables.mark()
        for _ in range(sweeps):
            (sweep or self._cause_jobs)()
            self.read()
            if is_enough(since):
                break
        return since

    def cause_backlog(self, sweep: Callable[[], None], workers: Sequence[WorkerContainer]) -> None:
        def is_enough(since: float) -> bool:
            return self.rows_since(since) >= ROUND_ROWS or clock.now() > since + _BACKLOG_SECONDS - 1

        with _paused_for(lambda: self.cause(is_enough, ROUND_ROWS, sweep), workers):
            pass

    def run_round(self, state: State, cause_jobs: Callable[[], None]) -> None:
        began = self._tables.mark()
        self.rounds.append(Round(state, began, math.inf))
        cause_jobs()
        caused = clock.now()

        def has_ended() -> bool:
            # Effects that are ahead of their rows do not show when the last one is due.
            owing = [each for each in self.read() if each.is_ahead or any(time >= began for time in each.missing())]
            quiet = self._quiet_seconds + JOB_SECONDS  # a skipped job takes its time too
            return all(clock.now() > max(caused, each.effects[-1]) + quiet for each in owing)

        _wait(has_ended, self._redelivery_seconds)
        self.rounds[-1] = Round(state, began, clock.now())

    def await_redelivery(self) -> None:
        first, last = self.rounds[0].began, self.rounds[-1].ended
        seconds = last + self._redelivery_seconds - clock.now()
        _wait(lambda: not any(time >= first for each in self.read() for time in each.missing()), seconds)

    def end_new(self, began: float, *, is_only_witness: bool) -> None:
        """End the sweeps of the new version. If it has had no effect, find out whether its workers write anything."""
        if is_only_witness and self.read() and self.rows_since(began) and not self.has_any(began):
            is_idle = not self.writes_elsewhere((), max(began + self._redelivery_seconds - clock.now(), _SLEEP_SECONDS))
            if self.read() and not self.has_any(began):
                self.final = [_without_effects(each, is_idle=is_idle) for each in self.known]
        self.read()
        self.has_other_sources = any(each.held and each.added[-1] < began for each in self._tables.activity.values())

    def writes_elsewhere(self, usual: Collection[str] | None = None, seconds: float = _SLEEP_SECONDS) -> bool:
        """Pause the workers again, to see whether they write other tables than these, or than the old ones did."""
        usual = {*self._written, *(each.table for each in self.known)} if usual is None else usual
        with contextlib.closing(self._tables.afresh()) as tables:
            self._pause_during_sweeps(tables)
            is_writing = _wait(lambda: not set(written_by_workers(tables.read())).issubset(usual), seconds)
            return is_writing or bool(tables.problems)

    def conclude(self, explained: Callable[[], Sequence[float]], *, is_only_witness: bool) -> None:
        """Wait until no missing row can be merely late. `explained` returns the jobs that a broker accounts for."""

        def missing() -> list[float]:
            return [time for each in self.read() for time in unexplained(each, explained())]

        partial = itertools.count(1)

        def is_decided() -> bool:
            """Whether the count rises by just the later jobs, or again and again by only some. A backlog may stall."""
            if not (earlier := len(missing())):
                return True
            since = self.cause(lambda _: True, 1)
            self.await_sleepers()
            added = len(missing()) - earlier
            return self.has_any(since) and (not added or (added > 0 and next(partial) >= _PARTIAL_ROUNDS))

        self.settle(0.0)  # a job that explains a missing row may still be running
        if not (rows := missing()):
            return
        # A job may wait for later ones, as in a batch.
        self.cause(lambda since: self.rows_since(since) >= ROUND_ROWS, ROUND_ROWS)
        _wait(lambda: not missing(), max(rows) + self._redelivery_seconds - clock.now())
        seconds = _DRAIN_FACTOR * self._redelivery_seconds
        if is_only_witness and not _wait(is_decided, seconds):
            self.reached_limits.append(f"the workers did not catch up with their jobs within {seconds:g} s")
            self.abandon()
        self.settle(0.0)

    def unrequested(self) -> dict[str, Sequence[float]]:
        """Return when each table got the rows that no request is known to have caused."""
        tables = self._tables.activity
        others = {name: each.added for name, each in tables.items() if each.held < MIN_HELD_ROWS and not each.deleted}
        return others | {each.table: each.extras() for each in self.known if each.table != each.source}

    def idle(self, seconds: float) -> dict[str, list[float]]:
        """Send no request for that long after the last job, and return when each table gained rows."""
        # Quiet tables do not show that the last job has run: a worker may be asleep.
        sleep(_SLEEP_SECONDS)
        began = self._tables.mark()
        sleep(seconds)
        self.read()
        return {name: [time for time in each.added if time >= began] for name, each in self._tables.activity.items()}

    def surpluses(self, mixes_began: float, stops_began: float) -> Iterator[tuple[State, str, int]]:
        """Yield the repeated jobs of each effect. In a mix, a broker may also give each job to the paused workers."""
        for each in () if self.has_other_sources else self.known:
            yield State.NEW, each.table, each.surplus(mixes_began)
            yield State.WORKER_STOP, each.table, each.surplus(math.inf) - each.surplus(stops_began)

    def _pause_during_sweeps(self, tables: TableWatch) -> float:
        """Return when the workers were resumed."""
        workers = self._roles.containers()
        deadline = clock.now() + _PAUSES * _PAUSE_SECONDS

        def sweep() -> None:
            for _ in range(_PAUSES):
                if clock.now() < deadline:
                    self._cause_jobs()

        sweeps = None
        for _ in range(_PAUSES):
            try:
                pause(workers)
                tables.note_pause(is_paused=True)
                sweeps = sweeps or in_background(sweep, "jobs")
                futures.wait([sweeps], _PAUSE_SECONDS)
                tables.note_pause(is_paused=False)
                resumed = clock.now()
            finally:
                resume(workers)
            if futures.wait([sweeps], _PAUSE_SECONDS / 2).done:
                break
        assert sweeps is not None
        sweeps.result()
        return resumed


def _without_effects(effect: JobEffect, *, is_idle: bool) -> EffectCount:
    missing = len(effect.missing())
    return EffectCount(
        source=effect.source,
        table=effect.table,
        rows=len(effect.rows),
        done=len(effect.rows) - missing,
        lost={State.NEW: missing} if is_idle else {},
        has_changed=not is_idle,
        is_idle=is_idle,
    )


@contextlib.contextmanager
def _paused_for(sweep: Callable[[], object], workers: Sequence[WorkerContainer]) -> Iterator[bool]:
    """Pause the workers for a sweep and the block. Yield whether it has ended: a request may wait for its job."""
    with contextlib.ExitStack() as cleanup:
        cleanup.callback(resume, workers)
        pause(workers)
        running = in_background(sweep, "jobs")
        yield bool(futures.wait([running], _BACKLOG_SECONDS).done)
    running.result()


def _wait(is_done: Callable[[], bool], seconds: float) -> bool:
    def look() -> Done[bool] | NotYet:
        return Done(True) if is_done() else NotYet("more may follow")

    with contextlib.suppress(DeadlineExceeded):
        return wait_until(look, what="the effects of the jobs", timeout=seconds, interval=_POLL_SECONDS)
    return False
