"""The experiments that follow an update in which the new version exits."""

import contextlib
from types import SimpleNamespace as Fake

import pytest

from pytest_swarm.analysis.audits.release.experiments import Investigation, Part, PartKind
from pytest_swarm.checks.release.steps.experiments.in_twins import repeat_start
from pytest_swarm.checks.release.steps.experiments.problems import StartsExplainer
from pytest_swarm.stack.client.versions import CopyFailed
from pytest_swarm.verdict.claims import Harm
from pytest_swarm.verdict.stack_problems import StackProblem

PARTS = (Part(PartKind.TASKS), Part(PartKind.STORE, "mongo", needs_setup=True))
EXITS = CopyFailed("IndexKeySpecsConflict", has_exited=True, crashed="shop_api")
NO_COPY = CopyFailed("a migration or a seed failed on the private stores")


def titles_after(*errors, parts=PARTS):
    """Each twin raises the next error, or starts if that is None."""
    left = list(errors)

    @contextlib.contextmanager
    def running(state, *, is_first_deploy):
        assert is_first_deploy == (len(left) < len(errors))
        if error := left.pop(0):
            raise error
        yield

    experiments = repeat_start(Fake(parts=parts, running=running), {"shop_api": "api"})
    assert left == []
    run = Fake(audits=Fake(sweeps=Fake(investigation=Investigation(parts, tuple(experiments)))))
    claim = StackProblem.SERVICE_FAILED.claim(what="new version of api", verb="exited")
    crash = Harm(claim, age="new").count("services_failed", names={"api"})
    return [str(claim.title) for claim in StartsExplainer().claims(run, [crash])]


def test_a_version_that_starts_only_in_a_first_deploy_fails_on_the_old_data():
    assert titles_after(EXITS, None) == ["The new version of api exits on the data that the old version left in mongo"]


@pytest.mark.parametrize("errors", [(None,), (NO_COPY,), (EXITS, EXITS), (EXITS, NO_COPY)])
def test_the_data_is_not_blamed_without_both_results(errors):
    assert titles_after(*errors) == []


def test_a_stack_without_data_needs_no_twin():
    assert titles_after(parts=PARTS[:1]) == []
