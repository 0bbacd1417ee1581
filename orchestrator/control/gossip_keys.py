"""Rotates the keys that encrypt gossip, so that any two nodes can always decrypt each other's probes.

There are two keys, and a rotation has two steps. First a fresh key replaces the older one: nodes can decrypt with it,
but none encrypts with it yet. An hour later all encrypt with it. Two nodes that are one step apart always share the key
that either encrypts with.

Each step is sent to nodes immediately and is not acknowledged. The hour allows for partitioned nodes: one that has
missed both steps is suspected until it receives the keys.

Docker's swarm mode rotates at the same interval (swarmkit `manager/keymanager`, DefaultKeyRotationInterval).
"""

from orchestrator.control.plan import EMPTY_PLAN, Plan, ReconcileContext
from orchestrator.model.cluster import Cluster
from orchestrator.model.gossip import GossipKey, Keyring
from orchestrator.state.actions import RotateGossipKeys
from orchestrator.state.cluster_state import ClusterState

ROTATION_S = 12 * 3600.0
PROPAGATION_DELAY_S = 3600.0
"""Delay before nodes encrypt with a new key. A node that has not received it by then has long been down."""


def reconcile(context: ReconcileContext) -> Plan:
    """Generate the first key, and rotate the keys when due."""
    cluster = context.state.cluster
    if cluster is None:
        return EMPTY_PLAN
    due = _next_step_at(cluster)
    if context.now < due:
        return Plan(wake_at=due)
    return Plan((RotateGossipKeys(cluster.gossip_keys, _rotated(context, cluster)),))


def keyring(state: ClusterState) -> Keyring:
    """The keyring that is distributed to every node."""
    cluster = state.cluster
    if cluster is None:
        return Keyring()
    return Keyring(cluster.id, tuple(key.secret for key in cluster.gossip_keys))


def _next_step_at(cluster: Cluster) -> float:
    keys = cluster.gossip_keys
    if not keys:
        return 0.0
    newest = max(key.created_at for key in keys)
    return newest + (ROTATION_S if keys[0].created_at == newest else PROPAGATION_DELAY_S)


def _rotated(context: ReconcileContext, cluster: Cluster) -> tuple[GossipKey, ...]:
    keys = cluster.gossip_keys
    has_staged_key = len(keys) > 1 and keys[1].created_at > keys[0].created_at
    if has_staged_key:
        return (keys[1], keys[0])
    # Two ids of 136 bits each: enough entropy for a 256-bit key.
    fresh = GossipKey(context.new_id() + context.new_id(), context.now)
    return (*keys[:1], fresh)
