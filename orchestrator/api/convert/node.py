"""Converts nodes between Docker's JSON and the model."""

from orchestrator.api.convert.service import resources_to_wire
from orchestrator.api.convert.units import cluster_object, convert_struct
from orchestrator.api.errors import BadRequest
from orchestrator.api.wire import swarm as wire
from orchestrator.api.wire.common import JSONObject, docker_object
from orchestrator.model.node import Availability, Node, NodeDescription, NodeRole, NodeSpec, NodeTrust


def spec_from_wire(spec: wire.NodeSpec) -> NodeSpec:
    """Convert a node spec. Raises `BadRequest`."""
    try:
        role = NodeRole(spec.role.lower())
    except ValueError as error:
        raise BadRequest(f'invalid Role: "{spec.role}"') from error
    try:
        availability = Availability(spec.availability.lower())
    except ValueError as error:
        raise BadRequest(f'invalid Availability: "{spec.availability}"') from error
    return convert_struct(spec, NodeSpec, role=role, availability=availability)


def node_to_wire(node: Node, leader_node_id: str | None) -> JSONObject:
    """Convert a node, including the Raft status of a manager."""
    manager = docker_object(
        leader=node.id == leader_node_id, reachability=node.reachability, addr=node.management_address
    )
    return cluster_object(
        node,
        spec=convert_struct(node.spec, wire.NodeSpec),
        description=_description_to_wire(node.description),
        status=docker_object(state=node.reported_state, message=node.message, addr=node.address),
        manager_status=manager if node.role is NodeRole.MANAGER else None,
    )


def _description_to_wire(description: NodeDescription) -> JSONObject:
    return docker_object(
        hostname=description.hostname,
        platform=docker_object(architecture=description.architecture, os=description.os),
        resources=resources_to_wire(description.resources),
        engine=docker_object(
            engine_version=description.engine_version,
            labels=dict(description.engine_labels) or None,
            plugins=[docker_object(type=kind, name=name) for kind, name in description.plugins],
        ),
        tls_info=trust_to_wire(description.trust),
    )


def trust_to_wire(trust: NodeTrust) -> JSONObject:
    """Convert a node's trust information to Docker's `TLSInfo`."""
    return docker_object(
        trust_root=trust.root,
        cert_issuer_subject=trust.issuer_subject,
        cert_issuer_public_key=trust.issuer_public_key,
    )
