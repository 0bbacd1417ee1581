"""A server that closed its pool too early once passed, because its slowest dependent route used only a cache."""

from types import SimpleNamespace
from unittest import mock

import pytest

from pytest_swarm.checks.shutdown.probe import choice
from pytest_swarm.checks.shutdown.probe.suspensions import NotSuspended

HEALTHCHECK = ("10.0.0.2", 5432)


@pytest.mark.parametrize(
    ("ports", "first_request", "chosen"),
    [([0, 11211, 5432], 0, 2), ([0, 11211, 6379], 0, 1), ([0, 0], 0, 0), ([5432, 11211], 1, 1)],
)
def test_a_database_is_preferred_to_any_other_dependency(ports, first_request, chosen, monkeypatch):
    waited = []

    def maker(route, *_):
        if not ports[route.number]:
            raise NotSuspended
        waited.append(("10.0.0.2", ports[route.number]))
        return mock.Mock(**{"dependency.return_value.exchange.status": 200})

    monkeypatch.setattr(choice, "SuspensionMaker", maker)
    monkeypatch.setattr(choice, "waiting_clients", lambda _, __, selects: selects(waited[-1]) or selects(HEALTHCHECK))
    monkeypatch.setattr(choice, "listening_ports", lambda _: ())
    monkeypatch.setattr(choice, "_route_of", lambda _, __, number: mock.Mock(number=number))
    monkeypatch.setattr(choice, "_try_request", lambda _, __, number: SimpleNamespace(number=number))
    requests = [{"scheme": "http", "expect": [200]}] * len(ports)
    plan = {"requests": requests, "own": len(ports), "first_request": first_request, "pid": 1}

    assert choice.prefer_dependent(plan, mock.Mock(number=0, **{"route.scheme": "http"}), None).number == chosen
