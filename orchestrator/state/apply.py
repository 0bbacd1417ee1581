"""The state machine's apply function. `state/actions.py` documents each action.

`apply` is deterministic: the same batches in the same order produce the same state on every manager. A batch is atomic.
An action that is invalid in the current state raises a `ClusterError`, which is returned to the proposer.
"""

from collections.abc import Callable
from typing import Any

from orchestrator.state import actions as act
from orchestrator.state import apply_cluster, apply_files, apply_network, apply_node, apply_service, apply_task
from orchestrator.state.cluster_state import ApplyContext, ClusterState

HANDLERS: dict[type, Callable[[ApplyContext, Any], None]] = {
    act.CreateCluster: apply_cluster.create_cluster,
    act.UpdateClusterSpec: apply_cluster.update_cluster_spec,
    act.RotateJoinTokens: apply_cluster.rotate_join_tokens,
    act.SetUnlockKey: apply_cluster.set_unlock_key,
    act.BeginRootRotation: apply_cluster.begin_root_rotation,
    act.AbortRootRotation: apply_cluster.abort_root_rotation,
    act.FinishRootRotation: apply_cluster.finish_root_rotation,
    act.RotateGossipKeys: apply_cluster.rotate_gossip_keys,
    act.BumpRevisions: apply_cluster.bump_revisions,
    act.RaiseLevel: apply_cluster.raise_feature_level,
    act.AddNode: apply_node.add_node,
    act.UpdateNodeSpec: apply_node.update_node_spec,
    act.SetNodeDescription: apply_node.set_node_description,
    act.SetNodeState: apply_node.set_node_state,
    act.SetNodeRole: apply_node.set_node_role,
    act.SetReachability: apply_node.set_reachability,
    act.SetNodeGateway: apply_node.set_node_gateway,
    act.RemoveNodeGateway: apply_node.remove_node_gateway,
    act.BeginLeaving: apply_node.begin_leaving,
    act.SetNodeShuttingDown: apply_node.set_node_shutting_down,
    act.RemoveNode: apply_node.remove_node,
    act.CreateNetwork: apply_network.create_network,
    act.RemoveNetwork: apply_network.remove_network,
    act.CreateSecret: apply_files.create_secret,
    act.UpdateSecretLabels: apply_files.update_secret_labels,
    act.RemoveSecret: apply_files.remove_secret,
    act.CreateConfig: apply_files.create_config,
    act.UpdateConfigLabels: apply_files.update_config_labels,
    act.RemoveConfig: apply_files.remove_config,
    act.CreateService: apply_service.create_service,
    act.UpdateService: apply_service.update_service,
    act.RollbackService: apply_service.rollback_service,
    act.SetUpdateStatus: apply_service.set_update_status,
    act.AllocateService: apply_service.allocate_service,
    act.RemoveService: apply_service.remove_service,
    act.CreateTask: apply_task.create_task,
    act.AllocateTask: apply_task.allocate_task,
    act.AssignTask: apply_task.assign_task,
    act.SetPendingReason: apply_task.set_pending_reason,
    act.SetDesiredState: apply_task.set_desired_state,
    act.ReportTaskStatus: apply_task.report_task_status,
    act.MarkTaskLost: apply_task.mark_task_lost,
    act.ConfirmWithdrawal: apply_task.confirm_withdrawal,
    act.ReleaseEndpoint: apply_task.release_endpoint,
    act.RemoveTask: apply_task.remove_task,
}


def apply(state: ClusterState, batch: act.Batch) -> None:
    """Apply a committed batch atomically.

    Raises the `ClusterError` of the first rejected action, and leaves the state unchanged. Any other exception means
    that this replica can no longer apply the log.
    """
    with state.transaction():
        _apply_actions(state, batch)
    state.record_history(batch.at)


def dry_run(state: ClusterState, batch: act.Batch) -> None:
    """Dry-run a batch on a draft of the state: raises what `apply` would raise, and changes nothing."""
    draft = state.draft()
    with draft.transaction():
        _apply_actions(draft, batch)


def _apply_actions(state: ClusterState, batch: act.Batch) -> None:
    state.index += 1
    context = ApplyContext(state=state, at=batch.at, index=state.index)
    for action in batch.actions:
        HANDLERS[type(action)](context, action)
