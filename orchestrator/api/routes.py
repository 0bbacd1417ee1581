"""All API routes, and the predicate that the proxy uses to separate our requests from the engine's."""

import re
from collections.abc import Awaitable, Callable

from aiohttp import web
from msgspec import Struct

from orchestrator.api.backend import ClusterBackend
from orchestrator.api.context import CONTEXT
from orchestrator.api.errors import RequestError
from orchestrator.api.handlers import (
    configs,
    containers,
    events,
    logs,
    networks,
    nodes,
    secrets,
    services,
    swarm,
    system,
    tasks,
    volumes,
)
from orchestrator.model.errors import ClusterError, Unavailable

NodeHandler = Callable[[web.Request], Awaitable[web.StreamResponse]]
ManagerHandler = Callable[[web.Request, ClusterBackend], Awaitable[web.StreamResponse]]


class Route(Struct, frozen=True):
    """A route, with exactly one of the two handlers."""

    method: str
    path: str
    any_node: NodeHandler | None = None
    """A handler that runs on every node."""
    leader: ManagerHandler | None = None
    """A handler that runs on the leader. Followers forward the request; workers reject it."""


ROUTES = (
    Route("HEAD", "/_ping", any_node=system.ping),
    Route("GET", "/_ping", any_node=system.ping),
    Route("GET", "/version", any_node=system.version),
    Route("GET", "/info", any_node=system.info),
    Route("GET", "/events", any_node=events.events),
    Route("GET", "/debug/swarm", any_node=system.swarm),
    Route("POST", "/swarm/init", any_node=swarm.init),
    Route("POST", "/swarm/join", any_node=swarm.join),
    Route("POST", "/swarm/leave", any_node=swarm.leave),
    Route("POST", "/swarm/unlock", any_node=swarm.unlock),
    Route("GET", "/swarm", leader=swarm.inspect),
    Route("GET", "/swarm/unlockkey", leader=swarm.unlock_key),
    Route("POST", "/swarm/update", leader=swarm.update),
    Route("GET", "/nodes", leader=nodes.list_nodes),
    Route("GET", "/nodes/{id}", leader=nodes.inspect),
    Route("DELETE", "/nodes/{id}", leader=nodes.remove),
    Route("POST", "/nodes/{id}/update", leader=nodes.update),
    Route("GET", "/services", leader=services.list_services),
    Route("POST", "/services/create", leader=services.create),
    Route("GET", "/services/{id}", leader=services.inspect),
    Route("DELETE", "/services/{id}", leader=services.remove),
    Route("POST", "/services/{id}/update", leader=services.update),
    Route("GET", "/services/{id}/logs", leader=logs.service_logs),
    Route("GET", "/secrets", leader=secrets.list_secrets),
    Route("POST", "/secrets/create", leader=secrets.create),
    Route("GET", "/secrets/{id}", leader=secrets.inspect),
    Route("DELETE", "/secrets/{id}", leader=secrets.remove),
    Route("POST", "/secrets/{id}/update", leader=secrets.update),
    Route("GET", "/configs", leader=configs.list_configs),
    Route("POST", "/configs/create", leader=configs.create),
    Route("GET", "/configs/{id}", leader=configs.inspect),
    Route("DELETE", "/configs/{id}", leader=configs.remove),
    Route("POST", "/configs/{id}/update", leader=configs.update),
    Route("GET", "/tasks", leader=tasks.list_tasks),
    Route("GET", "/tasks/{id}", leader=tasks.inspect),
    Route("GET", "/tasks/{id}/logs", leader=logs.task_logs),
    Route("GET", "/containers/json", any_node=containers.list_containers),
    Route("GET", "/containers/{id}/json", any_node=containers.inspect),
    Route("POST", "/containers/create", any_node=containers.create),
    Route("POST", "/volumes/create", any_node=volumes.create),
    Route("PUT", "/volumes/{id}", any_node=volumes.update),
    Route("GET", "/networks", any_node=networks.list_networks),
    Route("POST", "/networks/create", any_node=networks.create),
    Route("POST", "/networks/prune", any_node=networks.prune),
    Route("GET", "/networks/{id}", any_node=networks.inspect),
    Route("DELETE", "/networks/{id}", any_node=networks.remove),
    Route("POST", "/networks/{id}/connect", any_node=networks.connect),
    Route("POST", "/networks/{id}/disconnect", any_node=networks.disconnect),
)

VERSION_PREFIX = "/v{major:[0-9]{1,9}}.{minor:[0-9]{1,9}}"
_SWARM_PATHS = re.compile(
    r"(?:/v\d+\.\d+)?/(?:(?:_ping|version|info|events|containers/create|volumes/create|debug/swarm)/?|(?:swarm|nodes|services|tasks|secrets|configs|networks)(?:/.*)?)"
)
_CONTAINER_JSON = re.compile(r"(?:/v\d+\.\d+)?/containers/(?:[^/]+/)?json/?")
_CLUSTER_VOLUME = re.compile(r"(?:/v\d+\.\d+)?/volumes/[^/]+/?")
"""Only cluster volumes can be updated."""


def is_swarm_path(method: str, path: str) -> bool:
    """Whether our API handles the request. All other requests go to the node's engine.

    Our API handles everything below some paths, including unknown routes: the node's engine is not in a swarm, so its
    responses would mislead. `path` excludes the query.
    """
    if method == "GET" and _CONTAINER_JSON.fullmatch(path):
        return True
    if method == "PUT" and _CLUSTER_VOLUME.fullmatch(path):
        return True
    return _SWARM_PATHS.fullmatch(path) is not None


def add_routes(application: web.Application) -> None:
    """Add all routes, with and without the version prefix."""
    for route in ROUTES:
        handler = _handler(route)
        for path in (route.path, VERSION_PREFIX + route.path):
            application.router.add_route(route.method, path, handler)


def _handler(route: Route) -> NodeHandler:
    if route.any_node is not None:
        return route.any_node
    if route.leader is None:
        raise ValueError(f"no handler for {route.method} {route.path}")
    handle = route.leader
    is_write = route.method != "GET"

    async def on_leader(request: web.Request) -> web.StreamResponse:
        context = request.app[CONTEXT]
        cluster = context.manager()
        if is_write and cluster.has_recent_quorum:
            # A successful commit proves leadership, so a write can skip the quorum check.
            try:
                return await handle(request, cluster)
            except Unavailable:
                raise
            except (ClusterError, RequestError):
                # Nothing was committed, and the state may have been stale: retry after confirming leadership.
                pass
        if await cluster.confirm_leadership():
            return await handle(request, cluster)
        return await context.forward(request, cluster)

    return on_leader
