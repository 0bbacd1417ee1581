"""Changes the roles of nodes, and restores them."""

from __future__ import annotations

from collections.abc import Mapping, Sequence
from typing import Literal

from pytest_swarm.cluster.access import ClusterAccess
from pytest_swarm.cluster.node import Node
from pytest_swarm.cluster.services.conditions import ApiObject
from pytest_swarm.cluster.services.submission import api_errors
from pytest_swarm.runtime.one_line import one_line
from pytest_swarm.runtime.waiting import Done, NotYet, wait_until

Role = Literal["manager", "worker"]
_ROLE_SECONDS = 90.0


def roles_in(nodes: Sequence[ApiObject]) -> dict[str, Role]:
    """Return the roles by name. A node that has left and joined again is also listed as Down, with its old role."""
    present = [node for node in nodes if node["Status"]["State"] != "down"]
    return {name: node["Spec"]["Role"] for node in present if (name := (node.get("Description") or {}).get("Hostname"))}


def role_changes(current: Mapping[str, Role], wanted: Mapping[str, Role]) -> list[tuple[str, Role]]:
    """Return the changes that restore the wanted roles. Promotions come first, so that a manager always remains."""
    changes = [(name, role) for name, role in wanted.items() if current.get(name, role) != role]
    return sorted(changes, key=lambda change: change[1] != "manager")


def restore_roles(cluster: ClusterAccess, wanted: Mapping[str, Role], current: Mapping[str, Role]) -> bool:
    """Give the nodes the wanted roles, and return whether any has changed. Raises DeadlineExceeded."""
    changes = role_changes(current, wanted)
    for name, _ in changes:
        # A change that is still in progress would pass for its own reversal.
        set_role(cluster, cluster.node(name), current[name])
    for name, role in changes:
        set_role(cluster, cluster.node(name), role)
    return bool(changes)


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
