"""Chooses the workers whose stop is tested, and completes the ledger of the jobs."""

from __future__ import annotations

from pytest_swarm.analysis.responses.changes import format_paths
from pytest_swarm.checks.release.errors import sweep_errors
from pytest_swarm.checks.release.observers.effects.observer import EffectsObserver
from pytest_swarm.checks.release.observers.jobs.background import BackgroundWork
from pytest_swarm.checks.release.steps.step import LaterStep
from pytest_swarm.checks.release.steps.worker_stops.stops import stop_workers


class WorkerStopsStep(LaterStep):
    def run(self) -> None:
        swept = self._swept
        release = self._release
        progress = self._stack.cluster.progress
        background = self._stack.observer(BackgroundWork)
        names = []
        for name in background.active_workers():
            if name in release.services and (name in release.changes or name in release.added):
                if reason := self._obstacle_to_stops() or _obstacle_to_stop(background, name):
                    background.stops[name] = reason
                else:
                    names.append(name)
        if names:
            progress(f"stopping {format_paths(names)} during a job")
            try:
                with swept.timed("stopping workers during a job"):
                    swept.end_load()
                    stop_workers(self._stack, self._stage, names, background)
            except sweep_errors() as error:
                background.stops |= {name: swept.reason_of(error) for name in names if name not in background.stops}
        counter = self._stack.observer(EffectsObserver)
        if counter.effects.known:
            with swept.attempt(), progress.durations.of("waiting for the last jobs"):
                swept.end_load(awaits_recovery=False)
                counter.conclude()
        background.jobs.refresh()


def _obstacle_to_stop(background: BackgroundWork, name: str) -> str | None:
    if name in background.roles.both:
        return "it also serves requests, so its tasks cannot be paused"
    has_jobs = any(each.service == name and each.version != "old" for each in background.jobs.deliveries)
    return None if has_jobs or name in background.witness.workers else "its new version took no job"
