"""Counts jobs by their effects: the rows that a worker inserts or updates for each row that a request adds. Pure.

Only the times of the rows are known. An effect counts for the latest row that still lacks one, so the total is exact,
and a backlog that drains leaves only the rows of the time in which it did not.
"""

from __future__ import annotations

import bisect
import dataclasses
import itertools
import math
import statistics
from collections import Counter
from collections.abc import Collection, Iterator, Mapping, Sequence
from typing import Literal, NamedTuple

from msgspec.structs import replace

from pytest_swarm.analysis.audits.release.jobs import EffectCount, WorkerStop
from pytest_swarm.analysis.audits.release.states import State
from pytest_swarm.checks.release.observers.jobs.brokers.probe.job import Fate
from pytest_swarm.checks.release.observers.jobs.brokers.probe.table_rows import Activity
from pytest_swarm.checks.release.observers.jobs.brokers.table_queues import MIN_HELD_ROWS
from pytest_swarm.checks.release.observers.jobs.ledger import Delivery

_READING_SECONDS = 1.5
"""The tables are read one after another, so an effect may show one reading before its cause."""
_MAX_SOURCES = 4
_MAX_COMBINATIONS = 70
ROUND_ROWS = 10
_ROWS_PER_EXTRA = 25
"""A scheduler may add a few rows to the table of an effect. With more, unrelated tables would seem to be its source."""
_AHEAD_SHARE = 0.1
_TICK_SECONDS = 1.5
_RISE_FACTOR = 3


class Round(NamedTuple):
    """One repetition of a state after the load, in which a backlog of jobs builds up and drains."""

    state: State
    began: float
    ended: float


class JobEffect(NamedTuple):
    """Each row of the tables in `source` gets `ratio` rows in `table`, or an update if that is the same table."""

    source: str
    table: str
    ratio: int
    rows: Sequence[float]
    effects: Sequence[float]

    def missing(self) -> list[float]:
        """Return the rows without their whole effect."""
        owed: list[float] = []
        ahead = 0
        events = [(time, False) for time in self.rows for _ in range(self.ratio)]
        for time, is_effect in sorted([*events, *((time, True) for time in self.effects)]):
            if is_effect and owed:
                owed.pop()
            elif is_effect or ahead:
                ahead += 1 if is_effect else -1
            else:
                owed.append(time)
        return owed[:: self.ratio]

    def has_run_ahead(self, until: float) -> bool:
        """Whether the effects have outnumbered their causes at any time until then."""
        causes = [time for time in self.rows for _ in range(self.ratio)]
        effects = self.effects[self.slack(until) :]
        pairs = zip(effects, itertools.chain(causes, itertools.repeat(math.inf)), strict=False)
        return any(time + _READING_SECONDS < cause for time, cause in pairs if time < until)

    def slack(self, until: float) -> int:
        return 0 if self.table == self.source else sum(time < until for time in self.rows) // _ROWS_PER_EXTRA

    def leads(self, delay: float = 0.0) -> Iterator[tuple[float, int]]:
        """Yield the time of each row and effect, and how far the effects are then ahead. `delay` postpones them."""
        rows = [(time, -self.ratio) for time in self.rows]
        effects = [(time + delay, 1) for time in self.effects]
        lead = 0
        for time, change in sorted([*rows, *effects]):
            lead += change
            yield time, lead

    def extras(self) -> list[float]:
        """Return the effects that no row has caused: each has put them further ahead than ever."""
        found: list[float] = []
        lead = 0
        for time, lead in self.leads():
            if lead > len(found):
                found.append(time)
        return found[len(found) - max(lead, 0) :]

    @property
    def is_ahead(self) -> bool:
        """Whether there are more effects than a scheduler, or a few repeated jobs, would explain."""
        return self.surplus(math.inf) > _AHEAD_SHARE * len(self.rows)

    @property
    def lag(self) -> float:
        """How long a row usually waits for its effect."""
        pairs = zip(self.rows, self.effects[:: self.ratio], strict=False)
        return max(statistics.median([effect - row for row, effect in pairs] or [0.0]), 0.0)

    def surplus(self, until: float) -> int:
        """Return the number of jobs by which the effects were ahead at that time."""
        effects = sum(time < until for time in self.effects)
        return max(effects // self.ratio - sum(time < until for time in self.rows), 0)


def effects_among(tables: Mapping[str, Activity], resumed: float, until: float) -> list[JobEffect]:
    """Return the effects that fell behind in the pause, and caught up. Only the old version has run `until` then."""
    kept = {name: table for name, table in tables.items() if not (table.deleted or table.may_miss_rows)}
    sources = {name: table.added for name, table in kept.items() if table.held >= MIN_HELD_ROWS}
    groups = dict(_groups_of(sources))
    found = []
    for name, table in kept.items():
        if name in sources:
            options = [JobEffect(name, name, 1, table.added, table.updated)]
        elif table.added and not table.held:
            options = [JobEffect(source, name, 0, rows, table.added) for source, rows in groups.items()]
        else:
            continue
        fitting = [each for option in options if (each := _fitted(option, resumed, until))]
        # Several tables may have grown alike, as orders and order_lines do.
        found += sorted(fitting, key=_misfit)[:1]
    return found


def _misfit(effect: JobEffect) -> tuple[int, int]:
    """Count the effects without an earlier row and the rows without a later effect, which a total would offset."""
    leads = [0, *(lead for _, lead in effect.leads(_READING_SECONDS))]
    uncaused = max(leads)
    lacking = uncaused - leads[-1]
    return uncaused + lacking, len(effect.source)


def _groups_of(sources: Mapping[str, Sequence[float]]) -> Iterator[tuple[str, Sequence[float]]]:
    """Yield the rows of each table, and of several together: tickets and comments may each cause a mail."""
    yield from sources.items()
    for size in range(2, _MAX_SOURCES + 1):
        if math.comb(len(sources), size) <= _MAX_COMBINATIONS:
            for names in itertools.combinations(sorted(sources), size):
                yield " and ".join(names), sorted(time for name in names for time in sources[name])


def _fitted(effect: JobEffect, resumed: float, until: float) -> JobEffect | None:
    """Return the effect with its ratio, unless it has ever preceded its rows, or some have never got it."""
    rows = [time for time in effect.rows if time < until]
    effects = [time for time in effect.effects if time < until]
    ratio = round(len(effects) / len(rows)) if rows else 0
    if not ratio or len(effects) > len(effect.rows) * ratio + effect.slack(until):
        return None
    fitted = effect._replace(ratio=ratio)
    return None if fitted.has_run_ahead(until) or any(time < resumed for time in fitted.missing()) else fitted


def written_by_workers(tables: Mapping[str, Activity]) -> list[str]:
    """Return the tables that changed only after the pause, apart from their new rows."""
    quiet = {name: table for name, table in tables.items() if not table.changes_in_pause}
    return [name for name, table in quiet.items() if table.drained or (table.changes_later and not table.held)]


def unfinished(
    deliveries: Sequence[Delivery], tables: Collection[str], at_stops: Mapping[int, Fate]
) -> Iterator[float]:
    """Yield when each job was enqueued that a broker shows as unfinished. `tables` may only mirror another broker."""
    for origin, each in {each.job.origin: each for each in deliveries}.items():
        is_unfinished = each.fate not in (Fate.FINISHED, Fate.UNKNOWN) or each.is_open or each.is_set_aside
        is_passed_over = each.fate is Fate.WAITING and each.is_due and each.job.queue in tables
        if (is_unfinished and not is_passed_over) or at_stops.get(origin) is Fate.UNKNOWN:
            yield each.job.enqueued


def unexplained(effect: JobEffect, explained: Sequence[float]) -> list[float]:
    """Return the missing rows, without one for each job that a broker has seen to fail, be cut, or wait."""
    missing = effect.missing()
    for time in explained[: len(missing)]:
        missing.remove(min(missing, key=lambda row: abs(row - time)))
    return missing


def gains_more_rows(before: Sequence[float], seconds_before: float, after: Sequence[float], seconds: float) -> bool:
    """Whether a table gains more rows without a request: twice as many at once, or far more in the same time."""

    def most_at_once(times: Sequence[float]) -> int:
        return max((bisect.bisect(times, time + _TICK_SECONDS) - index for index, time in enumerate(times)), default=1)

    is_faster = len(after) * seconds_before >= _RISE_FACTOR * (len(before) + 1) * max(seconds, seconds_before)
    return is_faster or most_at_once(after) >= 2 * most_at_once(before)


def with_outcomes(stops: Sequence[WorkerStop], counts: Sequence[EffectCount]) -> Iterator[WorkerStop]:
    """Yield the stops that the effects decide. Of several workers, those that were caught in a query had the jobs."""
    lacking = [count for count in counts if State.WORKER_STOP in count.lost]
    for stop in [stop for stop in stops if stop.held] or (stops if lacking else ()):
        yield replace(stop, outcome=_outcome(stop, lacking), met_backlog=True)


def _outcome(stop: WorkerStop, lacking: Sequence[EffectCount]) -> Literal["finished", "returned", "lost", "unknown"]:
    if not lacking:
        return "returned" if stop.has_cut_hold else "finished"
    may_be_blocked = all(count.lacks_last_effects for count in lacking)
    return "unknown" if may_be_blocked else "lost"


def with_effects(deliveries: Sequence[Delivery], effect: JobEffect) -> Iterator[Delivery]:
    """Let a job with an unknown outcome finish if a row was added with it, and has got its effect.

    A queue counts only if all its jobs in the control came with such a row.
    """

    def row_of(delivery: Delivery, rows: Sequence[float]) -> float | None:
        near = [row for row in rows if abs(row - delivery.job.enqueued) < _READING_SECONDS]
        return min(near, key=lambda row: abs(row - delivery.job.enqueued), default=None)

    control = [each for each in deliveries if each.state is State.OLD]
    jobs = Counter(each.job.queue for each in control)
    others = {each.job.queue for each in control if row_of(each, effect.rows) is None}
    done = list((Counter(effect.rows) - Counter(effect.missing())).elements())
    for each in deliveries:
        is_open = each.fate is Fate.UNKNOWN and not each.is_set_aside and each.job.queue in jobs.keys() - others
        if is_open and (row := row_of(each, done)) is not None:
            done.remove(row)
            each = dataclasses.replace(each, fate=Fate.FINISHED)
        yield each
