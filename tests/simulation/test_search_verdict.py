"""A search with planted bugs fails only if the checker has got worse."""

import re
from pathlib import Path

import pytest

from pytest_swarm.analysis.audits.policy import PolicyRule, ServicePolicy
from tests.simulation.search.run import Outcome
from tests.simulation.search.truth import Violation
from tests.simulation.search.verdict import PUBLISHED_MISSES, PUBLISHED_PLANS, chance_of_misses, reasons_to_fail

FOUND = [Violation("order", "")]
KEPT = ServicePolicy(service="web", replacements=1, fewest_serving=1, replicas=1)
UNTESTED = ServicePolicy(service="web", replacements=1, fewest_serving=1, replicas=1, untested=(PolicyRule.ORDER,))
CLEAN = Outcome([], KEPT, [], [], has_bug=True)
SEARCHES = {
    "planted violations": (CLEAN._replace(violations=FOUND), 500, False),
    "a violation of swarmd": (CLEAN._replace(violations=FOUND, has_bug=False), 1, True),
    "a false accusation": (CLEAN._replace(false_accusations=FOUND), 1, True),
    "a few misses": (CLEAN._replace(misses=FOUND), 3, False),
    "many misses": (CLEAN._replace(misses=FOUND), 12, True),
    "a few untested rules": (CLEAN._replace(policy=UNTESTED), 25, False),
    "many untested rules": (CLEAN._replace(policy=UNTESTED), 26, True),
}


@pytest.mark.parametrize(("outcome", "count", "fails"), SEARCHES.values(), ids=SEARCHES)
def test_what_fails_a_search_of_500_plans(outcome, count, fails):
    assert len(list(reasons_to_fail([outcome] * count + [CLEAN] * (500 - count)))) == fails


def test_the_chance_of_at_least_no_miss_is_one_and_that_of_only_misses_is_tiny():
    assert (chance_of_misses(0, 500), chance_of_misses(500, 500)) == (1.0, pytest.approx(0.0))


def test_the_limit_follows_the_published_figure():
    page = (Path(__file__).parents[1] / "benchmarks/disturbed/README.md").read_text()

    (row,) = re.findall(r"\| ([\d,]+) new plans with the ten bugs .* missed a violation in (\d+)", page)

    assert row == (f"{PUBLISHED_PLANS:,}", str(PUBLISHED_MISSES))
