"""The networks visible to a node's users: the cluster networks that the node knows, and the engine's local ones.

The engine's bridge networks that implement cluster networks are never shown.
"""

import asyncio
from collections.abc import Iterable, Mapping

from aiohttp import web
from msgspec import Struct

from orchestrator.api.backend import ClusterBackend, LocalNodeState
from orchestrator.api.context import CONTEXT, Context
from orchestrator.api.convert.network import network_from_attached, network_to_summary, peers_of, services_on
from orchestrator.api.errors import BadRequest, EngineResponseError, NotAllowed, ObjectNotFound
from orchestrator.api.lookup import find_network_in
from orchestrator.api.wire.common import JSONObject
from orchestrator.assignments.network_configuration import services_with_endpoints
from orchestrator.model.docker import LABEL_NETWORK_ID
from orchestrator.model.errors import NotSupported, Unavailable
from orchestrator.model.network import LoadBalancedService, Network

_NODE_LOCAL = ("bridge", "host")
"""The node-local networks that services may join in Docker's swarm mode."""
ATTACH_TIMEOUT_S = 5.0
"""How long to wait for a known cluster network to appear in the local engine."""
UNKNOWN_NETWORK_TIMEOUT_S = 2.0
"""How long to wait for a network that this node may not know yet, because it is not the leader."""
_POLL_INTERVAL_S = 0.05


class KnownNetworks(Struct, frozen=True):
    """The cluster networks that this node knows, and its engine's local networks."""

    context: Context
    cluster: ClusterBackend | None
    networks: Mapping[str, Network]
    """Keyed by id: all networks on a manager, only the attached networks on a worker."""

    @classmethod
    async def of(cls, request: web.Request) -> "KnownNetworks":
        """The networks that this node knows. Without a leader, a manager falls back to a worker's view."""
        context = request.app[CONTEXT]
        cluster = context.cluster()
        if cluster is not None:
            try:
                await cluster.confirm_leadership(follower_reads=True)
            except Unavailable:
                cluster = None
        if cluster is not None:
            found = [network for network in cluster.state.networks.values() if not network.removing]
        else:
            attachments = context.lifecycle.network_configuration.networks
            found = [network_from_attached(attached) for attached in attachments]
        return cls(context, cluster, {network.id: network for network in found})

    @property
    def is_current(self) -> bool:
        """False on a manager that fell back to a worker's view. A worker's view is never guaranteed to be current."""
        return self.cluster is not None or self.context.cluster() is None

    def find(self, text: str) -> Network | None:
        """The cluster network with that id, name or id prefix; None if this node knows none."""
        try:
            return find_network_in(self.networks, text)
        except ObjectNotFound:
            return None

    async def resolve(self, text: str, scope: str = "") -> Network | JSONObject | None:
        """Resolve an id or name to a cluster network, or to the JSON of a local network; None if there is no match.

        A full id or name in either scope takes precedence over an id prefix in the other. `scope` ("swarm", "local")
        restricts the search. Raises `BadRequest` if several ids match a prefix.
        """
        in_swarm_scope = scope in ("", "swarm")
        if in_swarm_scope:
            for network in self.networks.values():
                if text in (network.id, network.name):
                    return network
        found = await self.find_in_engine(text)
        cluster_network_id = ((found or {}).get("Labels") or {}).get(LABEL_NETWORK_ID)
        if cluster_network_id is not None:
            # The text may be the id of the network's bridge, which a client can obtain directly from the engine.
            return self.networks.get(cluster_network_id) if in_swarm_scope else None
        local_network = found if found is not None and scope in ("", found["Scope"]) else None
        if local_network is not None and text in (local_network["Id"], local_network["Name"]):
            return local_network
        by_prefix = self.find(text) if in_swarm_scope else None
        if local_network is not None and by_prefix is not None:
            raise BadRequest(f"network {text} is ambiguous (2 matches found on ID)")
        return by_prefix or local_network

    async def local(self, params: Mapping[str, str]) -> list[JSONObject]:
        """The engine's local networks; empty for a request that another manager forwarded."""
        if not self.context.can_forward:
            return []
        listed: list[JSONObject] = await self.context.engine.request("GET", "/networks", params)
        return [item for item in listed if LABEL_NETWORK_ID not in (item.get("Labels") or {})]

    async def find_in_engine(self, text: str) -> JSONObject | None:
        """The engine's network with that id or name, including bridges of cluster networks; None if there is none."""
        if not self.context.can_forward:
            return None
        try:
            found: JSONObject = await self.context.engine.request("GET", f"/networks/{text}")
        except EngineResponseError as error:
            if error.status != ObjectNotFound.status:
                raise
            return None
        return found

    async def bridge_of(self, network: Network) -> JSONObject | None:
        """The local bridge network that implements the cluster network; None if this node is not attached."""
        if not self.context.can_forward:
            return None
        filters = f'{{"label":["{LABEL_NETWORK_ID}={network.id}"]}}'
        listed = await self.context.engine.request("GET", "/networks", {"filters": filters})
        return await self.find_in_engine(listed[0]["Id"]) if listed else None

    async def inspect(self, network: Network, *, verbose: bool) -> JSONObject:
        """The cluster network with its local containers and, if there are any, the nodes that are attached to it.

        `verbose` adds the network's services. Docker shows them only on nodes that run one of their tasks.
        """
        resource: JSONObject = network_to_summary(network)
        containers = (await self.bridge_of(network) or {}).get("Containers")
        if containers:
            resource["Containers"] = containers
        addresses: dict[str, str] = {}
        services: Iterable[LoadBalancedService] = self.context.lifecycle.network_configuration.services
        if self.cluster is not None:
            state = self.cluster.state
            addresses = {node.id: node.address for node in state.nodes.values()}
            services = services_with_endpoints(state)
            if containers:
                resource["Peers"] = peers_of(network.id, state)
        if verbose and (found := services_on(network.id, services, addresses)):
            resource["Services"] = found
        return resource

    def is_used(self, network: Network) -> bool:
        """Whether a service references the network."""
        services = self.cluster.state.services.values() if self.cluster is not None else ()
        return any(reference.network_id == network.id for s in services for reference in s.spec.task.networks)


def reject_node_local_network(text: str) -> None:
    """Raise `NotSupported` for a node-local network, which services can join in Docker but not here."""
    if text in _NODE_LOCAL:
        raise NotSupported(f"services on network {text} are not supported: publish ports with mode=host instead")


async def wait_for_networks(request: web.Request, requested: tuple[str, ...]) -> dict[str, str]:
    """Wait, with a timeout, until the engine has the requested cluster networks. Returns name or id -> name.

    Nodes attach to a new network quickly, but the user's next command may need it sooner. Without the wait, the engine
    would not find the network, or the container would run without the cluster's DNS.

    Raises `NotAllowed` for a network that is not attachable.
    """
    found = [(text, await _wait_until_attached(request, text)) for text in requested]
    return {text: network.name for text, network in found if network is not None}


async def _wait_until_attached(request: web.Request, text: str) -> Network | None:
    """Wait for the cluster network with that name or id. None if there is none, or a local network has its name."""
    began = asyncio.get_running_loop().time()
    while True:
        known = await KnownNetworks.of(request)
        network = await known.resolve(text)
        if isinstance(network, dict):
            return None
        if network is not None:
            _check_attachable(network, text)
            bridge = await known.bridge_of(network)
            if bridge is not None:
                return network if bridge["Name"] == network.name else None
        waited = asyncio.get_running_loop().time() - began
        if waited >= (ATTACH_TIMEOUT_S if network is not None else _unknown_network_timeout(known)):
            return network
        await asyncio.sleep(_POLL_INTERVAL_S)


def _check_attachable(network: Network, text: str) -> None:
    if not network.attachable:
        raise NotAllowed(
            f"Could not attach to network {text}: rpc error: code = PermissionDenied "
            f"desc = network {network.name} not manually attachable"
        )


def _unknown_network_timeout(known: KnownNetworks) -> float:
    is_member = known.context.lifecycle.local.state is LocalNodeState.ACTIVE
    knows_all = known.cluster is not None and known.cluster.is_leader
    return UNKNOWN_NETWORK_TIMEOUT_S if is_member and not knows_all else 0.0
