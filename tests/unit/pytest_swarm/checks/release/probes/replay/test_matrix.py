"""A replay that has skipped most routes proves nothing."""

from types import SimpleNamespace as Fake

import pytest

from pytest_swarm.analysis.audits.release.combinations import Combination, Outcome
from pytest_swarm.checks.release.probes.replay.comparison import ReplayResult
from pytest_swarm.checks.release.probes.replay.matrix import Matrix
from pytest_swarm.stack.client.messages import Request
from swarm_loadgen.masking import Mask

PASSED = ReplayResult(Outcome.PASSED)
LIMITED = ReplayResult(Outcome.SKIPPED, "is rate-limited")
EXPIRED = ReplayResult(Outcome.SKIPPED, "returns 401", is_signed_out=True)


def notices_after(*results):
    """The old version passes every route, and the new one has these results."""
    request = Request("GET", "/")
    steps = [Fake(name=("GET", f"/{number}"), request=request, public=()) for number in range(len(results))]
    matrix = Matrix(Fake(steps=steps, attempts=[]), Mask())
    for combination, own in {Combination.OLD: [PASSED] * len(steps), Combination.NEW: results}.items():
        attempts = [Fake(step=step, request=request, judgement=each) for step, each in zip(steps, own, strict=True)]
        matrix.add(combination, attempts, {})
    return list(matrix.notices())


@pytest.mark.parametrize(
    ("results", "codes"),
    [
        ([PASSED, EXPIRED], []),
        ([PASSED, LIMITED, LIMITED], ["MOSTLY_SKIPPED"]),
        ([PASSED, LIMITED, EXPIRED], ["MOSTLY_SKIPPED"]),
        ([PASSED, PASSED, LIMITED, EXPIRED, EXPIRED], ["SESSION_EXPIRED"]),
    ],
)
def test_each_combination_must_judge_half_of_its_routes(results, codes):
    assert [notice.code for notice in notices_after(*results)] == codes


def test_a_matrix_without_a_pass_proves_nothing():
    assert [notice.code for notice in Matrix(Fake(steps=[], attempts=[]), Mask()).notices()] == ["NOT_REPLAYED"]
