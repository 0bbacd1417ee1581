"""Before a set-up of the test blames the release, the old version runs in it."""

import collections
import random

import pytest

from pytest_swarm.analysis.audits.release.experiments import Experiment, Investigation, Recurrence
from pytest_swarm.analysis.audits.release.states import State
from pytest_swarm.checks.release.judging.experiment_decisions import Dependence, Effect, conclude, outcome_of
from pytest_swarm.checks.release.steps.experiments import investigator
from tests.unit.pytest_swarm.checks.release.judging.test_experiment_decisions import CACHE, KEY, PARTS, QUEUE, TASKS
from tests.unit.pytest_swarm.checks.release.schedules.under_load.test_experiments import (
    UNEXPLAINED,
    cured_by,
    lines,
    on_new,
)

COPIES = (State.OLD_COPIES, State.NEW_COPIES)
JOB_ERROR = "KeyError: 'total'"


def counting(limit, store="cache", status=403):
    """/list fails on the stack's own store, and on a fresh one after `limit` requests."""
    counts = collections.Counter()

    def respond(fresh, path, _=None):
        counts[frozenset(fresh)] += path == "/list"
        return status if path == "/list" and (store not in fresh or counts[frozenset(fresh)] > limit) else 200

    return respond


def refused_after_update(state, path, _):
    return 403 if path == "/list" and state not in (State.OLD, State.MIGRATED) else 200


@pytest.fixture
def many_requests(monkeypatch):
    monkeypatch.setattr(
        "pytest_swarm.checks.release.steps.experiments.step.ExperimentsStep._runs_so_far", lambda *_: 50
    )


@pytest.mark.usefixtures("many_requests")
def test_a_quota_that_the_test_uses_up_is_untested(stack):
    site = stack(refused_after_update, in_experiment=counting(30), in_control=counting(30)).release()

    assert (site.problems, site.rollout) == ([], "partly tested")
    assert "the old version alone fails too" in " ".join(site.conclusion.notes)


@pytest.mark.usefixtures("many_requests")
@pytest.mark.parametrize(("new", "old"), [(15, 30), (0, 30), (30, 1000)], ids=["sooner", "at once", "only the new"])
def test_a_quota_that_the_new_version_uses_up_sooner_is_its_fault(stack, new, old):
    site = stack(refused_after_update, in_experiment=counting(new), in_control=counting(old)).release()

    assert site.rollout == "unsafe"
    assert "old version left" not in str(site.problems)


@pytest.mark.usefixtures("many_requests")
def test_old_data_is_not_blamed_for_what_any_data_causes(stack):
    (problem,) = stack(on_new, in_experiment=counting(20, "db", 500)).release().problems

    assert problem.title == "GET /list fails on the new version by itself, once it has filled db with its own data"


def test_a_store_that_could_not_be_filled_shows_only_that_an_empty_one_works(stack, monkeypatch):
    monkeypatch.setattr(investigator, "_FILLING_SECONDS", -1.0)

    (problem,) = stack(on_new, in_experiment=cured_by("cache")).release().problems

    assert problem.title == "GET /list fails on the new version with the data in cache, and works with an empty one"
    assert problem.fix == ""


def test_a_fresh_installation_in_which_the_old_version_fails_too_proves_nothing(stack):
    def old(fresh, path):
        return 500 if path == "/list" and "db" in fresh else 200

    (problem,) = stack(on_new, in_control=old).release().problems

    assert (problem.title, problem.fix) == (UNEXPLAINED, "")
    assert "the control fails too" in lines(problem)["tried"]


def test_a_store_that_changes_the_exception_is_part_of_the_cure():
    def experiment(level, error):
        tally = Recurrence(KEY, 3, 3, errors=(error,)) if error else Recurrence(KEY, 8, 0, 8)
        return Experiment(PARTS[:level], tallies=(tally,))

    history = [(0, "KeyError: 'price'"), (2, "ValueError: unknown format"), (3, ""), (1, "KeyError: 'price'")]

    found = conclude(KEY, Investigation(PARTS, tuple(experiment(*each) for each in history)))

    assert (found.dependence, found.cure, found.without_effect) == (Dependence.PARTS, (CACHE, QUEUE), (TASKS,))


@pytest.mark.parametrize(("usual", "effect"), [(0.0, Effect.FAILS), (0.3, Effect.UNCLEAR)])
def test_the_usual_rate_of_failures_is_no_recurrence(usual, effect):
    assert outcome_of(Recurrence(KEY, 12, 5, 7, usual)) is effect


def test_a_flaky_route_gets_the_cure_of_its_constant_failure(stack):
    chance = random.Random(1)

    def flaky(path):
        return 500 if path == "/list" and chance.random() < 0.25 else 200

    site = stack(
        lambda *request: max(on_new(*request), flaky(request[1])),
        in_experiment=lambda *request: max(cured_by("cache")(*request), flaky(request[1])),
    )

    assert "by itself" not in str(site.release().problems)


def worker_fails_in(*states):
    return lambda state: [("worker", JOB_ERROR)] * (state in states)


def test_the_versions_of_a_mix_are_blamed_if_its_control_passes(stack):
    site = stack(log=worker_fails_in(State.OLD_WORKERS)).release()

    assert "accept both forms" in site.problems[0].fix
    assert {row.state for row in site.rows}.intersection(COPIES) == {State.OLD_COPIES}


def test_a_mix_gets_no_fix_if_the_old_version_fails_in_it_alone(stack):
    (problem,) = stack(log=worker_fails_in(State.OLD_WORKERS, State.OLD_COPIES)).release().problems

    assert problem.fix == ""
    assert lines(problem)["tried"] == "it also fails with the old version on both sides"


def test_a_mix_is_untested_if_each_version_fails_in_it_alone(stack):
    def respond(state, path, _):
        return 500 if path == "/list" and state in (State.OLD_WEB, *COPIES) else 200

    site = stack(respond).release()

    assert (site.problems, site.rollout) == ([], "partly tested")


def test_jobs_that_fail_in_each_copy_are_untested(stack):
    site = stack(jobs=lambda state: ["failed" if state in (State.OLD_WORKERS, *COPIES) else "finished"]).release()

    assert (site.problems, site.rollout) == ([], "partly tested")
    failed = {counts.state: counts.failed for counts in site.audit.jobs.counts if counts.failed}
    assert failed.keys() == {State.OLD_WORKERS, *COPIES}
    assert site.audit.jobs.failed == failed[State.OLD_WORKERS]


def test_a_span_is_not_blamed_on_the_versions_if_the_old_one_fails_it_alone(stack):
    site = stack(form=lambda page, post: 500 if site.copies and page == "old" and is_spanning() else 200)

    def is_spanning():
        return bool(site.sweeps._load.generator.sweeps.order.switches)

    (problem,) = site.release().problems

    assert problem.fix == ""


def test_a_release_that_passes_needs_no_control(stack):
    assert not any(row.state in COPIES for row in stack().release().rows)


def test_a_copy_that_starts_later_is_not_said_to_have_not_started(stack):
    site = stack(unstartable=["old web"])
    site._await_removed_copies = lambda _: setattr(site, "unstartable", ())

    (warning,) = site.release().conclusion.warnings

    assert warning.endswith("the old version of web started only later, without other copies")
