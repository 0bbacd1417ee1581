"""Tests the stop of each new worker after the load, with a sweep as the source of its jobs."""

from __future__ import annotations

import contextlib
import functools
import threading
import time
from collections.abc import Callable, Mapping, Sequence
from concurrent import futures

from msgspec.structs import replace

from pytest_swarm.analysis.audits.release.jobs import WorkerStop
from pytest_swarm.analysis.audits.release.states import State
from pytest_swarm.checks.release.observers.effects.job_effects import JobEffects
from pytest_swarm.checks.release.observers.effects.observer import EffectsObserver
from pytest_swarm.checks.release.observers.jobs.background import SWEEPS_FOR_A_JOB, BackgroundWork
from pytest_swarm.checks.release.observers.jobs.brokers.probe.job import Fate
from pytest_swarm.checks.release.observers.jobs.job_watch import JobWatch
from pytest_swarm.checks.release.observers.jobs.stop_outcome import other_signal
from pytest_swarm.checks.release.observers.jobs.worker_stop import StopTrial, Variation
from pytest_swarm.checks.release.observers.observer import MAX_RUNS, ObservedStack
from pytest_swarm.checks.release.stages.swarm.blueprint import Blueprint
from pytest_swarm.checks.release.stages.swarm.stage import SwarmStage
from pytest_swarm.cluster.services.submission import api_errors
from pytest_swarm.runtime import clock
from pytest_swarm.runtime.background import in_background
from pytest_swarm.runtime.one_line import one_line

_POLL_SECONDS = 0.05
_FETCH_SECONDS = 1.5
"""How long after a sweep a worker may still take a job that no queue shows as waiting."""
_WAITING_SECONDS = 12.0
_BACKLOG_ROWS = 8
"""Enough for the copy to get some, although a broker may give its share to a paused worker."""
_BACKLOG_SECONDS = 2.0


def stop_workers(stack: ObservedStack, stage: SwarmStage, names: Sequence[str], background: BackgroundWork) -> None:
    """Add a stop, or the reason against it, to `background` for each of these services. Raises what a mix raises."""
    stop_copies = functools.partial(_stop_copies, stack, stage)
    background.stops |= stop_copies(dict.fromkeys(names, Variation()))
    stops = {name: stop for name in names if isinstance(stop := background.stops[name], WorkerStop)}
    # Whether SIGKILL has met a job at the end of the grace period was chance.
    ignoring = [name for name, stop in stops.items() if stop.later_jobs and stop.outcome != "lost"]
    for name, killed in stop_copies(dict.fromkeys(ignoring, Variation(is_ignored=True))).items():
        if isinstance(killed, WorkerStop):
            background.stops[name] = stops[name] = replace(stops[name], outcome=killed.outcome)
    others = {name: Variation(signal) for name, stop in stops.items() if (signal := other_signal(stop))}
    for name, tried in stop_copies(others).items():
        if isinstance(tried, WorkerStop):
            seconds = tried.exit_seconds if tried.is_correct else None
            background.stops[name] = replace(stops[name], other_signal=tried.signal, other_exit_seconds=seconds)


def repeat_stops(stack: ObservedStack, stage: SwarmStage, background: BackgroundWork) -> None:
    """Stop a further copy of each worker that has had a stop. The ledger has ended, so only the effects judge it."""
    names = [name for name, stop in background.stops.items() if isinstance(stop, WorkerStop)]
    _stop_copies(stack, stage, dict.fromkeys(names, Variation()))


def _stop_copies(
    stack: ObservedStack, stage: SwarmStage, stops: Mapping[str, Variation]
) -> dict[str, WorkerStop | str]:
    """Stop a new copy of each of these services during a job. Return each stop, or the reason against it."""
    if not stops:
        return {}
    background = stack.observer(BackgroundWork)
    effects = stack.observer(EffectsObserver).effects
    jobs = background.jobs
    results: dict[str, WorkerStop | str] = {}
    blueprint = Blueprint(workers=tuple(stops), new=frozenset(stops), suffix="stop")
    with stage.enter(blueprint, jobs) as site, contextlib.ExitStack() as cleanup:
        copies = site.workers
        assert copies is not None
        is_by_effects = bool(background.witness.workers) or jobs.until < clock.now()
        if is_by_effects:
            background.begin_stops()
            _await_first_effect(effects)
        trials = []
        for name, container in copies.containers.items():
            trial = StopTrial(stack.release, name, container, jobs, stops[name])
            trials.append(cleanup.enter_context(contextlib.closing(trial)))
            trial.suspend_queries()
        background.begin_stops()
        if is_by_effects:
            _stop_in_backlog(effects, trials)
        else:
            _stop_in_jobs(stack.cause_jobs, jobs, trials)
        _offer_later_jobs(stack.cause_jobs, jobs, [trial for trial in trials if trial.is_stopping], copies.resume)
        for trial in trials:
            try:
                results[trial.service] = trial.result() if trial.is_stopping else "its copy took no job"
            except api_errors(RuntimeError, OSError) as error:
                results[trial.service] = one_line(error)
    return results


def _stop_in_jobs(cause_jobs: Callable[[], None], jobs: JobWatch, trials: Sequence[StopTrial]) -> None:
    for count in range(1, MAX_RUNS + 1):
        earlier = _count_taken(jobs, trials)
        _sweep_and_stop(cause_jobs, jobs, trials)
        is_diverted = _count_taken(jobs, trials) > earlier
        if all(trial.is_stopping for trial in trials) or (count >= SWEEPS_FOR_A_JOB and not is_diverted):
            break


def _await_first_effect(effects: JobEffects) -> None:
    """Nothing else shows that a copy has started to take jobs."""

    def has_effect(since: float) -> bool:
        effects.settle(since, until_first=True)
        return effects.has_any(since)

    effects.cause(has_effect, MAX_RUNS)


def _stop_in_backlog(effects: JobEffects, trials: Sequence[StopTrial]) -> None:
    """Let jobs pile up behind the suspended queries of the copies, and stop those."""

    def is_enough(since: float) -> bool:
        return effects.rows_since(since) >= _BACKLOG_ROWS or any(trial.is_stopping for trial in trials)

    sweeps = in_background(lambda: effects.cause(is_enough, _BACKLOG_ROWS), "jobs")
    try:
        # A task may wait for its job's result, and a query may time out.
        futures.wait([sweeps], _BACKLOG_SECONDS)
        for trial in trials:
            trial.stop()
    finally:
        sweeps.result()


def _offer_later_jobs(
    cause_jobs: Callable[[], None], jobs: JobWatch, trials: Sequence[StopTrial], resume: Callable[[], None]
) -> None:
    """Cause jobs for the copies that outlast their signal, to see whether they take any. Then resume the others."""
    while any(trial.is_running and not trial.is_overdue for trial in trials):
        time.sleep(_POLL_SECONDS)
    since = clock.now()

    def is_undecided() -> bool:
        jobs.refresh()
        return any(trial.is_running and not trial.has_taken_later_job for trial in trials)

    def offer() -> None:
        for _ in range(SWEEPS_FOR_A_JOB):
            if not has_ended.is_set():
                cause_jobs()
                has_ended.wait(_FETCH_SECONDS)

    if not is_undecided():
        resume()
        return
    has_ended = threading.Event()
    # A task may wait for its job's result, which only a resumed worker delivers.
    sweeps = in_background(offer, "jobs")
    try:
        while is_undecided() and clock.now() < since + _WAITING_SECONDS and not sweeps.done():
            time.sleep(_POLL_SECONDS)
    finally:
        has_ended.set()
        resume()
        sweeps.result()


def _count_taken(jobs: JobWatch, trials: Sequence[StopTrial]) -> int:
    services = {trial.service for trial in trials}
    return sum(each.service in services for each in jobs.deliveries)


def _sweep_and_stop(cause_jobs: Callable[[], None], jobs: JobWatch, trials: Sequence[StopTrial]) -> None:
    """Cause jobs with a sweep, and stop each copy once it has taken one."""
    # A task may wait for its job's result, so the stops begin during the sweep, which has its own time limit.
    sweep = in_background(cause_jobs, "jobs")
    swept = time.monotonic()
    try:
        while time.monotonic() < swept + _patience(jobs) and not all(trial.is_stopping for trial in trials):
            time.sleep(_POLL_SECONDS)
            jobs.refresh()
            for trial in trials:
                trial.stop_if_busy()
            if not sweep.done():
                swept = time.monotonic()
    finally:
        sweep.result()


def _patience(jobs: JobWatch) -> float:
    """Return how long to wait after a sweep. A worker that polls a table may sleep for seconds."""
    tables = jobs.brokers.tables.names
    own = [each for each in jobs.deliveries if each.state is State.WORKER_STOP and each.job.queue in tables]
    return _WAITING_SECONDS if any(each.is_due and each.fate is Fate.WAITING for each in own) else _FETCH_SECONDS
