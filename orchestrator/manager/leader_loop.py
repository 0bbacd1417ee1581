"""Runs the deciders while this manager leads: state and clock in, committed actions out.

Believing to be the leader has no effect by itself: a plan takes effect only when a majority has committed it, and a
plan made from an outdated view is rejected by `apply` as a whole.
"""

import asyncio
import logging
from collections.abc import Callable

from orchestrator import identity
from orchestrator.control.plan import Plan, Situation
from orchestrator.duties import Backoff, wait_set
from orchestrator.interfaces import Store
from orchestrator.manager.dispatch_rules import Observations
from orchestrator.model.errors import ClusterError, Unavailable
from orchestrator.state.actions import Action, Batch
from orchestrator.state.codec import encode_batch

logger = logging.getLogger(__name__)

FIRST_PAUSE_S, LONGEST_PAUSE_S = 0.1, 5.0
"""After a refused plan or a failure. Mostly the state has changed meanwhile, and the next attempt goes well."""

PORTION_SIZE = 2**20
"""Bytes of encoded actions proposed at once: well below what the log takes, and applied in a moment."""


class LeaderLoop:
    """Turns what the deciders want into committed actions."""

    def __init__(self, store: Store, observations: Observations, reconcile: Callable[[Situation], Plan]) -> None:
        self._store = store
        self._observations = observations
        self._reconcile = reconcile
        self._wake = asyncio.Event()
        self._pauses = Backoff(FIRST_PAUSE_S, LONGEST_PAUSE_S)
        self._problems: tuple[str, ...] = ()
        """Of the last plan. A problem that stays is logged only once."""
        self._leading_since: float | None = None

    def wake(self) -> None:
        """Something the deciders look at has changed."""
        self._wake.set()

    async def run(self) -> None:
        unsubscribe = self._store.subscribe(self.wake)
        try:
            while True:
                self._wake.clear()
                try:
                    wake_at = await self._decide_once()
                except Exception:
                    # A fault in a decider must not take the node down with it: another change may get past it.
                    logger.exception("control loop failed")
                    await asyncio.sleep(self._pauses.next())
                    continue
                await self._sleep_until(wake_at)
        finally:
            unsubscribe()

    async def _decide_once(self) -> float | None:
        """Propose what the deciders want now; returns when to look again (None: when woken)."""
        self._follow_term()
        situation = self.situation()
        if situation is None:
            return None
        plan = self._reconcile(situation)
        if plan.problems != self._problems:
            self._problems = plan.problems
            for problem in plan.problems:
                logger.warning("skipped a decider: %s", problem)
        if not plan.actions:
            self._pauses.reset()
            return plan.wake_at
        return await self._propose(plan, situation.now)

    def situation(self) -> Situation | None:
        """What a decider may know now; None while this manager does not lead a cluster."""
        if self._leading_since is None or not self._leads:
            return None
        state, now = self._store.state, self._store.now()
        return Situation(state, now, identity.new_id, self._observations.by_node, self._leading_since)

    @property
    def _leads(self) -> bool:
        return self._store.is_leader and self._store.state.cluster is not None

    def _follow_term(self) -> None:
        """Begin a term when this manager has become the leader, and end it when it no longer is."""
        if not self._leads:
            self._leading_since = None
        elif self._leading_since is None:
            logger.info("leading")
            self._leading_since = self._store.now()
            self._observations.forget()

    async def _propose(self, plan: Plan, decided_at: float) -> float:
        try:
            # With the time of the decision: a later action of the plan may refer to a time that an earlier one writes.
            await self._store.propose(_portion(plan.actions), at=decided_at)
        except Unavailable as error:
            logger.info("lost leadership: %s", error)
        except ClusterError as refusal:
            logger.info("dropped an outdated plan: %s", refusal)
        else:
            self._pauses.reset()
            return self._store.now()
        return self._store.now() + self._pauses.next()

    async def _sleep_until(self, wake_at: float | None) -> None:
        delay = None if wake_at is None else wake_at - self._store.now()
        if delay is not None and delay <= 0:
            await asyncio.sleep(0)
        else:
            await wait_set(self._wake, delay)


def _portion(actions: tuple[Action, ...]) -> tuple[Action, ...]:
    """As many of the first actions as are proposed at once; the rest is decided anew after them.

    Each action was tried out on the state that the ones before it make, so any first part of a plan is one as well.
    """
    while len(actions) > 1 and len(encode_batch(Batch(0.0, actions))) > PORTION_SIZE:
        actions = actions[: len(actions) // 2]
    return actions
