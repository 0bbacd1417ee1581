"""The budget key `downtime` names services that exist."""

from __future__ import annotations

from types import SimpleNamespace

import pytest

from pytest_swarm.analysis.budget import Budget
from pytest_swarm.analysis.load_settings.settings import BadLoad
from pytest_swarm.checks.downtime.check import require_known_services
from pytest_swarm.cluster.stack_facts import StackFacts


def check(name: str) -> None:
    deployment = SimpleNamespace(stack="shop")
    web, cache = (SimpleNamespace(name=f"shop_{own}", deployment=deployment) for own in ("web", "cache"))
    facts = StackFacts(declared_services=frozenset(["web", "cache", "search"]))
    swarm = SimpleNamespace(services=[web, cache], stack_facts={"shop": facts})
    require_known_services(Budget.of({"downtime": {name: 10}}), swarm, [web])


@pytest.mark.parametrize(
    ("name", "advice"), [("cahce", "did you mean cache?"), ("db", "use one of cache, search, web")]
)
def test_an_unknown_service_is_an_error_with_a_suggestion(name: str, advice: str) -> None:
    with pytest.raises(BadLoad) as raised:
        check(name)

    assert str(raised.value) == f"the budget key downtime names the unknown service '{name}': {advice}"


def test_the_suggestions_include_a_service_that_only_the_new_version_has() -> None:
    check("search")
    with pytest.raises(BadLoad, match="did you mean search"):
        check("serach")
