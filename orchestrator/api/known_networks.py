"""The networks visible to a node's users: the cluster networks that the node knows, and the engine's local ones.

The engine's bridge networks that implement cluster networks are never shown.
"""

import asyncio
from collections.abc import Iterable, Mapping

from aiohttp import web
from msgspec import Struct

from orchestrator.api.backend import ClusterBackend, LocalNodeState
from orchestrator.api.context import CONTEXT, Context
from orchestrator.api.convert.network import network_from_attached, peers_of, resource_of, services_on
from orchestrator.api.errors import BadRequest, EngineRefusal, NotAllowed, ObjectNotFound
from orchestrator.api.lookup import find_network_in
from orchestrator.api.wire.common import JSONObject
from orchestrator.assignments.network_configuration import reached_services
from orchestrator.model.docker import LABEL_NETWORK_ID
from orchestrator.model.errors import NotSupported, Unavailable
from orchestrator.model.network import BalancedService, Network

_NODES_OWN = ("bridge", "host")
"""Each node's own networks that services of swarm mode may join."""
CARRY_DEADLINE_S = 5.0
"""For a network that is known in the cluster."""
UNHEARD_DEADLINE_S = 2.0
"""For a network that this node may not know yet, because it does not lead."""
_POLL_INTERVAL_S = 0.05


class KnownNetworks(Struct, frozen=True):
    """The cluster's networks that this node knows, and its engine's."""

    context: Context
    cluster: ClusterBackend | None
    networks: Mapping[str, Network]
    """By id. On a manager all, on a worker those that it carries."""

    @classmethod
    async def of(cls, request: web.Request) -> "KnownNetworks":
        """The networks that this node knows. Without a leader, a manager uses the same as a worker."""
        context = request.app[CONTEXT]
        cluster = context.cluster()
        if cluster is not None:
            try:
                await cluster.find_leader(follower_reads=True)
            except Unavailable:
                cluster = None
        if cluster is not None:
            found = [network for network in cluster.state.networks.values() if not network.removing]
        else:
            carried = context.lifecycle.network_configuration.networks
            found = [network_from_attached(attached) for attached in carried]
        return cls(context, cluster, {network.id: network for network in found})

    @property
    def is_current(self) -> bool:
        """Whether the networks are certainly up to date. On a worker they never are."""
        return self.cluster is not None or self.context.cluster() is None

    def find(self, text: str) -> Network | None:
        """The cluster network of that id, name or id prefix; None if this node knows none."""
        try:
            return find_network_in(self.networks, text)
        except ObjectNotFound:
            return None

    async def meant_by(self, text: str, scope: str = "") -> Network | JSONObject | None:
        """The network of that id or name: the cluster's, or the engine's in the engine's JSON. None without any.

        A full id or name in either takes precedence over an id prefix in the other. `scope` ("swarm", "local") selects
        one of them. Raises `BadRequest` when several ids match a prefix.
        """
        of_swarm = scope in ("", "swarm")
        if of_swarm:
            for network in self.networks.values():
                if text in (network.id, network.name):
                    return network
        found = await self.of_engine(text)
        share_of = ((found or {}).get("Labels") or {}).get(LABEL_NETWORK_ID)
        if share_of is not None:
            # The text may be the engine's id for it, which a program may have from the engine itself.
            return self.networks.get(share_of) if of_swarm else None
        own = found if found is not None and scope in ("", found["Scope"]) else None
        if own is not None and text in (own["Id"], own["Name"]):
            return own
        begun = self.find(text) if of_swarm else None
        if own is not None and begun is not None:
            raise BadRequest(f"network {text} is ambiguous (2 matches found on ID)")
        return begun or own

    async def local(self, params: Mapping[str, str]) -> list[JSONObject]:
        """The engine's own networks; none in a request that another manager forwarded."""
        if not self.context.forwards:
            return []
        listed: list[JSONObject] = await self.context.engine.request("GET", "/networks", params)
        return [item for item in listed if LABEL_NETWORK_ID not in (item.get("Labels") or {})]

    async def of_engine(self, text: str) -> JSONObject | None:
        """The engine's network of that id or name, including those that carry cluster networks; None without any."""
        if not self.context.forwards:
            return None
        try:
            found: JSONObject = await self.context.engine.request("GET", f"/networks/{text}")
        except EngineRefusal as refusal:
            if refusal.status != ObjectNotFound.status:
                raise
            return None
        return found

    async def bridge_of(self, network: Network) -> JSONObject | None:
        """The engine's network by which this node carries the cluster network; None if it does not."""
        if not self.context.forwards:
            return None
        filters = f'{{"label":["{LABEL_NETWORK_ID}={network.id}"]}}'
        listed = await self.context.engine.request("GET", "/networks", {"filters": filters})
        return await self.of_engine(listed[0]["Id"]) if listed else None

    async def inspected(self, network: Network, *, verbose: bool) -> JSONObject:
        """The cluster network with its containers on this node and, if there are any, the other nodes that carry it.

        `verbose` adds its services. Docker shows them only on nodes with one of their tasks.
        """
        resource: JSONObject = resource_of(network)
        here = (await self.bridge_of(network) or {}).get("Containers")
        if here:
            resource["Containers"] = here
        addresses: dict[str, str] = {}
        services: Iterable[BalancedService] = self.context.lifecycle.network_configuration.services
        if self.cluster is not None:
            state = self.cluster.state
            addresses = {node.id: node.address for node in state.nodes.values()}
            services = reached_services(state)
            if here:
                resource["Peers"] = peers_of(network.id, state)
        if verbose and (found := services_on(network.id, services, addresses)):
            resource["Services"] = found
        return resource

    def is_used(self, network: Network) -> bool:
        """Whether a service names the network."""
        services = self.cluster.state.services.values() if self.cluster is not None else ()
        return any(reference.network_id == network.id for s in services for reference in s.spec.task.networks)


def refuse_nodes_own(text: str) -> None:
    """Raise `NotSupported` for a node's own network, which services can join in Docker but not here."""
    if text in _NODES_OWN:
        raise NotSupported(f"services on network {text} are not supported: publish ports with mode=host instead")


async def names_when_carried(request: web.Request, asked: tuple[str, ...]) -> dict[str, str]:
    """Asked name or id -> name, for networks of the cluster. Returns when the engine has them, or after a deadline.

    Nodes carry a new network within moments, but the user's next command may need it sooner. Without the wait, the
    engine would not find the network, or the container would run without the cluster's names.

    Raises `NotAllowed` for one that containers may not join by hand.
    """
    found = [(text, await _when_carried(request, text)) for text in asked]
    return {text: network.name for text, network in found if network is not None}


async def _when_carried(request: web.Request, text: str) -> Network | None:
    """The cluster network of that name or id. None if there is none, or if another network here has the name."""
    began = asyncio.get_running_loop().time()
    while True:
        known = await KnownNetworks.of(request)
        network = await known.meant_by(text)
        if isinstance(network, dict):
            return None
        if network is not None:
            _check_attachable(network, text)
            bridge = await known.bridge_of(network)
            if bridge is not None:
                return network if bridge["Name"] == network.name else None
        waited = asyncio.get_running_loop().time() - began
        if waited >= (CARRY_DEADLINE_S if network is not None else _unheard_deadline(known)):
            return network
        await asyncio.sleep(_POLL_INTERVAL_S)


def _check_attachable(network: Network, text: str) -> None:
    if not network.attachable:
        raise NotAllowed(
            f"Could not attach to network {text}: rpc error: code = PermissionDenied "
            f"desc = network {network.name} not manually attachable"
        )


def _unheard_deadline(known: KnownNetworks) -> float:
    is_member = known.context.lifecycle.local.state is LocalNodeState.ACTIVE
    knows_all = known.cluster is not None and known.cluster.is_leader
    return UNHEARD_DEADLINE_S if is_member and not knows_all else 0.0
