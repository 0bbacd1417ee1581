"""Schedules updates to agents in rounds; each round notifies all agents that the changes affect.

After an idle period a round starts immediately. A pause of the same length follows, in which further changes
accumulate, so half of the leader's time is left for Raft. With a few agents the pause is too short to be noticed, even
on a busy machine.
"""

import asyncio
import contextlib
from collections.abc import Callable, Iterable, Iterator

from orchestrator import clock
from orchestrator.duties import wait_set
from orchestrator.model.session import Assignments, Difference

AT_ONCE = 5
"""Agents that are told before the event loop does something else. The first message of a session may have megabytes."""
LOOKS_AT_ONCE = 100
"""Agents that are looked at before the event loop does something else: about a millisecond."""
PAUSE_PER_AGENT_S = 0.001
LONGEST_PAUSE_S = 0.2


class Rounds:
    """`follow` takes note of the state, part by part, until it returns true.

    Each of `agents` has one agent told if there is something to tell, and returns whether there is.
    """

    def __init__(self, follow: Callable[[], bool], agents: Callable[[], Iterable[Callable[[], bool]]]) -> None:
        self._follow = follow
        self._agents = agents
        self._due = asyncio.Event()

    def request(self) -> None:
        """There is something new to tell."""
        self._due.set()

    async def run(self) -> None:
        while True:
            await self._due.wait()
            self._due.clear()
            began = clock.monotonic()
            while not self._follow():
                await asyncio.sleep(0)
            agents = list(self._agents())
            told = 0
            for number, tell in enumerate(agents, start=1):
                is_told = tell()
                told += is_told
                if (is_told and told % AT_ONCE == 0) or number % LOOKS_AT_ONCE == 0:
                    await asyncio.sleep(0)
            # Those woken last have their turn.
            await asyncio.sleep(0)
            await asyncio.sleep(pause_after(clock.monotonic() - began, len(agents)))


def pause_after(took: float, agents: int) -> float:
    """Seconds until the next round may begin, after one that told so many agents."""
    return min(took, agents * PAUSE_PER_AGENT_S, LONGEST_PAUSE_S)


News = Assignments | Difference


class Outbox:
    """What one agent is yet to be told. Rounds look for news; whoever sends them waits with `next`.

    What was found for an agent counts as told (`Dispatch.next_assignments`), so it is sent once, before anything else
    is looked for. Further changes then come together, however slowly the agent reads.
    """

    def __init__(self) -> None:
        self._news: News | None = None
        self._is_sending = False
        self._has_missed_round = False
        """Whether there may be more to tell than what was being sent at that moment."""
        self._changed = asyncio.Event()

    def look(self, find: Callable[[], News | None]) -> bool:
        """Put in what `find` returns, unless there is something to be sent first. Returns whether there is news."""
        if self._is_sending or self._news is not None:
            self._has_missed_round = True
            return False
        self._news = find()
        if self._news is None:
            return False
        self._changed.set()
        return True

    async def next(self, due_at: float) -> News | None:
        """What a round has found. None when it is due, or after a missed round: then look for it."""
        await wait_set(self._changed, due_at - clock.monotonic())
        self._changed.clear()
        news, self._news = self._news, None
        return news

    @contextlib.contextmanager
    def sending(self) -> Iterator[None]:
        """Let rounds pass by within this block."""
        self._is_sending = True
        yield
        self._is_sending = False
        if self._has_missed_round:
            self._has_missed_round = False
            self._changed.set()
