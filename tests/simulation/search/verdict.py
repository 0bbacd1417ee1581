"""Decides whether a search has failed."""

import math
from collections.abc import Collection, Iterator

from tests.simulation.search.run import Outcome

MAX_UNTESTED = 0.05
"""The share of the histories in which the checker may leave a rule untested."""
PUBLISHED_MISSES, PUBLISHED_PLANS = 6, 1000
"""The plans with a planted bug whose violation the checker missed, as in tests/benchmarks/disturbed/README.md."""
SIGNIFICANCE = 0.01


def reasons_to_fail(outcomes: Collection[Outcome]) -> Iterator[str]:
    """With planted bugs, the checker may miss as many violations as it is known to."""
    if any(outcome.false_accusations for outcome in outcomes):
        yield "the checker made a false accusation"
    if any(outcome.violations for outcome in outcomes if not outcome.has_bug):
        yield "swarmd broke a property"
    missed = sum(bool(outcome.misses) for outcome in outcomes)
    if chance_of_misses(missed, len(outcomes)) < SIGNIFICANCE:
        yield f"the checker missed a violation in {missed} plans; {PUBLISHED_MISSES} in {PUBLISHED_PLANS} is published"
    untested = sum(bool(outcome.policy.untested) for outcome in outcomes)
    if len(outcomes) >= 500 and untested > MAX_UNTESTED * len(outcomes):
        yield f"over {MAX_UNTESTED:.0%} of the plans have an untested rule"


def chance_of_misses(missed: int, plans: int) -> float:
    """Return the one-sided p-value of Fisher's exact test. The published share is only a sample too."""
    total = missed + PUBLISHED_MISSES
    ways = (math.comb(plans, own) * math.comb(PUBLISHED_PLANS, total - own) for own in range(missed, total + 1))
    return sum(ways) / math.comb(plans + PUBLISHED_PLANS, total)
