"""A release cannot pass if one of the test's own limits has left something out."""

import dataclasses

import pytest

from pytest_swarm.analysis.audits.release.states import State
from pytest_swarm.cluster.logs import log_archive
from pytest_swarm.cluster.logs.log_files import RawLog
from pytest_swarm.runtime.waiting import DeadlineExceeded
from tests.unit.pytest_swarm.checks.release import scripted_stack

ADVICE = "raise the limits, as with --swarm-limit-factor=3"


def doubts(site):
    return [str(doubt) for doubt in site.result.audits.doubts() if doubt.kind.name == "LIMIT_REACHED"]


@pytest.mark.parametrize(("is_stream", "count"), [(False, 1), (True, 0)])
def test_a_task_that_is_cut_makes_the_run_unproven_unless_it_reads_a_stream(stack, monkeypatch, is_stream, count):
    steps = scripted_stack.Locust._steps

    def cutting_the_export(*arguments):
        found = steps(*arguments)
        for step in (step for step in found if step.task == "Agent.export"):
            step.is_cut = True
            step.records = [dataclasses.replace(each, shape=None) if is_stream else each for each in step.records]
        return found

    monkeypatch.setattr(scripted_stack.Locust, "_steps", cutting_the_export)

    found = doubts(stack().release())

    assert [each.endswith(f"Agent.export does not end within 20 s; {ADVICE}") for each in found] == [True] * count


def test_a_mix_whose_copy_is_late_makes_the_run_unproven(stack):
    def late(_):
        raise DeadlineExceeded("the copy did not start within 120 s")

    site = stack()
    site.cluster.create_service = late

    (doubt,) = doubts(site.release())

    assert doubt.endswith(f"the copy did not start within 120 s; {ADVICE}")
    assert State.OLD_WORKERS in site.audit.untested


@pytest.mark.parametrize(("factor", "is_limited"), [(1, True), (3, False)])
def test_a_log_that_outgrows_its_limit_makes_the_run_unproven(stack, monkeypatch, factor, is_limited):
    monkeypatch.setattr(log_archive, "_MAX_LINES", 5)
    monkeypatch.setattr(log_archive, "_FOLLOWED_SIZE", 10)
    monkeypatch.setattr(scripted_stack, "bounded_log", RawLog)
    site = stack(log=lambda state: [("web", "served")] * (60 if state is State.MIGRATED else 1))
    site.cluster.limit_factor = factor

    assert any("the log of web was not judged whole" in doubt for doubt in doubts(site.release())) == is_limited
