"""Networks: requests for the cluster's networks are handled here; all others go to the node's engine."""

import json
import logging
import re
from collections.abc import Sequence
from datetime import UTC, datetime
from http import HTTPStatus
from typing import Any

from aiohttp import web

from orchestrator.admission.network_admission import admit_network, is_subnet_pending_release
from orchestrator.api import requests
from orchestrator.api.backend import ClusterBackend
from orchestrator.api.context import CONTEXT
from orchestrator.api.convert.network import network_to_summary, requested_network_from_wire
from orchestrator.api.errors import BadRequest, Conflict, NotAllowed, ObjectNotFound
from orchestrator.api.known_networks import KnownNetworks, reject_node_local_network, wait_for_networks
from orchestrator.api.list_filters import Filters, filters_of, has_label
from orchestrator.api.proposals import propose
from orchestrator.api.requests import empty_response, json_response
from orchestrator.api.standalone_container_rules import address_error
from orchestrator.api.wire import swarm as wire
from orchestrator.model.docker import LABEL_NETWORK_ID, PREDEFINED_NETWORKS
from orchestrator.model.errors import ClusterError, FailedPrecondition, Forbidden, NoLeader, Unavailable
from orchestrator.model.network import Network
from orchestrator.state.actions import CreateNetwork, RemoveNetwork
from orchestrator.supervision import wait_until

NAME_RELEASE_TIMEOUT_S = 20.0
SUBNET_RELEASE_TIMEOUT_S = 30.0
"""How long a new network waits for the subnet of a removed one. Clients such as docker-py time out after 60 s."""
CREATE_ATTEMPTS = 20
"""The maximum number of attempts when concurrent network creations conflict."""
FILTERS = ("dangling", "driver", "id", "label", "name", "scope", "type")
PRUNE_FILTERS = ("label", "label!", "until")
_UNITS_S = {"h": 3600.0, "m": 60.0, "s": 1.0, "ms": 1e-3, "us": 1e-6, "µs": 1e-6, "ns": 1e-9}
_PART = r"([0-9]+(?:\.[0-9]*)?|\.[0-9]+)(h|ms|m|s|us|µs|ns)"
_DURATION = re.compile(rf"(?:{_PART})+")
_SECONDS = re.compile(r"[0-9]+(?:\.[0-9]{1,9})?")

_logger = logging.getLogger(__name__)


async def list_networks(request: web.Request) -> web.StreamResponse:
    """`GET /networks`: the engine's local networks and the cluster's networks."""
    filters = filters_of(request, FILTERS)
    kinds = filters.choice("type", ("builtin", "custom"))
    known = await KnownNetworks.of(request)
    found = await known.local(dict(request.query))
    for network in known.networks.values():
        resource = network_to_summary(network)
        if _matches(network, filters) and kinds != ("builtin",) and await _matches_dangling(known, network, filters):
            found.append(resource)
    return json_response(found)


async def inspect(request: web.Request) -> web.StreamResponse:
    """`GET /networks/{id}`. `scope` selects the cluster or the engine; `verbose` adds the network's services."""
    text, scope = request.match_info["id"], request.query.get("scope", "")
    verbose = requests.flag(request, "verbose")
    known = await KnownNetworks.of(request)
    network = await known.resolve(text, scope)
    if isinstance(network, dict):
        return json_response(network)
    if scope in ("", "swarm") and not known.is_current:
        # The network may have been created or removed in the meantime, so this node's state may be stale.
        raise NoLeader
    if network is not None:
        return json_response(await known.inspect(network, verbose=verbose))
    if (
        scope in ("", "swarm")
        and known.cluster is not None
        and not known.cluster.is_leader
        and known.context.can_forward
    ):
        # The network may be so new that this follower has not replicated it yet.
        return await known.context.forward(request, known.cluster)
    if scope == "swarm":
        # The CLI sends this request before it creates a service.
        reject_node_local_network(text)
    raise ObjectNotFound(f"network {text} not found")


async def create(request: web.Request) -> web.StreamResponse:
    """`POST /networks/create`: creates a cluster network or a local one, depending on the driver and scope."""
    body = await requests.read_body(request, wire.NetworkCreate)
    known = await KnownNetworks.of(request)
    if body.is_swarm_scoped and not known.is_current:
        raise NoLeader
    if any(network.name == body.name for network in known.networks.values()):
        raise Conflict(f"network with name {body.name} already exists")
    context = request.app[CONTEXT]
    if not body.is_swarm_scoped:
        raw_body = await requests.read_object(request) if await request.read() else {}
        response = await context.engine.request("POST", "/networks/create", None, raw_body)
        return json_response(response, HTTPStatus.CREATED)
    if body.name in PREDEFINED_NETWORKS:
        raise NotAllowed(f"operation is not permitted on predefined {body.name} network")
    cluster = context.manager()
    requested = requested_network_from_wire(body)
    named = json.dumps({"name": [f"^{re.escape(body.name)}$"]})
    if body.name and any(item["Name"] == body.name for item in await known.local({"filters": named})):
        raise Conflict(f"network with name {body.name} already exists")
    if not await cluster.confirm_leadership():
        return await context.forward(request, cluster)
    await _wait_for_removed(cluster, requested)
    network_id = await _create(cluster, requested)
    return json_response({"ID": network_id, "Id": network_id, "Warning": ""}, HTTPStatus.CREATED)


async def _create(cluster: ClusterBackend, requested: Network) -> str:
    """Commit the network and return its id. Raises `NotAllowed`, or the `ClusterError` of a rejection."""
    for attempt in range(1, CREATE_ATTEMPTS + 1):
        cluster_object = cluster.state.cluster
        if cluster_object is None:
            raise FailedPrecondition("the cluster is not initialized yet")
        try:
            network = admit_network(cluster.state, cluster_object, requested, cluster.new_id(), cluster.node_subnets)
        except Forbidden as error:
            raise NotAllowed(str(error)) from error
        try:
            await propose(cluster, [CreateNetwork(network)])
        except (Forbidden, FailedPrecondition) as error:
            # A concurrent request took the subnet or VNI. If the user specified it, the next attempt fails admission.
            _logger.info(
                "could not create network, retrying: %s",
                error,
                extra={"network": requested.name, "attempt": attempt},
            )
        else:
            return network.id
    raise Unavailable("other networks were created at the same time: please try again")


async def remove(request: web.Request) -> web.StreamResponse:
    """`DELETE /networks/{id}`."""
    text = request.match_info["id"]
    known = await KnownNetworks.of(request)
    network = await known.resolve(text)
    if isinstance(network, dict):
        await known.context.engine.request("DELETE", f"/networks/{text}")
        return web.Response(status=HTTPStatus.NO_CONTENT)
    if network is None and (known.context.cluster() is None or (known.cluster is not None and known.cluster.is_leader)):
        raise ObjectNotFound(f"network {text} not found")
    cluster = known.context.manager()
    if not await cluster.confirm_leadership() or network is None:
        return await known.context.forward(request, cluster)
    await _check_unattached(cluster, network)
    await propose(cluster, [RemoveNetwork(network.id)])
    return web.Response(status=HTTPStatus.NO_CONTENT)


async def connect(request: web.Request) -> web.StreamResponse:
    """`POST /networks/{id}/connect`."""
    return await _attach(request, "connect")


async def disconnect(request: web.Request) -> web.StreamResponse:
    """`POST /networks/{id}/disconnect`."""
    return await _attach(request, "disconnect")


async def prune(request: web.Request) -> web.StreamResponse:
    """`POST /networks/prune`: removes unused networks of the engine and, on a manager, of the cluster."""
    filters = filters_of(request, PRUNE_FILTERS)
    known = await KnownNetworks.of(request)
    passed = {name: list(filters.values(name)) for name in PRUNE_FILTERS if name in filters}
    passed["label!"] = [*passed.get("label!", []), LABEL_NETWORK_ID]
    pruned: dict[str, Any] = {}
    if known.context.can_forward:
        pruned = await known.context.engine.request("POST", "/networks/prune", {"filters": json.dumps(passed)})
    deleted = list(pruned.get("NetworksDeleted") or [])
    if known.cluster is not None and known.cluster.is_leader:
        deleted += await _prune_cluster(known, known.cluster, filters)
    elif known.cluster is not None and known.context.can_forward:
        response = await known.cluster.request_leader("POST", "/networks/prune", dict(request.query))
        deleted += response["NetworksDeleted"] or []
    return json_response({"NetworksDeleted": deleted or None})


async def _wait_for_removed(cluster: ClusterBackend, requested: Network) -> None:
    """Wait while a removed network holds the name or subnet: nodes keep it until its last task has terminated.

    This lets `docker stack deploy` follow `docker stack rm` immediately. Network names are unique within an engine, so
    if the old network outlasts the timeout, the new one gets a different name there. The subnet has no such fallback.
    """

    def is_name_free() -> bool:
        return not any(each.removing and each.name == requested.name for each in cluster.state.networks.values())

    def is_subnet_free() -> bool:
        cluster_object = cluster.state.cluster
        return cluster_object is None or not is_subnet_pending_release(cluster.state, cluster_object, requested)

    for is_free, timeout_s in ((is_name_free, NAME_RELEASE_TIMEOUT_S), (is_subnet_free, SUBNET_RELEASE_TIMEOUT_S)):
        if not await wait_until(is_free, cluster.subscribe, timeout_s):
            _logger.warning("a removed network still has tasks")


async def _prune_cluster(known: KnownNetworks, cluster: ClusterBackend, filters: Filters) -> Sequence[str]:
    deleted = []
    cutoffs = [parse_until(value, cluster.now()) for value in filters.values("until")]
    for network in known.networks.values():
        is_excluded = any(has_label(dict(network.labels), value) for value in filters.values("label!"))
        is_too_new = any(network.created_at > moment for moment in cutoffs)
        if network.ingress or is_excluded or is_too_new or not filters.labels("label", network.labels):
            continue
        try:
            await _check_unattached(cluster, network)
            await propose(cluster, [RemoveNetwork(network.id)])
        except ClusterError as error:
            _logger.debug("network not pruned: %s", error, extra={"network_id": network.id})
        else:
            deleted.append(network.name)
    return deleted


def parse_until(text: str, now: float) -> float:
    """Parse a prune's `until` filter into seconds since the epoch, the unit of `now`. Newer objects are kept.

    The value is a Go duration before now ("24h", "1h30m"), seconds since the epoch, or an RFC 3339 time, which may be
    truncated and defaults to UTC (moby's `api/types/time/timestamp.go`). Raises `BadRequest`.
    """
    if _DURATION.fullmatch(text):
        return now - sum(float(number) * _UNITS_S[unit] for number, unit in re.findall(_PART, text))
    if _SECONDS.fullmatch(text):
        return float(text)
    try:
        moment = datetime.fromisoformat(text)
    except ValueError as error:
        raise BadRequest(f"failed to parse value as time or duration: {text!r}") from error
    return (moment if moment.tzinfo else moment.replace(tzinfo=UTC)).timestamp()


async def _attach(request: web.Request, verb: str) -> web.StreamResponse:
    text = request.match_info["id"]
    body = await requests.read_object(request)
    if verb == "connect":
        await wait_for_networks(request, (text,))
    known = await KnownNetworks.of(request)
    network = await known.resolve(text)
    if not isinstance(network, Network):
        await known.context.engine.request("POST", f"/networks/{text}/{verb}", None, body)
        return empty_response()
    bridge = await known.bridge_of(network)
    if bridge is None:
        raise ObjectNotFound(f"network {text} not found")
    if verb == "connect":
        _check_address(await requests.read_body(request, wire.NetworkConnect), bridge)
    await known.context.engine.request("POST", f"/networks/{bridge['Id']}/{verb}", None, body)
    return empty_response()


def _check_address(body: wire.NetworkConnect, bridge: dict[str, Any]) -> None:
    ipam = body.endpoint_config.ipam_config if body.endpoint_config else None
    address = ipam.ipv4_address if ipam else ""
    address_range = (bridge["IPAM"]["Config"] or [{}])[0].get("IPRange")
    if problem := address_error(address or "", address_range or ""):
        raise BadRequest(problem)


async def _check_unattached(cluster: ClusterBackend, network: Network) -> None:
    """Raise `FailedPrecondition` if a standalone container is attached to the network on any node."""
    if not network.attachable:
        return
    for hostname, name in (await cluster.standalone_containers(network.id)).items():
        raise FailedPrecondition(f"network {network.id} is in use by container {name} on node {hostname}")


async def _matches_dangling(known: KnownNetworks, network: Network, filters: Filters) -> bool:
    """Whether the network matches the `dangling` filter."""
    values = filters.values("dangling")
    if not values:
        return True
    if any(value.lower() not in ("1", "0", "t", "f", "true", "false") for value in values):
        raise BadRequest(f"invalid filter 'dangling={values[0]}'")
    bridge = await known.bridge_of(network)
    used = known.is_used(network) or network.ingress or bool((bridge or {}).get("Containers"))
    return values[0].lower() in ("0", "f", "false") if used else values[0].lower() in ("1", "t", "true")


def _matches(network: Network, filters: Filters) -> bool:
    return (
        filters.exact("driver", network.driver)
        and filters.exact("scope", "swarm")
        and filters.labels("label", network.labels)
        and _matches_pattern(filters, "name", network.name)
        and _matches_pattern(filters, "id", network.id)
    )


def _matches_pattern(filters: Filters, name: str, text: str) -> bool:
    """Match names and ids as the engine does: by equality, or by a regular expression."""
    patterns = filters.patterns(name)
    return not patterns or any(pattern.matches(text) for pattern in patterns)
