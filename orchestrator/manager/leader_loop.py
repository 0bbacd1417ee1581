"""Runs the controllers while this manager is the leader: state and clock in, committed actions out.

A stale leader is harmless: a plan takes effect only when a quorum has committed it, and `apply` rejects a plan that was
made from an outdated view as a whole.
"""

import asyncio
import logging
from collections.abc import Callable

from orchestrator import identity
from orchestrator.control.plan import Plan, ReconcileContext
from orchestrator.interfaces import Store
from orchestrator.manager.dispatch_rules import Observations
from orchestrator.model.errors import ClusterError, Unavailable
from orchestrator.state.actions import Action, Batch
from orchestrator.state.codec import encode_batch
from orchestrator.supervision import Backoff, wait_set

logger = logging.getLogger(__name__)

BACKOFF_INITIAL_S, BACKOFF_MAX_S = 0.1, 5.0
"""Backoff after a rejected plan or a failure. Usually the state has changed meanwhile, and the retry succeeds."""

BATCH_BYTES_MAX = 2**20
"""The maximum encoded size of a batch: well below the log's entry size limit, and quick to apply."""


class LeaderLoop:
    """Runs the controllers and proposes their plans."""

    def __init__(self, store: Store, observations: Observations, reconcile: Callable[[ReconcileContext], Plan]) -> None:
        self._store = store
        self._observations = observations
        self._reconcile = reconcile
        self._wake = asyncio.Event()
        self._backoff = Backoff(BACKOFF_INITIAL_S, BACKOFF_MAX_S)
        self._errors: tuple[str, ...] = ()
        """The last plan's problems, so that a persistent problem is logged only once."""
        self._leading_since: float | None = None

    def wake(self) -> None:
        """Trigger a reconciliation, because a controller's input has changed."""
        self._wake.set()

    async def run(self) -> None:
        unsubscribe = self._store.subscribe(self.wake)
        try:
            while True:
                self._wake.clear()
                try:
                    wake_at = await self._reconcile_once()
                except Exception:
                    # A bug in a controller must not crash the node: a later state change may avoid it.
                    logger.exception("control loop failed")
                    await asyncio.sleep(self._backoff.next())
                    continue
                await self._sleep_until(wake_at)
        finally:
            unsubscribe()

    async def _reconcile_once(self) -> float | None:
        """Reconcile once and propose the plan. Returns the next wake-up time, or None to wait for `wake`."""
        self._track_leadership()
        context = self.context()
        if context is None:
            return None
        plan = self._reconcile(context)
        if plan.errors != self._errors:
            self._errors = plan.errors
            for message in plan.errors:
                logger.warning("skipped a controller: %s", message)
        if not plan.actions:
            self._backoff.reset()
            return plan.wake_at
        return await self._propose(plan, context.now)

    def context(self) -> ReconcileContext | None:
        """The controllers' current input; None unless this manager is the leader of an initialized cluster."""
        if self._leading_since is None or not self._is_leader:
            return None
        state, now = self._store.state, self._store.now()
        return ReconcileContext(state, now, identity.new_id, self._observations.by_node, self._leading_since)

    @property
    def _is_leader(self) -> bool:
        return self._store.is_leader and self._store.state.cluster is not None

    def _track_leadership(self) -> None:
        """Track when this manager gains and loses leadership."""
        if not self._is_leader:
            self._leading_since = None
        elif self._leading_since is None:
            logger.info("became leader")
            self._leading_since = self._store.now()
            self._observations.clear()

    async def _propose(self, plan: Plan, decided_at: float) -> float:
        try:
            # Use the time of the decision: a later action may refer to a timestamp that an earlier one writes.
            await self._store.propose(_first_batch(plan.actions), at=decided_at)
        except Unavailable as error:
            logger.info("lost leadership: %s", error)
        except ClusterError as rejection:
            logger.info("dropped an outdated plan: %s", rejection)
        else:
            self._backoff.reset()
            return self._store.now()
        return self._store.now() + self._backoff.next()

    async def _sleep_until(self, wake_at: float | None) -> None:
        delay = None if wake_at is None else wake_at - self._store.now()
        if delay is not None and delay <= 0:
            await asyncio.sleep(0)
        else:
            await wait_set(self._wake, delay)


def _first_batch(actions: tuple[Action, ...]) -> tuple[Action, ...]:
    """A prefix of the actions that fits in one batch; the rest is planned again after the commit.

    Each action was validated against the state that its predecessors produce, so every prefix is a valid plan.
    """
    while len(actions) > 1 and len(encode_batch(Batch(0.0, actions))) > BATCH_BYTES_MAX:
        actions = actions[: len(actions) // 2]
    return actions
