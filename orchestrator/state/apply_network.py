"""Applies network actions to the state."""

from orchestrator.model.docker import POOL_OVERLAPS
from orchestrator.model.errors import AlreadyExists, FailedPrecondition, Forbidden, NotFound
from orchestrator.model.network import Network, overlaps
from orchestrator.model.replacing import replace
from orchestrator.model.service import PublishMode, ServiceSpec
from orchestrator.state import actions as act
from orchestrator.state.cluster_state import ApplyContext, ClusterState


def create_network(context: ApplyContext, action: act.CreateNetwork) -> None:
    """Add a network. Its name, subnet and VNI must be unused, and there can be only one ingress network."""
    network = action.network
    state = context.state
    if state.network_named(network.name) is not None:
        raise AlreadyExists(f"network with name {network.name} already exists")
    if network.ingress and (other := state.ingress) is not None:
        raise AlreadyExists(f"ingress network ({other.id}) is already present")
    if any(overlaps(network.subnet, other.subnet) for other in state.networks.values()):
        raise Forbidden(POOL_OVERLAPS)
    if any(network.vni == other.vni for other in state.networks.values()):
        raise FailedPrecondition(f"VXLAN network identifier {network.vni} is in use")
    context.put(network, created_at=context.at)
    if network.ingress and state.cluster is not None:
        state.cluster = replace(state.cluster, has_had_ingress=True)
    context.bump_network_revision()


def remove_network(context: ApplyContext, action: act.RemoveNetwork) -> None:
    """Remove an unused network.

    As in swarm mode, tasks that are shutting down do not block the removal. Nodes stay attached until they terminate.
    """
    network = context.state.network(action.network_id)
    for service in context.state.services.values():
        _check_unused(network, service.spec, service.id)
    attached = [
        task
        for task in context.state.tasks.values()
        if not task.is_reapable and any(attachment.network_id == network.id for attachment in task.attachments)
    ]
    for task in attached:
        if task.is_live:
            raise FailedPrecondition(f"network {network.id} is in use by task {task.id}")
    if attached:
        context.state.put(replace(network, removing=True, version=context.index))
    else:
        _delete(context, network)
    context.bump_network_revision()


def check_networks_exist(state: ClusterState, spec: ServiceSpec) -> None:
    """Raise `NotFound` if the spec references a network that is missing or being removed."""
    for reference in spec.task.networks:
        network = state.networks.get(reference.network_id)
        if network is None or network.removing:
            raise NotFound(f"network {reference.network_id} not found")


def _check_unused(network: Network, spec: ServiceSpec, service_id: str) -> None:
    if any(reference.network_id == network.id for reference in spec.task.networks):
        raise FailedPrecondition(f"network {network.id} is in use by service {service_id}")
    if network.ingress and any(port.publish_mode is PublishMode.INGRESS for port in spec.ports):
        raise FailedPrecondition(f"ingress network cannot be removed because service {service_id} depends on it")


def _delete(context: ApplyContext, network: Network) -> None:
    context.state.delete(network)
    for node in list(context.state.nodes.values()):
        if network.id in dict(node.gateways):
            context.state.put(replace(node.without_network(network.id), version=context.index))
