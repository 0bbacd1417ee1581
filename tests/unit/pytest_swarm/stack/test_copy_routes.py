"""When the copy of a proxy counts as ready."""

from types import SimpleNamespace as Fake
from unittest import mock

import pytest

from pytest_swarm.stack import copies
from pytest_swarm.stack.client import versions
from pytest_swarm.stack.client.versions import Probe


@pytest.fixture
def unsent(monkeypatch):
    def ready(*statuses, is_reached=False):
        """The proxy returns these statuses, and then the last one. Return those that it has not returned."""
        left = list(statuses)
        version = Fake(send=lambda _: Fake(status=left.pop(0) if left else statuses[-1]))
        monkeypatch.setattr(copies, "Version", lambda *_: version)
        monkeypatch.setattr(copies, "upstream_at", mock.Mock())
        monkeypatch.setattr(versions, "_POLL_SECONDS", 0)
        monkeypatch.setattr(versions, "_ROUTES_SECONDS", 0.5)
        copy = copies.SwarmCopy(Fake(limit_factor=1), "a twin", [Fake(name="edge")], {}, (), None)
        copy.address = "192.0.2.1:80"
        copy.containers["edge"] = Fake(node=Fake(forward=lambda port: ("127.0.0.1", port)))
        copy.connect = lambda _: copy._redirected.update(web={})
        copy.reached_services = lambda: {"web"} if is_reached else set()
        copy.ready(Probe.of_origin("http://localhost"), 5)
        return left

    return ready


def test_a_proxy_that_returns_404_by_itself_gets_time_to_read_its_routes(unsent):
    assert unsent(*[404] * 6, *[200] * 4) == [200]


def test_a_404_of_the_application_needs_no_wait(unsent):
    assert unsent(*[404] * 6, 200, is_reached=True) == [404, 404, 404, 200]


def test_a_proxy_without_a_route_for_the_probe_is_ready_in_the_end(unsent):
    assert unsent(*[404] * 6) == []
