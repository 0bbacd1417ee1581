"""A rollback is unsafe only if the old version fails where the new one, its control, does not."""

import pytest

from pytest_swarm.analysis.audits.release.states import State
from tests.unit.pytest_swarm.checks.budgets import budget_in
from tests.unit.pytest_swarm.verdicts import evidence

SERVICES = pytest.mark.parametrize("service", ["web", "worker"])


@SERVICES
def test_an_old_version_that_cannot_start_makes_the_rollback_unsafe(stack, service):
    site = stack(unstartable=[f"old {service}"]).release()

    (problem,) = site.problems
    assert problem.title == f"A rollback would fail: the old version of {service} cannot start after the release"
    assert (site.result.status, site.rollout, site.rollback) == ("over-budget", "partly tested", "unsafe")
    assert site.conclusion.warnings == ()
    assert "schema" not in problem.fix


def test_a_copy_from_before_the_update_still_tests_the_rollout(stack):
    site = stack(unstartable=["old web"], has_migration=False).release()

    assert (site.result.status, site.rollout, site.rollback) == ("over-budget", "safe", "unsafe")
    assert "Can't locate revision" in evidence(site.problems[0], "fails")[0]


def test_the_printed_line_accepts_one_failed_start(stack):
    (problem,) = stack(unstartable=["old web"]).release().problems
    budget = budget_in(problem.accepted_by)

    accepted = stack(unstartable=["old web"]).release(budget)

    assert (budget, accepted.result.status, accepted.rollback) == ("rollback_unsafe=1", "passed", "within budget")
    assert stack(unstartable=["old web", "old worker"]).release(budget).rollback == "unsafe"


@SERVICES
def test_the_rollback_is_untested_if_neither_version_starts(stack, service):
    site = stack(unstartable=[f"old {service}", f"new {service}"]).release()

    assert (site.result.status, site.problems, site.rollback) == ("passed", [], "not tested")
    assert f"a rollback of {service} was not tested: neither version starts" in " ".join(site.conclusion.notes)


def test_an_old_version_that_starts_once_the_other_copies_are_gone_is_no_problem(stack):
    site = stack(allows_one_copy=True, has_migration=False).release()

    assert (site.result.status, site.rollout, site.rollback) == ("passed", "safe", "not tested")
    assert (site.problems, site.conclusion.warnings) == ([], ())
    assert [copy.is_removed for copy in site.copies] == [True]


def test_old_servers_that_fail_on_new_data_without_an_overlap_fail_only_the_rollback(stack):
    def respond(state, path, _):
        return 500 if (state, path) == (State.OLD_WEB, "/export") else 200

    site = stack(respond, mode={"Replicated": {"Replicas": 1}}).release()

    (problem,) = site.problems
    assert (site.rollout, site.rollback, site.conclusion.warnings) == ("safe", "unsafe", ())
    assert [limit.key for limit in site.result.broken] == ["rollback_unsafe"]
    assert budget_in(problem.accepted_by) == "rollback_unsafe=1"
