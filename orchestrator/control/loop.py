"""Runs the deciders in order, and merges their plans into one batch.

Each decider sees the state as modified by the preceding deciders: their actions are applied to a draft, never to the
replicated state. The result is one batch, which can create a task and assign its node in a single commit. This module
proposes nothing, and treats all deciders alike.
"""

from collections.abc import Mapping, Sequence

from msgspec import Struct

from orchestrator.control import (
    constraint_enforcer,
    early_start,
    gossip_keys,
    jobs,
    node_liveness,
    per_node,
    replicated,
    restart,
    rolling_update,
    root_rotation,
    task_reaper,
    withdrawal,
)
from orchestrator.control.allocator import allocator
from orchestrator.control.plan import Decider, Plan, Situation, earliest
from orchestrator.control.scheduler import scheduler
from orchestrator.control.slots import with_known_ports
from orchestrator.model.cluster import Cluster
from orchestrator.model.errors import ClusterError
from orchestrator.model.replacing import replace
from orchestrator.state.actions import Action, Batch
from orchestrator.state.apply import apply
from orchestrator.state.cluster_state import ClusterState

OBSERVERS: tuple[Decider, ...] = (node_liveness.reconcile, withdrawal.reconcile, early_start.reconcile)
"""Deciders that depend on node reports: any heartbeat may change their result."""

PLANNERS: tuple[Decider, ...] = (
    per_node.reconcile,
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
"""Deciders that depend only on the state and the time."""

FULL_SCAN_PLANNERS: tuple[Decider, ...] = (constraint_enforcer.reconcile, allocator.reconcile)
"""Planners whose timers may concern an unchanged service, and so require a full scan. The other planners' timers only
concern services that every pass includes (`ClusterState.services_changed_since`)."""

DECIDERS: tuple[Decider, ...] = (*OBSERVERS, *PLANNERS)

MAX_ROUNDS = 12
"""Maximum passes over all deciders for one batch. Remaining work goes into the next batch."""


def reconcile(situation: Situation, deciders: Sequence[Decider] = DECIDERS) -> Plan:
    """Return all actions that are due, as one batch, and the time of the next reconciliation.

    An empty plan means that nothing is due until `wake_at` or a state change. The leader loop proposes the actions and
    calls this again after the commit, or after a conflict with a user's write. If the state rejects one decider's
    actions, they are skipped, and the other deciders continue.
    """
    decision = _decide(situation, deciders)
    return Plan(decision.actions, earliest(decision.wake_at.values()), decision.problems)


class _Decision(Struct, frozen=True):
    """A plan with each decider's own wake-up time."""

    actions: tuple[Action, ...]
    wake_at: Mapping[Decider, float | None]
    problems: tuple[str, ...]

    def next_wake_at(self, deciders: Sequence[Decider]) -> float | None:
        """The earliest wake-up time of these deciders."""
        return earliest(self.wake_at[decide] for decide in deciders)


def _decide(situation: Situation, deciders: Sequence[Decider]) -> _Decision:
    draft = situation
    actions: list[Action] = []
    problems: dict[str, None] = {}
    for _ in range(MAX_ROUNDS):
        found = False
        wake_at: dict[Decider, float | None] = {}
        for decide in deciders:
            plan = decide(draft)
            wake_at[decide] = plan.wake_at
            if not plan.actions:
                continue
            planned = with_known_ports(draft.state, plan.actions)
            if draft is situation:
                draft = replace(situation, state=situation.state.draft())
            try:
                apply(draft.state, Batch(situation.now, planned))
            except ClusterError as error:
                problems[f"{decide.__module__}: {error}"] = None
            else:
                found = True
                actions.extend(planned)
        if not found:
            return _Decision(tuple(actions), wake_at, tuple(problems))
    # No fixed point within one batch: reconcile again immediately.
    return _Decision(tuple(actions), dict.fromkeys(deciders, situation.now), tuple(problems))


class _Converged(Struct, frozen=True):
    """A point at which the state had converged: no decider had an action."""

    state: ClusterState
    mutations: int
    cluster: Cluster | None
    leading_since: float
    timer_at: float | None
    """When a planner's timer expires."""
    full_scan_at: float | None
    """When a planner's timer requires a full scan."""

    def allows_incremental_pass(self, situation: Situation) -> bool:
        """Whether the unchanged objects are still converged, so that an incremental pass suffices."""
        state = situation.state
        return (
            state is self.state
            and state.cluster is self.cluster
            and state.all_services_dirty_at <= self.mutations
            and situation.leading_since == self.leading_since
            and (self.full_scan_at is None or situation.now < self.full_scan_at)
        )

    def is_still_converged(self, situation: Situation) -> bool:
        """Whether the state is unchanged and no planner's timer has expired."""
        is_due = self.timer_at is not None and situation.now >= self.timer_at
        return situation.state.mutations == self.mutations and not is_due


class Reconciler:
    """Incremental `reconcile` for one state: the cost of a call is proportional to the changes since the last one.

    It caches only the last point of convergence; losing that costs time, never correctness. Planners then see only the
    objects that changed since (`Situation.since`). They do a full scan after a change that affects every service, or
    when a timer of `FULL_SCAN_PLANNERS` expires.
    """

    def __init__(self) -> None:
        self._converged: _Converged | None = None
        self._observers: tuple[Decider, ...] = (
            node_liveness.NodeWatch(),
            withdrawal.WithdrawalWatch(),
            early_start.EarlyStarts(),
        )
        """The incremental equivalents of `OBSERVERS`."""

    def __call__(self, situation: Situation) -> Plan:
        converged = self._converged
        if converged is not None and not converged.allows_incremental_pass(situation):
            converged = None
        if converged is not None and converged.is_still_converged(situation):
            observed = reconcile(situation, self._observers)
            if not observed.actions:
                return Plan(wake_at=earliest((converged.timer_at, converged.full_scan_at, observed.wake_at)))
        since = None if converged is None else converged.mutations
        decision = _decide(replace(situation, since=since), (*self._observers, *PLANNERS))
        full_scan_at = earliest(
            (decision.next_wake_at(FULL_SCAN_PLANNERS), converged.full_scan_at if converged else None)
        )
        self._converged = converged
        if decision.problems:
            self._converged = None
        elif not decision.actions:
            self._converged = _Converged(
                situation.state,
                situation.state.mutations,
                situation.state.cluster,
                situation.leading_since,
                decision.next_wake_at([decide for decide in PLANNERS if decide not in FULL_SCAN_PLANNERS]),
                full_scan_at,
            )
        return Plan(decision.actions, earliest((*decision.wake_at.values(), full_scan_at)), decision.problems)
