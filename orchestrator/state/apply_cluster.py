"""Applies cluster-wide actions to the state."""

from typing import Any

from orchestrator.model.cluster import Cluster
from orchestrator.model.errors import FailedPrecondition, OutOfSequence
from orchestrator.model.replacing import replace
from orchestrator.state import actions as act
from orchestrator.state.cluster_state import ApplyContext
from orchestrator.state.levels import STABLE_VERSIONS_LEVEL, check_level


def _update(context: ApplyContext, cluster: Cluster, **fields: Any) -> None:
    context.state.cluster = replace(cluster, version=context.index, updated_at=context.at, **fields)


def _cluster(context: ApplyContext) -> Cluster:
    if context.state.cluster is None:
        raise FailedPrecondition("there is no cluster yet")
    return context.state.cluster


def create_cluster(context: ApplyContext, action: act.CreateCluster) -> None:
    if context.state.cluster is not None:
        raise FailedPrecondition("the cluster exists already")
    _update(context, replace(action.cluster, created_at=context.at))


def update_cluster_spec(context: ApplyContext, action: act.UpdateClusterSpec) -> None:
    cluster = context.state.cluster
    if cluster is None or cluster.version != action.version:
        raise OutOfSequence
    _update(context, cluster, spec=action.spec)


def rotate_join_tokens(context: ApplyContext, action: act.RotateJoinTokens) -> None:
    """Replace join tokens: the old ones are no longer accepted."""
    cluster = _cluster(context)
    _update(
        context,
        cluster,
        worker_token=action.worker_token or cluster.worker_token,
        manager_token=action.manager_token or cluster.manager_token,
    )


def set_unlock_key(context: ApplyContext, action: act.SetUnlockKey) -> None:
    _update(context, _cluster(context), unlock_key=action.unlock_key)


def begin_root_rotation(context: ApplyContext, action: act.BeginRootRotation) -> None:
    _update(context, _cluster(context), rotation=action.rotation)


def abort_root_rotation(context: ApplyContext, action: act.AbortRootRotation) -> None:
    del action
    _update(context, _cluster(context), rotation=None)


def finish_root_rotation(context: ApplyContext, action: act.FinishRootRotation) -> None:
    """Make the rotation's root CA the current one, which invalidates the old root's join tokens.

    No user triggers this step, so the cluster's version is kept: a concurrent user update must not be out of sequence.
    """
    cluster = _cluster(context)
    rotation = cluster.rotation
    if rotation is None or rotation.ca_certificate != action.ca_certificate:
        raise FailedPrecondition("that root certificate is not the target of the current rotation")
    _update(
        context,
        cluster,
        ca_certificate=rotation.ca_certificate,
        ca_key=rotation.ca_key,
        worker_token=action.worker_token,
        manager_token=action.manager_token,
        rotation=None,
    )
    if context.state.level >= STABLE_VERSIONS_LEVEL:
        context.state.cluster = replace(_cluster(context), version=cluster.version)


def rotate_gossip_keys(context: ApplyContext, action: act.RotateGossipKeys) -> None:
    """Replace the keys but keep the version: a change that users cannot see must not make their updates fail."""
    cluster = context.state.cluster
    if cluster is None or cluster.gossip_keys != action.expected_keys:
        raise OutOfSequence
    context.state.cluster = replace(cluster, gossip_keys=action.keys)


def bump_revisions(context: ApplyContext, action: act.BumpRevisions) -> None:
    """Advance the index by `action.by`, and resend every node's network configuration."""
    context.index = context.state.index = context.state.index + action.by
    context.bump_network_revision()


def raise_feature_level(context: ApplyContext, action: act.RaiseLevel) -> None:
    """Enable a feature level. Raises `UnsupportedFeature` if this manager does not support it."""
    if action.level <= context.state.level:
        raise OutOfSequence
    check_level(action.level)
    context.state.level = action.level
