"""Advice blames neither a schema that is as before, nor a release on a machine that was short of CPU."""

import pytest

from pytest_swarm.analysis.audits.release.schema import SchemaAudit
from pytest_swarm.analysis.audits.release.services import ServicesAudit
from pytest_swarm.analysis.audits.release.task_failures import FailedTask, describe_starvation, judge_failures
from pytest_swarm.verdict.problems import problems_of
from tests.unit.pytest_swarm.books import busy_samples
from tests.unit.pytest_swarm.verdict.test_edge_cases import UPDATE, run_of

TIMEOUT = "Health check exceeded timeout (3s)"


def problem_of_unhealthy_task(starvation=None, **audits):
    task = FailedTask("web", "shop:1", 6.0, "unhealthy", "unhealthy container", starvation=starvation)
    failures, _ = judge_failures([task], 5.0, [UPDATE])
    (problem,) = problems_of(run_of(UPDATE, services=ServicesAudit(watched=("web",), failures=failures), **audits))
    return problem


@pytest.mark.parametrize(
    ("output", "busy", "is_starved"),
    [
        (TIMEOUT, range(90, 100), True),
        (TIMEOUT, range(10), False),
        (TIMEOUT, (), False),
        ("HTTP Error 500", range(90, 100), False),
    ],
)
def test_only_a_timeout_during_a_shortage_is_blamed_on_the_machine(output, busy, is_starved):
    problem = problem_of_unhealthy_task(describe_starvation(output, 100.0, busy_samples(busy)))

    assert problem.title.startswith("The machine was short of CPU") == is_starved
    assert bool(problem.fix) == is_starved


@pytest.mark.parametrize(
    "schema", [None, SchemaAudit(compared=("db",), unchanged=("db",)), SchemaAudit(compared=("db",))]
)
def test_only_a_schema_that_was_seen_to_change_is_blamed_for_the_exit_of_the_old_version(schema):
    problem = problem_of_unhealthy_task(schema=schema)

    assert ("newer schema" in problem.fix) == bool(schema and not schema.unchanged)
