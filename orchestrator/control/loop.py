"""Runs the controllers in order, and merges their plans into one batch.

Each controller sees the state as modified by the preceding controllers: their actions are applied to a draft, never to
the replicated state. The result is one batch, which can create a task and assign its node in a single commit. This
module proposes nothing, and treats all controllers alike.
"""

from collections.abc import Mapping, Sequence

from msgspec import Struct

from orchestrator.control import (
    constraint_enforcer,
    early_start,
    global_services,
    gossip_keys,
    jobs,
    node_liveness,
    replicated,
    restart,
    rolling_update,
    root_rotation,
    task_reaper,
    withdrawal,
)
from orchestrator.control.allocator import allocator
from orchestrator.control.plan import Controller, Plan, ReconcileContext, earliest
from orchestrator.control.scheduler import scheduler
from orchestrator.control.slots import with_readiness_ports
from orchestrator.model.cluster import Cluster
from orchestrator.model.errors import ClusterError
from orchestrator.model.replacing import replace
from orchestrator.state.actions import Action, Batch
from orchestrator.state.apply import apply
from orchestrator.state.cluster_state import ClusterState

HEARTBEAT_CONTROLLERS: tuple[Controller, ...] = (node_liveness.reconcile, withdrawal.reconcile, early_start.reconcile)
"""Controllers that depend on node reports: any heartbeat may change their result."""

STATE_CONTROLLERS: tuple[Controller, ...] = (
    global_services.reconcile,
    replicated.reconcile,
    constraint_enforcer.reconcile,
    # Before restart: it must see a failed task before the replacement hides it.
    rolling_update.reconcile,
    restart.reconcile,
    jobs.reconcile,
    allocator.reconcile,
    scheduler.reconcile,
    task_reaper.reconcile,
    root_rotation.reconcile,
    gossip_keys.reconcile,
)
"""Controllers that depend only on the state and the time."""

FULL_SCAN_CONTROLLERS: tuple[Controller, ...] = (constraint_enforcer.reconcile, allocator.reconcile)
"""State controllers whose timers may concern an unchanged service, and so require a full scan. The others' timers only
concern services that every pass includes (`ClusterState.services_changed_since`)."""

CONTROLLERS: tuple[Controller, ...] = (*HEARTBEAT_CONTROLLERS, *STATE_CONTROLLERS)

MAX_PASSES = 12
"""Maximum passes over all controllers for one batch. Remaining work goes into the next batch."""


def reconcile(context: ReconcileContext, controllers: Sequence[Controller] = CONTROLLERS) -> Plan:
    """Return all actions that are due, as one batch, and the time of the next reconciliation.

    An empty plan means that nothing is due until `wake_at` or a state change. The leader loop proposes the actions and
    calls this again after the commit, or after a conflict with a user's write. If the state rejects one controller's
    actions, they are skipped, and the other controllers continue.
    """
    plans = _run_controllers(context, controllers)
    return Plan(plans.actions, earliest(plans.wake_at.values()), plans.errors)


class _ControllerPlans(Struct, frozen=True):
    """A plan with each controller's own wake-up time."""

    actions: tuple[Action, ...]
    wake_at: Mapping[Controller, float | None]
    errors: tuple[str, ...]

    def next_wake_at(self, controllers: Sequence[Controller]) -> float | None:
        """The earliest wake-up time of these controllers."""
        return earliest(self.wake_at[controller] for controller in controllers)


def _run_controllers(context: ReconcileContext, controllers: Sequence[Controller]) -> _ControllerPlans:
    draft = context
    actions: list[Action] = []
    errors: dict[str, None] = {}
    for _ in range(MAX_PASSES):
        made_progress = False
        wake_at: dict[Controller, float | None] = {}
        for controller in controllers:
            plan = controller(draft)
            wake_at[controller] = plan.wake_at
            if not plan.actions:
                continue
            planned = with_readiness_ports(draft.state, plan.actions)
            if draft is context:
                draft = replace(context, state=context.state.draft())
            try:
                apply(draft.state, Batch(context.now, planned))
            except ClusterError as error:
                errors[f"{controller.__module__}: {error}"] = None
            else:
                made_progress = True
                actions.extend(planned)
        if not made_progress:
            return _ControllerPlans(tuple(actions), wake_at, tuple(errors))
    # No fixed point within one batch: reconcile again immediately.
    return _ControllerPlans(tuple(actions), dict.fromkeys(controllers, context.now), tuple(errors))


class _Converged(Struct, frozen=True):
    """A point at which the state had converged: no controller had an action."""

    state: ClusterState
    mutations: int
    cluster: Cluster | None
    leader_since: float
    timer_at: float | None
    """When a state controller's timer expires."""
    full_scan_at: float | None
    """When a state controller's timer requires a full scan."""

    def allows_incremental_pass(self, context: ReconcileContext) -> bool:
        """Whether the unchanged objects are still converged, so that an incremental pass suffices."""
        state = context.state
        return (
            state is self.state
            and state.cluster is self.cluster
            and state.all_services_dirty_at <= self.mutations
            and context.leader_since == self.leader_since
            and (self.full_scan_at is None or context.now < self.full_scan_at)
        )

    def is_still_converged(self, context: ReconcileContext) -> bool:
        """Whether the state is unchanged and no state controller's timer has expired."""
        is_due = self.timer_at is not None and context.now >= self.timer_at
        return context.state.mutations == self.mutations and not is_due


class Reconciler:
    """Incremental `reconcile` for one state: the cost of a call is proportional to the changes since the last one.

    It caches only the last point of convergence; losing that costs time, never correctness. State controllers then see
    only the objects that changed since (`ReconcileContext.changed_since`). They do a full scan after a change that
    affects every service, or when a timer of `FULL_SCAN_CONTROLLERS` expires.
    """

    def __init__(self) -> None:
        self._converged: _Converged | None = None
        self._heartbeat_controllers: tuple[Controller, ...] = (
            node_liveness.NodeLivenessController(),
            withdrawal.WithdrawalController(),
            early_start.EarlyStartController(),
        )
        """The incremental equivalents of `HEARTBEAT_CONTROLLERS`."""

    def __call__(self, context: ReconcileContext) -> Plan:
        converged = self._converged
        if converged is not None and not converged.allows_incremental_pass(context):
            converged = None
        if converged is not None and converged.is_still_converged(context):
            plan = reconcile(context, self._heartbeat_controllers)
            if not plan.actions:
                return Plan(wake_at=earliest((converged.timer_at, converged.full_scan_at, plan.wake_at)))
        since = None if converged is None else converged.mutations
        plans = _run_controllers(
            replace(context, changed_since=since), (*self._heartbeat_controllers, *STATE_CONTROLLERS)
        )
        full_scan_at = earliest(
            (plans.next_wake_at(FULL_SCAN_CONTROLLERS), converged.full_scan_at if converged else None)
        )
        self._converged = converged
        if plans.errors:
            self._converged = None
        elif not plans.actions:
            self._converged = _Converged(
                context.state,
                context.state.mutations,
                context.state.cluster,
                context.leader_since,
                plans.next_wake_at(
                    [controller for controller in STATE_CONTROLLERS if controller not in FULL_SCAN_CONTROLLERS]
                ),
                full_scan_at,
            )
        return Plan(plans.actions, earliest((*plans.wake_at.values(), full_scan_at)), plans.errors)
