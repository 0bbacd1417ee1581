"""Which scenarios a cluster can run, and what the matrix covers."""

from __future__ import annotations

from types import SimpleNamespace
from typing import Any
from unittest import mock

import pytest

from pytest_swarm.analysis.load_settings.settings import parse_settings
from pytest_swarm.bench.scenarios import DEFAULT, DISTURBED, MATRIX, SCENARIOS, Event, Scenario, obstacle
from pytest_swarm.bench.stage import PreparedScenario
from tests.benchmarks.pairs import DIMENSIONS


@pytest.mark.parametrize("field", DIMENSIONS)
def test_every_value_of_a_dimension_occurs(field: str) -> None:
    assert {getattr(each, field) for each in SCENARIOS.values()} >= set(DIMENSIONS[field])


def test_names_and_descriptions_are_unique() -> None:
    assert len({each.description for each in SCENARIOS.values()}) == len(SCENARIOS)
    assert len(SCENARIOS) == len(DEFAULT.keys() - DISTURBED.keys()) + len(MATRIX) + len(DISTURBED)


def test_a_description_names_what_differs_from_the_article() -> None:
    assert Scenario(order="start-first", replicas=1).description == "update, start-first, 1 replica"
    assert MATRIX["keep-alive"].description.endswith("responds after 0.1 s, keep-alive")


@pytest.mark.parametrize("has_mesh", [False, True])
def test_the_default_cluster_runs_the_default_scenarios(has_mesh: bool) -> None:
    assert {obstacle(each, 4, 3, has_mesh=has_mesh) for each in DEFAULT.values()} == {""}


@pytest.mark.parametrize(
    ("scenario", "nodes"),
    [
        (Scenario(replicas=10), 10),
        (Scenario(event=Event.SCALE_UP), 6),
        (Scenario(order="start-first"), 4),
        (Scenario(event=Event.DRAIN), 4),
        (DEFAULT["failover"], 4),
    ],
)
def test_without_a_mesh_each_task_needs_a_node(scenario: Scenario, nodes: int) -> None:
    assert obstacle(scenario, nodes, 3, has_mesh=False) == obstacle(scenario, 3, 3, has_mesh=True) == ""
    assert obstacle(scenario, nodes - 1, 3, has_mesh=False).endswith(f"its own node, so it needs {nodes} nodes")


def test_a_fault_needs_a_node_that_the_cluster_can_lose() -> None:
    assert "3 managers" in obstacle(DEFAULT["failover"], 4, 2, has_mesh=True)
    assert "no worker" in obstacle(MATRIX["worker-killed"], 3, 3, has_mesh=True)
    assert obstacle(MATRIX["drain"], 1, 1, has_mesh=True) == "it needs 2 nodes"


def test_the_locust_scenario_runs_its_file_against_every_node_of_a_service_with_the_defaults() -> None:
    cluster: Any = SimpleNamespace(nodes=[SimpleNamespace(name=name) for name in ("n1", "n2")])

    settings = parse_settings(PreparedScenario(cluster, DEFAULT["locust"], mock.Mock(), "").load_options)

    assert settings.locustfile.is_file()
    assert settings.targets == ("n1", "n2")
