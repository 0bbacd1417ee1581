"""Which workers get a stop, and why the others are reported as untested."""

from types import SimpleNamespace as Fake
from unittest import mock

import pytest

from pytest_swarm.checks.release.steps.worker_stops import step
from pytest_swarm.checks.release.steps.worker_stops.step import WorkerStopsStep
from pytest_swarm.stack.client.versions import CopyFailed


def stop_all(_stack, _stage, names, background):
    background.stops |= dict.fromkeys(names, "stopped")


@pytest.fixture
def stops_of(monkeypatch):
    def run(versions, *, changed=("a", "b"), added=(), both=(), by_effects=(), obstacle=None, stop=stop_all):
        """`versions` has the version of each worker that has taken a job."""
        jobs = mock.Mock(deliveries=[Fake(service=name, version=version) for name, version in versions.items()])
        background = Fake(stops={}, jobs=jobs, roles=Fake(both=both), witness=Fake(workers=by_effects))
        background.active_workers = lambda: list(versions)
        background.effects = Fake(resumed=0.0)
        swept = mock.MagicMock(reason_of=str)
        swept.stack.release = Fake(services=versions, changes=changed, added=added)
        swept.stack.observer = lambda _: background
        monkeypatch.setattr(WorkerStopsStep, "_obstacle_to_stops", lambda _: obstacle)
        monkeypatch.setattr(step, "stop_workers", stop)
        monkeypatch.setattr(step, "ServerStops", mock.Mock())
        WorkerStopsStep(swept).run()
        return background.stops

    return run


def test_only_the_changed_and_the_added_workers_are_stopped(stops_of):
    versions = {"a": "new", "b": "", "kept": ""}

    assert stops_of(versions, changed=["a"], added=["b"]) == {"a": "stopped", "b": "stopped"}


def test_a_worker_that_serves_requests_is_not_paused(stops_of):
    stops = stops_of({"a": "new", "b": "new"}, both=["a"])

    assert stops == {"a": "it also serves requests, so its tasks cannot be paused", "b": "stopped"}


def test_a_stop_needs_a_job_of_the_new_version_or_its_effects(stops_of):
    stops = stops_of({"a": "old", "b": "old", "kept": ""}, by_effects=["b"])

    assert stops == {"a": "its new version took no job", "b": "stopped"}


def test_an_obstacle_leaves_every_stop_untested(stops_of):
    assert stops_of({"a": "new", "b": "new"}, obstacle="no memory") == {"a": "no memory", "b": "no memory"}


def test_an_error_keeps_the_stops_that_have_a_result(stops_of):
    def fail_after_the_first(stack, stage, names, background):
        stop_all(stack, stage, names[:1], background)
        raise CopyFailed("no copy")

    assert stops_of({"a": "new", "b": "new"}, stop=fail_after_the_first) == {"a": "stopped", "b": "no copy"}
