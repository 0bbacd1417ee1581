"""Which copies of a worker are stopped, and what their stops add up to."""

from types import SimpleNamespace as Fake
from unittest import mock

import pytest

from pytest_swarm.analysis.audits.release.jobs import WorkerStop
from pytest_swarm.checks.release.observers.jobs import worker_stop
from pytest_swarm.checks.release.observers.jobs.worker_stop import StopTrial, Variation
from pytest_swarm.checks.release.steps.worker_stops import stops as worker_stops

CORRECT = {"outcome": "finished"}
IGNORES = {"outcome": "finished", "was_killed": True, "later_jobs": 3, "exit_seconds": 20}
KILLED = {"outcome": "lost", "was_killed": True, "exit_seconds": 0.2}
OWN, KILL, TERM = Variation(), Variation(is_ignored=True), Variation("SIGTERM")


@pytest.fixture
def stop_after(monkeypatch):
    def run(script):
        def stop_copies(stack, stage, stops):
            return {name: result_of(variation) for name, variation in stops.items()}

        def result_of(variation):
            seen = script.pop(variation)
            usual = {"grace_seconds": 20, "exit_seconds": 1.5, "handles_signal": True, "was_killed": False}
            if isinstance(seen, str):
                return seen
            return WorkerStop(service="worker", program="php", signal=variation.signal or "SIGQUIT", **(usual | seen))

        monkeypatch.setattr(worker_stops, "_stop_copies", stop_copies)
        background = Fake(stops={})
        worker_stops.stop_workers(None, None, ["worker"], background)
        assert not script
        return background.stops["worker"]

    return run


def test_a_correct_worker_is_stopped_once(stop_after):
    assert stop_after({OWN: CORRECT}).is_correct


def test_a_worker_that_ignores_its_signal_is_killed_in_a_job_and_gets_the_other_signal(stop_after):
    stop = stop_after({OWN: IGNORES, KILL: KILLED, TERM: CORRECT})

    assert (stop.outcome, stop.cause, stop.exit_seconds) == ("lost", "job-signal-ignored", 20)
    assert (stop.other_signal, stop.other_exit_seconds) == ("SIGTERM", 1.5)


@pytest.mark.parametrize("with_sigterm", [IGNORES, {"outcome": "lost"}, {"outcome": "unknown"}, "its copy took no job"])
def test_a_signal_is_advised_only_if_it_has_worked(stop_after, with_sigterm):
    assert stop_after({OWN: IGNORES | {"outcome": "lost"}, TERM: with_sigterm}).other_exit_seconds is None


@pytest.mark.parametrize(("taken", "is_open", "is_stopped"), [(11, False, True), (9, True, True), (9, False, False)])
def test_a_copy_is_stopped_during_a_job_that_an_earlier_sweep_has_left(taken, is_open, is_stopped):
    job = Fake(job=Fake(enqueued=5, taken=taken), worker=Fake(id="copy"), is_due=True, is_open=is_open)
    trial = StopTrial.__new__(StopTrial)
    vars(trial).update(_watch=Fake(deliveries=[job]), _copy=Fake(task="copy"), _probe=mock.Mock(), _began=10)
    vars(trial).update(_queries_its_queue=False, is_stopping=False)

    trial.stop_if_busy()

    assert trial.is_stopping is is_stopped


@pytest.mark.parametrize(
    ("arguments", "after_signal", "cause", "logged"),
    [
        (["tasks"], "INFO stopping", "jobs-lost", ""),
        (["tasks", "--worker-shutdown-timeout", "25"], "INFO stopping", "job-own-timeout", ""),
        (["tasks", "--worker-shutdown-timeout", "25"], "KeyError: the-password", "jobs-lost", "KeyError: *"),
    ],
)
def test_the_cause_of_a_lost_job_comes_from_the_copys_command_and_log(
    monkeypatch, arguments, after_signal, cause, logged
):
    seen = {"signal": "SIGTERM", "exit_seconds": 1.94, "program": "worker", "handles_signal": True, "was_killed": False}
    job = Fake(job=Fake(number=1, taken=9, queue="q"), worker=Fake(id="copy"), is_due=True, is_open=True, ended=0)
    watch = mock.Mock(deliveries=[job], at_stops={})
    watch.brokers.tables.names = ()
    copy = mock.Mock(task="copy")
    log = f"1970-01-01T00:00:09.000000000Z OSError: earlier\n1970-01-01T00:00:11.000000000Z {after_signal}\n"
    copy.node.client.api.logs.return_value = log.encode()
    monkeypatch.setattr(worker_stop, "new_spec_of", lambda *_: {"TaskTemplate": {"ContainerSpec": {}}})
    trial = StopTrial.__new__(StopTrial)
    vars(trial).update(service="worker", _watch=watch, _copy=copy, _variation=OWN, _details={"Args": arguments})
    vars(trial).update(_release=Fake(swarm=Fake(confidential={"the-password"})), _grace=20, _durations=[2], _earlier=[])
    vars(trial).update(_response=lambda _: seen | {"signalled": 10.0})

    stop = trial.result()

    assert (stop.outcome, stop.cause, stop.logged) == ("lost", cause, logged)
