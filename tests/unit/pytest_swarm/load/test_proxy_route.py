"""How long a load may wait for a proxy's route."""

import pytest

from pytest_swarm.load.proxy_route import discovery_left


@pytest.mark.parametrize(
    ("changes", "seconds"),
    [([900.0, 990.0], 20.0), ([900.0], 0.0), ([], 0.0), ([5000.0], 30.0)],
    ids=["just deployed", "long ago", "nothing", "the swarm's clock is ahead"],
)
def test_a_proxy_gets_time_only_for_a_recent_change(changes: list[float], seconds: float) -> None:
    assert discovery_left(changes, now=1000.0) == seconds
