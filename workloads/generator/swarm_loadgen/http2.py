"""An HTTP/2 connection: many requests share it, as those of a browser or of gRPC do. What cuts it loses them all."""

from __future__ import annotations

import contextlib
import copy
import errno
import functools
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

from swarm_loadgen.bodies import Body
from swarm_loadgen.failures import MOST_HEADER_BYTES, HeadersTooLarge, NotProcessed, StreamEndedByServer
from swarm_loadgen.stalls import CLOCK, let_others_run

PROTOCOL = "h2"
"""Its name in TLS."""
_PIECE_BYTES = 65536
_FRAME_HEAD = 9
_GOAWAY = 7
_STREAM_ID = 0x7FFFFFFF
_OF_ONE_CONNECTION = frozenset({"host", "connection", "keep-alive", "transfer-encoding", "upgrade"})
"""Headers that HTTP/2 says otherwise."""
_LAST_FRAMES_SECONDS = 0.2
_Headers = list[tuple[bytes, bytes]]


class Http2Connection:
    """One connection. It is `open` as long as it takes new requests."""

    def __init__(self, name: str, sock: socket.socket, target: str, scheme: str, authority: str) -> None:
        self.name, self.target = name, target
        self.opened = time.monotonic()
        self.requests = 0
        self.local_port: int = sock.getsockname()[1]
        self.is_open = True
        self.scheme, self.authority = scheme, authority
        self._socket = sock
        self._sending = RLock()
        self._exchanges: dict[int, Exchange] = {}
        self._received = b""
        self._is_first_read = True
        self.h2 = H2Connection(H2Configuration(header_encoding=None))
        self.h2.local_settings = Http2Settings(initial_values={SettingCodes.ENABLE_PUSH: 0})
        self.h2.decoder.max_header_list_size = MOST_HEADER_BYTES
        with self.sending():
            self.h2.initiate_connection()
        # Who waits for an answer has a limit of its own.
        sock.settimeout(None)
        self._reader = gevent.spawn(self._read)

    @property
    def takes_more(self) -> bool:
        """Whether the server allows another stream now."""
        return self.is_open and self.h2.open_outbound_streams < self.h2.remote_settings.max_concurrent_streams

    def begin(self, exchange: Exchange, headers: _Headers, *, is_all: bool) -> None:
        """Send the head of a request, and give the exchange its stream."""
        with self._sending:
            if not self.takes_more:
                # That has changed while others were sending.
                raise NotProcessed("the server takes no more")
            stream = self.h2.get_next_available_stream_id()
            self.h2.send_headers(stream, headers, end_stream=is_all)
            self._exchanges[stream], exchange.stream = exchange, stream
            try:
                self._flush()
            except (ConnectionError, ssl.SSLEOFError):
                # TLS cannot read the GOAWAY after a failed write. But no server processes an incomplete head.
                raise NotProcessed("the server closed the connection before the request was sent") from None

    def read_last_frames(self) -> None:
        """Wait briefly for what the server sent before it closed the connection."""
        self._reader.join(_LAST_FRAMES_SECONDS)

    @contextlib.contextmanager
    def sending(self) -> Iterator[None]:
        """Send in the end what was said to `h2` within: frames of several requests stay in their order."""
        with self._sending:
            yield
            self._flush()

    def _flush(self) -> None:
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
                if self._is_first_read and data.startswith(b"HTTP/1."):
                    self._end(lambda: http.client.HTTPException("the server does not speak HTTP/2 on this port"))
                    return
                self._is_first_read = False
                # If an acknowledgement cannot be sent, responses and a GOAWAY may still be there to read.
                with contextlib.suppress(OSError), self.sending():
                    for event in self.h2.receive_data(self._without_goodbye(data)):
                        self._take(event)
                for exchange in list(self._exchanges.values()):
                    exchange.news.set()
                let_others_run()
            self._end(lambda: http.client.RemoteDisconnected("the server closed the connection"))
        except OSError as error:
            self._end(functools.partial(copy.copy, error))
        except DenialOfServiceError:
            self._end(HeadersTooLarge)
        except Exception as error:  # noqa: BLE001 - the requests on this connection record it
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
            exchange.body.add(event.data or b"")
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
                    exchange.fail(NotProcessed("the server did not take it any more"))
        return frames

    def _end(self, error: Callable[[], Exception]) -> None:
        self.is_open = False
        self._socket.close()
        for exchange in list(self._exchanges.values()):
            exchange.fail(error())
            exchange.news.set()


class Exchange:
    """One request and its answer, with what `SingleShotClient` uses of a connection and of a response."""

    def __init__(
        self,
        connection: Http2Connection,
        timeout: float,
        new_body: Callable[[http.client.HTTPMessage], Body],
        *,
        is_last: bool,
    ) -> None:
        self._connection = connection
        self._timeout = timeout
        self._new_body = new_body
        self._is_last = is_last
        self.stream = 0
        self.target = connection.target
        self._error: Exception | None = None
        self.name, self.opened, self.local_port = connection.name, connection.opened, connection.local_port
        self.requests = connection.requests
        connection.requests += 1
        self.news = Event()
        self.status = 0
        self.headers = http.client.HTTPMessage()
        self.body = Body()
        self.has_ended = False

    def request(self, method: str, path: str, body: bytes | Iterator[bytes] | None, headers: Mapping[str, str]) -> None:
        """Send the request; a body in pieces is sent as they come."""
        connection = self._connection
        said = [(":method", method), (":scheme", connection.scheme)]
        said += [(":authority", connection.authority), (":path", path)]
        said += [(name.lower(), value) for name, value in headers.items() if name.lower() not in _OF_ONE_CONNECTION]
        try:
            encoded = [(name.encode(), value.encode("latin-1")) for name, value in said]
            connection.begin(self, encoded, is_all=not body)
            if isinstance(body, bytes):
                self._send(body, is_all=True)
            elif body is not None:
                self._send_pieces(body)
        except ProtocolError as error:
            if not self.has_ended:
                raise self._error or http.client.HTTPException(type(error).__name__) from None
        except OSError as error:
            if error.errno and error is not self._error:
                connection.read_last_frames()
            if not self.has_ended:
                raise (self._error if isinstance(self._error, NotProcessed) else error) from None

    def _send_pieces(self, pieces: Iterator[bytes]) -> None:
        for piece in pieces:
            self._send(piece, is_all=False)
            if self.has_ended:
                return
        with self._connection.sending():
            self._connection.h2.end_stream(self.stream)

    def _send(self, data: bytes, *, is_all: bool) -> None:
        """Send as flow control allows. A server that has responded already needs no more."""
        h2, sent = self._connection.h2, 0
        while sent < len(data) and not self.has_ended:
            if self._error is not None:
                raise self._error
            # Within the lock: other streams use up the connection's window, too.
            with self._connection.sending():
                window = max(0, min(h2.local_flow_control_window(self.stream), h2.max_outbound_frame_size))
                if window:
                    h2.send_data(self.stream, data[sent : sent + window], is_all and sent + window >= len(data))
            sent += window
            if not window:
                self._wait()

    def getresponse(self) -> Exchange:
        """Wait for the head of the answer."""
        while not self.status:
            self._wait()
        return self

    def read(self) -> Body:
        """Wait for the rest of the answer."""
        while not self.has_ended:
            self._wait()
        return self.body

    def release(self) -> None:
        """Give up what has not ended, and the connection if nobody else uses it."""
        if self.stream and not self.has_ended and self._error is None:
            try:
                with self._connection.sending():
                    self._connection.h2.reset_stream(self.stream, ErrorCodes.CANCEL)
            except (OSError, ProtocolError):
                self._connection.is_open = False
        self._connection.forget(self.stream)
        if self._is_last:
            self._connection.close()

    def take_headers(self, headers: _Headers) -> None:
        """Take those of the head, or of the end."""
        is_head = not self.status
        for name, value in headers:
            if name == b":status":
                self.status = int(value)
            else:
                self.headers[name.decode("latin-1")] = value.decode("latin-1")
        if is_head:
            self.body = self._new_body(self.headers)

    def fail(self, error: Exception) -> None:
        """End it without the rest of an answer."""
        if not self.has_ended and self._error is None:
            is_cut = self.status and isinstance(error, http.client.RemoteDisconnected)
            self._error = http.client.IncompleteRead(b"") if is_cut else error

    def _wait(self) -> None:
        """Wait for news. Raises what has ended the exchange, or TimeoutError."""
        if self._error is not None:
            raise self._error
        self.news.clear()
        deadline = CLOCK.now() + self._timeout
        while not self.news.wait(CLOCK.left_until(deadline)):
            if not CLOCK.left_until(deadline):
                raise TimeoutError("timed out")


def _reset_with(code: int | None) -> Exception:
    if code == ErrorCodes.REFUSED_STREAM:
        return NotProcessed("the server did not take it")
    return StreamEndedByServer(errno.ECONNRESET, f"the server ended the request with code {code}")
