"""Tests the stop of each new worker after the load, with a sweep as the source of its jobs."""

from __future__ import annotations

import contextlib
import time
from collections.abc import Sequence

from pytest_swarm.analysis.audits.release.states import State
from pytest_swarm.checks.sweeps.background import SWEEPS_BESIDE_PAUSED, SWEEPS_FOR_A_JOB, BackgroundWork
from pytest_swarm.checks.sweeps.files import LocustFiles
from pytest_swarm.checks.sweeps.jobs.brokers.probe.job import Fate
from pytest_swarm.checks.sweeps.jobs.job_watch import JobWatch
from pytest_swarm.checks.sweeps.jobs.worker_stop import StopTrial
from pytest_swarm.checks.sweeps.worker_copies import WorkerCopies
from pytest_swarm.cluster.local import Cluster
from pytest_swarm.cluster.services.submission import api_errors
from pytest_swarm.runtime.background import in_background
from pytest_swarm.runtime.one_line import one_line
from pytest_swarm.stack.release import Release, new_spec_of

_POLL_SECONDS = 0.05
_FETCH_SECONDS = 1.5
"""How long after a sweep a worker may still take a job that no queue shows as waiting."""
_WAITING_SECONDS = 12.0


def stop_workers(
    cluster: Cluster, release: Release, names: Sequence[str], files: LocustFiles, background: BackgroundWork
) -> None:
    """Add a stop, or the reason against it, to `background` for each of these services. Raises what a mix raises."""
    jobs = background.jobs
    copies = WorkerCopies(cluster, release, jobs, {name: new_spec_of(release, name) for name in names}, "stop")
    with copies.running(), contextlib.ExitStack() as cleanup:
        trials = []
        for name, container in copies.containers.items():
            trials.append(cleanup.enter_context(contextlib.closing(StopTrial(release, name, container, jobs))))
            trials[-1].suspend_queries()
        background.begin_stops()
        for count in range(1, SWEEPS_BESIDE_PAUSED + 1):
            earlier = _count_taken(jobs, trials)
            _sweep_and_stop(files, jobs, trials)
            is_diverted = _count_taken(jobs, trials) > earlier
            if all(trial.is_stopping for trial in trials) or (count >= SWEEPS_FOR_A_JOB and not is_diverted):
                break
        copies.resume()
        for trial in trials:
            try:
                background.stops[trial.service] = trial.result() if trial.is_stopping else "its copy took no job"
            except api_errors(RuntimeError, OSError) as error:
                background.stops[trial.service] = one_line(error)


def _count_taken(jobs: JobWatch, trials: Sequence[StopTrial]) -> int:
    services = {trial.service for trial in trials}
    return sum(each.service in services for each in jobs.deliveries)


def _sweep_and_stop(files: LocustFiles, jobs: JobWatch, trials: Sequence[StopTrial]) -> None:
    """Cause jobs with a sweep, and stop each copy once it has taken one."""
    # A task may wait for its job's result, so the stops begin during the sweep, which has its own time limit.
    sweep = in_background(files.cause_jobs, "jobs")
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
