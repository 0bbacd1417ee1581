"""Applies node actions to the state."""

from ipaddress import ip_address

from orchestrator.model.docker import LAST_MANAGER
from orchestrator.model.errors import FailedPrecondition, OutOfSequence
from orchestrator.model.network import parse_subnet
from orchestrator.model.node import NodeRole, NodeState, Reachability
from orchestrator.model.replacing import replace
from orchestrator.state import actions as act
from orchestrator.state.cluster_state import Change


def add_node(change: Change, action: act.AddNode) -> None:
    """Add a node. Adding an existing member is a no-op, so that a join can be retried."""
    if action.node.id in change.state.nodes:
        return
    change.put(action.node, created_at=change.at)
    change.touch_network()


def update_node_spec(change: Change, action: act.UpdateNodeSpec) -> None:
    node = change.state.node(action.node_id)
    if node.version != action.version:
        raise OutOfSequence
    demoted = node.spec.role is NodeRole.MANAGER and action.spec.role is NodeRole.WORKER
    if demoted and sum(other.spec.role is NodeRole.MANAGER for other in change.state.nodes.values()) == 1:
        raise FailedPrecondition(LAST_MANAGER)
    change.put(node, spec=action.spec)


def describe_node(change: Change, action: act.DescribeNode) -> None:
    node = change.state.node(action.node_id)
    if node.description == action.description and node.address == action.address:
        return
    if node.address != action.address:
        change.touch_network()
    change.put(node, description=action.description, address=action.address)


def set_node_state(change: Change, action: act.SetNodeState) -> None:
    node = change.state.node(action.node_id)
    if node.state is not action.state and NodeState.READY in (node.state, action.state):
        # The endpoints of the node's tasks are added to or removed from the load balancers.
        change.touch_network()
    change.put(node, state=action.state, message=action.message)


def set_node_role(change: Change, action: act.SetNodeRole) -> None:
    node = change.state.node(action.node_id)
    reachability = Reachability.REACHABLE if action.role is NodeRole.MANAGER else Reachability.UNKNOWN
    change.put(node, role=action.role, reachability=reachability)


def set_reachability(change: Change, action: act.SetReachability) -> None:
    node = change.state.node(action.node_id)
    change.put(node, reachability=action.reachability)


def begin_leaving(change: Change, action: act.BeginLeaving) -> None:
    """Mark the node as leaving. A manager is demoted first; the last manager may not leave."""
    node = change.state.node(action.node_id)
    if node.is_leaving:
        return
    managers = [other for other in change.state.nodes.values() if other.spec.role is NodeRole.MANAGER]
    if node.role is NodeRole.MANAGER and not any(other.id != node.id for other in managers):
        raise FailedPrecondition(LAST_MANAGER)
    change.put(node, is_leaving=True, spec=replace(node.spec, role=NodeRole.WORKER))


def note_shutdown(change: Change, action: act.NoteShutdown) -> None:
    """Record that the node's host is shutting down or has booted again. The node's spec is not changed."""
    node = change.state.node(action.node_id)
    change.put(node, is_shutting_down=action.is_shutting_down, message=action.message)


def set_node_gateway(change: Change, action: act.SetNodeGateway) -> None:
    """Record the address of the node's bridge on a network."""
    node = change.state.node(action.node_id)
    network = change.state.network(action.network_id)
    detached = node.without_network(action.network_id)
    ranges = ((action.network_id, action.attachment_range),) if action.attachment_range else ()
    gateways = (*detached.gateways, (action.network_id, action.address))
    change.put(detached, gateways=gateways, attachment_ranges=(*detached.attachment_ranges, *ranges))
    if not network.address_range or ip_address(action.address) in parse_subnet(network.address_range):
        change.state.put(replace(network, last_address=action.address))
    change.touch_network()


def remove_node_gateway(change: Change, action: act.RemoveNodeGateway) -> None:
    change.put(change.state.node(action.node_id).without_network(action.network_id))
    change.touch_network()


def remove_node(change: Change, action: act.RemoveNode) -> None:
    """Remove a worker; a ready one requires `force`. Managers cannot be removed."""
    node = change.state.node(action.node_id)
    if node.role is NodeRole.MANAGER:
        raise FailedPrecondition(
            f"node {node.id} is a cluster manager and is a member of the raft cluster. "
            "It must be demoted to worker before removal"
        )
    if node.is_ready and not action.force:
        raise FailedPrecondition(f"node {node.id} is not down and can't be removed")
    change.state.delete(node)
    change.touch_network()
