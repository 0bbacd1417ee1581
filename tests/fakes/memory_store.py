"""A single-manager `Store` that commits immediately, for tests of the store's users."""

import asyncio
from collections.abc import Callable, Sequence

from orchestrator.model.errors import NoLeader, Unavailable
from orchestrator.state.actions import Action, Batch
from orchestrator.state.apply import apply
from orchestrator.state.cluster_state import ClusterState
from orchestrator.state.levels import MAX_FEATURE_LEVEL


class MemoryStore:
    """Applies proposals to a local state; the test controls leadership with `depose` and `elect`."""

    def __init__(self, address: str = "10.1.0.1", clock: Callable[[], float] = lambda: 0.0) -> None:
        self._address = address
        self._clock = clock
        self._state = ClusterState(MAX_FEATURE_LEVEL)
        self._is_leader = True
        self._term = 1
        self._subscribers: list[Callable[[], None]] = []
        self.batches: list[Batch] = []
        """Every committed batch, without the rejected ones."""

    @property
    def state(self) -> ClusterState:
        return self._state

    @property
    def is_leader(self) -> bool:
        """True initially, and false after `depose`."""
        return self._is_leader

    @property
    def has_recent_quorum(self) -> bool:
        """The leader is its own quorum."""
        return self._is_leader

    @property
    def leader_address(self) -> str | None:
        """The store's address, or None after `depose`."""
        return self._address if self._is_leader else None

    @property
    def leader_term(self) -> int | None:
        """The term, which each `elect` increments; None after `depose`."""
        return self._term if self._is_leader else None

    def now(self) -> float:
        return self._clock()

    async def read_barrier(self) -> None:
        """Return immediately, because the only replica is current. Raises `NoLeader` after `depose`."""
        if not self._is_leader:
            raise NoLeader

    async def propose(self, actions: Sequence[Action], *, at: float | None = None) -> None:
        """Apply immediately. Raises the errors of `apply`, and `Unavailable` after `depose`."""
        if not self._is_leader:
            raise Unavailable("this manager is not the leader")
        batch = Batch(self._clock() if at is None else at, tuple(actions))
        apply(self._state, batch)
        self.batches.append(batch)
        self._notify()

    def subscribe(self, callback: Callable[[], None]) -> Callable[[], None]:
        """Schedule the callback after every batch and every leadership change."""
        self._subscribers.append(callback)
        return lambda: self._subscribers.remove(callback)

    def depose(self) -> None:
        """Step down as leader."""
        self._is_leader = False
        self._notify()

    def elect(self) -> None:
        """Become leader in a new term."""
        self._is_leader = True
        self._term += 1
        self._notify()

    def _notify(self) -> None:
        for callback in self._subscribers:
            asyncio.get_running_loop().call_soon(callback)
