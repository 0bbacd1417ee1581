"""Authorization rules for the management port: which certificate permits which request.

TLS has proved that this cluster issued the certificate, that it has not expired, and that the client holds its key. But
the node may have been removed or demoted since. There is no certificate revocation list: the managers know every node,
so they check its current role. Pure.
"""

from orchestrator.model.errors import Forbidden, InvalidArgument
from orchestrator.model.node import NodeRole
from orchestrator.state.cluster_state import ClusterState

PUBLIC_PATHS = ("/ca", "/join")
MEMBER_PATHS = ("/session", "/renew", "/leave")
"""Paths open to every member. All other authenticated paths require a manager."""
LEADER_PATHS = ("/join", *MEMBER_PATHS, "/raft")
"""Paths that only the leader serves; followers redirect to it."""
MANAGERS_ONLY = "a manager certificate is required"


def check_role(role: NodeRole, path: str) -> None:
    """Raise `Forbidden` unless a certificate with this role may access the path."""
    if role is not NodeRole.MANAGER and path not in MEMBER_PATHS:
        raise Forbidden(MANAGERS_ONLY)


def is_member(state: ClusterState, node_id: str) -> bool:
    """Whether the node exists and has not left."""
    node = state.nodes.get(node_id)
    return node is not None and not node.has_left


def check_membership(state: ClusterState, node_id: str, path: str) -> None:
    """Raise `Forbidden` unless the node is currently a member and, for manager-only paths, a manager."""
    node = state.nodes.get(node_id)
    # A node that has left may retry `/leave`, because the response may have been lost.
    if node is None or not (is_member(state, node_id) or path == "/leave"):
        raise Forbidden(f"node {node_id} is not a member of this swarm")
    if path not in MEMBER_PATHS and node.certificate_role is not NodeRole.MANAGER:
        raise Forbidden(MANAGERS_ONLY)


def check_feature_level(state: ClusterState, level: int, node: str = "this node") -> None:
    """Raise `InvalidArgument` if a node that supports only this feature level is too old to be a manager."""
    if level < state.level:
        raise InvalidArgument(f"{node} has a version of swarmd that is too old for a manager of this swarm: upgrade it")
