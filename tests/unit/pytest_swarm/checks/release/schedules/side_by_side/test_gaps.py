"""What a run has not exercised is neither a pass nor a failure, and an excuse needs its evidence."""

import itertools

import pytest

from pytest_swarm.analysis.audits.release.combinations import Combination
from pytest_swarm.stack.client.versions import CopyFailed
from tests.unit.pytest_swarm.checks.release.schedules.side_by_side.loopback import Copy, Loopback
from tests.unit.pytest_swarm.checks.release.schedules.side_by_side.notebook import (
    JSON,
    Task,
    note_is_saved,
    notes_of,
)
from tests.unit.pytest_swarm.verdicts import audited, conclusion_of

OLD_AND_NEW = Combination.OLD, Combination.NEW


def safety(audits):
    return conclusion_of(audited(audits)).safety


def unreached(audits):
    return [combination for combination, was_reached in audits.skew.exercised.reached.items() if not was_reached]


def failing_to_start(version, error, step="migrate"):
    def start(stack, own_version, has_back_end):
        if (own_version, stack.step) == (version, step):
            raise error
        return Task(stack, own_version, has_back_end)

    return start


def test_a_split_combination_needs_requests_at_both_versions(check, monkeypatch):
    monkeypatch.setattr(Loopback, "was_reached", lambda _: False)

    audits = check("", combinations=(Combination.NEW, Combination.NEW_WRITES))

    assert unreached(audits) == [Combination.NEW_WRITES]
    assert [doubt.code for doubt in audits.doubts()] == ["not-reached"]


def test_a_new_version_that_gets_no_request_is_unproven(check, monkeypatch):
    monkeypatch.setattr(Copy, "was_reached", lambda copy: copy.version.name == "notes:1")

    audits = check("", combinations=(*OLD_AND_NEW, Combination.NEW_WRITES))

    assert unreached(audits) == [Combination.NEW, Combination.NEW_WRITES]
    assert safety(audits)["rollout"] == "unproven"


def test_if_no_copy_gets_requests_the_new_version_is_tested_after_the_update(check, monkeypatch):
    monkeypatch.setattr(Copy, "was_reached", lambda _: False)

    audits = check("wrong value", rollback=False)

    assert (audits.skew.combinations, "start new" in check.backend.steps) == (OLD_AND_NEW, False)
    assert [problem.cause for problem in audits.skew.problems] == ["new-version"]


def test_a_new_version_that_cannot_run_beside_the_old_one_is_only_partly_tested(check):
    audits = check("", task=failing_to_start(2, CopyFailed("the lock is held", has_exited=True)))

    assert (audits.skew.problems, safety(audits)["rollout"]) == ((), "partly tested")
    assert Combination.NEW in audits.skew.combinations
    assert Combination.NEW_WRITES in audits.skew.untested


@pytest.mark.parametrize(("has_exited", "causes"), [(True, ["restart"]), (False, [])])
def test_only_an_exit_shows_that_the_old_version_cannot_restart(check, has_exited, causes):
    start = failing_to_start(1, CopyFailed("it does not respond", has_exited=has_exited))

    audits = check("", task=start, combinations=(Combination.OLD_RESTARTED, Combination.ROLLED_BACK))

    assert [problem.cause for problem in audits.skew.problems] == causes
    assert ("restart-untested" in [finding.code for finding in audits.replay.findings()]) is not has_exited
    assert (Combination.ROLLED_BACK in audits.skew.combinations) is not has_exited


def test_a_test_that_was_judged_only_on_the_old_version_is_no_evidence(check):
    runs = itertools.count(1)

    def stops_after_old(base_url):
        return note_is_saved(base_url) and next(runs) <= 6

    skew = check("", stops_after_old, has_fresh=False, combinations=OLD_AND_NEW).skew

    assert skew.tests[0].cells == {Combination.OLD: "passed", Combination.NEW: "skipped"}
    assert (skew.exercised.tests, skew.exercised.tests_judged) == (1, 0)


@pytest.mark.parametrize(
    ("status", "line", "is_excused"), [(400, "", True), (500, "", False), (400, "KeyError: 'plan'", False)]
)
def test_a_failure_of_both_versions_is_a_quota_only_without_an_error(check, status, line, is_excused):
    class Exhausted(Task):
        def create(self):
            if not any(note["by"] == 2 for note in self.stack.notes):
                return super().create()
            self.log("web", self.version, line)
            return status, JSON, "{}"

    audits = check("", note_is_saved, task=Exhausted, combinations=(Combination.NEW, Combination.NEW_WRITES))

    assert any(problem.tests for problem in audits.skew.problems) is not is_excused
    assert any("stopped passing on both versions" in note for note in notes_of(audits)) is is_excused


@pytest.mark.parametrize(("service", "causes"), [("worker", ["migration"]), ("web", [])])
def test_one_stale_statement_fails_a_job_but_not_a_request_that_succeeds(check, service, causes):
    class Stale(Task):
        def create(self):
            if self.stack.is_migrated and self.is_early:
                self.is_early = False
                self.log(service, 1, "NotSupportedError: cached plan must not change result type")
            return super().create()

    skew = check("", task=Stale, layout={"workers": ("worker",)}, combinations=(Combination.OLD,)).skew

    assert [problem.cause for problem in skew.problems] == causes
