"""A failing healthcheck costs the timeout once."""

from __future__ import annotations

from unittest.mock import Mock

import pytest

from pytest_swarm.checks.release.stages.compose import health
from pytest_swarm.cluster.services.conditions import OperationFailed
from pytest_swarm.runtime.waiting import DeadlineExceeded


def test_later_containers_of_an_unhealthy_version_get_less_time(monkeypatch: pytest.MonkeyPatch) -> None:
    monkeypatch.setattr(health, "wait_until", wait := Mock(side_effect=DeadlineExceeded("unhealthy")))
    template, checks = Mock(healthcheck={}, health_interval=30), health.Health(120, ())

    for _ in range(2):
        with pytest.raises(OperationFailed):
            checks.wait(Mock(template=template, is_monitored=False))

    assert [each.kwargs["timeout"] for each in wait.call_args_list] == [120, 10]
    assert checks.of(template) is False
