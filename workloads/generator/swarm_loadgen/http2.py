"""An HTTP/2 connection that many requests share, as in a browser or in gRPC. If it breaks, all of them fail."""

from __future__ import annotations

import contextlib
import copy
import errno
import http.client
import socket
import ssl
import time
from collections.abc import Callable, Iterator, Mapping

import gevent
from gevent.event import Event
from gevent.lock import RLock
from h2.config import H2Configuration
from h2.connection import H2Connection
from h2.errors import ErrorCodes
from h2.events import DataReceived, ResponseReceived, StreamEnded, StreamReset, TrailersReceived
from h2.exceptions import DenialOfServiceError, ProtocolError
from h2.settings import SettingCodes
from h2.settings import Settings as Http2Settings

from swarm_loadgen.bodies import BodyBuffer
from swarm_loadgen.failures import NotProcessed, StreamEndedByServer
from swarm_loadgen.stalls import CLOCK, yield_to_greenlets
from swarm_loadgen.strict_response import MAX_HEADER_BYTES, HeadersTooLarge

ALPN_PROTOCOL = "h2"
_RECEIVE_BYTES = 65536
_FRAME_HEADER_BYTES = 9
_GOAWAY = 7
_STREAM_ID_MASK = 0x7FFFFFFF
_HTTP1_ONLY_HEADERS = frozenset({"host", "connection", "keep-alive", "transfer-encoding", "upgrade"})
_LAST_FRAMES_SECONDS = 0.2
_Headers = list[tuple[bytes, bytes]]
_BodyFactory = Callable[[http.client.HTTPMessage], BodyBuffer]


class Http2Connection:
    """A client connection. `is_open` is true while new requests may use it."""

    def __init__(self, name: str, sock: socket.socket, target: str, scheme: str, authority: str) -> None:
        self.name = name
        self.target = target
        self.opened = time.monotonic()
        self.requests = 0
        self.local_port: int = sock.getsockname()[1]
        self.is_open = True
        self.scheme = scheme
        self.authority = authority
        self._socket = sock
        self._send_lock = RLock()
        self._exchanges: dict[int, Exchange] = {}
        self._received = b""
        self._is_first_read = True
        self.h2 = H2Connection(H2Configuration(header_encoding=None))
        self.h2.local_settings = Http2Settings(initial_values={SettingCodes.ENABLE_PUSH: 0})
        self.h2.decoder.max_header_list_size = MAX_HEADER_BYTES
        with self.sending():
            self.h2.initiate_connection()
        # Each exchange enforces its own timeout.
        sock.settimeout(None)
        self._reader = gevent.spawn(self._read)

    @property
    def accepts_streams(self) -> bool:
        return self.is_open and self.h2.open_outbound_streams < self.h2.remote_settings.max_concurrent_streams

    def start_stream(self, exchange: Exchange, headers: _Headers, *, end_stream: bool) -> None:
        """Send the request headers, and assign a stream to the exchange."""
        with self._send_lock:
            if not self.accepts_streams:
                # The connection closed or filled up while the request waited for the lock.
                raise NotProcessed("the server accepts no more streams")
            stream = self.h2.get_next_available_stream_id()
            self.h2.send_headers(stream, headers, end_stream=end_stream)
            self._exchanges[stream] = exchange
            exchange.stream = stream
            try:
                self._flush()
            except (ConnectionError, ssl.SSLEOFError):
                # TLS cannot read the GOAWAY after a failed write, but no server processes incomplete headers.
                raise NotProcessed("the server closed the connection before the request was sent") from None

    def read_last_frames(self) -> None:
        """Wait briefly for the frames that the server sent before it closed the connection."""
        self._reader.join(_LAST_FRAMES_SECONDS)

    @contextlib.contextmanager
    def sending(self) -> Iterator[None]:
        """Flush the frames that the block queues in `h2`. The lock keeps the frames of concurrent requests in order."""
        with self._send_lock:
            yield
            self._flush()

    def _flush(self) -> None:
        try:
            self._socket.sendall(self.h2.data_to_send())
        except BaseException:
            # A partial frame may have been sent.
            self.is_open = False
            raise

    def remove_stream(self, stream: int) -> None:
        """Remove a finished stream. Removing the last one closes a connection that is no longer open."""
        if self._exchanges.pop(stream, None) is not None and not self.is_open and not self._exchanges:
            self.close()

    def close(self) -> None:
        self.is_open = False
        self._reader.kill(block=False)
        self._socket.close()

    def _read(self) -> None:
        try:
            while data := self._socket.recv(_RECEIVE_BYTES):
                if self._is_first_read and data.startswith(b"HTTP/1."):
                    raise http.client.HTTPException("the server does not support HTTP/2 on this port")
                self._is_first_read = False
                # If an acknowledgement cannot be sent, responses and a GOAWAY may still be there to read.
                with contextlib.suppress(OSError), self.sending():
                    for event in self.h2.receive_data(self._strip_goaway(data)):
                        self._handle_event(event)
                for exchange in list(self._exchanges.values()):
                    exchange.updated.set()
                yield_to_greenlets()
            self._fail_all(http.client.RemoteDisconnected("the server closed the connection"))
        except (OSError, http.client.HTTPException) as error:
            self._fail_all(error)
        except DenialOfServiceError:
            self._fail_all(HeadersTooLarge())
        except Exception as error:  # noqa: BLE001 - the requests on this connection record it
            self._fail_all(http.client.HTTPException(f"invalid HTTP/2: {type(error).__name__}"))

    def _handle_event(self, event: object) -> None:
        stream = getattr(event, "stream_id", None)
        exchange = self._exchanges.get(stream) if stream is not None else None
        if isinstance(event, DataReceived):
            self.h2.acknowledge_received_data(event.flow_controlled_length or 0, event.stream_id)
        if exchange is None:
            return
        if isinstance(event, ResponseReceived | TrailersReceived):
            exchange.receive_headers(event.headers or [])
        elif isinstance(event, DataReceived):
            exchange.body.add(event.data or b"")
        elif isinstance(event, StreamEnded):
            exchange.has_ended = True
        elif isinstance(event, StreamReset) and not exchange.has_ended:
            exchange.fail(_reset_error(event.error_code))

    def _strip_goaway(self, data: bytes) -> bytes:
        """Handle GOAWAY frames and return the others. After a GOAWAY, `h2` would not read the remaining responses."""
        self._received += data
        frames = b""
        while len(self._received) >= _FRAME_HEADER_BYTES:
            size = _FRAME_HEADER_BYTES + int.from_bytes(self._received[:3], "big")
            if len(self._received) < size:
                break
            frame = self._received[:size]
            self._received = self._received[size:]
            if frame[3] != _GOAWAY:
                frames += frame
                continue
            self.is_open = False
            last = int.from_bytes(frame[_FRAME_HEADER_BYTES : _FRAME_HEADER_BYTES + 4], "big") & _STREAM_ID_MASK
            for stream, exchange in self._exchanges.items():
                if stream > last:
                    exchange.fail(NotProcessed("the server sent GOAWAY before it processed the request"))
        return frames

    def _fail_all(self, error: Exception) -> None:
        self.is_open = False
        self._socket.close()
        for exchange in list(self._exchanges.values()):
            exchange.fail(copy.copy(error))
            exchange.updated.set()


class Exchange:
    """One request and its response. Serves `SingleShotClient` as both the connection and the response object."""

    def __init__(
        self, connection: Http2Connection, timeout: float, new_body: _BodyFactory, *, closes_connection: bool
    ) -> None:
        self._connection = connection
        self._timeout = timeout
        self._new_body = new_body
        self._closes_connection = closes_connection
        self.stream = 0
        self.target = connection.target
        self._error: Exception | None = None
        self.name = connection.name
        self.opened = connection.opened
        self.local_port = connection.local_port
        self.requests = connection.requests
        connection.requests += 1
        self.updated = Event()
        self.status = 0
        self.headers = http.client.HTTPMessage()
        self.body = BodyBuffer()
        self.has_ended = False

    def request(self, method: str, path: str, body: bytes | Iterator[bytes] | None, headers: Mapping[str, str]) -> None:
        """Send the request. The chunks of an iterator are sent as they are produced."""
        connection = self._connection
        fields = [(":method", method), (":scheme", connection.scheme)]
        fields += [(":authority", connection.authority), (":path", path)]
        fields += [(name.lower(), value) for name, value in headers.items() if name.lower() not in _HTTP1_ONLY_HEADERS]
        try:
            encoded = [(name.encode(), value.encode("latin-1")) for name, value in fields]
            connection.start_stream(self, encoded, end_stream=not body)
            if isinstance(body, bytes):
                self._send(body, end_stream=True)
            elif body is not None:
                self._send_chunks(body)
        except ProtocolError as error:
            if not self.has_ended:
                raise self._error or http.client.HTTPException(type(error).__name__) from None
        except OSError as error:
            if error.errno and error is not self._error:
                connection.read_last_frames()
            if not self.has_ended:
                raise (self._error if isinstance(self._error, NotProcessed) else error) from None

    def _send_chunks(self, chunks: Iterator[bytes]) -> None:
        for chunk in chunks:
            self._send(chunk, end_stream=False)
            if self.has_ended:
                return
        with self._connection.sending():
            self._connection.h2.end_stream(self.stream)

    def _send(self, data: bytes, *, end_stream: bool) -> None:
        """Send data as flow control allows. Stop early if the response is already complete."""
        h2 = self._connection.h2
        sent = 0
        while sent < len(data) and not self.has_ended:
            if self._error is not None:
                raise self._error
            # Hold the lock, because other streams also consume the connection's window.
            with self._connection.sending():
                window = max(0, min(h2.local_flow_control_window(self.stream), h2.max_outbound_frame_size))
                if window:
                    h2.send_data(self.stream, data[sent : sent + window], end_stream and sent + window >= len(data))
            sent += window
            if not window:
                self._wait()

    def getresponse(self) -> Exchange:
        """Wait for the response headers."""
        while not self.status:
            self._wait()
        return self

    def read(self) -> BodyBuffer:
        while not self.has_ended:
            self._wait()
        return self.body

    def release(self) -> None:
        """Cancel the stream if it is unfinished, and close the connection unless it is shared."""
        if self.stream and not self.has_ended and self._error is None:
            try:
                with self._connection.sending():
                    self._connection.h2.reset_stream(self.stream, ErrorCodes.CANCEL)
            except (OSError, ProtocolError):
                self._connection.is_open = False
        self._connection.remove_stream(self.stream)
        if self._closes_connection:
            self._connection.close()

    def receive_headers(self, headers: _Headers) -> None:
        """Store the response headers or the trailers."""
        is_head = not self.status
        for name, value in headers:
            if name == b":status":
                self.status = int(value)
            else:
                self.headers[name.decode("latin-1")] = value.decode("latin-1")
        if is_head:
            self.body = self._new_body(self.headers)

    def fail(self, error: Exception) -> None:
        if not self.has_ended and self._error is None:
            is_truncated = self.status and isinstance(error, http.client.RemoteDisconnected)
            self._error = http.client.IncompleteRead(b"") if is_truncated else error

    def _wait(self) -> None:
        """Wait for the next frames. Raise the error that ended the exchange, or TimeoutError."""
        if self._error is not None:
            raise self._error
        self.updated.clear()
        deadline = CLOCK.now() + self._timeout
        while not self.updated.wait(CLOCK.left_until(deadline)):
            if not CLOCK.left_until(deadline):
                raise TimeoutError("timed out")


def _reset_error(code: int | None) -> Exception:
    if code == ErrorCodes.REFUSED_STREAM:
        return NotProcessed("the server refused the stream")
    return StreamEndedByServer(errno.ECONNRESET, f"the server reset the stream with code {code}")
