"""Which nodes are managers, as far as their responses show. A test can change roles through the Engine API."""

from __future__ import annotations

from collections.abc import Sequence

from pytest_swarm.cluster.services.conditions import ApiObject

# Both orchestrators refuse a request with these words.
NOT_A_MANAGER = "This node is not a swarm manager"
IS_WORKER = "Worker nodes can't be used"


class KnownRoles:
    """At first, the first `managers` of the nodes are managers."""

    def __init__(self, names: Sequence[str], managers: int) -> None:
        self._names = tuple(names)
        self.managers = self._names[:managers]
        """In the order of the nodes; never empty."""

    def note_worker(self, name: str) -> None:
        """Record that a node has refused a request as a worker. If it was the last manager, any other may be one."""
        remaining = tuple(other for other in self.managers if other != name)
        others = tuple(other for other in self._names if other != name)
        self.managers = remaining or others or self._names

    def note_nodes(self, nodes: Sequence[ApiObject]) -> None:
        """Record the roles in a manager's list of the nodes."""
        managers = [node for node in nodes if node.get("ManagerStatus") and node["Spec"]["Role"] == "manager"]
        listed = {(node.get("Description") or {}).get("Hostname") for node in managers}
        self.managers = tuple(name for name in self._names if name in listed) or self.managers
