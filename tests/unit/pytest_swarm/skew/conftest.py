import pytest

from pytest_swarm.replay import proxy
from pytest_swarm.skew import logged_errors, replays, trials


@pytest.fixture(autouse=True)
def _without_delays(monkeypatch: pytest.MonkeyPatch) -> None:
    """The servers on the loopback log before they respond."""
    for module in (logged_errors, replays, trials):
        monkeypatch.setattr(module, "LOG_DELAY_SECONDS", 0.0)
    monkeypatch.setattr(proxy, "_POLL_SECONDS", 0.002)
