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
"""Deciders that use what nodes report: any heartbeat may change their decision."""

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
"""Deciders that use the state and the time alone."""

RETRYING: tuple[Decider, ...] = (constraint_enforcer.reconcile, allocator.reconcile)
"""Planners that may want to look again at a service that has not changed. The others look again only at services that
they see each time (`ClusterState.services_changed_since`)."""

DECIDERS: tuple[Decider, ...] = (*OBSERVERS, *PLANNERS)

MAX_ROUNDS = 12
"""Rounds of all deciders for one batch. What is left then comes with the next batch."""


def reconcile(situation: Situation, deciders: Sequence[Decider] = DECIDERS) -> Plan:
    """All that is to be done now, as one batch, and when to look again.

    Without actions there is nothing to do until `wake_at` or a change. The leader loop proposes the actions and calls
    again after the commit. If a batch is refused because a user was quicker, the next call decides again. If the state
    refuses the actions of one decider, they are left out, and the others go on.
    """
    decision = _decide(situation, deciders)
    return Plan(decision.actions, earliest(decision.wake_at.values()), decision.problems)


class _Decision(Struct, frozen=True):
    """A plan with each decider's own wake-up time."""

    actions: tuple[Action, ...]
    wake_at: Mapping[Decider, float | None]
    problems: tuple[str, ...]

    def next_look(self, deciders: Sequence[Decider]) -> float | None:
        """When the first of these wants to look again."""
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
            except ClusterError as refusal:
                problems[f"{decide.__module__}: {refusal}"] = None
            else:
                found = True
                actions.extend(planned)
        if not found:
            return _Decision(tuple(actions), wake_at, tuple(problems))
    # Not settled within one batch: look again at once.
    return _Decision(tuple(actions), dict.fromkeys(deciders, situation.now), tuple(problems))


class _Settled(Struct, frozen=True):
    """A moment at which nothing was to be done."""

    state: ClusterState
    mutations: int
    cluster: Cluster | None
    leading_since: float
    look_again_at: float | None
    """When a planner wants to decide again though nothing changes."""
    look_at_all_at: float | None
    """When one wants to see everything for that."""

    def holds_elsewhere(self, situation: Situation) -> bool:
        """Whether what has not changed since is still settled."""
        state = situation.state
        return (
            state is self.state
            and state.cluster is self.cluster
            and state.changed_for_all_services <= self.mutations
            and situation.leading_since == self.leading_since
            and (self.look_at_all_at is None or situation.now < self.look_at_all_at)
        )

    def holds_everywhere(self, situation: Situation) -> bool:
        """Whether nothing has changed, and no planner wants to decide again yet."""
        is_due = self.look_again_at is not None and situation.now >= self.look_again_at
        return situation.state.mutations == self.mutations and not is_due


class Reconciler:
    """`reconcile` for one state over time. A call costs as much as has changed, and next to nothing if nothing has.

    It remembers only when nothing was to be done; forgetting that costs time, never correctness. After that moment the
    planners see only what may need something since (`Situation.since`). They see everything again when something has
    changed that concerns every service, or when one of `RETRYING` asks for it.
    """

    def __init__(self) -> None:
        self._settled: _Settled | None = None
        self._observers: tuple[Decider, ...] = (
            node_liveness.NodeWatch(),
            withdrawal.WithdrawalWatch(),
            early_start.EarlyStarts(),
        )
        """As `OBSERVERS`."""

    def __call__(self, situation: Situation) -> Plan:
        settled = self._settled
        if settled is not None and not settled.holds_elsewhere(situation):
            settled = None
        if settled is not None and settled.holds_everywhere(situation):
            heard = reconcile(situation, self._observers)
            if not heard.actions:
                return Plan(wake_at=earliest((settled.look_again_at, settled.look_at_all_at, heard.wake_at)))
        since = None if settled is None else settled.mutations
        decision = _decide(replace(situation, since=since), (*self._observers, *PLANNERS))
        look_at_all_at = earliest((decision.next_look(RETRYING), settled.look_at_all_at if settled else None))
        self._settled = settled
        if decision.problems:
            self._settled = None
        elif not decision.actions:
            self._settled = _Settled(
                situation.state,
                situation.state.mutations,
                situation.state.cluster,
                situation.leading_since,
                decision.next_look([decide for decide in PLANNERS if decide not in RETRYING]),
                look_at_all_at,
            )
        return Plan(decision.actions, earliest((*decision.wake_at.values(), look_at_all_at)), decision.problems)
