"""Completes a root CA rotation once every node has a certificate from the new root.

As in swarm mode, a node that is down blocks the rotation until it is back or removed: after the rotation, no peer would
accept its certificate. A node that has left does not. Follows swarmkit's `ca/reconciler.go`. The nodes' assignments
specify their next step.
"""

from orchestrator.control.plan import EMPTY_PLAN, Plan, ReconcileContext
from orchestrator.state.actions import FinishRootRotation


def reconcile(context: ReconcileContext) -> Plan:
    """Finish the rotation and generate new join tokens, once all nodes have new certificates."""
    cluster = context.state.cluster
    if cluster is None or cluster.rotation is None:
        return EMPTY_PLAN
    rotation = cluster.rotation
    staying = [node for node in context.state.nodes.values() if not node.has_left]
    if any(node.description.trust.issuer_public_key != rotation.issuer_public_key for node in staying):
        return EMPTY_PLAN
    # An id has the same length and entropy as a token's secret.
    worker, manager = (f"SWMTKN-1-{rotation.digest}-{context.new_id()}" for _ in range(2))
    return Plan((FinishRootRotation(rotation.ca_certificate, worker, manager),))
