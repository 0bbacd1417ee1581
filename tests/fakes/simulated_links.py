"""The network between simulated managers: TCP-like connections with fault injection."""

import heapq
import random
from collections.abc import Callable, Iterable
from dataclasses import dataclass, field
from typing import Any

from orchestrator.raft.options import RaftTiming
from orchestrator.raft.replica import Replica
from orchestrator.raft.stable_node import StableNode
from orchestrator.raft.transport import Transport

_LATENCY_MIN, _LATENCY_MAX = 0.001, 0.02
_START = 1000.0
"""PySyncObj measures some intervals from 0, and a real monotonic clock starts far above that."""

_Packet = tuple[float, int, str, str, int, Any]
"""(arrival time, sequence number, sender, receiver, connection ID, message)"""


@dataclass(frozen=True, slots=True)
class LinkFaults:
    """Link faults, as probabilities per message. Any of them is worse than TCP, which delivers once and in order."""

    loss: float = 0.0
    duplication: float = 0.0
    delay: float = 0.0
    """The probability that a message is delayed by up to `delay_max` seconds, and so reordered."""
    delay_max: float = 0.5

    @property
    def is_reliable(self) -> bool:
        """Whether all messages arrive once and in order."""
        return not (self.loss or self.duplication or self.delay)


class SimulatedTransport(Transport):  # type: ignore[misc]  # the library has no types
    """A replica's transport over simulated links."""

    def __init__(
        self, replica: Replica, own: StableNode, others: Iterable[StableNode], simulation: "SimulatedLinks"
    ) -> None:
        super().__init__(replica, own, others)
        self._own = own
        self._simulation = simulation
        self.peers: dict[str, StableNode] = {node.id: node for node in sorted(others, key=str)}

    def addNode(self, node: StableNode) -> None:
        """Add a peer. Called by PySyncObj."""
        self.peers[node.id] = node

    def dropNode(self, node: StableNode) -> None:
        """Remove a peer. Called by PySyncObj."""
        if self.peers.pop(node.id, None) is not None:
            self._onNodeDisconnected(node)
            self._simulation.disconnect(self._own.id, node.id)

    def send(self, node: StableNode, message: Any) -> bool:
        """Send the message if the peer is connected."""
        return self._simulation.send(self._own.id, node.id, message)

    def destroy(self) -> None:
        """Remove all peers."""
        self.peers.clear()

    def deliver(self, sender: str, message: Any) -> None:
        """Deliver a message to the replica, as PySyncObj's transports do."""
        self._onMessageReceived(self.peers[sender], message)

    def set_connected(self, peer: str, connected: bool) -> None:
        """Notify the replica that a link came up or went down."""
        (self._onNodeConnected if connected else self._onNodeDisconnected)(self.peers[peer])


@dataclass
class SimulatedLinks:
    """The connections between the managers, on a clock that `SimulatedManagers` advances."""

    seed: int
    timing: RaftTiming = field(default_factory=RaftTiming)
    now: float = _START
    """Seconds on the simulated clock."""
    log: list[str] = field(default_factory=list)
    """Every delivered message, in order; deterministic for a seed."""
    snapshots: int = 0
    """The number of snapshots that were delivered completely."""
    link_faults: LinkFaults = LinkFaults()

    def __post_init__(self) -> None:
        # The earlier version's simulation, which test_raft_versions.py runs, uses this attribute by name.
        self._dice = random.Random(self.seed)
        self._queue: list[_Packet] = []
        self._sent = 0
        self._isolated: dict[str, None] = {}
        self._blocked: dict[tuple[str, str], None] = {}
        """(sender, receiver) pairs whose messages are dropped while the connection stays up."""
        self._severed: dict[tuple[str, str], None] = {}
        """Pairs that cannot connect, listed in both directions."""
        self._transports: dict[str, SimulatedTransport] = {}
        self._links: dict[tuple[str, str], int] = {}
        """The ID of the current connection between two managers. Messages sent on an older connection are lost."""
        self._closed_links: dict[tuple[str, str], int] = {}
        """The connections of killed managers, whose in-flight messages are still delivered."""
        self._last_arrival: dict[tuple[str, str], float] = {}
        self._next_tick: dict[str, float] = {}
        self._filtered: dict[tuple[str, str], float] = {}
        """(sender, receiver) -> the time since which a firewall drops packets in that direction."""
        self._retransmissions: dict[tuple[str, str], list[_Packet]] = {}
        """Messages that TCP retransmits when the filter is removed, unless the connection times out first."""
        self._paused: dict[str, float] = {}
        """Manager -> the time since which it is paused."""
        self._pending_events: dict[str, list[Callable[[], None]]] = {}
        """The events that a paused manager handles when it resumes."""

    def isolate(self, name: str) -> None:
        """Partition the manager from all others."""
        self._isolated[name] = None
        self._cut(name)

    def sever(self, one: str, other: str) -> None:
        """Close the connection between two managers, and prevent new ones."""
        for pair in ((one, other), (other, one)):
            self._severed[pair] = None
            self._cut_link(*pair)

    def block(self, sender: str, receiver: str) -> None:
        """Silently drop the messages from sender to receiver; the other direction is unaffected."""
        self._blocked[sender, receiver] = None

    def filter(self, sender: str, receiver: str) -> None:
        """Drop packets from sender to receiver, as a firewall does.

        The connection stays up until it times out. If the filter is removed first, the dropped data is retransmitted.
        """
        self._filtered.setdefault((sender, receiver), self.now)

    def can_reach(self, sender: str, receiver: str) -> bool:
        """Whether packets from the sender reach the receiver's host, even if the receiver is paused or dead."""
        return (sender, receiver) not in self._filtered and not {sender, receiver} & self._isolated.keys()

    def heal(self) -> None:
        """Remove all partitions and filters."""
        self._isolated.clear()
        self._severed.clear()
        self._blocked.clear()
        self._filtered.clear()
        for packets in list(self._retransmissions.values()):
            for _, _, sender, receiver, link, message in packets:
                if self._links.get((sender, receiver)) == link:
                    self.send(sender, receiver, message)
        self._retransmissions.clear()

    def pause(self, name: str) -> None:
        """Pause a manager, as SIGSTOP does."""
        self._paused.setdefault(name, self.now)

    def resume(self, name: str) -> None:
        """Resume a manager, which then handles everything that arrived while it was paused."""
        if self._paused.pop(name, None) is not None:
            for event in self._pending_events.pop(name, []):
                event()
            self._next_tick[name] = self.now

    def is_paused(self, name: str) -> bool:
        return name in self._paused

    def send(self, sender: str, receiver: str, message: Any) -> bool:
        """Called by a transport. As with TCP, messages arrive in order until the connection breaks."""
        link = self._links.get((sender, receiver))
        if link is None:
            return False
        pair = (sender, receiver)
        if pair in self._blocked:
            return True
        arrival = self.now + self._dice.uniform(_LATENCY_MIN, _LATENCY_MAX)
        if not self.link_faults.is_reliable:
            self._enqueue_with_faults(arrival, pair, link, message)
            return True
        self._last_arrival[pair] = arrival = max(arrival, self._last_arrival.get(pair, 0.0))
        self._enqueue(arrival, pair, link, message)
        return True

    def _enqueue(self, arrival: float, pair: tuple[str, str], link: int, message: Any) -> None:
        self._sent += 1
        packet = (arrival, self._sent, *pair, link, message)
        if pair in self._filtered:
            self._retransmissions.setdefault(pair, []).append(packet)
        else:
            heapq.heappush(self._queue, packet)

    def _enqueue_with_faults(self, arrival: float, pair: tuple[str, str], link: int, message: Any) -> None:
        link_faults, rng = self.link_faults, self._dice
        if rng.random() < link_faults.loss:
            return
        for _ in range(2 if rng.random() < link_faults.duplication else 1):
            late = rng.uniform(0, link_faults.delay_max) if rng.random() < link_faults.delay else 0.0
            self._enqueue(arrival + late, pair, link, message)

    def disconnect(self, one: str, other: str) -> None:
        """Called by a transport that has removed a peer."""
        self._cut_link(one, other)
        self._cut_link(other, one)

    def _deliver(self, packet: _Packet) -> None:
        _, _, sender, receiver, link, message = packet
        pair = (sender, receiver)
        arrives = link in (self._links.get(pair), self._closed_links.get(pair))
        if not arrives or pair in self._blocked or sender not in getattr(self._transports.get(receiver), "peers", ()):
            return
        if receiver in self._paused:
            self._pending_events.setdefault(receiver, []).append(lambda: self._deliver_now(sender, receiver, message))
        else:
            self._deliver_now(sender, receiver, message)

    def _deliver_now(self, sender: str, receiver: str, message: Any) -> None:
        if sender not in self._transports[receiver].peers:
            return
        self.log.append(f"{self.now:.6f} {sender}>{receiver} {message['type']} {message.get('term', '')}")
        _, _, is_last = message.get("serialized") or (b"", False, False)
        self.snapshots += is_last
        self._transports[receiver].deliver(sender, message)
        # The real event loop ticks right after handling messages.
        self._next_tick[receiver] = self.now

    def _connect(self, name: str) -> None:
        """Reconnect to peers and detect dead connections, as PySyncObj's transport does on each tick."""
        self._time_out(name)
        for peer in list(self._transports[name].peers):
            both_listen = peer in self._transports and name in self._transports[peer].peers
            cut = name in self._isolated or peer in self._isolated or (name, peer) in self._severed
            filtered = (name, peer) in self._filtered or (peer, name) in self._filtered
            if not both_listen or cut or filtered or peer in self._paused or (name, peer) in self._links:
                continue
            self._sent += 1
            self._links[name, peer] = self._links[peer, name] = self._sent
            self._transports[name].set_connected(peer, True)
            self._transports[peer].set_connected(name, True)

    def _time_out(self, name: str) -> None:
        """Close the connections that have received nothing within the connection timeout."""
        limit = self.now - self.timing.connection_timeout
        for peer in list(self._transports[name].peers):
            silent_since = min(self._filtered.get((peer, name), self.now), self._paused.get(peer, self.now))
            if silent_since < limit and (name, peer) in self._links:
                self.disconnect(name, peer)

    def _leave(self, name: str) -> None:
        """Remove a killed manager. Its in-flight messages are still delivered."""
        self._paused.pop(name, None)
        self._pending_events.pop(name, None)
        self._closed_links.update({pair: link for pair, link in self._links.items() if pair[0] == name})
        self._cut(name)
        del self._transports[name], self._next_tick[name]

    def _cut(self, name: str) -> None:
        for one, other in [pair for pair in self._links if name in pair]:
            self._cut_link(one, other)

    def _cut_link(self, one: str, other: str) -> None:
        known = one in self._transports and other in self._transports[one].peers
        if self._links.pop((one, other), None) is None or not known:
            return
        if one in self._paused:
            self._pending_events.setdefault(one, []).append(lambda: self._notify_disconnected(one, other))
        else:
            self._notify_disconnected(one, other)

    def _notify_disconnected(self, one: str, other: str) -> None:
        if one in self._transports and other in self._transports[one].peers:
            self._transports[one].set_connected(other, False)
