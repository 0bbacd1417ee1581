"""Fisher's exact test, which decides whether a difference since a change is real or due to chance. Pure."""

from __future__ import annotations

import math
from typing import NamedTuple

STRICT_LEVEL = 0.001
"""The significance level. It is low because a run may compare a hundred endpoints, and each risks a false positive."""
_RISE_FACTOR = 3


class Share(NamedTuple):
    part: int
    total: int


def has_risen(before: Share, after: Share) -> bool:
    """Whether the odds of a share have multiplied, beyond chance."""
    has_multiplied = after.part * (before.total - before.part) > _RISE_FACTOR * before.part * (after.total - after.part)
    return has_multiplied and is_significant(after.part, after.total, before.total, before.part)


def is_significant(count: int, span: int, baseline: int, in_baseline: int = 0, level: float = STRICT_LEVEL) -> bool:
    """Whether a feature is more frequent after a change than before it (one-sided).

    `count` of `span` consecutive responses after the change have the feature, and `in_baseline` of the `baseline`
    responses before it.
    """
    total = count + in_baseline
    p_value = sum(
        math.exp(_log_comb(baseline, k) + _log_comb(span, total - k) - _log_comb(baseline + span, total))
        for k in range(max(0, total - span), in_baseline + 1)
    )
    return p_value <= level


def _log_comb(n: int, k: int) -> float:
    return math.lgamma(n + 1) - math.lgamma(k + 1) - math.lgamma(n - k + 1)
