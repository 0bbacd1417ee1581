"""The offset to the engine's clock changes only for evidence."""

from __future__ import annotations

import pytest

from pytest_swarm.runtime.clock import Offset


@pytest.mark.parametrize(
    ("before", "reading", "seconds", "jump"),
    [
        (Offset(1000.0), (5.0, 1005.1, 5.4), 1000.0, 0.0),
        (Offset(1000.0), (5.0, 1065.1, 5.2), 1060.0, 0.0),
        (Offset(1000.0, 0.001), (5.0, 1005.0, 25.0), 1000.0, 0.0),
        (Offset(1000.0, 0.001), (5.0, 1005.011, 5.002), 1000.01, 0.0),
        (Offset(1002.0, 3.0), (5.0, 1005.001, 5.002), 1000.0, 0.0),
        (Offset(1000.0, 0.001), (5.0, 1035.001, 5.002), 1030.0, 30.0),
        (Offset(1000.0, 0.001), (5.0, 1004.001, 5.002), 999.0, -1.0),
    ],
    ids=["same clock", "a minute off", "slow response", "drift", "rough first reading", "suspended", "set back"],
)
def test_a_reading(before: Offset, reading: tuple[float, float, float], seconds: float, jump: float) -> None:
    after = before.corrected(*reading)

    assert after.seconds == pytest.approx(seconds)
    assert before.jump_to(after) == pytest.approx(jump)
