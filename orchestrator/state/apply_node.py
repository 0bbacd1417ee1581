"""Applies node actions to the state."""

from ipaddress import ip_address

from orchestrator.model.docker import LAST_MANAGER
from orchestrator.model.errors import FailedPrecondition, OutOfSequence
from orchestrator.model.network import parse_subnet
from orchestrator.model.node import NodeRole, NodeState, Reachability
from orchestrator.model.replacing import replace
from orchestrator.state import actions as act
from orchestrator.state.cluster_state import ApplyContext


def add_node(context: ApplyContext, action: act.AddNode) -> None:
    """Add a node. Adding an existing member is a no-op, so that a join can be retried."""
    if action.node.id in context.state.nodes:
        return
    context.put(action.node, created_at=context.at)
    context.bump_network_revision()


def update_node_spec(context: ApplyContext, action: act.UpdateNodeSpec) -> None:
    node = context.state.node(action.node_id)
    if node.version != action.version:
        raise OutOfSequence
    demoted = node.spec.role is NodeRole.MANAGER and action.spec.role is NodeRole.WORKER
    if demoted and sum(other.spec.role is NodeRole.MANAGER for other in context.state.nodes.values()) == 1:
        raise FailedPrecondition(LAST_MANAGER)
    context.put(node, spec=action.spec)


def set_node_description(context: ApplyContext, action: act.SetNodeDescription) -> None:
    node = context.state.node(action.node_id)
    if node.description == action.description and node.address == action.address:
        return
    if node.address != action.address:
        context.bump_network_revision()
    context.put(node, description=action.description, address=action.address)


def set_node_state(context: ApplyContext, action: act.SetNodeState) -> None:
    node = context.state.node(action.node_id)
    if node.state is not action.state and NodeState.READY in (node.state, action.state):
        # The endpoints of the node's tasks are added to or removed from the load balancers.
        context.bump_network_revision()
    context.put(node, state=action.state, message=action.message)


def set_node_role(context: ApplyContext, action: act.SetNodeRole) -> None:
    node = context.state.node(action.node_id)
    reachability = Reachability.REACHABLE if action.role is NodeRole.MANAGER else Reachability.UNKNOWN
    context.put(node, role=action.role, reachability=reachability)


def set_reachability(context: ApplyContext, action: act.SetReachability) -> None:
    node = context.state.node(action.node_id)
    context.put(node, reachability=action.reachability)


def begin_leaving(context: ApplyContext, action: act.BeginLeaving) -> None:
    """Mark the node as leaving. A manager is demoted first; the last manager may not leave."""
    node = context.state.node(action.node_id)
    if node.is_leaving:
        return
    managers = [other for other in context.state.nodes.values() if other.spec.role is NodeRole.MANAGER]
    if node.role is NodeRole.MANAGER and not any(other.id != node.id for other in managers):
        raise FailedPrecondition(LAST_MANAGER)
    context.put(node, is_leaving=True, spec=replace(node.spec, role=NodeRole.WORKER))


def set_node_shutting_down(context: ApplyContext, action: act.SetNodeShuttingDown) -> None:
    """Record that the node's host is shutting down or has booted again. The node's spec is not changed."""
    node = context.state.node(action.node_id)
    context.put(node, is_shutting_down=action.is_shutting_down, message=action.message)


def set_node_gateway(context: ApplyContext, action: act.SetNodeGateway) -> None:
    """Record the address of the node's bridge on a network."""
    node = context.state.node(action.node_id)
    network = context.state.network(action.network_id)
    detached = node.without_network(action.network_id)
    ranges = ((action.network_id, action.standalone_ip_range),) if action.standalone_ip_range else ()
    gateways = (*detached.gateways, (action.network_id, action.address))
    context.put(detached, gateways=gateways, standalone_ip_ranges=(*detached.standalone_ip_ranges, *ranges))
    if not network.address_range or ip_address(action.address) in parse_subnet(network.address_range):
        context.state.put(replace(network, last_address=action.address))
    context.bump_network_revision()


def remove_node_gateway(context: ApplyContext, action: act.RemoveNodeGateway) -> None:
    context.put(context.state.node(action.node_id).without_network(action.network_id))
    context.bump_network_revision()


def remove_node(context: ApplyContext, action: act.RemoveNode) -> None:
    """Remove a worker; a ready one requires `force`. Managers cannot be removed."""
    node = context.state.node(action.node_id)
    if node.role is NodeRole.MANAGER:
        raise FailedPrecondition(
            f"node {node.id} is a cluster manager and is a member of the raft cluster. "
            "It must be demoted to worker before removal"
        )
    if node.is_ready and not action.force:
        raise FailedPrecondition(f"node {node.id} is not down and can't be removed")
    context.state.delete(node)
    context.bump_network_revision()
