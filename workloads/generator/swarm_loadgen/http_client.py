"""An HTTP client that sends each request exactly once, and records precisely how it ended.

The clients that come with Locust hide losses: FastHttpUser sends a request again if its connection was reset, and
HttpUser waits for ever. This one never retries, never tries another server, and always times out. It needs neither
Locust nor gevent, so it can be read and tested on its own.
"""

from __future__ import annotations

import dataclasses
import http.client
import itertools
import socket
import struct
import time
from collections.abc import Iterator, Mapping
from typing import NamedTuple, cast

from swarm_loadgen.assessment import Response, assess, assess_head, encoded
from swarm_loadgen.bodies import Body
from swarm_loadgen.config import OR_ADDRESS
from swarm_loadgen.connection import Connection, StrictResponse
from swarm_loadgen.cookies import Cookies, cookies_in, replaced
from swarm_loadgen.failures import record_failure, record_own_failure, reportable
from swarm_loadgen.record import ClientRecord
from swarm_loadgen.request import Request
from swarm_loadgen.sockets import begin_tls, open_socket, tls_context
from swarm_loadgen.stalls import CLOCK

_SERVER_CLOSE_SECONDS = 1.0
_EVENTS_SECONDS = 2.0
"""A stream of events that goes on for longer has no end. Any other answer may take as long as the client waits."""
_BODY_PIECES = 10
"""A slow body has at least so many pieces, and so many a second."""


class Moment(NamedTuple):
    """The same moment on two clocks: in seconds since the epoch, and on the monotonic clock, which never jumps."""

    epoch: float
    monotonic: float

    @classmethod
    def now(cls) -> Moment:
        return cls(time.time(), time.monotonic())

    def after(self, seconds: float) -> Moment:
        return Moment(self.epoch + seconds, self.monotonic + seconds)


@dataclasses.dataclass(frozen=True)
class Settings(Request):
    """What to send, and how. Times are seconds."""

    connect_timeout: float = 5.0
    read_timeout: float = 30.0
    keep_alive: bool = False
    source_port: int | None = None
    """The local port that every connection uses."""
    protocols: tuple[str, ...] = ("http/1.1",)
    """What the client offers in TLS. A server that speaks none of it would close the connection without a word."""
    keeps_cookies: bool = False
    """Whether the client sends back the cookies that it got."""
    finds_streams: bool = False
    """Whether an answer is good that goes on without an end. Its record stays in the stage `body`."""
    begins_only: bool = False
    """Whether an answer is good as soon as it has begun. The rest is not waited for."""


class SingleShotClient:
    """Sends requests one at a time, each exactly once. Each user needs its own client."""

    def __init__(self, name: str, settings: Settings) -> None:
        self._name = name
        self._settings = settings
        self._serial = itertools.count(1)
        self._open: dict[tuple[str, int], Connection] = {}
        self._cookies: Cookies | None = None
        self.answer = b""
        """The body of the last response; of a very large one, the beginning."""
        self.content_type = ""
        self.content_encoding = ""
        self.response: Response | None = None
        """The last response."""
        self.is_listening = False
        """Whether an answer has begun that may have no end."""
        self.is_kept = False
        """Whether it keeps its connections, where others do not."""

    def close(self) -> None:
        for key in list(self._open):
            self._drop(key)

    def send(
        self,
        request_id: str,
        host: str,
        port: int,
        *,
        method: str = "GET",
        path: str = "/",
        body: bytes | None = None,
        body_seconds: float = 0.0,
        headers: Mapping[str, str] | None = None,
        due: Moment | None = None,
        name: str = "",
    ) -> ClientRecord:
        """Send one request and wait for its end. Never raises: whatever goes wrong is in the record.

        `due` is when it should have been sent, now unless said otherwise; its time counts from there. The body goes out
        in pieces over `body_seconds`. The record has the `name` as its path, by default the path without its query,
        which may have a secret.
        """
        begun = Moment.now()
        due = due or begun
        record = ClientRecord(
            request_id, f"{host.partition(OR_ADDRESS)[0]}:{port}", due.epoch, due.monotonic, method=method
        )
        record.path = name or path.partition("?")[0]
        record.lateness = begun.monotonic - due.monotonic
        record.keeps = self.is_kept or None
        try:
            connection = self._connection_for(host, port, record)
            all_headers = {**(headers or {}), "X-Request-Id": request_id}
            if body is not None and body_seconds:
                # Without a length, http.client would send the pieces as chunks, which some servers refuse.
                all_headers["Content-Length"] = str(len(body))
                self._exchange(connection, record, path, _in_pieces(body, body_seconds), all_headers)
            else:
                self._exchange(connection, record, path, body, all_headers)
            self._settle(connection, (host, port))
        except Exception as error:  # noqa: BLE001 - every request needs a record
            record_failure(record, error, self._settings.mask)
            self._drop((host, port))
        record.finished, record.finished_monotonic = time.time(), time.monotonic()
        record.stalled = round(CLOCK.stalled(), 3) or None
        return record

    def connect(self, host: str, port: int) -> socket.socket:
        """Open a connection for another protocol, with the timeouts and the TLS of the requests."""
        return self._connect(host, port, ClientRecord("", f"{host}:{port}", 0.0, 0.0))

    def _connection_for(self, host: str, port: int, record: ClientRecord) -> Connection:
        connection = self._open.get((host, port))
        if connection is not None and connection.peer_has_closed():
            # Nothing of this request has been sent yet, so a fresh connection is not a retry.
            self._drop((host, port))
            connection = None
        if connection is None:
            connection = self._open[host, port] = self._new_connection(host, port, record)
        record.reused = connection.requests > 0
        connection.requests += 1
        record.connection, record.target = connection.name, connection.target
        record.nth_on_connection = connection.requests
        record.connection_age = time.monotonic() - connection.opened
        record.local_port = connection.local_port
        return connection

    def _new_connection(self, host: str, port: int, record: ClientRecord) -> Connection:
        sock = self._connect(host, port, record)
        record.connected = time.time()
        host = record.target.rpartition(":")[0]
        return Connection(self._next_name(), host, port, sock, outlive=self._settings.source_port is not None)

    def _next_name(self) -> str:
        return f"{self._name}-{next(self._serial)}"

    def _connect(self, host: str, port: int, record: ClientRecord) -> socket.socket:
        settings = self._settings
        sock = open_socket(host, port, record, settings.connect_timeout, settings.source_port)
        if settings.scheme == "https":
            context = tls_context(settings.is_verified, settings.cacert, settings.protocols)
            sock = begin_tls(sock, context, settings.server_name)
        sock.settimeout(settings.read_timeout)
        return sock

    def _exchange(
        self,
        connection: Connection,
        record: ClientRecord,
        path: str,
        body: bytes | Iterator[bytes] | None,
        headers: dict[str, str],
    ) -> None:
        record.stage = "send"
        if not self._settings.keep_alive:
            headers["Connection"] = "close"
        cookie_header = _name_in(headers, "Cookie")
        own_cookies = headers.get(cookie_header, "")
        if self._settings.keeps_cookies:
            self._add_cookies(headers, cookie_header, path, record.target)
        sent_cookies = cookies_in(headers.get(cookie_header, ""))
        connection.request(record.method, path, body=body, headers=headers)
        record.sent = time.time()
        record.stage = "head"
        response = cast(StrictResponse, connection.getresponse())
        record.status = response.status
        assess_head(record, response.headers, self._settings.mask)
        record.stage = "body"
        self.content_type = response.headers.get("Content-Type", "")
        set_cookies = response.headers.get_all("Set-Cookie", [])
        if self._cookies is not None:
            self._cookies.store(path, own_cookies, set_cookies)
        received, has_ended = self._read(response)
        self.answer = received.kept
        self.content_encoding = response.headers.get("Content-Encoding", "")
        self.response = Response(
            method=record.method,
            path=path,
            request_headers=headers,
            status=response.status,
            headers=response.headers,
            body=self.answer,
            is_complete=has_ended and not received.is_cut,
            replaced_cookies=tuple(
                reportable(name, self._settings.mask) for name in replaced(sent_cookies, path, set_cookies)
            ),
            had_cookies=bool(sent_cookies),
        )
        try:
            self._assess(record, self.response, self._left_to_check(received, response.headers))
        except Exception as error:  # noqa: BLE001 - the record names it
            record_own_failure(record, error, self._settings.mask)
        record.body_bytes = received.size
        if not has_ended:
            record.stage = "body"
            response.close()
            connection.close()

    def _new_body(self, headers: http.client.HTTPMessage) -> Body:
        return Body(encoded(self._settings.contains, headers) if self._settings.contains else b"")

    def _read(self, response: StrictResponse) -> tuple[Body, bool]:
        """Read the body as far as it matters. Return it, and whether it has ended."""
        settings = self._settings
        body = self._new_body(response.headers)
        if settings.begins_only:
            return body, response.read_begun(body, settings.read_timeout, until_wanted=True)
        if settings.finds_streams and response.length is None and response.status in settings.expect:
            self.is_listening = True
            are_events = self.content_type.lower().startswith("text/event-stream")
            seconds = _EVENTS_SECONDS if are_events else settings.read_timeout
            return body, response.read_begun(body, seconds, until_wanted=False)
        response.read_into(body)
        return body, True

    def _left_to_check(self, body: Body, headers: http.client.HTTPMessage) -> Settings:
        """Return the settings without the expected texts that were seen in a body of which only a part is kept."""
        settings = self._settings
        if not body.is_cut:
            return settings
        until = "" if body.ends_with(encoded(settings.until, headers)) else settings.until
        return dataclasses.replace(settings, contains="" if body.has_wanted else settings.contains, until=until)

    def _assess(self, record: ClientRecord, response: Response, request: Request) -> None:
        assess(record, response, request)

    def _add_cookies(self, headers: dict[str, str], name: str, path: str, target: str) -> None:
        if self._cookies is None:
            # One jar for all targets: they are the nodes of one site.
            self._cookies = Cookies(self._settings.scheme, headers.get(_name_in(headers, "Host"), target))
        if cookies := self._cookies.header(path, headers.pop(name, "")):
            headers[name] = cookies

    def _settle(self, connection: Connection, key: tuple[str, int]) -> None:
        if self._settings.keep_alive and connection.sock is not None:
            return
        if connection.handle is not None:
            _let_peer_close(connection.handle)
        self._drop(key)

    def _drop(self, key: tuple[str, int]) -> None:
        connection = self._open.pop(key, None)
        if connection is not None:
            connection.release()


def _name_in(headers: Mapping[str, str], name: str) -> str:
    """Return the name of a header as it is spelled among these."""
    return next((each for each in headers if each.lower() == name.lower()), name)


def _in_pieces(body: bytes, seconds: float) -> Iterator[bytes]:
    """Yield the body in pieces: the first at once, the last after so many seconds."""
    size = max(1, len(body) // int(_BODY_PIECES * max(1.0, seconds)))
    starts = range(0, len(body), size)
    began = time.monotonic()
    for number, start in enumerate(starts):
        if number:
            time.sleep(max(0.0, began + seconds * number / (len(starts) - 1) - time.monotonic()))
        yield body[start : start + size]


def _let_peer_close(sock: socket.socket) -> None:
    """Let the peer close first, so that TIME_WAIT stays with it and the source port is free again at once."""
    sock.settimeout(_SERVER_CLOSE_SECONDS)
    try:
        closed = sock.recv(1) == b""
    except OSError:
        closed = False
    if not closed:
        sock.setsockopt(socket.SOL_SOCKET, socket.SO_LINGER, struct.pack("ii", 1, 0))
