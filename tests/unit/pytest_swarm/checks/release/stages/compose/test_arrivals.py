"""A combination is tested only if requests have arrived at a service that the release changes."""

import collections
from types import SimpleNamespace as Fake

import pytest

from pytest_swarm.checks.release.stages.compose import arrivals
from pytest_swarm.checks.release.stages.compose.arrivals import RequestArrivals

Template = collections.namedtuple("Template", "name is_new")
Task = collections.namedtuple("Task", "template addresses")
TASKS = {
    name: Task(Template(name, is_new), (name,))
    for name, is_new in {"proxy": None, "web": True, "api": True, "worker": True}.items()
}


@pytest.mark.parametrize(
    ("path", "calls", "has_any", "reached"),
    [
        ("proxy", {}, True, {}),
        ("web api", {}, True, {"web": True, "api": False}),
        ("proxy web", {}, False, {"web": False}),
        ("proxy web", {"web": "proxy"}, True, {"web": True}),
        ("proxy web", {"web": "worker"}, False, {"web": False}),
        ("proxy web api", {"api": "web"}, False, {"web": False, "api": False}),
        ("proxy web api", {"api": "web", "web": "proxy"}, True, {"web": True, "api": True}),
    ],
)
def test_a_call_counts_only_if_a_request_can_have_caused_it(monkeypatch, path, calls, has_any, reached):
    """`calls` has the caller of each service."""
    monkeypatch.setattr(arrivals, "was_called", lambda _, caller, addresses: caller in addresses)
    stack = Fake(reached={}, sockets_of=lambda task: calls.get(task.template.name))
    watched = RequestArrivals(stack, [TASKS[name] for name in path.split()])

    assert watched.has_any(TASKS.values()) is has_any
    assert {template.name: was_reached for template, was_reached in stack.reached.items()} == reached
