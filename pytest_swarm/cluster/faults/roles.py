"""Demotes a manager to a worker, and promotes it again. The requests go to `cluster.api`, which must be another's."""

from __future__ import annotations

from typing import Literal

from pytest_swarm.cluster.access import ClusterAccess
from pytest_swarm.cluster.node import Node
from pytest_swarm.cluster.services.conditions import ApiObject
from pytest_swarm.cluster.services.submission import api_errors
from pytest_swarm.runtime.one_line import one_line
from pytest_swarm.runtime.waiting import Done, NotYet, wait_until

Role = Literal["manager", "worker"]
_ROLE_SECONDS = 90.0


def set_role(cluster: ClusterAccess, target: Node, role: Role) -> None:
    """Change a node's role, and wait until both the managers and the node report it. Raises DeadlineExceeded."""

    def attempt() -> Done[None] | NotYet:
        try:
            node = cluster.api.inspect_node(cluster.node_ids()[target.name])
            if node["Spec"]["Role"] != role:
                cluster.api.update_node(node["ID"], node["Version"]["Index"], {**node["Spec"], "Role": role})
                return NotYet("the change was just submitted")
            return has_role(node, target.client.info()["Swarm"], role)
        except api_errors() as error:  # the leader may be changing
            return NotYet(one_line(error))

    wait_until(attempt, what=f"{target.name} to become a {role}", timeout=_ROLE_SECONDS, interval=0.2)


def has_role(node: ApiObject, own_state: ApiObject, role: Role) -> Done[None] | NotYet:
    """Check the managers' JSON of a node, and the `Swarm` field of the node's own `docker info`."""
    reachability = (node.get("ManagerStatus") or {}).get("Reachability", "")
    if reachability != ("reachable" if role == "manager" else ""):
        return NotYet(f"its manager status is {reachability or 'empty'}")
    if bool(own_state.get("ControlAvailable")) != (role == "manager"):
        return NotYet("the node itself still has its old role")
    return Done(None)
