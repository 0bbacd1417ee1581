"""Code counts as not run only after every process of its service has reported."""

import pytest

from pytest_swarm.checks.release.steps.changed_code.coverage import HookReports


def reports(*rounds):
    """Each of `rounds` is a process of `web`, and a round that it has reported."""
    return HookReports({"web": "".join(f"process\tpython\t{process}\t{number}\n" for process, number in rounds)})


@pytest.mark.parametrize(
    ("rounds", "is_complete"),
    [
        ([], False),
        ([("7", 2)], True),
        ([("7", 2), ("8", 1)], False),
        ([("7", 1), ("8", 2)], False),
        ([("7", 1), ("8", 2), ("7", 2)], True),
    ],
)
def test_a_round_is_complete_when_the_slowest_process_has_reported_it(rounds, is_complete):
    assert reports(*rounds).is_complete("web", "python", 2) is is_complete


@pytest.mark.parametrize(("service", "runtime"), [("worker", "python"), ("web", "node")])
def test_a_process_reports_only_for_its_own_service_and_runtime(service, runtime):
    assert not reports(("7", 2)).is_complete(service, runtime, 2)
