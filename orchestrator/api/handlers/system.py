"""Ping, version and info, merged with the engine's response; and the node's internal state, for troubleshooting."""

import msgspec
from aiohttp import web

from orchestrator.api.backend import LocalNode, LocalNodeState
from orchestrator.api.context import API_VERSION, CONTEXT, Context
from orchestrator.api.convert.swarm import cluster_to_wire
from orchestrator.api.errors import status_and_message
from orchestrator.api.requests import json_response
from orchestrator.api.wire.common import JSONObject, docker_object
from orchestrator.model.errors import NoLeader
from orchestrator.state.cluster_state import ClusterState

BUILDER_VERSION = "2"
"""BuildKit, the builder that the node's engine uses."""
_TWO_MANAGERS_WARNING = (
    "WARNING: Running Swarm in a two-manager configuration. This configuration provides\n"
    "         no fault tolerance, and poses a high risk to lose control over the cluster.\n"
    "         Refer to https://docs.docker.com/engine/swarm/admin_guide/ to configure the\n"
    "         Swarm for fault-tolerance."
)


async def ping(request: web.Request) -> web.StreamResponse:
    """`GET`, `HEAD /_ping`. The `Swarm` header has the node's role in the cluster."""
    headers = {
        "Builder-Version": BUILDER_VERSION,
        "Cache-Control": "no-cache, no-store, must-revalidate",
        "Pragma": "no-cache",
        "Swarm": swarm_status(request.app[CONTEXT].lifecycle.local),
    }
    return web.Response(text="" if request.method == "HEAD" else "OK", headers=headers)


def swarm_status(local: LocalNode) -> str:
    """The value of the `Swarm` header, which the CLI uses to show or hide commands."""
    if local.state is not LocalNodeState.ACTIVE:
        return local.state.value
    return f"{local.state.value}/{'manager' if local.is_manager else 'worker'}"


async def version(request: web.Request) -> web.StreamResponse:
    """`GET /version`: the engine's response, with our API version."""
    response = await request.app[CONTEXT].engine.get_json("/version")
    ours = ".".join(map(str, API_VERSION))
    response["ApiVersion"] = ours
    for component in response.get("Components") or ():
        details = component.get("Details") or {}
        if "ApiVersion" in details:
            details["ApiVersion"] = ours
    return json_response(response)


async def info(request: web.Request) -> web.StreamResponse:
    """`GET /info`: the engine's response, with our `Swarm` section."""
    context = request.app[CONTEXT]
    response = await context.engine.get_json("/info")
    response["Swarm"] = _swarm_info(context)
    return json_response(response)


def _swarm_info(context: Context) -> JSONObject:
    local, cluster = context.lifecycle.local, context.cluster()
    error = local.error
    if cluster is not None and not error and cluster.leader_node_id is None:
        _, error = status_and_message(NoLeader())
    return {
        "NodeID": local.node_id,
        "NodeAddr": local.address,
        "LocalNodeState": local.state,
        "ControlAvailable": cluster is not None,
        "Error": error,
        "RemoteManagers": [{"NodeID": node_id, "Addr": address} for node_id, address in local.managers] or None,
        **({} if cluster is None or error else _cluster_info(cluster.state)),
    }


def _cluster_info(state: ClusterState) -> JSONObject:
    managers = len(state.managers)
    return docker_object(
        nodes=len(state.nodes),
        managers=managers,
        cluster=None if state.cluster is None else cluster_to_wire(state.cluster, with_tokens=False),
        warnings=[_TWO_MANAGERS_WARNING] if managers == 2 else (),
    )


async def swarm(request: web.Request) -> web.StreamResponse:
    """`GET /debug/swarm`: this node's local state, alongside dockerd's `/debug` paths. The format may change.

    `raft_status` is null on workers. `network` is the configuration of this node's load balancer and DNS server.
    """
    lifecycle = request.app[CONTEXT].lifecycle
    response = {
        "local": msgspec.to_builtins(lifecycle.local),
        "consensus": msgspec.to_builtins(lifecycle.raft_status),
        "network": msgspec.to_builtins(lifecycle.network_configuration),
        "warnings": request.app[CONTEXT].engine.warnings(),
    }
    return json_response(response)
