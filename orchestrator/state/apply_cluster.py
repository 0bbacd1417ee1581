"""Applies cluster-wide actions to the state."""

from typing import Any

from orchestrator.model.cluster import Cluster
from orchestrator.model.errors import FailedPrecondition, OutOfSequence
from orchestrator.model.replacing import replace
from orchestrator.state import actions as act
from orchestrator.state.cluster_state import Change
from orchestrator.state.levels import STABLE_VERSIONS_LEVEL, check_level


def _update(change: Change, cluster: Cluster, **fields: Any) -> None:
    change.state.cluster = replace(cluster, version=change.index, updated_at=change.at, **fields)


def _cluster(change: Change) -> Cluster:
    if change.state.cluster is None:
        raise FailedPrecondition("there is no cluster yet")
    return change.state.cluster


def create_cluster(change: Change, action: act.CreateCluster) -> None:
    if change.state.cluster is not None:
        raise FailedPrecondition("the cluster exists already")
    _update(change, replace(action.cluster, created_at=change.at))


def update_cluster_spec(change: Change, action: act.UpdateClusterSpec) -> None:
    cluster = change.state.cluster
    if cluster is None or cluster.version != action.version:
        raise OutOfSequence
    _update(change, cluster, spec=action.spec)


def rotate_join_tokens(change: Change, action: act.RotateJoinTokens) -> None:
    """Replace join tokens: the old ones are no longer accepted."""
    cluster = _cluster(change)
    _update(
        change,
        cluster,
        worker_token=action.worker_token or cluster.worker_token,
        manager_token=action.manager_token or cluster.manager_token,
    )


def set_unlock_key(change: Change, action: act.SetUnlockKey) -> None:
    _update(change, _cluster(change), unlock_key=action.unlock_key)


def begin_root_rotation(change: Change, action: act.BeginRootRotation) -> None:
    _update(change, _cluster(change), rotation=action.rotation)


def abort_root_rotation(change: Change, action: act.AbortRootRotation) -> None:
    del action
    _update(change, _cluster(change), rotation=None)


def finish_root_rotation(change: Change, action: act.FinishRootRotation) -> None:
    """Make the rotation's root CA the current one, which invalidates the old root's join tokens.

    No user triggers this step, so the cluster's version is kept: a concurrent user update must not be out of sequence.
    """
    cluster = _cluster(change)
    rotation = cluster.rotation
    if rotation is None or rotation.ca_certificate != action.ca_certificate:
        raise FailedPrecondition("that root certificate is not the target of the current rotation")
    _update(
        change,
        cluster,
        ca_certificate=rotation.ca_certificate,
        ca_key=rotation.ca_key,
        worker_token=action.worker_token,
        manager_token=action.manager_token,
        rotation=None,
    )
    if change.state.level >= STABLE_VERSIONS_LEVEL:
        change.state.cluster = replace(_cluster(change), version=cluster.version)


def rotate_gossip_keys(change: Change, action: act.RotateGossipKeys) -> None:
    """Replace the keys but keep the version: a change that users cannot see must not make their updates fail."""
    cluster = change.state.cluster
    if cluster is None or cluster.gossip_keys != action.before:
        raise OutOfSequence
    change.state.cluster = replace(cluster, gossip_keys=action.keys)


def leap_revisions(change: Change, action: act.LeapRevisions) -> None:
    """Advance the index by `action.by`, and resend every node's network configuration."""
    change.index = change.state.index = change.state.index + action.by
    change.touch_network()


def raise_level(change: Change, action: act.RaiseLevel) -> None:
    """Enable a feature level. Raises `UnsupportedFeature` if this manager does not support it."""
    if action.level <= change.state.level:
        raise OutOfSequence
    check_level(action.level)
    change.state.level = action.level
