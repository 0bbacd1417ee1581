"""Derives the cluster events of `docker events` from the changes in a batch. Pure.

Names, actions and attributes are those of moby's `daemon/events.go`.
"""

from msgspec import Struct

from orchestrator.model.files import ConfigObject, Secret
from orchestrator.model.network import Network
from orchestrator.model.node import Node
from orchestrator.model.service import Service, ServiceMode
from orchestrator.state.history import EventObject, ObjectChange

_KINDS = {Node: "node", Service: "service", Network: "network", Secret: "secret", ConfigObject: "config"}


class ClusterEvent(Struct, frozen=True):
    """One event of swarm scope."""

    kind: str
    action: str
    """ "create", "update" or "remove"."""
    id: str
    attributes: tuple[tuple[str, str], ...]
    at: float
    """Seconds since the epoch."""


def event_of(changed: ObjectChange) -> ClusterEvent | None:
    """The event for a change; None if the change is not visible to users."""
    before, after = _visible(changed.before), _visible(changed.after)
    if after is None:
        return None if before is None else _event("remove", before, (), changed.at)
    if before is None:
        return _event("create", after, (), changed.at)
    differences = _differences(before, after)
    return None if differences is None else _event("update", after, differences, changed.at)


def _visible(item: EventObject | None) -> EventObject | None:
    # Nodes keep a removed network until its last tasks have terminated, but users no longer see it.
    return None if isinstance(item, Network) and item.removing else item


def _event(action: str, item: EventObject, differences: tuple[tuple[str, str], ...], at: float) -> ClusterEvent:
    return ClusterEvent(_KINDS[type(item)], action, item.id, (("name", _name(item)), *differences), at)


def _name(item: EventObject) -> str:
    return item.spec.name or item.description.hostname if isinstance(item, Node) else item.name


def _differences(before: EventObject, after: EventObject) -> tuple[tuple[str, str], ...] | None:
    """The event attributes for an update; None if only internal bookkeeping changed.

    A no-op update is an event too, because a user requested it. A second `docker stack deploy` produces many.
    """
    if isinstance(before, Node) and isinstance(after, Node):
        return _node_differences(before, after)
    if isinstance(before, Service) and isinstance(after, Service):
        return _service_differences(before, after)
    if isinstance(before, Secret | ConfigObject) and isinstance(after, Secret | ConfigObject):
        return ()
    return None


def _node_differences(before: Node, after: Node) -> tuple[tuple[str, str], ...] | None:
    pairs = (
        ("availability", before.spec.availability.value, after.spec.availability.value),
        ("role", before.role.value, after.role.value),
        ("state", before.reported_state.value, after.reported_state.value),
        ("reachability", before.reachability.value, after.reachability.value),
    )
    if _visible_fields(before) == _visible_fields(after) and _internal_fields(before) != _internal_fields(after):
        return None
    # Reachability is set and cleared along with the manager role, so it is not reported when the role changes.
    is_role_unchanged = before.role is after.role
    attributes = [pair for name, old, new in pairs for pair in _pair(name, old, new)]
    return tuple(pair for pair in attributes if is_role_unchanged or not pair[0].startswith("reachability"))


def _visible_fields(node: Node) -> tuple[object, ...]:
    return (node.spec, node.role, node.reported_state, node.message, node.reachability, node.description)


def _internal_fields(node: Node) -> tuple[object, ...]:
    """The fields that the cluster maintains internally."""
    return (node.gateways, node.standalone_ip_ranges, node.state)


def _service_differences(before: Service, after: Service) -> tuple[tuple[str, str], ...] | None:
    is_same = (before.spec, before.update_status, before.ports) == (after.spec, after.update_status, after.ports)
    if is_same and before.virtual_ips != after.virtual_ips:
        return None
    attributes = [*_pair("image", before.spec.task.container.image, after.spec.task.container.image)]
    if after.spec.mode is ServiceMode.REPLICATED:
        attributes += _pair("replicas", str(before.spec.desired_replicas), str(after.spec.desired_replicas))
    if after.update_status is not None:
        old = before.update_status.state.value if before.update_status else ""
        pairs = _pair("updatestate", old, after.update_status.state.value)
        attributes += [(name, value) for name, value in pairs if value]
    return tuple(attributes)


def _pair(name: str, before: str, after: str) -> tuple[tuple[str, str], ...]:
    return ((f"{name}.old", before), (f"{name}.new", after)) if before != after else ()
