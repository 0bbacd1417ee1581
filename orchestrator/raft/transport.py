"""PySyncObj's TCP transport over mutual TLS, with six fixes.

1. Followers send each other nothing, and PySyncObj closes an idle connection on the first message after
   `connectionTimeout`. That message is the request for a vote, so a failover would take a second election. Keepalives
   in both directions prevent that. PySyncObj ignores messages of unknown types.
2. PySyncObj never gives up a connection attempt or handshake with an unresponsive peer, while the kernel's retries
   become minutes apart. Here it is abandoned after `connection_timeout`, and a new one begins.
3. PySyncObj may send a request for a vote during the handshake, which breaks it. `send` waits for the end.
4. If the kernel accepts only a part of a message, PySyncObj sends the rest with the next message. Here it is sent as
   soon as the socket is writable.
5. Unauthenticated peers could use up memory, time and the port itself: see `raft/listener.py`.
6. PySyncObj compresses every message. Entries and snapshots are encrypted, so they do not shrink, but two megabytes for
   a new manager kept the leader busy until it was deposed. Here messages are sent uncompressed, in zlib's format: every
   version reads that.

PySyncObj's own encryption uses one password, which every former manager knows. Here both ends present a manager's
certificate, and the node in it must have the address recorded in the replicated state. So a removed manager is refused,
and no manager can pose as another. Nothing is unpickled before that.
"""

import logging
import socket
import ssl
import struct
import zlib
from collections.abc import Callable, Iterable, Mapping
from typing import Any

from pysyncobj import tcp_connection
from pysyncobj.monotonic import monotonic
from pysyncobj.tcp_connection import CONNECTION_STATE, TcpConnection
from pysyncobj.transport import TCPTransport, Transport

from orchestrator.raft.internals import replace_socket, socket_of
from orchestrator.raft.listener import HANDSHAKE_BYTES_MAX, BoundedServer
from orchestrator.raft.options import RaftTiming
from orchestrator.raft.poller import EpollPoller
from orchestrator.raft.stable_node import StableNode
from orchestrator.raft.tls_socket import PeerTls, TlsSocket, wrap_tls

logger = logging.getLogger(__name__)

__all__ = ["ManagerTransport", "Transport"]

_KEEPALIVE: Mapping[str, str] = {"type": "keepalive"}


_STORED_MAX = 2**16 - 1


class _Uncompressed:
    """Stands in for `zlib` in PySyncObj's connections, and writes stored (uncompressed) blocks."""

    decompress = staticmethod(zlib.decompress)

    @staticmethod
    def compress(data: bytes, _level: int) -> bytes:
        size = len(data)
        if size > _STORED_MAX:
            return zlib.compress(data, 0)
        # A header, one stored block and the checksum (RFC 1950 and 1951). For a short message, `zlib` takes 30 times as
        # long: it initializes its tables first.
        return b"\x78\x01" + struct.pack("<BHH", 1, size, size ^ 0xFFFF) + data + zlib.adler32(data).to_bytes(4)


tcp_connection.zlib = _Uncompressed


class ManagerTransport(TCPTransport):  # type: ignore[misc]  # the library has no types
    """Messages between managers, pickled by PySyncObj."""

    def __init__(
        self,
        replica: Any,
        self_node: StableNode,
        other_nodes: Iterable[StableNode],
        *,
        poller: EpollPoller,
        timing: RaftTiming,
        tls: PeerTls,
        has_address: Callable[[str, str, bool], bool],
    ) -> None:
        """`has_address` returns whether the node with that id has that IPv4 address, as far as this manager knows.

        Its third argument is whether the connection's remote end is that address.
        """
        # This is the only way to give PySyncObj another poller: its server and connections take it from here.
        replica._poller = poller
        self._poller = poller
        self._timing = timing
        self._tls = tls
        self._has_address = has_address
        self._outgoing: dict[TcpConnection, TlsSocket] = {}
        self._failures: dict[StableNode, str] = {}
        self.keepalive_due = 0.0
        """When to send the next keepalives."""
        super().__init__(replica, self_node, other_nodes)

    def _createServer(self) -> None:
        conf = self._syncObj.conf
        _, port = self._selfNode.address.rsplit(":", 1)
        host = conf.bindAddress.rsplit(":", 1)[0] if conf.bindAddress else "0.0.0.0"
        self._server: BoundedServer = BoundedServer(
            self._poller,
            host,
            int(port),
            self._onNewIncomingConnection,
            buffer_sizes=(conf.sendBufferSize, conf.recvBufferSize),
            timeout=conf.connectionTimeout,
            wrap_tls=self._wrap_incoming,
        )

    def send(self, node: StableNode, message: Any) -> bool:
        """Send to a peer after its handshake. Returns whether the connection is still open."""
        if not self._syncObj.isNodeConnected(node) or not super().send(node, message):
            return False
        connection = self._connections[node]
        if connection.getSendBufferSize() > 0:
            self._poller.watch_writable(connection.fileno())
        return True

    def addNode(self, node: StableNode) -> None:
        """Connect with a new peer. Called by PySyncObj, and by `PeerDiscovery`."""
        if node not in self._nodes:
            super().addNode(node)

    @property
    def has_peers(self) -> bool:
        return bool(self._nodes)

    @property
    def is_fully_connected(self) -> bool:
        """Whether all peers are connected, and no incoming handshake is pending."""
        return not self._unknownConnections and all(map(self._syncObj.isNodeConnected, self._nodes))

    # Peer authentication ---------------------------------------------------------------------------------------

    def _wrap_incoming(self, raw: socket.socket) -> TlsSocket:
        context = self._tls.server_context()
        return wrap_tls(raw, context, self._manager_id, server_side=True, pre_auth_bytes_max=HANDSHAKE_BYTES_MAX)

    def _onIncomingMessageReceived(self, connection: TcpConnection, message: Any) -> None:
        """Called by PySyncObj with a peer's first message, which must be its address. Other requests are refused."""
        node_id, connected_from = self._server.peer_of(connection)
        if isinstance(message, str) and message in self._nodeAddrToNode:
            address = message.rpartition(":")[0]
            if self._has_address(node_id, address, connected_from == address):
                super()._onIncomingMessageReceived(connection, message)
                return
        connection.disconnect()

    def _onOutgoingConnected(self, connection: TcpConnection) -> None:
        """Called by PySyncObj when TCP has connected."""
        node = self._connToNode(connection)

        def verify_peer(tls: ssl.SSLSocket) -> str:
            node_id = self._manager_id(tls)
            if not self._has_address(node_id, node.id.rpartition(":")[0], True):
                raise ConnectionRefusedError(f"node {node_id} is not at {node.id}")
            self._onNodeConnected(node)
            return node_id

        try:
            tls = wrap_tls(socket_of(connection), self._tls.client_context(), verify_peer, server_side=False)
        except OSError:
            connection.disconnect()
            return
        replace_socket(connection, tls)
        self._outgoing[connection] = tls
        self._sendSelfAddress(connection)

    def _manager_id(self, tls: ssl.SSLSocket) -> str:
        node_id = self._tls.peer_manager_id(tls)
        if node_id is None:
            raise ConnectionRefusedError("the peer is not a manager")
        return node_id

    def _onDisconnected(self, connection: TcpConnection) -> None:
        self._server.forget(connection)
        tls = self._outgoing.pop(connection, None)
        node = self._connToNode(connection)
        if tls is not None and node is not None:
            self._log_failure(node, tls.failure)
        super()._onDisconnected(connection)

    def _log_failure(self, node: StableNode, failure: str) -> None:
        """Log the failure once: connections are retried many times a second."""
        if failure and self._failures.get(node) != failure:
            logger.warning("no connection with the manager at %s: %s", node.id, failure)
        self._failures[node] = failure

    def _onNodeConnected(self, node: StableNode) -> None:
        self._server.mark_authenticated(self._connections[node])
        super()._onNodeConnected(node)
        self._syncObj.replicate_now()

    def _onTick(self) -> None:
        super()._onTick()
        now = monotonic()
        self._abandon_stuck_connections(now)
        self._server.expire(now)
        if now >= self.keepalive_due:
            self.keepalive_due = now + self._timing.keepalive_period
            self._keep_alive()

    def _keep_alive(self) -> None:
        leader = self._syncObj.leader_node
        if leader == self._selfNode:
            return
        for node in sorted(self._nodes, key=str):
            # Heartbeats and their responses keep connections with the leader alive.
            if node != leader:
                self.send(node, _KEEPALIVE)

    def _abandon_stuck_connections(self, now: float) -> None:
        for node, attempted_at in list(self._lastConnectAttempt.items()):
            connection = self._connections.get(node)
            if connection is None or connection.state == CONNECTION_STATE.DISCONNECTED:
                continue
            if not self._syncObj.isNodeConnected(node) and now - attempted_at > self._timing.connection_timeout:
                connection.disconnect()
