"""Holds connections open while a load runs, opens each again when it is cut, and records both."""

from __future__ import annotations

import dataclasses
import http.client
import pathlib
import socket
import struct
import time
from collections.abc import Callable, Mapping
from typing import cast

import gevent
from websocket import (
    ABNF,
    WebSocket,
    WebSocketBadStatusException,
    WebSocketConnectionClosedException,
    WebSocketException,
    WebSocketTimeoutException,
)

from swarm_loadgen.config import OR_ADDRESS
from swarm_loadgen.connection import Connection, StrictResponse
from swarm_loadgen.failures import HeadersTooLarge, classify
from swarm_loadgen.http_client import SingleShotClient
from swarm_loadgen.record import CUT, NOT_OPENED, OPENED, WebSocketEvent
from swarm_loadgen.record_files import RecordFile
from swarm_loadgen.request import Request
from swarm_loadgen.stalls import CLOCK, let_others_run
from swarm_loadgen.targets import Targets
from swarm_loadgen.websocket_reading import open_bounded

DROPPED, RESET, SILENT = "dropped", "reset", "silent"
"""How a connection may be cut, whatever is spoken on it."""
_PAUSE_SECONDS = 0.1
"""Between two tries to come back."""
_ENDED = "ended"
_PROBE = {"TCP_KEEPIDLE": 1, "TCP_KEEPINTVL": 1, "TCP_KEEPCNT": 5}
"""A stream may be silent for long, so the kernel asks whether its server is still there: where it can, each second."""

_PING_SECONDS = 1.0
"""After so many seconds without a word a client asks whether anybody is there. Proxies see no idle connection then."""
HEARTBEAT_SECONDS = 5.0
"""Between two messages that say that a client is there. Protocols that have them expect one every 15 s or more."""
_BROKEN = "not-websocket"
_SAID_BY_CLIENT = frozenset(
    {"host", "origin", "cookie", "upgrade", "sec-websocket-key", "sec-websocket-version", "sec-websocket-extensions"}
)
"""The headers that the client of the WebSockets writes itself, or for which it would have to know an extension."""
_Errors = (OSError, WebSocketException)


class NotOpened(Exception):
    """The message says why. It has none of an answer's own words, which may be secrets."""


class HeldConnections:
    """So many clients, each with one connection, until `stop`. `open_one` raises NotOpened."""

    def __init__(self, open_one: Callable[[], HeldStream | HeldWebSocket], clients: int, records: pathlib.Path) -> None:
        self._open_one = open_one
        self._records = RecordFile(records)
        self._holders = [gevent.spawn(self._hold, number) for number in range(clients)]

    def stop(self) -> None:
        """Close them in good order."""
        gevent.killall(self._holders)
        self._records.close()

    def _hold(self, number: int) -> None:
        is_away = False
        while True:
            try:
                held = self._open_one()
            except NotOpened as reason:
                if not is_away:
                    self._note(number, NOT_OPENED, str(reason))
                is_away = True
                gevent.sleep(_PAUSE_SECONDS)
                continue
            is_away = False
            opened = time.monotonic()
            self._note(number, OPENED)
            try:
                self._note(number, CUT, held.until_cut())
            finally:
                held.close()
            if time.monotonic() - opened < _PAUSE_SECONDS:
                # A server that ends each at once need not be shown it a thousand times.
                gevent.sleep(_PAUSE_SECONDS)

    def _note(self, number: int, event: str, how: str = "") -> None:
        self._records.write_line(dataclasses.asdict(WebSocketEvent(number, time.time(), event, how)))
        self._records.flush()


def open_stream(client: SingleShotClient, targets: Targets, path: str, request: Request) -> HeldStream:
    """Open a stream at a path, on a connection like those of the requests of `client`. Raises NotOpened."""
    connection = None
    try:
        host, port = targets.next()
        sock = client.connect(host, port)
        connection = Connection("", host.partition(OR_ADDRESS)[0], port, sock, outlive=False)
        connection.request("GET", path, headers=dict(request.headers))
        response = cast(StrictResponse, connection.getresponse())
        if response.status not in request.expect:
            raise NotOpened(f"answers {response.status}")
        sock.setsockopt(socket.SOL_SOCKET, socket.SO_KEEPALIVE, 1)
        for name, value in _PROBE.items():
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


class HeldStream:
    """A stream that has begun."""

    def __init__(self, connection: Connection, response: StrictResponse) -> None:
        self._connection = connection
        self._response = response

    def until_cut(self) -> str:
        """Wait for its end, and return how it came."""
        try:
            while self._response.next_piece():
                pass
        except (http.client.HTTPException, ValueError):
            return DROPPED
        except TimeoutError:
            return SILENT
        except OSError:
            return RESET
        return _ENDED

    def close(self) -> None:
        """End it."""
        self._response.close()
        self._connection.release()


def open_websocket(
    client: SingleShotClient,
    targets: Targets,
    url: str,
    headers: Mapping[str, str],
    patience: float,
    message: str = "",
    heartbeat: str = "",
) -> HeldWebSocket:
    """Open a WebSocket to a URL, on a connection like those of the requests of `client`. Raises NotOpened.

    It begins with the `message`, and sends the `heartbeat` now and then. An empty one is not sent.
    """
    named = {name.lower(): value for name, value in headers.items()}
    try:
        host, port = targets.next()
        websocket = open_bounded(
            url,
            client.connect(host, port),
            header=[f"{name}: {value}" for name, value in headers.items() if name.lower() not in _SAID_BY_CLIENT],
            origin=named.get("origin"),
            cookie=named.get("cookie"),
            # It would ask whomever the answer names.
            redirect_limit=0,
        )
        websocket.settimeout(_PING_SECONDS)
        if message:
            websocket.send(message)
    except Exception as error:  # noqa: BLE001 - the library fails in many ways on a bad handshake
        raise NotOpened(_reason(error)) from None
    return HeldWebSocket(websocket, patience, heartbeat)


class HeldWebSocket:
    """One that has answered pings and answers none for `patience` seconds has ended. Not every server answers them."""

    def __init__(self, websocket: WebSocket, patience: float, heartbeat: str = "") -> None:
        self._websocket = websocket
        self._patience = patience
        self._heartbeat = heartbeat
        self._next_heartbeat = time.monotonic() + HEARTBEAT_SECONDS

    def until_cut(self) -> str:
        """Wait for its end, and return how it came."""
        heard = None
        while True:
            try:
                self._beat()
                opcode, frame = self._websocket.recv_data_frame(control_frame=True)
                if opcode == ABNF.OPCODE_CLOSE:
                    return f"closed-{struct.unpack('!H', frame.data[:2])[0]}" if len(frame.data) > 1 else "closed"
                if opcode == ABNF.OPCODE_TEXT and frame.fin:
                    # Browsers close a WebSocket whose text is not UTF-8.
                    frame.data.decode()
                heard = CLOCK.now()
                let_others_run()
            except WebSocketTimeoutException:
                if heard is not None and CLOCK.now() - heard > self._patience:
                    return SILENT
                try:
                    self._websocket.ping()
                except _Errors:
                    return RESET
            except WebSocketConnectionClosedException:
                return DROPPED
            except (WebSocketException, ValueError):
                return _BROKEN
            except OSError:
                return RESET

    def close(self) -> None:
        """End it, and wait for no answer."""
        self._websocket.close(timeout=0)
        self._websocket.shutdown()  # type: ignore[no-untyped-call]

    def _beat(self) -> None:
        if self._heartbeat and time.monotonic() >= self._next_heartbeat:
            self._websocket.send(self._heartbeat)
            self._next_heartbeat = time.monotonic() + HEARTBEAT_SECONDS


def _reason(error: Exception) -> str:
    """Why a WebSocket could not be opened."""
    if isinstance(error, HeadersTooLarge):
        return f"fails: {error}"
    if isinstance(error, WebSocketBadStatusException):
        return f"answers {error.status_code}"
    if isinstance(error, WebSocketTimeoutException):
        return "does not answer"
    if isinstance(error, OSError):
        return classify(error, "connect")[0]
    return "answers, but speaks no WebSocket"
