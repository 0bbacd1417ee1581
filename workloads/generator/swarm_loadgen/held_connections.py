"""Keeps WebSockets and streams open during a load, reconnects after each disconnect, and records both."""

from __future__ import annotations

import dataclasses
import http.client
import socket
import struct
import time
from collections.abc import Callable, Mapping
from pathlib import Path

import gevent
from websocket import (
    ABNF,
    WebSocket,
    WebSocketBadStatusException,
    WebSocketConnectionClosedException,
    WebSocketException,
    WebSocketTimeoutException,
)

from swarm_loadgen.config import HELD_CLIENTS, OR_ADDRESS, HeldClients, Route
from swarm_loadgen.connection import Connection, StrictResponse
from swarm_loadgen.failures import classify
from swarm_loadgen.http_client import SingleShotClient
from swarm_loadgen.record import CUT, NOT_OPENED, OPENED, WebSocketEvent
from swarm_loadgen.record_files import RecordFile
from swarm_loadgen.stalls import CLOCK, yield_to_greenlets
from swarm_loadgen.strict_response import HeadersTooLarge
from swarm_loadgen.targets import Targets
from swarm_loadgen.websocket_reading import open_bounded

_DROPPED = "dropped"
_RESET = "reset"
_SILENT = "silent"
_ENDED = "ended"
_PROTOCOL_ERROR = "not-websocket"
_RECONNECT_SECONDS = 0.1
_TCP_KEEPALIVE = {"TCP_KEEPIDLE": 1, "TCP_KEEPINTVL": 1, "TCP_KEEPCNT": 5}
"""A stream may be idle for a long time, so the kernel checks that the server is still there."""
_PING_SECONDS = 1.0
"""A client pings after this much silence. Proxies then see no idle connection."""
HEARTBEAT_SECONDS = 5.0
"""The interval between heartbeats. Protocols that need them allow at least 15 s."""
_HANDSHAKE_HEADERS = frozenset(
    {"host", "origin", "cookie", "upgrade", "sec-websocket-key", "sec-websocket-version", "sec-websocket-extensions"}
)
"""The WebSocket client writes these itself, or would have to support an extension for them."""


class NotOpened(Exception):
    """A connection could not be opened. The message never quotes the response, which may contain secrets."""

    def __init__(self, reason: str, status: int | None = None) -> None:
        super().__init__(reason)
        self.status = status


class HeldConnections:
    """Clients with one connection each, until `stop`. `connect` raises NotOpened."""

    def __init__(self, connect: Callable[[], HeldStream | HeldWebSocket], records: Path) -> None:
        self._connect = connect
        self._records = RecordFile(records)
        self._greenlets = [gevent.spawn(self._hold, number) for number in range(HELD_CLIENTS)]

    def stop(self) -> None:
        gevent.killall(self._greenlets)
        self._records.close()

    def _hold(self, number: int) -> None:
        is_failing = False
        while True:
            try:
                held = self._connect()
            except NotOpened as reason:
                if not is_failing:
                    self._record(number, NOT_OPENED, str(reason), reason.status)
                is_failing = True
                gevent.sleep(_RECONNECT_SECONDS)
                continue
            is_failing = False
            opened = time.monotonic()
            self._record(number, OPENED)
            try:
                self._record(number, CUT, held.wait_for_disconnect())
            finally:
                held.close()
            if time.monotonic() - opened < _RECONNECT_SECONDS:
                # Avoid a reconnect storm on a server that closes every connection at once.
                gevent.sleep(_RECONNECT_SECONDS)

    def _record(self, number: int, event: str, how: str = "", status: int | None = None) -> None:
        self._records.write_line(dataclasses.asdict(WebSocketEvent(number, time.time(), event, how, status)))
        self._records.flush()


def open_stream(client: SingleShotClient, targets: Targets, route: Route) -> HeldStream:
    """Open a stream with the client's timeouts and TLS settings. Raises NotOpened."""
    connection = None
    try:
        host, port = targets.next()
        sock = client.connect(host, port)
        connection = Connection("", host.partition(OR_ADDRESS)[0], port, sock)
        connection.request("GET", route.path, None, route.request.headers)
        response = connection.getresponse()
        if response.status not in route.request.expect:
            raise NotOpened(f"returns {response.status}", response.status)
        sock.setsockopt(socket.SOL_SOCKET, socket.SO_KEEPALIVE, 1)
        for name, value in _TCP_KEEPALIVE.items():
            if hasattr(socket, name):
                sock.setsockopt(socket.IPPROTO_TCP, getattr(socket, name), value)
        sock.settimeout(None)
    except BaseException as error:
        if connection is not None:
            connection.release()
        if isinstance(error, HeadersTooLarge):
            raise NotOpened(_reason(error)) from None
        if isinstance(error, OSError | http.client.HTTPException):
            raise NotOpened(classify(error, "connect")[0]) from None
        raise
    return HeldStream(connection, response)


@dataclasses.dataclass
class HeldStream:
    connection: Connection
    response: StrictResponse

    def wait_for_disconnect(self) -> str:
        """Return how the stream ended."""
        try:
            while self.response.next_chunk():
                pass
        except (http.client.HTTPException, ValueError):
            return _DROPPED
        except TimeoutError:
            return _SILENT
        except OSError:
            return _RESET
        return _ENDED

    def close(self) -> None:
        self.response.close()
        self.connection.release()


def open_websocket(
    client: SingleShotClient,
    targets: Targets,
    url: str,
    headers: Mapping[str, str],
    timeout: float,
    options: HeldClients,
) -> HeldWebSocket:
    """Open a WebSocket with the client's timeouts and TLS settings, and send its first message. Raises NotOpened."""
    lowercase = {name.lower(): value for name, value in headers.items()}
    try:
        websocket = open_bounded(
            url,
            client.connect(*targets.next()),
            header=[f"{name}: {value}" for name, value in headers.items() if name.lower() not in _HANDSHAKE_HEADERS],
            origin=lowercase.get("origin"),
            cookie=lowercase.get("cookie"),
            # A redirect could lead to any host.
            redirect_limit=0,
        )
        websocket.settimeout(_PING_SECONDS)
        if options.websocket_message:
            websocket.send(options.websocket_message)
    except Exception as error:  # noqa: BLE001 - the library fails in many ways on a bad handshake
        raise NotOpened(_reason(error), getattr(error, "status_code", None)) from None
    return HeldWebSocket(websocket, timeout, options.websocket_heartbeat)


class HeldWebSocket:
    """An open WebSocket. `timeout` applies only once the server has sent a frame: not all servers respond to pings."""

    def __init__(self, websocket: WebSocket, timeout: float, heartbeat: str = "") -> None:
        self._websocket = websocket
        self._timeout = timeout
        self._heartbeat = heartbeat
        self._next_heartbeat = time.monotonic() + HEARTBEAT_SECONDS

    def wait_for_disconnect(self) -> str:
        """Return how the WebSocket ended."""
        last_frame = None
        while True:
            try:
                self._send_heartbeat()
                opcode, frame = self._websocket.recv_data_frame(control_frame=True)
                if opcode == ABNF.OPCODE_CLOSE:
                    return f"closed-{struct.unpack('!H', frame.data[:2])[0]}" if len(frame.data) > 1 else "closed"
                if opcode == ABNF.OPCODE_TEXT and frame.fin:
                    # Browsers close a WebSocket whose text is not UTF-8.
                    frame.data.decode()
                last_frame = CLOCK.now()
                yield_to_greenlets()
            except WebSocketTimeoutException:
                if last_frame is not None and CLOCK.now() - last_frame > self._timeout:
                    return _SILENT
                try:
                    self._websocket.ping()
                except (OSError, WebSocketException):
                    return _RESET
            except WebSocketConnectionClosedException:
                return _DROPPED
            except (WebSocketException, ValueError):
                return _PROTOCOL_ERROR
            except OSError:
                return _RESET

    def close(self) -> None:
        self._websocket.close(timeout=0)
        self._websocket.shutdown()  # type: ignore[no-untyped-call]

    def _send_heartbeat(self) -> None:
        if self._heartbeat and time.monotonic() >= self._next_heartbeat:
            self._websocket.send(self._heartbeat)
            self._next_heartbeat = time.monotonic() + HEARTBEAT_SECONDS


def _reason(error: Exception) -> str:
    if isinstance(error, HeadersTooLarge):
        return f"fails: {error}"
    if isinstance(error, WebSocketBadStatusException):
        return f"returns {error.status_code}"
    if isinstance(error, WebSocketTimeoutException):
        return "does not respond"
    if isinstance(error, OSError):
        return classify(error, "connect")[0]
    return "responds, but not with a WebSocket handshake"
