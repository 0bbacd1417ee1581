"""Which services may be copied or restarted, and which call each other."""

from types import SimpleNamespace as Fake

import pytest

from pytest_swarm.checks.release.stages.swarm import connections
from pytest_swarm.checks.release.stages.swarm.call_graph import Call

WITH_VOLUME = ("uploads", "search")
CALLS = {
    "web": [("proxy", "virtual"), ("web", "task"), ("of another stack", "virtual")],
    "uploads": [("web", "task")],
    "search": [("web", "virtual")],
    "db": [("web", "virtual")],
}
"""The callers of each service, with the address that they use."""


@pytest.fixture
def observe(monkeypatch):
    def run(own):
        services = {
            name: Fake(id=name, deployment=Fake(stack="shop"), inspect=lambda name=name: {"Spec": name})
            for name in ("proxy", "cache", *CALLS)
        }
        swarm = Fake(stack_facts={"shop": Fake(own_services=own)})
        return connections.observe_calls(Fake(services=services, main="web", swarm=swarm))

    recent = Fake(
        ports_of=lambda service: {5432 if service.id == "db" else 80},
        calls_to=lambda service: [({"ServiceID": name}, address, 80) for name, address in CALLS.get(service.id, ())],
    )
    monkeypatch.setattr(connections, "RecentConnections", lambda _: recent)
    monkeypatch.setattr(connections, "running_roles", lambda _: Fake(stores={"cache"}, applications={"proxy"}))
    monkeypatch.setattr(connections, "service_addresses", lambda *_: {"virtual"})
    monkeypatch.setattr(connections, "has_writable_volume", WITH_VOLUME.__contains__)
    return run


def test_the_calls_are_those_between_the_services_that_are_no_stores(observe):
    graph = observe(own={"web"})

    assert graph.stores == {"cache", "db"}
    assert graph.calls == [Call("proxy", "web", 80), Call("web", "search", 80), Call("web", "uploads", 80, True)]


def test_a_service_with_a_volume_is_copied_only_if_the_project_builds_it_and_is_never_stateless(observe):
    graph = observe(own={"web", "uploads"})

    assert (graph.copyable, graph.stateless) == ({"proxy", "web", "uploads"}, {"web"})
    assert graph.reached_from("proxy") == ["proxy", "web", "uploads"]
    assert graph.between("proxy", ["web"]) == ["proxy", "web"]


def test_the_applications_are_stateless_if_the_project_builds_nothing(observe):
    assert observe(own=set()).stateless == {"proxy"}
