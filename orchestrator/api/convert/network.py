"""Cluster networks in Docker's JSON: in requests, in lists, and in tasks."""

from collections.abc import Iterable, Mapping
from functools import lru_cache

from orchestrator.api.convert.units import cluster_object, convert_struct, labels, timestamp
from orchestrator.api.errors import BadRequest
from orchestrator.api.wire.common import JSONObject, docker_object
from orchestrator.api.wire.swarm import IPAMConfig, NetworkCreate
from orchestrator.model.docker import OPTION_VNI
from orchestrator.model.network import AttachedNetwork, LoadBalancedService, Network, parse_subnet
from orchestrator.state.cluster_state import ClusterState


@lru_cache(maxsize=256)
def network_to_wire(network: Network) -> JSONObject:
    """Convert a network as it appears in tasks. Cached, because a task list repeats a few networks many times."""
    config = docker_object(subnet=network.subnet, gateway=_displayed_gateway(network))
    ipam = docker_object(driver={"Name": "default"}, configs=[config])
    return cluster_object(
        network,
        spec=docker_object(
            name=network.name,
            labels=dict(network.labels),
            driver_configuration=docker_object(name=network.driver, options=dict(network.options) or None),
            internal=network.internal,
            attachable=network.attachable,
            ingress=network.ingress,
            ipam_options=ipam,
            scope="swarm",
        ),
        driver_state={"Name": network.driver, "Options": {OPTION_VNI: str(network.vni)}},
        ipam_options=ipam,
    )


def requested_network_from_wire(body: NetworkCreate) -> Network:
    """The requested network. Raises `BadRequest` for options that cluster networks do not support."""
    if body.driver not in ("", "overlay"):
        raise BadRequest(f"driver {body.driver} is not supported for swarm-scoped networks: use overlay")
    if body.config_only or body.config_from.get("Network"):
        raise BadRequest("configuration-only networks are not supported in swarm scope")
    if body.ipam.driver not in ("", "default"):
        raise BadRequest(f"IPAM driver {body.ipam.driver} is not supported for overlay networks")
    configs = [config for config in body.ipam.config if config != IPAMConfig()]
    if body.enable_ipv6 or any(":" in config.subnet for config in configs):
        raise BadRequest("overlay networks of this cluster are IPv4 only")
    if len(configs) > 1:
        raise BadRequest("overlay networks of this cluster have one subnet")
    config = configs[0] if configs else IPAMConfig()
    return convert_struct(
        body,
        Network,
        id="",
        vni=0,
        driver="overlay",
        subnet=config.subnet,
        gateway=config.gateway,
        address_range=config.ip_range,
        reserved_addresses=labels(config.auxiliary_addresses),
        options=tuple(sorted((key, str(value)) for key, value in body.options.items())),
    )


def network_from_attached(attached: AttachedNetwork) -> Network:
    """A network, with the fields that an attached worker knows."""
    # The attachment's gateway is this node's bridge address, not a gateway that the user requested.
    return convert_struct(attached, Network, id=attached.network_id, gateway="")


def network_to_summary(network: Network) -> JSONObject:
    """Convert a network to the format of `GET /networks`."""
    config: JSONObject = {"Subnet": network.subnet, "Gateway": _displayed_gateway(network)}
    if network.address_range:
        config["IPRange"] = network.address_range
    if network.reserved_addresses:
        config["AuxiliaryAddresses"] = dict(network.reserved_addresses)
    return {
        "Name": network.name,
        "Id": network.id,
        "Created": timestamp(network.created_at),
        "Scope": "swarm",
        "Driver": network.driver,
        "EnableIPv6": False,
        "IPAM": {"Driver": "default", "Options": None, "Config": [config]},
        "Internal": network.internal,
        "Attachable": network.attachable,
        "Ingress": network.ingress,
        "ConfigFrom": {"Network": ""},
        "ConfigOnly": False,
        "Containers": None,
        "Options": {**dict(network.options), OPTION_VNI: str(network.vni)},
        "Labels": dict(network.labels) or None,
    }


def peers_of(network_id: str, state: ClusterState) -> list[JSONObject]:
    """The nodes that are attached to the network."""
    return [
        {"Name": node.id[:12], "IP": node.address}
        for node in sorted(state.nodes.values(), key=lambda node: node.id)
        if any(attached_id == network_id for attached_id, _ in node.gateways)
    ]


def services_on(network_id: str, services: Iterable[LoadBalancedService], addresses: Mapping[str, str]) -> JSONObject:
    """Service name -> its VIP, ports and tasks on the network. `addresses` maps node ids to addresses."""
    found = {}
    for service in services:
        tasks = [
            {
                "Name": f"{endpoint.task_name}.{endpoint.task_id}",
                "EndpointID": endpoint.task_id,
                "EndpointIP": address,
                "Info": {"Host IP": addresses.get(endpoint.node_id, "")},
            }
            for endpoint in sorted(service.endpoints, key=lambda endpoint: endpoint.task_name)
            if (address := endpoint.address_on(network_id)) is not None
        ]
        virtual = dict(service.virtual_ips).get(network_id)
        if tasks or virtual is not None:
            found[service.service_name] = {
                "VIP": virtual or "",
                "Ports": [f"Target: {port.target_port}, Publish: {port.published_port}" for port in service.ports],
                "LocalLBIndex": 0,
                "Tasks": tasks,
            }
    return found


def _displayed_gateway(network: Network) -> str:
    return network.gateway or str(next(parse_subnet(network.subnet).hosts()))
