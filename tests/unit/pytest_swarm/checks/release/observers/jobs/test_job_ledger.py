"""The fate of a job, from its broker, its worker's log, and that worker's stop."""

import pytest

from pytest_swarm.analysis.audits.release.jobs import WorkerStop
from pytest_swarm.analysis.audits.release.quotes import LogLine
from pytest_swarm.analysis.audits.release.states import State
from pytest_swarm.checks.release.observers.jobs.brokers.probe.job import Fate, Job
from pytest_swarm.checks.release.observers.jobs.ledger import (
    Delivery,
    StackTask,
    Witnesses,
    audit_of,
    deliveries_of,
    with_doubts,
)
from pytest_swarm.checks.release.observers.jobs.logged_jobs import Mention, mentions_in
from pytest_swarm.checks.release.observers.jobs.stop_outcome import judge_stop, other_signal

ID = "4964ccd3-e138-43d2-b1f0-ea06f27305c5"
TASKS = {
    "old": StackTask("old", "worker", "old", ended=50.0),
    "new": StackTask("new", "worker", "new"),
    "copy": StackTask("copy", "worker", "old", is_copy=True, ended=50.0),
}


@pytest.mark.parametrize(
    ("line", "fate"),
    [
        (f"Task mail.retry[{ID}] received", "running"),
        (f"Task mail[{ID}] succeeded in 0.5s: 'it failed, twice'", "finished"),
        (f"Task mail[{ID}] raised unexpected: KeyError('total')", "failed"),
        (f"Task mail[{ID}] retry: Retry in 180s: KeyError('total')", "retried"),
        (f"Task mail[{ID}] ignored", "unknown"),
        (f"Discarding revoked task: mail[{ID}]", "unknown"),
        ("class=Work jid=1d1341e2374b11f045cf9957 INFO: step 1: done", "running"),
        (f"mail[{ID}]: the payment failed", "running"),
        ("class=Work jid=1d1341e2374b11f045cf9957 elapsed=5.5 INFO: done", "finished"),
        ("class=Work jid=1d1341e2374b11f045cf9957 elapsed=5.5 INFO: fail", "failed"),
        (f"0.02s → {ID}:work('it raised an alarm')", "running"),
        (f"0.02s ! {ID}:work failed, ValueError: boom", "failed"),
        (f"job {ID}, function 'missing' not found", "failed"),
    ],
)
def test_what_a_line_says_of_a_job(line, fate):
    assert [mention.fate for _, mention in mentions_in([LogLine(1.0, line)], "old")] == [fate]


def ledger(*jobs):
    """Each job is "TASK FATE [LOGGED FATE [PLACE]]". The first two are the control."""
    seen, mentions = [], {}
    for number, (task, fate, *rest) in enumerate(map(str.split, jobs), 1):
        job = Job(number, number, "mail", Fate(fate), number, number, number, consumer=task, fingerprint=str(number))
        seen.append(("redis", job._replace(place="".join(rest[1:]))))
        mentions[str(number)] = [Mention(number + 0.5, task, Fate(logged)) for logged in rest[:1]]
    return deliveries_of(seen, Witnesses(TASKS, TASKS, mentions, lambda at: State.OLD if at < 3 else State.UPDATE))


@pytest.mark.parametrize(
    ("control", "job", "fate"),
    [
        ("old finished", "old running", "lost"),
        ("old finished", "new running", "running"),
        ("old finished", "copy running", "unknown"),
        ("old finished", "old finished failed", "failed"),
        ("old finished", "old returned failed", "returned"),
        ("old finished", "old finished running dead-letters", "unknown"),
        ("old unknown finished", "old unknown running", "lost"),
        ("old unknown finished", "old unknown", "unknown"),
        ("old unknown finished", "new unknown running", "unknown"),
        ("old unknown running", "old unknown running", "unknown"),
    ],
)
def test_a_job_is_lost_only_if_its_end_would_have_shown(control, job, fate):
    assert ledger("old unknown finished", control, job)[-1].fate == fate


def test_the_summary_names_the_worker_that_has_lost_jobs():
    audit = audit_of(ledger("old finished", "old failed", "old running", "new unknown", "new retried"), [])

    assert audit.summary == "5 jobs: 1 finished, 1 lost at the stop of worker, 2 failed, 1 with an unknown outcome"
    assert (audit.failed, audit.lost) == (1, 1)
    assert [(each.state, each.version, each.enqueued) for each in audit.counts] == [
        ("old", "old", 2),
        ("update", "old", 1),
        ("update", "new", 2),
    ]


HELD = {"held": 1, "held_seconds": 1.5}
CUT = {**HELD, "has_cut_hold": True}


@pytest.mark.parametrize(
    ("fate", "ended", "seen", "outcome"),
    [
        ("finished", 11, {}, "finished"),
        ("finished", 9, CUT, "no job"),
        ("finished", 11, {"was_killed": True}, "finished"),
        ("returned", 11, CUT, "returned"),
        ("retried", 11, CUT, "returned"),
        ("running", 0, {}, "lost"),
        ("failed", 11, CUT, "lost"),
        ("failed", 11, HELD, "unknown"),
        ("unknown", 0, CUT, "lost"),
        ("unknown", 0, HELD, "waited"),
        ("unknown", 0, {**HELD, "was_killed": True}, "unknown"),
        ("unknown", 0, {}, "unknown"),
    ],
)
def test_the_outcome_of_a_stop(fate, ended, seen, outcome):
    usual = {"signal": "SIGTERM", "grace_seconds": 9, "exit_seconds": 2, "handles_signal": True, "was_killed": False}
    stop = WorkerStop(service="worker", program="celery", outcome="unknown", **(usual | seen))
    job = Job(1, 1, "mail", Fate(fate), 8.0, 8.0)
    taken = Delivery(job, "redis", State.WORKER_STOP, TASKS["copy"], job.fate, ended, is_open=fate == "running")

    assert judge_stop(stop, 10.0, [taken], fails_anyway=False)[0].outcome == outcome


def test_a_job_that_an_injected_fault_cuts_is_no_loss_of_the_release():
    job = Job(1, 1, "mail", Fate.RUNNING, 1.0, 1.0, consumer="old")
    witnesses = Witnesses(TASKS, TASKS, {}, lambda at: State.UPDATE if at < 3 else State.AFTER_LOAD)

    assert deliveries_of([("redis", job)], witnesses)[0].fate == "unknown"


def attempts(*fates, origin=1, **fields):
    """Return the deliveries of one job."""
    jobs = [Job(origin + n, origin, "mail", Fate(fate), 8.0, 8.0, **fields) for n, fate in enumerate(fates)]
    return [Delivery(job, "redis", State.NEW, TASKS["new"], job.fate, 9.0) for job in jobs]


@pytest.mark.parametrize(
    ("deliveries", "summary"),
    [
        (attempts("retried", "retried", "finished"), "1 job: 1 failed at least once, with an unknown outcome"),
        (attempts("retried", "finished", place="completed"), "1 job: 1 finished"),
        (attempts("retried", "finished") + attempts("failed", origin=5), "2 jobs: 1 finished, 1 failed"),
        (attempts("returned", "finished"), "1 job: 1 finished"),
        (attempts("retried", "waiting"), "1 job: 1 failed"),
    ],
    ids=["removed like any other", "kept as a success", "the queue keeps failures", "put back", "not yet retried"],
)
def test_a_last_attempt_has_finished_only_if_its_failure_would_have_shown(deliveries, summary):
    assert audit_of(with_doubts(deliveries, ()), []).summary.removesuffix(" of the last attempt") == summary


def stop_of(**seen):
    usual = {"signal": "SIGTERM", "grace_seconds": 9, "exit_seconds": 2, "handles_signal": True, "was_killed": False}
    return WorkerStop(service="worker", **(usual | {"program": "php", "outcome": "lost"} | seen))


@pytest.mark.parametrize(
    ("taken", "fate", "was_killed", "cause"),
    [
        (15.0, "finished", True, "job-signal-ignored"),
        (15.0, "running", True, "job-signal-ignored"),
        (11.0, "finished", True, "job-no-exit"),
        (15.0, "returned", True, "job-no-exit"),
        (8.0, "running", True, "job-grace-too-short"),
        (15.0, "running", False, "job-own-timeout"),
    ],
)
def test_a_worker_that_goes_on_taking_jobs_has_ignored_its_signal(taken, fate, was_killed, cause):
    job = Job(1, 1, "mail", Fate(fate), taken, taken)
    is_open = fate == "running"
    delivery = Delivery(job, "redis", State.WORKER_STOP, TASKS["copy"], job.fate, 0 if is_open else 16, is_open=is_open)

    assert judge_stop(stop_of(was_killed=was_killed), 10.0, [delivery], fails_anyway=False)[0].cause == cause


@pytest.mark.parametrize(
    ("seen", "signal"),
    [
        ({"signal": "SIGQUIT", "was_killed": True, "later_jobs": 1}, "SIGTERM"),
        ({"signal": "SIGQUIT", "was_killed": True, "outcome": "finished"}, "SIGTERM"),
        ({"signal": "SIGQUIT", "outcome": "finished"}, ""),
        ({"signal": "SIGQUIT", "was_killed": True}, ""),
        ({"was_killed": True, "later_jobs": 1}, "SIGINT"),
        ({"exit_seconds": 0.1}, "SIGINT"),
        ({"was_killed": True, "handles_signal": False, "program": "sh"}, ""),
        ({}, ""),
    ],
)
def test_the_other_signal_is_tried_only_if_it_could_help(seen, signal):
    assert other_signal(stop_of(**seen)) == signal


@pytest.mark.parametrize(("fate", "unit"), [("failed", "jobs"), ("retried", "job attempts")])
def test_retries_are_counted_as_attempts_and_not_as_jobs(fate, unit):
    audit = audit_of(ledger("old finished", "old finished", "new finished", f"new {fate}"), [])

    assert audit.failures_of("mail", State.UPDATE) == f"1 of 2 {unit} from mail failed on new worker"


@pytest.mark.parametrize(("taken", "fate"), [(48.5, "lost"), (40.0, "unknown")])
def test_a_control_job_that_the_update_cuts_does_not_make_the_log_silent(taken, fate):
    jobs = [Job(n, n, "mail", Fate.UNKNOWN, at, at, fingerprint=str(n)) for n, at in enumerate([1.0, taken])]
    mentions = {"0": [Mention(3.0, "old", Fate.FINISHED)], "1": [Mention(taken, "old", Fate.RUNNING)]}
    witnesses = Witnesses(TASKS, {}, mentions, lambda at: State.OLD if at < 49 else State.UPDATE)

    assert deliveries_of([("redis", job) for job in jobs], witnesses)[-1].fate == fate


@pytest.mark.parametrize("step", [State.UPDATE, State.ROLLBACK])
def test_a_job_whose_worker_a_step_of_the_release_stops_is_lost(step):
    job = Job(1, 1, "mail", Fate.RUNNING, 1.0, 1.0, consumer="old")

    assert deliveries_of([("redis", job)], Witnesses(TASKS, TASKS, {}, lambda _: step))[0].fate == "lost"


@pytest.mark.parametrize(("fails_anyway", "outcome"), [(False, "lost"), (True, "unknown")])
def test_a_job_that_was_not_suspended_and_fails_only_at_a_stop_is_lost(fails_anyway, outcome):
    job = Job(1, 1, "mail", Fate.FAILED, 8.0, 8.0)
    taken = Delivery(job, "redis", State.WORKER_STOP, TASKS["copy"], job.fate, 11.0)

    stop, fates = judge_stop(stop_of(outcome="unknown"), 10.0, [taken], fails_anyway=fails_anyway)

    assert (stop.outcome, fates) == (outcome, {1: outcome})
