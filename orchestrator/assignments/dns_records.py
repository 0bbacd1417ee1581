"""Derives each network's DNS records from the state, always as complete zones.

A name resolves to a task only while the task serves on a ready node. Load balancers use the same rule, so one revision
removes a withdrawn task from both, and a node's acknowledgement covers both. While none of a service's tasks serves,
its names resolve to the starting tasks: the members of a database must discover one another through `tasks.<service>`
before they can become healthy. No name leads another task to a container that has not started. The ingress network has
no DNS names, as in swarm mode.
"""

from collections.abc import Iterable, Mapping

from orchestrator.model.dns_records import DnsClient, DnsZone, ServiceRecords, TaskRecords
from orchestrator.model.errors import InvalidArgument
from orchestrator.model.node import Node
from orchestrator.model.replacing import replace
from orchestrator.model.service import EndpointMode, Service
from orchestrator.model.task import EndpointState, NetworkAttachment, Task, TaskState
from orchestrator.model.templates import expand_template
from orchestrator.state.cluster_state import ClusterState

_SHORT_ID_LENGTH = 12
"""The length of a container's short id, which is also its default hostname (moby's `pkg/stringid`)."""


def zones_for_node(state: ClusterState, node: Node, zones_by_network: Mapping[str, DnsZone]) -> tuple[DnsZone, ...]:
    """The DNS zones of the node's networks, ordered by network id, with the node's local tasks as their clients."""
    zones = [zones_by_network[network_id] for network_id, _ in sorted(node.gateways) if network_id in zones_by_network]
    if not zones:
        return ()
    local = sorted(
        (task for task in state.tasks_on_node(node.id) if _may_have_container(task)), key=lambda task: task.id
    )
    clients = [(task, all(network.internal for network in state.networks_of(task))) for task in local]
    return tuple(_with_local_clients(each, clients) for each in zones)


def dns_records_of_service(
    state: ClusterState, service_id: str
) -> tuple[list[tuple[str, ServiceRecords]], list[tuple[str, str, TaskRecords]]]:
    """The service's DNS records outside the ingress network: (network id, service) and (network id, task id, task)."""
    service = state.services.get(service_id)
    services = _service_records(state, service) if service else []
    tasks = [
        (attachment.network_id, task.id, _task_records(state, task, attachment))
        for task in state.tasks_of_service(service_id)
        if _may_have_container(task)
        for attachment in task.attachments
        if _has_dns_zone(state, attachment.network_id)
    ]
    return [(network_id, dns_record) for network_id, dns_record in services if _has_dns_zone(state, network_id)], tasks


def _has_dns_zone(state: ClusterState, network_id: str) -> bool:
    network = state.networks.get(network_id)
    return network is not None and not network.ingress


def _with_local_clients(zone: DnsZone, local: list[tuple[Task, bool]]) -> DnsZone:
    """Add the DNS clients to a zone. `local` pairs each local task with whether all its networks are internal."""
    clients = (
        DnsClient(task.id, attachment.address, _nameservers(task), is_internal_only)
        for task, is_internal_only in local
        for attachment in task.attachments
        if attachment.network_id == zone.network_id
    )
    return replace(zone, clients=tuple(clients))


def _service_records(state: ClusterState, service: Service) -> list[tuple[str, ServiceRecords]]:
    """(network id, DNS record) for each network that the spec references or that a serving task is still on."""
    tasks = sorted(state.tasks_of_service(service.id), key=lambda task: task.id)
    starting = _addresses(task for task in tasks if _is_starting(state, task))
    addresses: dict[str, list[str]] = {
        reference.network_id: starting.get(reference.network_id, []) for reference in service.spec.task.networks
    }
    addresses |= _addresses(task for task in tasks if _is_serving(state, task))
    vips = _virtual_ips(service)
    aliases = _service_aliases(service)
    return [
        (
            network_id,
            ServiceRecords(service.name, vips.get(network_id, ""), tuple(found), aliases.get(network_id, ())),
        )
        for network_id, found in addresses.items()
    ]


def _addresses(tasks: Iterable[Task]) -> dict[str, list[str]]:
    """The tasks' addresses, by network id."""
    found: dict[str, list[str]] = {}
    for task in tasks:
        for attachment in task.attachments:
            found.setdefault(attachment.network_id, []).append(attachment.address)
    return found


def _task_records(state: ClusterState, task: Task, attachment: NetworkAttachment) -> TaskRecords:
    service = state.services.get(task.service_id)
    of_service = _service_aliases(service).get(attachment.network_id, ()) if service else ()
    aliases = (
        tuple(alias for alias in attachment.aliases if alias not in of_service) if _is_serving(state, task) else ()
    )
    return TaskRecords(
        task.container_name,
        attachment.address,
        aliases,
        _hostnames(state, task),
        task.endpoint.is_withdrawn,
        task.node_id,
        task.status.is_unstarted,
    )


def _hostnames(state: ClusterState, task: Task) -> tuple[str, ...]:
    """The task's hostnames. They resolve before the task serves, because peers must discover each other to get ready.

    Docker registers them as aliases of the container's endpoint (moby's `daemon/container_operations.go`).
    """
    node = state.nodes.get(task.node_id)
    if node is None or not task.status.container_id:
        return ()
    try:
        configured_hostname = expand_template(task.spec.container.hostname, task, node.description)
    except InvalidArgument:
        # The container exists, so the agent expanded the template: it is a newer version that supports more syntax.
        configured_hostname = ""
    names = (task.status.container_id[:_SHORT_ID_LENGTH], configured_hostname)
    return tuple(name for name in names if name)


def _virtual_ips(service: Service) -> dict[str, str]:
    endpoint = service.spec.endpoint
    if endpoint is not None and endpoint.mode is EndpointMode.DNSRR:
        return {}
    return {network_id: address.partition("/")[0] for network_id, address in service.virtual_ips}


def _service_aliases(service: Service) -> dict[str, tuple[str, ...]]:
    return {reference.network_id: reference.aliases for reference in service.spec.task.networks}


def _nameservers(task: Task) -> tuple[str, ...]:
    dns = task.spec.container.dns
    return dns.nameservers if dns else ()


def _is_serving(state: ClusterState, task: Task) -> bool:
    return task.endpoint is EndpointState.SERVING and state.is_on_ready_node(task)


def _is_starting(state: ClusterState, task: Task) -> bool:
    """Whether the task has a container that has started, and is not ready yet."""
    has_container = bool(task.status.container_id) and _may_have_container(task)
    has_started = has_container and not task.status.is_unstarted
    return has_started and task.endpoint is EndpointState.ABSENT and state.is_on_ready_node(task)


def _may_have_container(task: Task) -> bool:
    """Whether the task may have a container on its node: it is assigned, and its endpoint is not released."""
    return task.status.state >= TaskState.ASSIGNED and not task.is_released
