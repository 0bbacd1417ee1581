"""SWIM members on a simulated clock and network, reproducible from a seed."""

import heapq
import random
from collections.abc import Callable, Iterable
from itertools import count

from orchestrator.network.gossip.gossip_rules import Gossip, Outcome
from orchestrator.network.gossip.message_rules import MemberState, Message

FASTEST_S, SLOWEST_S = 0.0002, 0.002
"""The range of datagram latencies."""


class SimulatedGossip:
    """Members named n0, n1, ... that probe one another."""

    def __init__(self, size: int, seed: int, *, loss: float = 0.0) -> None:
        self.random = random.Random(seed)
        self.loss = loss
        """The fraction of datagrams that are lost."""
        self.now = 0.0
        self.names = [f"n{number}" for number in range(size)]
        self.nodes: dict[str, Gossip] = {}
        self.idle: set[str] = set()
        """Members that know of no task."""
        self.paused_until: dict[str, float] = {}
        """Paused member -> the time at which it resumes. Its datagrams are queued until then."""
        self.cut: set[tuple[str, str]] = set()
        """(sender, receiver) pairs whose datagrams are dropped."""
        self.state_changes: list[tuple[float, str, str, MemberState]] = []
        """(time, observer, member, new state) of every membership change."""
        self.sent = 0
        self.delivered: list[tuple[str, Message]] = []
        self.records_deliveries = False
        self._queue: list[tuple[float, int, Callable[[], None]]] = []
        self._order = count()
        self._due: dict[str, float] = {}
        for name in self.names:
            self.start(name)

    def start(self, name: str) -> None:
        """Start or restart the member with empty state."""
        self.paused_until.pop(name, None)
        self.nodes[name] = Gossip(name, self.random.getrandbits(62), self.random.random)
        self._due[name] = float("inf")
        self._configure(name)

    def use(self, *names: str) -> None:
        """Make only these members know of tasks."""
        self.idle = set(self.names) - set(names)
        for name in self.nodes:
            self._configure(name)

    def kill(self, name: str) -> None:
        """Kill the member; datagrams sent to it are lost."""
        del self.nodes[name]

    def pause(self, name: str, seconds: float) -> None:
        """Pause the member, as SIGSTOP or CPU starvation does."""
        self.paused_until[name] = max(self.now + seconds, self.paused_until.get(name, 0.0))

    def isolate(self, name: str, others: Iterable[str] | None = None) -> None:
        """Partition the member from the others in both directions."""
        for other in self.names if others is None else others:
            self.cut |= {(name, other), (other, name)}

    def at(self, time: float, action: Callable[[], None]) -> None:
        """Schedule an action."""
        heapq.heappush(self._queue, (time, next(self._order), action))

    def run(self, seconds: float) -> None:
        """Advance the clock."""
        until = self.now + seconds
        while self._queue and self._queue[0][0] <= until:
            self.now, _, action = heapq.heappop(self._queue)
            action()
        self.now = until

    def run_until(self, condition: Callable[[], bool], deadline: float) -> float:
        """Advance the clock until the condition holds, and return the elapsed time. Raises `TimeoutError`."""
        started = self.now
        while not condition():
            if self.now - started > deadline or not self._queue:
                raise TimeoutError(f"not within {deadline} s")
            self.now, _, action = heapq.heappop(self._queue)
            action()
        return self.now - started

    def members_declaring_dead(self, name: str) -> list[str]:
        """The members that consider this member dead."""
        return [other for other, node in self.nodes.items() if name in node.dead]

    def inject(self, to: str, message: Message) -> Outcome:
        """Deliver a message directly, bypassing the network."""
        outcome = self.nodes[to].receive(self.now, message)
        self._handle_outcome(to, outcome)
        return outcome

    def _configure(self, name: str) -> None:
        self.nodes[name].set_members(self.now, self.names, has_workload=name not in self.idle)
        self._schedule_tick(name)

    def _schedule_tick(self, name: str) -> None:
        due = self.nodes[name].wake_at
        # Keep the pending timer unless an earlier one is needed.
        if due < self._due[name]:
            self._due[name] = due
            node = self.nodes[name]
            self.at(max(due, self.now), lambda: self._tick(name, node, due))

    def _tick(self, name: str, node: Gossip, due: float) -> None:
        if self.nodes.get(name) is not node or self._due[name] != due:
            return
        resumes_at = self.paused_until.get(name, 0.0)
        if resumes_at > self.now:
            self.at(resumes_at, lambda: self._tick(name, node, due))
            return
        self._due[name] = float("inf")
        self._handle_outcome(name, node.tick(self.now) if node.wake_at <= self.now + 1e-9 else Outcome())

    def _handle_outcome(self, name: str, outcome: Outcome) -> None:
        for change in outcome.changes:
            self.state_changes.append((self.now, name, change.member, change.state))
        for to, message in outcome.outgoing:
            self.sent += 1
            if (name, to) not in self.cut and self.random.random() >= self.loss:
                delay = self.random.uniform(FASTEST_S, SLOWEST_S)
                self.at(self.now + delay, lambda to=to, message=message: self._deliver(to, message))  # type: ignore[misc]
        self._schedule_tick(name)

    def _deliver(self, to: str, message: Message) -> None:
        if to not in self.nodes:
            return
        resumes_at = self.paused_until.get(to, 0.0)
        if resumes_at > self.now:
            self.at(resumes_at, lambda: self._deliver(to, message))
            return
        if self.records_deliveries:
            self.delivered.append((to, message))
        self._handle_outcome(to, self.nodes[to].receive(self.now, message))
