"""A demoted manager gets no requests, and is promoted when its fault heals."""

from __future__ import annotations

from types import SimpleNamespace
from unittest.mock import MagicMock

import pytest

from pytest_swarm.cluster.faults import faults as faults_module
from pytest_swarm.cluster.faults.faults import Faults
from pytest_swarm.cluster.faults.roles import has_role, role_changes, roles_in, set_role
from pytest_swarm.runtime.waiting import Done


@pytest.mark.parametrize(
    ("reachability", "has_control", "roles"),
    [("reachable", True, ["manager"]), ("", False, ["worker"]), ("", True, []), ("unreachable", True, [])],
)
def test_the_managers_and_the_node_must_agree_on_a_role(reachability, has_control, roles) -> None:
    node = {"ManagerStatus": {"Reachability": reachability} if reachability else None}
    own = {"ControlAvailable": has_control}

    assert [role for role in ("manager", "worker") if isinstance(has_role(node, own, role), Done)] == roles


def test_promotions_are_restored_before_demotions() -> None:
    current = {"n1": "manager", "n2": "worker", "n3": "worker"}
    wanted = {"n1": "worker", "n2": "manager", "n3": "worker", "removed": "manager"}

    assert role_changes(current, wanted) == [("n2", "manager"), ("n1", "worker")]


def test_the_earlier_entry_of_a_node_that_rejoined_has_no_role() -> None:
    def entry(state: str, role: str) -> dict:
        return {"Description": {"Hostname": "n2"}, "Status": {"State": state}, "Spec": {"Role": role}}

    assert roles_in([entry("ready", "worker"), entry("down", "manager")]) == {"n2": "worker"}


def test_a_role_is_submitted_once() -> None:
    cluster = MagicMock()
    node = cluster.api.inspect_node.return_value = {"ID": "a", "Version": {"Index": 7}, "Spec": {"Role": "manager"}}
    cluster.api.update_node.side_effect = lambda _id, _version, spec: node.update(Spec=spec)
    target = MagicMock()
    target.client.info.return_value = {"Swarm": {"ControlAvailable": False}}

    set_role(cluster, target, "worker")

    cluster.api.update_node.assert_called_once_with("a", 7, {"Role": "worker"})


def test_another_manager_demotes_and_promotes(monkeypatch: pytest.MonkeyPatch) -> None:
    nodes = {name: SimpleNamespace(name=name, is_down=False) for name in ("n1", "n2", "n3")}
    cluster = SimpleNamespace(nodes=tuple(nodes.values()), managers=3, node=nodes.get, operations=[], running_loads=())
    faults = Faults(cluster)
    requests = []

    def record(_cluster, _target, role) -> None:
        requests.append((faults.usable_managers()[0].name, role))

    monkeypatch.setattr(faults_module, "set_role", record)

    faults.demote(nodes["n1"], 60)
    faults.heal(wait=False)

    assert requests == [("n2", "worker"), ("n2", "manager")]
    assert faults.usable_managers()[0].name == "n1"
