"""From the jobs in a broker to the verdict."""

import itertools
from unittest import mock

import pytest

from pytest_swarm.analysis.audits.release.jobs import EffectCount
from pytest_swarm.analysis.audits.release.states import State
from pytest_swarm.analysis.task_lifetimes import Transition
from pytest_swarm.checks.release.observers.effects import observer
from pytest_swarm.checks.release.observers.effects.observer import EffectsObserver
from pytest_swarm.checks.release.observers.jobs.brokers.probe.job import Fate, Job
from pytest_swarm.checks.release.observers.jobs.brokers.states import QueueName, QueueState

WITH_SIGINT = {"other_signal": "SIGINT", "other_exit_seconds": 1.0}


def failing_in(state):
    return lambda now: ["finished"] * 9 + ["failed" if now is state else "finished"]


def test_one_failing_kind_of_job_fails_the_release_without_a_log(stack):
    run = stack(jobs=failing_in(State.OLD_WORKERS)).release()

    (problem,) = run.problems
    assert (run.rollout, problem.code) == ("unsafe", "services")
    assert [verdict.key for verdict in run.result.broken] == ["jobs_failed"]
    assert run.audit.job_cells()[State.OLD_WORKERS] == "failed"


def test_a_sweep_that_is_quicker_than_the_polls_of_a_table_still_waits_for_its_jobs(stack):
    run = stack(jobs=failing_in(State.OLD_WORKERS), has_table_queue=True).release()

    assert run.audit.job_cells()[State.OLD_WORKERS] == "failed"


def test_the_budget_accepts_failed_jobs(stack):
    assert stack(jobs=failing_in(State.NEW)).release("lost=0,jobs_failed=9").rollout == "within budget"


def test_failures_that_the_control_has_too_count_only_if_they_rise(stack):
    usual = ["finished"] * 9 + ["failed"]

    assert stack(jobs=lambda _: usual).release().rollout == "safe"
    assert stack(jobs=lambda state: ["failed"] * 10 if state is State.NEW else usual).release().rollout == "unsafe"


def test_a_single_failed_job_only_warns(stack):
    fates = itertools.chain(["retried"], itertools.repeat("finished"))
    run = stack(jobs=lambda state: [next(fates) if state is State.NEW else "finished"]).release()

    assert run.rollout == "suspect"
    assert "new worker failed a job from mail" in run.conclusion.warnings[0]


def test_a_worker_with_a_port_is_still_a_worker(stack):
    assert stack(listening=("web", "worker"), jobs=failing_in(State.OLD_WORKERS)).release().rollout == "unsafe"


@pytest.mark.parametrize(
    ("settings", "note"),
    [
        ({"jobs": lambda _: []}, "the Locust file caused no job for worker: add a Locust task that does"),
        ({"paused_worker_takes": 99}, "worker took no job on the new web service with the old workers"),
        ({"jobs": lambda _: ["failed"]}, "the sweeps did not test what also fails in their control"),
        ({"unread": {"kafka": "it runs Kafka"}}, "the queues of kafka were not read: it runs Kafka"),
        ({"stop": {"outcome": "no job"}}, "the stop of worker during a job was not tested"),
    ],
)
def test_without_evidence_on_jobs_a_release_is_partly_tested(stack, settings, note):
    run = stack(**settings).release()

    assert run.rollout == "partly tested"
    assert sum(each.startswith(note) for each in run.conclusion.notes) == 1


def test_a_sweep_is_repeated_if_a_paused_worker_took_its_job(stack):
    assert stack(paused_worker_takes=10).release().rollout == "safe"


@pytest.mark.integration
@pytest.mark.parametrize(
    ("stop", "code", "fix"),
    [
        ({"handles_signal": False, "was_killed": True, "program": "sh"}, "job-signal-not-received", "with `exec`"),
        ({"was_killed": True}, "job-grace-too-short", "stop_grace_period: 30s"),
        ({}, "job-own-timeout", "the worker's shutdown timeout"),
        ({"exit_seconds": 1.2, "logged": "shutdown timeout exceeded"}, "job-own-timeout", "shutdown timeout"),
        ({"exit_seconds": 1.94, "sets_timeout": True}, "job-own-timeout", "shutdown timeout"),
        ({"exit_seconds": 0.1, "sets_timeout": True}, "job-exits-at-once", "stop taking jobs"),
        ({"exit_seconds": 0.1}, "job-exits-at-once", "stop taking jobs"),
        ({"exit_seconds": 0.1, "signal": "SIGQUIT"}, "job-exits-at-once", "On SIGQUIT, make the worker stop"),
        ({"was_killed": True, "later_jobs": 2}, "job-signal-ignored", "stop taking jobs"),
        ({"was_killed": True, "later_jobs": 2} | WITH_SIGINT, "job-signal-ignored", "stop_signal: SIGINT"),
        ({"was_killed": True, "outcome": "finished"}, "job-no-exit", "exit only when"),
        ({"outcome": "finished"}, "jobs-lost", "If this release fixes the stop"),
    ],
)
def test_a_lost_job_has_its_cause_and_a_way_to_green(stack, stop, code, fix):
    settings = {"cut_by_update": 2, "stop": {"outcome": "lost"} | stop}
    (problem,) = stack(**settings).release().problems

    assert (problem.code, problem.is_allowed) == (code, False)
    assert fix in problem.fix + problem.config
    assert ("stop_grace_period" in problem.config) is (code == "job-grace-too-short")
    assert problem.accepted_by == '@pytest.mark.loss_budget(jobs_lost="any")'
    assert stack(**settings).release("jobs_lost=any").rollout == "within budget"


@pytest.mark.parametrize("stop", [{"exit_seconds": 1.2}, {"logged": "KeyError: 1"}], ids=["slow exit", "error"])
def test_a_lost_job_without_an_observed_cause_has_no_fix(stack, stop):
    (problem,) = stack(cut_by_update=2, stop={"outcome": "lost"} | stop).release().problems

    assert (problem.code, problem.fix, problem.is_allowed) == ("jobs-lost", "", False)
    assert ("KeyError" in str(problem.evidence)) is ("logged" in stop)


def test_a_workers_timeout_is_not_advised_to_outlast_its_grace_period(stack):
    (problem,) = stack(cut_by_update=2, stop={"outcome": "lost", "longest_job_seconds": 20}).release().problems

    assert problem.code == "job-own-timeout"
    assert "stop_grace_period: 40s" in problem.config


@pytest.mark.parametrize(
    ("stop", "advice"),
    [
        ({"outcome": "unknown"}, "raise stop_grace_period if one takes longer"),
        ({"outcome": "unknown", "longest_job_seconds": 60}, "a job took 60.0 s, so raise stop_grace_period"),
        ({"outcome": "finished"}, "stop taking jobs, and exit"),
        ({"outcome": "finished"} | WITH_SIGINT, "set stop_signal: SIGINT"),
    ],
)
def test_a_worker_that_has_to_be_killed_gets_a_warning(stack, stop, advice):
    run = stack(stop={"was_killed": True} | stop).release()

    assert run.rollout == "suspect"
    assert run.conclusion.warnings[0].startswith("a stop may lose jobs")
    assert advice in run.conclusion.warnings[0]
    assert not any("the stop of worker" in fact for fact in run.conclusion.facts)


def test_a_worker_that_keeps_putting_a_job_back_fails_it(stack):
    run = stack(jobs=lambda state: ["returned" if state is State.OLD_WORKERS else "finished"]).release()

    assert [verdict.key for verdict in run.result.broken] == ["jobs_failed"]


def test_the_errors_of_a_stopping_worker_count_while_it_takes_jobs(stack):
    site = stack(log=lambda state: [("worker", "TypeError: unknown argument")] if state is State.UPDATE else [])
    site.workers["old"].id = "workerold"
    site.cut_by_update = 1
    site.services["worker"].transitions = [Transition(site.time, "workerold", 1, "n1", "running", "shutdown")]

    assert "TypeError: unknown argument" in site.release().conclusion.warnings[0]


def test_jobs_that_the_broker_saw_end_are_unknown_where_their_worker_logs_errors(stack):
    run = stack(log=lambda state: [("worker", "TypeError: a")] if state is State.OLD_WORKERS else []).release()

    assert {counts.state for counts in run.audit.jobs.counts if counts.unknown} == {State.OLD_WORKERS}


@pytest.mark.parametrize(("origin", "warns"), [(1, False), (None, True)], ids=["a retry", "a new job"])
def test_a_retry_that_fails_after_the_load_adds_nothing_to_its_first_failure(stack, origin, warns):
    site = stack()

    def fail_late():
        site.sweeps._sweeps.stack.timeline.end()
        site.enqueue(State.NEW, ["failed"])
        broker, job = site.enqueued.pop()
        site.enqueued.append((broker, job._replace(origin=origin or job.origin)))

    site.release(after_users=fail_late)

    assert any("failed a job" in warning for warning in site.conclusion.warnings) is warns


NOT_FOUND = [("worker", "java.lang.ClassNotFoundException: shop.OrderPlaced")]
AT_STOP = {"stop": {"outcome": "lost", "met_backlog": True}}
WITH_ERROR = {"log": lambda state: NOT_FOUND if state is State.NEW else ()}


@pytest.mark.parametrize(
    ("lost", "settings", "code"),
    [
        ({State.UPDATE: 3}, {}, "jobs-lost"),
        ({State.UPDATE: 1, State.OLD_WEB: 2}, {}, "services"),
        ({State.UPDATE: 3}, WITH_ERROR, "services"),
        ({State.NEW: 1, State.AFTER_LOAD: 2}, WITH_ERROR, "jobs-lost"),
        ({State.UPDATE: 1, State.WORKER_STOP: 2}, AT_STOP, "job-not-redelivered"),
        ({State.WORKER_STOP: 3}, AT_STOP | {"cut_by_update": 2}, "job-not-redelivered"),
    ],
)
def test_rows_without_their_effect_are_one_problem(stack, monkeypatch, lost, settings, code):
    counts = [
        EffectCount(source="orders", table=table, rows=80, done=77, lost=lost) for table in ("invoices", "orders")
    ]
    monkeypatch.setattr(EffectsObserver, "_counts", lambda *_: counts)

    run = stack(**settings).release()

    (problem,) = run.problems
    assert (run.rollout, problem.code) == ("unsafe", code)
    assert "of 80 rows of orders never got a row in invoices" in " ".join(str(problem).split())
    assert "harmless" not in problem.fix
    assert run.audit.jobs.lost == 3 + settings.get("cut_by_update", 0)


def test_other_effects_only_warn(stack, monkeypatch):
    count = EffectCount(source="orders", table="invoices", rows=80, done=50, lost={}, has_changed=True)
    monkeypatch.setattr(EffectsObserver, "_counts", lambda *_: [count])
    monkeypatch.setattr(
        observer, "JobEffects", lambda *_: mock.Mock(known=[], final=[count], resumed=0, reached_limits=[])
    )

    run = stack().release()

    assert (run.rollout, len(run.conclusion.warnings)) == ("suspect", 1)


def test_a_lasting_backlog_makes_the_run_unproven(stack):
    site = stack(queues=lambda _: {QueueName("redis", "mail"): QueueState(9, has_grown=True, is_consumed=True)})
    site.enqueue = lambda *_: site.enqueued.append(("redis", Job(1, 1, "mail", Fate.WAITING, site.advance())))

    assert site.release().audit.reached_limits == ("the queue mail kept a backlog for 60 s",)


def test_jobs_that_fail_together_in_a_single_sweep_only_warn(stack):
    sweeps = itertools.chain([["failed"] * 10], itertools.repeat(["finished"]))
    run = stack(jobs=lambda state: next(sweeps) if state is State.NEW else ["finished"]).release()

    assert (run.result.status, run.rollout) == ("passed", "suspect")
