"""Runs `gossip_rules` on this node, with a UDP socket, a timer and the keyring."""

import asyncio
import logging
from collections import Counter
from collections.abc import Mapping

from orchestrator import clock, identity
from orchestrator.interfaces import FailureDetector
from orchestrator.model.gossip import GOSSIP_PORT, GossipConfiguration
from orchestrator.network.gossip.gossip_rules import Gossip, Outcome
from orchestrator.network.gossip.message_rules import MemberState
from orchestrator.network.gossip.messages import NONCE_BYTES, InvalidDatagram, Sealer

logger = logging.getLogger(__name__)

RETRY_INTERVAL_S = 1.0
"""Delay before another attempt to open the socket. Another process may be using the port."""
SESSION_BYTES = 7
"""Random bytes in a session id. Session ids and ping sequence numbers then stay below 2**62."""


class GossipNode(FailureDetector):
    """SWIM over UDP. Without members and keys it neither listens nor probes."""

    def __init__(self, *, port: int = GOSSIP_PORT) -> None:
        self._port = port
        self._configuration: GossipConfiguration | None = None
        self._configured = asyncio.Event()
        self._changed = asyncio.Event()
        self._socket: _Socket | None = None
        self._dropped: Counter[str] = Counter()

    @property
    def dead(self) -> frozenset[str]:
        return self._socket.gossip.dead if self._socket and self._socket.gossip else frozenset()

    @property
    def responded(self) -> frozenset[str]:
        """Ids of the nodes that have responded since `run` began. Only those can be suspected."""
        return self._socket.gossip.responded if self._socket and self._socket.gossip else frozenset()

    @property
    def dropped(self) -> Mapping[str, int]:
        """How many datagrams were dropped since the start, by reason."""
        return self._dropped

    def configure(self, configuration: GossipConfiguration) -> None:
        if configuration == self._configuration:
            return
        self._configuration = configuration
        self._configured.set()
        if self._socket is not None and self._socket.address == configuration.address:
            self._socket.configure(configuration)

    async def wait_changed(self) -> None:
        await self._changed.wait()
        self._changed.clear()

    async def run(self) -> None:
        if self._configuration is not None:
            # `run` is restarting after a failure. `configure` will not be called again with the same configuration.
            self._configured.set()
        try:
            while True:
                await self._configured.wait()
                self._configured.clear()
                configuration = self._configuration
                if configuration is None or not configuration.keyring.secrets:
                    continue
                if self._socket is None or self._socket.address != configuration.address:
                    self._close()
                    await self._open(configuration)
        except asyncio.CancelledError:
            self._configuration = None
            self._configured.clear()
            raise
        finally:
            self._close()

    async def _open(self, configuration: GossipConfiguration) -> None:
        loop = asyncio.get_running_loop()
        socket = _Socket(configuration.address, self._port, self._changed, self._dropped)
        try:
            await loop.create_datagram_endpoint(lambda: socket, local_addr=(configuration.address, self._port))
        except OSError as error:
            # Meanwhile only the managers decide which nodes are down.
            logger.error("gossip cannot use %s: %s", configuration.address, error)
            loop.call_later(RETRY_INTERVAL_S, self._configured.set)
            return
        except asyncio.CancelledError:
            socket.close()
            raise
        self._socket = socket
        socket.configure(self._configuration or configuration)

    def _close(self) -> None:
        socket, self._socket = self._socket, None
        if socket is not None:
            socket.close()
            self._changed.set()


class _Socket(asyncio.DatagramProtocol):
    """One session, which lasts as long as its socket."""

    def __init__(self, address: str, port: int, changed: asyncio.Event, dropped: Counter[str]) -> None:
        self.address = address
        self._port = port
        self._changed = changed
        self._dropped = dropped
        self._loop = asyncio.get_running_loop()
        self._transport: asyncio.DatagramTransport | None = None
        self._timer: asyncio.TimerHandle | None = None
        self._wake_at = 0.0
        """The time for which the timer is set."""
        self._node_id = ""
        self.gossip: Gossip | None = None
        self._configuration: GossipConfiguration | None = None
        self._sealer: Sealer | None = None
        self._addresses: dict[str, str] = {}
        """Member addresses by node id."""
        self._sources: frozenset[str] = frozenset()

    def configure(self, configuration: GossipConfiguration) -> None:
        before, self._configuration = self._configuration, configuration
        if before is None or before.keyring != configuration.keyring:
            self._sealer = Sealer(configuration.keyring) if configuration.keyring.secrets else None
        if self.gossip is None or self._node_id != configuration.node_id:
            session = int.from_bytes(identity.random_bytes(SESSION_BYTES))
            self.gossip = Gossip(configuration.node_id, session, identity.random_fraction)
            self._node_id = configuration.node_id
        self._addresses = {peer.node_id: peer.address for peer in configuration.members}
        self._sources = frozenset(self._addresses.values())
        self.gossip.set_members(clock.monotonic(), tuple(self._addresses), has_workload=configuration.has_workload)
        # A node that is no longer a member does not count as dead any more.
        self._changed.set()
        self._set_timer()

    def close(self) -> None:
        if self._timer is not None:
            self._timer.cancel()
        self.gossip = None
        if self._transport is not None:
            self._transport.close()

    def connection_made(self, transport: asyncio.DatagramTransport) -> None:  # type: ignore[override]
        self._transport = transport

    def datagram_received(self, data: bytes, addr: tuple[str, int]) -> None:
        """Handle a datagram. Those that are not from a member to this node are counted and dropped."""
        if self.gossip is None or self._sealer is None:
            return
        if addr[0] not in self._sources:
            # The source is checked first, because that is cheaper than decryption.
            self._dropped["unknown source"] += 1
            return
        try:
            message = self._sealer.open(data, self._node_id)
        except InvalidDatagram as reason:
            self._dropped[str(reason)] += 1
            return
        self._handle_outcome(self.gossip.receive(clock.monotonic(), message))

    def error_received(self, exc: Exception) -> None:
        """Log a send error. The probes detect any resulting loss."""
        logger.debug("gossip: %s", exc)

    def _tick(self) -> None:
        self._timer = None
        if self.gossip is not None:
            self._handle_outcome(self.gossip.tick(clock.monotonic()))

    def _handle_outcome(self, outcome: Outcome) -> None:
        if outcome.dropped:
            self._dropped[outcome.dropped] += 1
        for change in outcome.changes:
            is_significant = MemberState.DEAD in (change.state, change.before)
            logger.log(
                logging.INFO if is_significant else logging.DEBUG,
                "gossip: node=%s is considered %s",
                change.member,
                change.state.name.lower(),
            )
            self._changed.set()
        if self._sealer is not None and self._transport is not None and not self._transport.is_closing():
            for to, message in outcome.outgoing:
                datagram = self._sealer.seal(message, to, identity.random_bytes(NONCE_BYTES))
                self._transport.sendto(datagram, (self._addresses[to], self._port))
        self._set_timer()

    def _set_timer(self) -> None:
        wake_at = float("inf") if self.gossip is None else self.gossip.wake_at
        if self._timer is not None:
            if wake_at == self._wake_at:
                return
            self._timer.cancel()
            self._timer = None
        if wake_at == float("inf"):
            return
        self._wake_at = wake_at
        delay = max(0.0, wake_at - clock.monotonic())
        self._timer = self._loop.call_later(delay, self._tick)
