"""Fisher's exact test, checked against p-values that were computed independently."""

from __future__ import annotations

import pytest

from pytest_swarm.analysis.responses.significance import is_significant


@pytest.mark.parametrize(
    ("count", "span", "baseline", "in_baseline", "p_value"),
    [(1, 1, 9, 0, 1 / 10), (4, 4, 4, 0, 1 / 70), (3, 4, 4, 1, 17 / 70), (4, 4, 4, 4, 1.0)],
)
def test_the_p_value_decides(count: int, span: int, baseline: int, in_baseline: int, p_value: float) -> None:
    assert is_significant(count, span, baseline, in_baseline, level=p_value * 1.001)
    assert not is_significant(count, span, baseline, in_baseline, level=p_value * 0.999)
