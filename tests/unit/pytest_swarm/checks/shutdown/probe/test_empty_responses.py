"""A stopping Jetty sends the status 200 before it handles a handler's exception, and then closes the connection."""

from types import SimpleNamespace

import pytest

from pytest_swarm.checks.shutdown.probe.exchange import ProbeExchange
from pytest_swarm.checks.shutdown.probe.stop import _described


def response(status, has_body):
    return ProbeExchange(("127.0.0.1", 1), None, 0.0, 1.0, status, is_complete=True, has_body=has_body)


@pytest.mark.parametrize(
    ("usual", "at_stop", "status"),
    [((200, True), (200, False), 0), ((200, True), (200, True), 200), ((204, False), (204, False), 204)],
)
def test_the_usual_status_without_the_usual_body_is_a_cut(usual, at_stop, status):
    suspension = SimpleNamespace(kind="dependency", exchange=response(*at_stop), was_released=True)

    assert _described(suspension, 0.0, response(*usual))["status"] == status
