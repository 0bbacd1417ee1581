"""Only a service that the requests pass, on a local cluster of swarmd, can owe a pass to it."""

from __future__ import annotations

from types import SimpleNamespace
from typing import Any
from unittest import mock

import pytest

from pytest_swarm.analysis.causes.hidden_losses import NewTask
from pytest_swarm.analysis.causes.service_facts import ServiceFacts, TaskFacts
from pytest_swarm.cluster.engines import engine_named
from pytest_swarm.measure import safeguards
from tests.unit.pytest_swarm.analysis.causes.test_hidden_losses import ran
from tests.unit.pytest_swarm.measure.scripted_load import HEALTHCHECK, ScriptedLoad


def updated(name: str, check: tuple[str, ...]) -> Any:
    service = mock.Mock(stops={"new": TaskFacts(healthcheck=check)}, lifetimes=())
    service.spec = {}
    service.name = name
    service.new.tasks = [NewTask("new", 1, "update_config", "start-first")]
    service.service.transitions = [*ran("old", 0, 15), *ran("new", 14)]
    return service


@pytest.mark.parametrize(
    ("engine", "network", "check", "inspected", "named"),
    [
        ("orchestrator", "local", (), ["web", "worker"], ["web"]),
        ("orchestrator", "local", ("true",), [], []),
        ("orchestrator", None, (), [], []),
        ("docker", "local", (), [], []),
    ],
    ids=["no healthcheck", "healthcheck", "existing swarm", "docker"],
)
def test_which_services_are_inspected_and_named(monkeypatch, engine, network, check, inspected, named) -> None:
    on_path = {"web": ServiceFacts(replicas=1, order="start-first", has_healthcheck=False, awaits_listening=True)}
    facts_on_path = mock.Mock(side_effect=lambda service, **_: on_path.get(service.name))
    monkeypatch.setattr(safeguards, "LossInspection", lambda *_: SimpleNamespace(facts_on_path=facts_on_path))
    load = mock.Mock(swarm=SimpleNamespace(engine=engine_named(engine), network=network))
    load.config.budget.downtimes = load.config.budget.limits = {}
    ledger = mock.Mock(began=1.0, phases=())

    found = safeguards.hidden_losses(load, [updated("web", check), updated("worker", check)], ledger, (), ())

    assert [call.args[0].name for call in facts_on_path.call_args_list] == inspected
    assert [loss.fixes[0].service for loss in found] == named


@pytest.mark.parametrize(("labels", "is_hidden"), [({}, True), ({"swarm.drain": "off"}, False)])
def test_long_requests_are_owed_to_a_drain(tmp_path, monkeypatch, labels: dict[str, str], is_hidden: bool) -> None:
    load = ScriptedLoad(tmp_path, monkeypatch, "")
    load.spec["Labels"] = labels
    for second in range(-5, 12):
        load.delay(second, 13)

    result = load.measure(lambda: load.update((3, 10), (5, 12), HEALTHCHECK))

    assert ("swarm mode can lose requests to shop" in result.verdict()) is is_hidden
