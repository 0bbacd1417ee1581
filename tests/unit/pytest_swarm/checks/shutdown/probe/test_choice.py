"""Which request a task gets if none has the expected status."""

from types import SimpleNamespace

import pytest

from pytest_swarm.checks.shutdown.probe import choice


@pytest.mark.parametrize(("statuses", "chosen"), [((404, 404, 404), 2), ((404, 401, 404), 1)])
def test_a_route_of_another_service_is_not_used(monkeypatch, statuses, chosen):
    def respond(plan, address, number):
        response = SimpleNamespace(status=statuses[number], is_complete=True, has_failed=False)
        return choice.Choice(number, None, response, 0.0)

    monkeypatch.setattr(choice, "listeners_of", lambda *_: [SimpleNamespace(host="127.0.0.1", port=80)])
    monkeypatch.setattr(choice, "_try_request", respond)
    requests = [{"expect": [200]}] * len(statuses)
    plan = {"pid": 1, "port": 80, "start_seconds": 0, "requests": requests, "own": 2, "accepts_any_status": True}

    assert choice.wait_until_serving(plan).number == chosen
