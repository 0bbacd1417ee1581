"""An HTTP/2 connection: many requests share it, as those of a browser or of gRPC do. What cuts it loses them all."""

from __future__ import annotations

import contextlib
import dataclasses
import errno
import http.client
import itertools
import socket
import time
from collections.abc import Callable, Iterator, Mapping
from typing import Any

import gevent
from gevent.event import Event
from gevent.lock import RLock
from h2.config import H2Configuration
from h2.connection import H2Connection
from h2.errors import ErrorCodes
from h2.events import DataReceived, ResponseReceived, StreamEnded, StreamReset, TrailersReceived
from h2.exceptions import ProtocolError
from h2.settings import SettingCodes
from h2.settings import Settings as Http2Settings

from pytest_swarm.ledger.client_record import ANSWERED, GRPC_STATUS, HTTP_ERROR, ClientRecord
from workloads.locustfiles.assessment import Response
from workloads.locustfiles.endings import StreamEndedByServer
from workloads.locustfiles.http_client import Settings, SingleShotClient

PROTOCOL = "h2"
"""Its name in TLS."""
_PIECE_BYTES = 65536
_FRAME_HEAD = 9
_GOAWAY = 7
_STREAM_ID = 0x7FFFFFFF
_OF_ONE_CONNECTION = frozenset({"host", "connection", "keep-alive", "transfer-encoding", "upgrade"})
"""Headers that HTTP/2 says otherwise."""
_GRPC = "application/grpc"
_CODE_LENGTH = 10
_Headers = list[tuple[bytes, bytes]]


class Http2Connection:
    """One connection. It is `open` as long as it takes new requests."""

    def __init__(self, name: str, sock: socket.socket, scheme: str, authority: str) -> None:
        self.name = name
        self.opened = time.monotonic()
        self.requests = 0
        self.local_port: int = sock.getsockname()[1]
        self.is_open = True
        self.scheme, self.authority = scheme, authority
        self._socket = sock
        self._sending = RLock()
        self._exchanges: dict[int, Exchange] = {}
        self._received = b""
        self.h2 = H2Connection(H2Configuration(header_encoding=None))
        self.h2.local_settings = Http2Settings(initial_values={SettingCodes.ENABLE_PUSH: 0})
        with self.sending():
            self.h2.initiate_connection()
        # Who waits for an answer has a limit of its own.
        sock.settimeout(None)
        self._reader = gevent.spawn(self._read)

    def begin(self, exchange: Exchange, headers: _Headers, *, is_all: bool) -> int:
        """Send the head of a request, and return the number of its stream."""
        with self.sending():
            if not self.is_open:
                # The server has said so while others were sending.
                raise http.client.RemoteDisconnected("the server takes no more")
            stream = self.h2.get_next_available_stream_id()
            self.h2.send_headers(stream, headers, end_stream=is_all)
            self._exchanges[stream] = exchange
        return stream

    @contextlib.contextmanager
    def sending(self) -> Iterator[None]:
        """Send in the end what was said to `h2` within: frames of several requests stay in their order."""
        with self._sending:
            yield
            try:
                self._socket.sendall(self.h2.data_to_send())
            except BaseException:
                # A part of a frame may have gone out.
                self.is_open = False
                raise

    def forget(self, stream: int) -> None:
        """Its request is over. The last one closes a connection that takes no more."""
        if self._exchanges.pop(stream, None) is not None and not self.is_open and not self._exchanges:
            self.close()

    def close(self) -> None:
        """Close it, whatever is under way."""
        self.is_open = False
        self._reader.kill(block=False)
        self._socket.close()

    def _read(self) -> None:
        try:
            while data := self._socket.recv(_PIECE_BYTES):
                with self.sending():
                    for event in self.h2.receive_data(self._without_goodbye(data)):
                        self._take(event)
                for exchange in list(self._exchanges.values()):
                    exchange.news.set()
            self._end(lambda: http.client.RemoteDisconnected("the server closed the connection"))
        except OSError as error:
            number, text = error.errno, str(error)
            self._end(lambda: OSError(number, text))
        except ProtocolError as error:
            text = f"no proper HTTP/2: {type(error).__name__}"
            self._end(lambda: http.client.HTTPException(text))

    def _take(self, event: object) -> None:
        stream = getattr(event, "stream_id", None)
        exchange = self._exchanges.get(stream) if stream is not None else None
        if isinstance(event, DataReceived):
            self.h2.acknowledge_received_data(event.flow_controlled_length or 0, event.stream_id)
        if exchange is None:
            return
        if isinstance(event, ResponseReceived | TrailersReceived):
            exchange.take_headers(event.headers or [])
        elif isinstance(event, DataReceived):
            exchange.body += event.data or b""
        elif isinstance(event, StreamEnded):
            exchange.has_ended = True
        elif isinstance(event, StreamReset) and not exchange.has_ended:
            exchange.fail(_reset_with(event.error_code))

    def _without_goodbye(self, data: bytes) -> bytes:
        """Take the frames out that say that the server takes no more: `h2` would not read the last answers then."""
        self._received += data
        frames = b""
        while len(self._received) >= _FRAME_HEAD:
            size = _FRAME_HEAD + int.from_bytes(self._received[:3], "big")
            if len(self._received) < size:
                break
            frame, self._received = self._received[:size], self._received[size:]
            if frame[3] != _GOAWAY:
                frames += frame
                continue
            self.is_open = False
            last = int.from_bytes(frame[_FRAME_HEAD : _FRAME_HEAD + 4], "big") & _STREAM_ID
            for stream, exchange in self._exchanges.items():
                if stream > last:
                    exchange.fail(http.client.RemoteDisconnected("the server did not take it any more"))
        return frames

    def _end(self, error: Callable[[], Exception]) -> None:
        self.is_open = False
        self._socket.close()
        for exchange in list(self._exchanges.values()):
            exchange.fail(error())
            exchange.news.set()


class Exchange:
    """One request and its answer, with what `SingleShotClient` uses of a connection and of a response."""

    def __init__(self, connection: Http2Connection, patience: float, *, is_last: bool) -> None:
        self._connection = connection
        self._patience = patience
        self._is_last = is_last
        self._stream = 0
        self._error: Exception | None = None
        self.name, self.opened, self.local_port = connection.name, connection.opened, connection.local_port
        self.requests = connection.requests
        connection.requests += 1
        self.news = Event()
        self.status = 0
        self.headers = http.client.HTTPMessage()
        self.body = b""
        self.has_ended = False

    def request(self, method: str, path: str, body: bytes | Iterator[bytes] | None, headers: Mapping[str, str]) -> None:
        """Send it."""
        body = body if isinstance(body, bytes) or body is None else b"".join(body)
        connection = self._connection
        said = [(":method", method), (":scheme", connection.scheme)]
        said += [(":authority", connection.authority), (":path", path)]
        said += [(name.lower(), value) for name, value in headers.items() if name.lower() not in _OF_ONE_CONNECTION]
        try:
            encoded = [(name.encode(), value.encode("latin-1")) for name, value in said]
            self._stream = connection.begin(self, encoded, is_all=not body)
            while body:
                window = connection.h2.local_flow_control_window(self._stream)
                window = min(window, connection.h2.max_outbound_frame_size)
                if window <= 0:
                    self._wait()
                    continue
                piece, body = body[:window], body[window:]
                with connection.sending():
                    connection.h2.send_data(self._stream, piece, end_stream=not body)
        except ProtocolError as error:
            raise self._error or http.client.HTTPException(type(error).__name__) from None

    def getresponse(self) -> Exchange:
        """Wait for the head of the answer."""
        while not self.status:
            self._wait()
        return self

    def read(self) -> bytes:
        """Wait for the rest of the answer."""
        while not self.has_ended:
            self._wait()
        return self.body

    def release(self) -> None:
        """Give up what has not ended, and the connection if nobody else uses it."""
        if self._stream and not self.has_ended and self._error is None:
            try:
                with self._connection.sending():
                    self._connection.h2.reset_stream(self._stream, ErrorCodes.CANCEL)
            except (OSError, ProtocolError):
                self._connection.is_open = False
        self._connection.forget(self._stream)
        if self._is_last:
            self._connection.close()

    def take_headers(self, headers: _Headers) -> None:
        """Take those of the head, or of the end."""
        for name, value in headers:
            if name == b":status":
                self.status = int(value)
            else:
                self.headers[name.decode("latin-1")] = value.decode("latin-1")

    def fail(self, error: Exception) -> None:
        """End it without the rest of an answer."""
        if not self.has_ended and self._error is None:
            is_cut = self.status and isinstance(error, http.client.RemoteDisconnected)
            self._error = http.client.IncompleteRead(self.body) if is_cut else error

    def _wait(self) -> None:
        """Wait for news. Raises what has ended the exchange, or TimeoutError."""
        if self._error is not None:
            raise self._error
        self.news.clear()
        if not self.news.wait(self._patience):
            raise TimeoutError("timed out")


def _reset_with(code: int | None) -> Exception:
    if code == ErrorCodes.REFUSED_STREAM:
        return http.client.RemoteDisconnected("the server did not take it")
    return StreamEndedByServer(errno.ECONNRESET, f"the server ended the request with code {code}")


class SharedConnections:
    """The connection to each target that some clients share, one after another. They are named after their owner."""

    def __init__(self, owner: str) -> None:
        self._owner = owner
        self._serial = itertools.count(1)
        self.lock = RLock()
        self.open: dict[tuple[str, int], Http2Connection] = {}

    def next_name(self) -> str:
        """Return the name of the next one."""
        return f"{self._owner}-{next(self._serial)}"


class Http2Client(SingleShotClient):
    """One request at a time, each as a stream of its own: on a connection that is `shared`, or on a new one."""

    def __init__(self, name: str, settings: Settings, authority: str, shared: SharedConnections | None = None) -> None:
        # What has no end is looked for in HTTP/1.1 alone.
        super().__init__(
            name, dataclasses.replace(settings, protocols=(PROTOCOL,), finds_streams=False, begins_only=False)
        )
        self._authority = authority
        self._shared = shared

    def send(self, *where: Any, headers: Mapping[str, str] | None = None, **what: Any) -> ClientRecord:
        """As the other client does. The body is gRPC's message if the headers say that it speaks that."""
        if _is_grpc(headers or {}):
            message = what.get("body") or b""
            what["body"] = b"\0" + len(message).to_bytes(4, "big") + message
            headers = {**(headers or {}), "TE": "trailers"}
        return super().send(*where, headers=headers, **what)

    def _new_connection(self, host: str, port: int, record: ClientRecord) -> Any:
        if self._shared is None:
            return Exchange(self._open_one(host, port, record), self._settings.read_timeout, is_last=True)
        # Whoever comes meanwhile waits for the same connection.
        with self._shared.lock:
            connection = self._shared.open.get((host, port))
            if connection is None or not connection.is_open:
                connection = self._shared.open[host, port] = self._open_one(host, port, record)
        return Exchange(connection, self._settings.read_timeout, is_last=False)

    def _open_one(self, host: str, port: int, record: ClientRecord) -> Http2Connection:
        sock = self._connect(host, port, record)
        record.connected = time.time()
        name = self._shared.next_name() if self._shared else self._next_name()
        return Http2Connection(name, sock, self._settings.scheme, self._authority)

    def _settle(self, connection: Any, key: tuple[str, int]) -> None:
        # The exchange is over, its connection may go on.
        self._drop(key)

    def _assess(self, record: ClientRecord, response: Response) -> None:
        super()._assess(record, response)
        if record.request_class == ANSWERED and _is_grpc(response.headers):
            code = response.headers.get("grpc-status", "none")
            if code != "0":
                # Its message may have a secret.
                record.request_class, record.error = HTTP_ERROR, f"{GRPC_STATUS}{code[:_CODE_LENGTH]}"
                record.detail = f"gRPC's status {code[:_CODE_LENGTH]}"


def _is_grpc(headers: Mapping[str, str] | http.client.HTTPMessage) -> bool:
    return any(name.lower() == "content-type" and value.startswith(_GRPC) for name, value in headers.items())
