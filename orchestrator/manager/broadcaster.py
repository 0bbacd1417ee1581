"""Schedules updates to agents in broadcasts; each broadcast notifies all agents that the changes affect.

After an idle period a broadcast starts immediately. A delay of the same length follows, in which further changes
accumulate, so half of the leader's time is left for Raft. With a few agents the delay is too short to be noticed, even
on a busy machine.
"""

import asyncio
import contextlib
from collections.abc import Callable, Iterable, Iterator

from orchestrator import clock
from orchestrator.model.session import AssignmentsDelta
from orchestrator.supervision import wait_set

SENDS_PER_YIELD = 5
"""Agents notified before yielding to the event loop. The first message of a session may be megabytes in size."""
CHECKS_PER_YIELD = 100
"""Agents checked before yielding to the event loop: about a millisecond of work."""
BATCHING_DELAY_PER_AGENT_S = 0.001
MAX_BATCHING_DELAY_S = 0.2


class AssignmentBroadcaster:
    """Runs the broadcasts. `sync_catalog` processes state changes in chunks until it returns True.

    `agents` returns one callback per agent, which queues the agent's pending update and returns whether there was one.
    """

    def __init__(self, sync_catalog: Callable[[], bool], agents: Callable[[], Iterable[Callable[[], bool]]]) -> None:
        self._sync_catalog = sync_catalog
        self._agents = agents
        self._due = asyncio.Event()

    def request(self) -> None:
        """Request a broadcast."""
        self._due.set()

    async def run(self) -> None:
        while True:
            await self._due.wait()
            self._due.clear()
            began = clock.monotonic()
            while not self._sync_catalog():
                await asyncio.sleep(0)
            agents = list(self._agents())
            notified = 0
            for number, notify in enumerate(agents, start=1):
                was_notified = notify()
                notified += was_notified
                if (was_notified and notified % SENDS_PER_YIELD == 0) or number % CHECKS_PER_YIELD == 0:
                    await asyncio.sleep(0)
            # Let the senders that were woken last run.
            await asyncio.sleep(0)
            await asyncio.sleep(batching_delay(clock.monotonic() - began, len(agents)))


def batching_delay(took: float, agents: int) -> float:
    """Seconds until the next broadcast may start, given this broadcast's duration and number of agents."""
    return min(took, agents * BATCHING_DELAY_PER_AGENT_S, MAX_BATCHING_DELAY_S)


class Outbox:
    """One agent's pending update. A broadcast queues it with `offer`, and the sender waits for it with `next`.

    A computed update counts as delivered (`DispatcherCore.next_assignments`), so it must be sent exactly once, before
    the next is computed. Further changes are coalesced, however slowly the agent reads.
    """

    def __init__(self) -> None:
        self._update: AssignmentsDelta | None = None
        self._is_sending = False
        self._has_missed_broadcast = False
        """Whether a broadcast was skipped during a send, so that further changes may be pending."""
        self._changed = asyncio.Event()

    def offer(self, compute_update: Callable[[], AssignmentsDelta | None]) -> bool:
        """Queue the result of `compute_update`, unless an update is queued or in flight. Returns whether it did."""
        if self._is_sending or self._update is not None:
            self._has_missed_broadcast = True
            return False
        self._update = compute_update()
        if self._update is None:
            return False
        self._changed.set()
        return True

    async def next(self, due_at: float) -> AssignmentsDelta | None:
        """Wait for a queued update. Returns None at `due_at` or after a skipped broadcast: the caller computes one."""
        await wait_set(self._changed, due_at - clock.monotonic())
        self._changed.clear()
        update, self._update = self._update, None
        return update

    @contextlib.contextmanager
    def sending(self) -> Iterator[None]:
        """Skip broadcasts for the duration of the block."""
        self._is_sending = True
        yield
        self._is_sending = False
        if self._has_missed_broadcast:
            self._has_missed_broadcast = False
            self._changed.set()
