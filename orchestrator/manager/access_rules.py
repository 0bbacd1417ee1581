"""Authorization rules for the management port: which certificate permits which request.

TLS has proved that this cluster issued the certificate, that it has not expired, and that the client holds its key. But
the node may have been removed or demoted since. There is no list of revoked certificates: the managers know every node,
so they check its current role. Pure.
"""

from orchestrator.model.errors import Forbidden, InvalidArgument
from orchestrator.model.node import NodeRole
from orchestrator.state.cluster_state import ClusterState

STRANGERS_PATHS = ("/ca", "/join")
MEMBERS_PATHS = ("/session", "/renew", "/leave")
"""What any node asks; all else is for managers."""
LEADERS_PATHS = ("/join", *MEMBERS_PATHS, "/raft")
"""What the leader alone answers; the other managers name it."""
MANAGERS_ONLY = "a manager certificate is required"


def check_role(role: NodeRole, path: str) -> None:
    """Raise `Forbidden` unless a certificate of that role is good for the path."""
    if role is not NodeRole.MANAGER and path not in MEMBERS_PATHS:
        raise Forbidden(MANAGERS_ONLY)


def is_member(state: ClusterState, node_id: str) -> bool:
    """Whether the state has the node, and it has not left."""
    node = state.nodes.get(node_id)
    return node is not None and not node.has_left


def check_membership(state: ClusterState, node_id: str, path: str) -> None:
    """Raise `Forbidden` unless the node is a member now, and for what is the managers' is to be one of them."""
    node = state.nodes.get(node_id)
    # One that has left may ask again to be let go, for it may have missed the answer.
    if node is None or not (is_member(state, node_id) or path == "/leave"):
        raise Forbidden(f"node {node_id} is not a member of this swarm")
    if path not in MEMBERS_PATHS and node.certified_role is not NodeRole.MANAGER:
        raise Forbidden(MANAGERS_ONLY)


def check_version(state: ClusterState, level: int, node: str = "this node") -> None:
    """Raise `InvalidArgument` if a node that understands changes up to this level would miss some as a manager."""
    if level < state.level:
        raise InvalidArgument(f"{node} has a version of swarmd that is too old for a manager of this swarm: upgrade it")
