"""A worker is a service that nobody calls."""

from types import SimpleNamespace as Fake

import pytest

from pytest_swarm.checks.release.observers import service_roles
from pytest_swarm.checks.release.observers.service_roles import ServiceRoles


@pytest.fixture
def stack(monkeypatch):
    stack = Fake(called=set(), jobs=Fake(workers=set()))
    services = {name: Fake(name=name) for name in ("web", "api", "billing", "mailer", "cache")}
    monkeypatch.setattr(service_roles, "_runs", lambda _: True)
    monkeypatch.setattr(service_roles, "listens", lambda _, service: service.name != "mailer")
    monkeypatch.setattr(service_roles, "gets_requests", lambda _, service: service.name in stack.called)
    monkeypatch.setattr(service_roles, "applications_among", lambda *_: ["web", "api", "billing", "mailer"])
    stack.roles = ServiceRoles(None, Fake(services=services), stack.jobs, "web")
    return stack


def test_a_port_that_nobody_calls_makes_no_server_and_an_unused_store_is_no_worker(stack):
    stack.called = {"api"}

    stack.roles.update()

    assert stack.roles.workers == {"billing", "mailer"}


def test_a_service_is_a_server_from_its_first_call(stack):
    stack.jobs.workers = {"billing"}
    stack.roles.update()
    stack.called = {"api", "billing"}

    stack.roles.update()

    assert (stack.roles.workers, stack.roles.both) == ({"mailer"}, {"billing"})
