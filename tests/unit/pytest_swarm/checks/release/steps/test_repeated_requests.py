"""The experiment that repeats a generated request in twins."""

from unittest import mock

from pytest_swarm.analysis.audits.release.experiments import Part, PartKind
from pytest_swarm.analysis.audits.release.observations import Aspect
from pytest_swarm.checks.release.steps.experiments.in_twins import repeat_requests
from swarm_loadgen.sweep.messages import Generated, Offer
from tests.unit.pytest_swarm.checks.release.scripted_locust import record


def test_a_form_that_a_twin_does_not_offer_is_no_attempt():
    twins = mock.MagicMock(parts=(Part(PartKind.TASKS), Part(PartKind.STORE, "db")))
    twins.running().__enter__().crawl().generated = [
        Generated(Offer(0, 0, "/tokens POST", "/tokens", is_form=True), [], has_worked=False),
        Generated(Offer(0, 1, "/search", "/search"), [record("/search", 500)], has_worked=False),
    ]

    experiments = repeat_requests(twins, {(Aspect.STATUS, "GET /search", "500"): 500}, mock.Mock())

    assert [(tally.attempts, tally.failures) for each in experiments for tally in each.tallies] == [(1, 1), (1, 1)]
