"""Nodes: list, inspect, update, remove."""

from aiohttp import web

from orchestrator.admission.cluster_rules import check_role_change
from orchestrator.api import requests
from orchestrator.api.backend import ClusterBackend
from orchestrator.api.convert.node import node_to_wire, spec_from_wire
from orchestrator.api.list_filters import Filters, filters_of
from orchestrator.api.lookup import find_node
from orchestrator.api.proposals import propose
from orchestrator.api.requests import empty_response, json_response
from orchestrator.api.wire import swarm as wire
from orchestrator.model.errors import FailedPrecondition
from orchestrator.model.node import Node, NodeRole, NodeState
from orchestrator.state.actions import RemoveNode, UpdateNodeSpec

FILTERS = ("id", "label", "membership", "name", "node.label", "role")


async def list_nodes(request: web.Request, cluster: ClusterBackend) -> web.StreamResponse:
    """`GET /nodes`."""
    filters = filters_of(request, FILTERS)
    roles = filters.choice("role", NodeRole)
    memberships = filters.choice("membership", ("accepted", "pending"))
    nodes = [
        node
        for node in cluster.state.nodes.values()
        if _matches(node, filters)
        and (not roles or node.role.value in roles)
        # Every node in the state was accepted when it joined.
        and (not memberships or "accepted" in memberships)
    ]
    leader = cluster.leader_node_id
    return await requests.list_response(nodes, lambda node: node_to_wire(node, leader))


async def inspect(request: web.Request, cluster: ClusterBackend) -> web.StreamResponse:
    """`GET /nodes/{id}`."""
    return json_response(node_to_wire(find_node(cluster.state, request.match_info["id"]), cluster.leader_node_id))


async def update(request: web.Request, cluster: ClusterBackend) -> web.StreamResponse:
    """`POST /nodes/{id}/update`: changes the node's spec. The node's role is reconciled asynchronously."""
    body = await requests.read_body(request, wire.NodeSpec)
    version = requests.object_version(request, "node")
    spec = spec_from_wire(body)
    node = find_node(cluster.state, request.match_info["id"])
    check_role_change(node, spec, cluster.state.managers)
    await propose(cluster, [UpdateNodeSpec(node_id=node.id, version=version, spec=spec)])
    return empty_response()


async def remove(request: web.Request, cluster: ClusterBackend) -> web.StreamResponse:
    """`DELETE /nodes/{id}`."""
    node = find_node(cluster.state, request.match_info["id"])
    force = requests.flag(request, "force")
    if not force and node.role is NodeRole.WORKER and node.state is not NodeState.DOWN:
        # A node in the unknown state may have just joined, or may reconnect soon.
        raise FailedPrecondition(f"node {node.id} is not down and can't be removed")
    await propose(cluster, [RemoveNode(node_id=node.id, force=force)])
    return empty_response()


def _matches(node: Node, filters: Filters) -> bool:
    return (
        filters.prefix("name", node.description.hostname)
        and filters.prefix("id", node.id)
        and filters.labels("label", node.description.engine_labels)
        and filters.labels("node.label", node.spec.labels)
    )
