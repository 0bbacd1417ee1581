"""Pauses the workers in the control to learn what they write, and demands those effects for the rest of the release."""

from __future__ import annotations

import contextlib
import itertools
import math
from collections.abc import Callable, Iterator, Sequence
from concurrent import futures

from msgspec.structs import replace

from pytest_swarm.analysis.audits.release.jobs import EffectCount
from pytest_swarm.analysis.audits.release.states import State
from pytest_swarm.checks.release.observers.effects.effects import (
    JobEffect,
    Span,
    count_of,
    effects_among,
    unexplained,
    written_by_workers,
)
from pytest_swarm.checks.release.observers.jobs.brokers.table_watch import TableWatch
from pytest_swarm.checks.release.observers.service_roles import ServiceRoles
from pytest_swarm.checks.release.stages.swarm.containers import pause, resume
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
_STEADY_ROWS = 20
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
        self._on_new: Span = (0.0, 0.0)
        self._has_other_sources = False
        """Whether the new version's requests no longer write a table, so that effects may follow other rows."""
        self._missing_on_new = 0
        self._last_sweeps = math.inf
        self._final: list[EffectCount] = []
        """The counts of a new version that has none of the effects."""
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
        # Slow workers may catch up later.
        tables.end_search(keeps_others=bool(self.known or written_by_workers(tables.activity)))

    def read(self) -> list[JobEffect]:
        is_counting = self.resumed and not self._final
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

    def cause(self, is_enough: Callable[[float], bool], sweeps: int) -> float:
        """Cause jobs until `is_enough`, which gets the time of the first sweep. Return that time."""
        since = clock.now()
        self.read()  # a row has the time of the reading before it
        for _ in range(sweeps):
            self._cause_jobs()
            self.read()
            if is_enough(since):
                break
        return since

    def end_new(self, began: float, *, is_only_witness: bool) -> None:
        """End the sweeps of the new version. If it has had no effect, find out whether its workers write anything."""
        ended = clock.now()
        if is_only_witness and self.read() and self.rows_since(began) and not self.has_any(began):
            with contextlib.closing(self._tables.afresh()) as tables:
                self._pause_during_sweeps(tables)
                patience = max(began + self._redelivery_seconds - clock.now(), _SLEEP_SECONDS)
                _wait(lambda: bool(written_by_workers(tables.read())), patience)
                is_idle = not (written_by_workers(tables.activity) or tables.problems)
            if self.read() and not self.has_any(began):
                steady = [] if is_idle else [(began, math.inf)]
                counts = [count_of(each, each.missing(), steady, lambda _: State.NEW) for each in self.known]
                self._final = [replace(count, is_idle=is_idle) for count in counts]
        # A broker may drop the jobs of a worker that is still starting, and a rollback may cut the last ones.
        firsts = [time for each in self.read() for time in each.effects if time >= began]
        self._on_new = min(firsts, default=began), ended - self._quiet_seconds
        self._missing_on_new = self._missing_until(self._on_new[1])
        self._has_other_sources = any(each.held and each.added[-1] < began for each in self._tables.activity.values())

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
            _wait(lambda: self.is_settled(0.0, _SLEEP_SECONDS), self._redelivery_seconds)
            added = len(missing()) - earlier
            return self.has_any(since) and (not added or (added > 0 and next(partial) >= _PARTIAL_ROUNDS))

        if missing():
            self.settle(0.0)
        if not (rows := missing()):
            return
        # Enough later jobs also show whether the version gives only some rows their effect.
        self._last_sweeps = self.cause(lambda since: self.rows_since(since) >= _STEADY_ROWS, _STEADY_ROWS)
        _wait(lambda: not missing(), max(rows) + self._redelivery_seconds - clock.now())
        seconds = _DRAIN_FACTOR * self._redelivery_seconds
        if is_only_witness and not _wait(is_decided, seconds):
            self.reached_limits.append(f"the workers did not catch up with their jobs within {seconds:g} s")
            self.abandon()

    def counts(
        self, explained: Sequence[float], state_at: Callable[[float], State], *, has_errors: bool
    ) -> list[EffectCount]:
        """Return a count for each effect. With errors of a new worker, a missing effect is no change of design."""
        # Later losses seem to be those of the new version, if it had a backlog.
        had_backlog = self._missing_until(self._on_new[1]) < self._missing_on_new
        steady = [] if has_errors else [(self._last_sweeps, math.inf), *([] if had_backlog else [self._on_new])]
        return self._final or [count_of(each, unexplained(each, explained), steady, state_at) for each in self.known]

    def surpluses(self, mixes_began: float, stops_began: float) -> Iterator[tuple[State, str, int]]:
        """Yield the repeated jobs of each effect. In a mix, a broker may also give each job to the paused workers."""
        for each in () if self._has_other_sources else self.known:
            yield State.NEW, each.table, each.surplus(mixes_began)
            yield State.WORKER_STOP, each.table, each.surplus(math.inf) - each.surplus(stops_began)

    def _missing_until(self, moment: float) -> int:
        return sum(time <= moment for each in self.known for time in each.missing())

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


def _wait(is_done: Callable[[], bool], seconds: float) -> bool:
    def look() -> Done[bool] | NotYet:
        return Done(True) if is_done() else NotYet("some rows lack them")

    with contextlib.suppress(DeadlineExceeded):
        return wait_until(look, what="the effects of the jobs", timeout=seconds, interval=_POLL_SECONDS)
    return False
