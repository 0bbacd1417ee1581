"""An HTTP client that sends each request exactly once, and records precisely how it ended.

Locust's clients hide losses: FastHttpUser retries a request after a connection reset, and HttpUser waits forever. This
client never retries, never tries another server, and always times out. It needs neither Locust nor gevent.
"""

from __future__ import annotations

import dataclasses
import http.client
import itertools
import socket
import struct
import time
from collections.abc import Iterator, Mapping, Sequence
from typing import NamedTuple

from swarm_loadgen.assessment import Response, assess, assess_head, encode_like_body
from swarm_loadgen.bodies import BodyBuffer
from swarm_loadgen.browser_rules import parse_cookies
from swarm_loadgen.config import OR_ADDRESS
from swarm_loadgen.connection import Connection, StrictResponse
from swarm_loadgen.cookies import CookieJar, replaced_cookies
from swarm_loadgen.failures import record_failure, record_generator_failure
from swarm_loadgen.record import ClientRecord
from swarm_loadgen.request import Request
from swarm_loadgen.sockets import open_socket, start_tls, tls_context
from swarm_loadgen.stalls import CLOCK
from swarm_loadgen.targets import Target

_SERVER_CLOSE_SECONDS = 1.0
_EVENT_STREAM_SECONDS = 2.0
"""An event stream that lasts longer counts as endless. Any other response may take until the read timeout."""
_MIN_BODY_CHUNKS = 10  # of a throttled request body, both in total and per second
_RequestBody = bytes | Iterator[bytes] | None


class Moment(NamedTuple):
    """One point in time on two clocks: seconds since the epoch, and the monotonic clock."""

    epoch: float
    monotonic: float

    @classmethod
    def now(cls) -> Moment:
        return cls(time.time(), time.monotonic())

    def after(self, seconds: float) -> Moment:
        return Moment(self.epoch + seconds, self.monotonic + seconds)


@dataclasses.dataclass(frozen=True)
class Settings(Request):
    """The request to send, and the client's options. Timeouts are in seconds."""

    connect_timeout: float = 5.0
    read_timeout: float = 30.0
    keep_alive: bool = False
    source_port: int | None = None  # the local port of every connection
    protocols: tuple[str, ...] = ("http/1.1",)
    """The protocols offered in ALPN. A server that supports none of them would otherwise just close the connection."""
    keeps_cookies: bool = False
    allows_endless_response: bool = False  # an endless response succeeds; its record stays in the stage `body`
    reads_only_start: bool = False  # a response succeeds as soon as it starts; the client does not wait for the rest


class SingleShotClient:
    """Sends requests one at a time, each exactly once. Each user needs its own client."""

    def __init__(self, name: str, settings: Settings) -> None:
        self._settings = settings
        self._connection_names = connection_names(name)
        self._open: dict[Target, Connection] = {}
        self._withdrawn: list[Target] = []  # no longer listed, but still connected
        self._cookies: CookieJar | None = None
        self.response: Response | None = None  # the most recent one
        self.is_streaming = False  # a response has started that may be endless
        self.is_kept = False  # this client uses keep-alive although others in the load do not

    def close(self) -> None:
        for key in list(self._open):
            self._drop(key)

    def usable_targets(self, listed: Sequence[Target]) -> Sequence[Target]:
        """Return the targets for the next request: the listed ones, or those of the open connections.

        A real client does not learn that a task was withdrawn, and keeps its connection until the server closes it.
        """
        self._withdrawn = [target for target in self._open if target not in listed]
        if self._withdrawn:
            for target, connection in list(self._open.items()):
                if connection.peer_has_closed():
                    self._drop(target)
            self._withdrawn = [target for target in self._withdrawn if target in self._open]
        return sorted(self._open) if self._withdrawn else listed

    def prepare_for(self, request: Request) -> None:
        """Assess the following responses as responses to this request."""
        if request.expect != self._settings.expect or request.headers is not self._settings.headers:
            self._settings = dataclasses.replace(self._settings, expect=request.expect, headers=request.headers)

    def with_cookies(self, headers: Mapping[str, str], path: str) -> Mapping[str, str]:
        """Return the headers, with the cookies that this client would send to the path."""
        result = dict(headers)
        if self._cookies is not None:
            self._add_cookies(result, _header_name(result, "Cookie"), path, "")
        return result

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
        """Send one request and wait until it ends. Never raises: any error is in the record.

        Latency counts from `due`, the scheduled time (default: now). The body is sent in chunks over `body_seconds`.
        `name` is the path to record (default: the path without its query, which may contain a secret).
        """
        started = Moment.now()
        due = due or started
        target = f"{host.partition(OR_ADDRESS)[0]}:{port}"
        record = ClientRecord(request_id, target, due.epoch, due.monotonic, method=method)
        record.path = name or path.partition("?")[0]
        record.lateness = started.monotonic - due.monotonic
        record.keeps = self.is_kept or None
        try:
            connection = self._connection_for(host, port, record)
            all_headers = {**(headers or {}), "X-Request-Id": request_id}
            content: _RequestBody = body
            if body is not None and body_seconds:
                all_headers["Content-Length"] = str(len(body))
                content = _throttle(body, body_seconds)
            self._exchange(connection, record, path, content, all_headers)
            self._finish(connection, (host, port))
        except Exception as error:  # noqa: BLE001 - every request needs a record
            record_failure(record, error, self._settings.mask)
            self._drop((host, port))
        record.finished = time.time()
        record.finished_monotonic = time.monotonic()
        record.stalled = round(CLOCK.stalled(), 3) or None
        return record

    def connect(self, host: str, port: int) -> socket.socket:
        """Open a socket for another protocol, with this client's timeouts and TLS settings."""
        return self._connect(host, port, ClientRecord("", f"{host}:{port}", 0.0, 0.0))

    def _connection_for(self, host: str, port: int, record: ClientRecord) -> Connection:
        connection = self._open.get((host, port))
        # A withdrawn target has just been checked, and must not get a new connection.
        if connection is not None and (host, port) not in self._withdrawn and connection.peer_has_closed():
            # Nothing of this request has been sent yet, so a fresh connection is not a retry.
            self._drop((host, port))
            connection = None
        if connection is None:
            connection = self._open[host, port] = self._new_connection(host, port, record)
        record.reused = connection.requests > 0
        connection.requests += 1
        record.connection = connection.name
        record.target = connection.target
        record.nth_on_connection = connection.requests
        record.connection_age = time.monotonic() - connection.opened
        record.local_port = connection.local_port
        return connection

    def _new_connection(self, host: str, port: int, record: ClientRecord) -> Connection:
        sock = self._connect(host, port, record)
        host = record.target.rpartition(":")[0]
        name = next(self._connection_names)
        return Connection(name, host, port, sock)

    def _connect(self, host: str, port: int, record: ClientRecord) -> socket.socket:
        settings = self._settings
        sock = open_socket(host, port, record, settings.connect_timeout, settings.source_port)
        if settings.scheme == "https":
            context = tls_context(settings.is_verified, settings.cacert, settings.protocols)
            sock = start_tls(sock, context, settings.server_name)
        sock.settimeout(settings.read_timeout)
        record.connected = time.time()
        return sock

    def _exchange(
        self, connection: Connection, record: ClientRecord, path: str, body: _RequestBody, headers: dict[str, str]
    ) -> None:
        record.stage = "send"
        if not self._settings.keep_alive:
            headers["Connection"] = "close"
        cookie_header = _header_name(headers, "Cookie")
        configured_cookies = headers.get(cookie_header, "")
        if self._settings.keeps_cookies:
            self._add_cookies(headers, cookie_header, path, record.target)
        sent_cookies = parse_cookies(headers[cookie_header]) if cookie_header in headers else {}
        connection.request(record.method, path, body=body, headers=headers)
        record.sent = time.time()
        record.stage = "head"
        response = connection.getresponse()
        record.status = response.status
        assess_head(record, response.headers, self._settings.mask)
        record.stage = "body"
        set_cookies = response.headers.get_all("Set-Cookie", [])
        if self._cookies is not None:
            self._cookies.store(path, configured_cookies, set_cookies)
        received, has_ended = self._read(response)
        replaced = replaced_cookies(sent_cookies, path, set_cookies) if set_cookies else ()
        self.response = Response(
            method=record.method,
            path=path,
            request_headers=headers,
            status=response.status,
            headers=response.headers,
            body=received.data,
            is_complete=has_ended and not received.is_partial,
            replaced_cookies=tuple(replaced),
            had_cookies=bool(sent_cookies),
        )
        try:
            assess(record, self.response, self._remaining_checks(received, response.headers))
        except Exception as error:  # noqa: BLE001 - the record reports it
            record_generator_failure(record, error, self._settings.mask)
        record.body_bytes = received.size
        if not has_ended:
            record.stage = "body"
            connection.is_reusable = False

    def _new_body(self, headers: http.client.HTTPMessage) -> BodyBuffer:
        return BodyBuffer(encode_like_body(self._settings.contains, headers) if self._settings.contains else b"")

    def _read(self, response: StrictResponse) -> tuple[BodyBuffer, bool]:
        """Read as much of the body as the settings require. Return it, and whether it ended."""
        settings = self._settings
        body = self._new_body(response.headers)
        if settings.reads_only_start:
            return body, response.read_for(body, settings.read_timeout, until_expected=True)
        if settings.allows_endless_response and response.length is None and response.status in settings.expect:
            self.is_streaming = True
            is_event_stream = response.headers.get("Content-Type", "").lower().startswith("text/event-stream")
            seconds = _EVENT_STREAM_SECONDS if is_event_stream else settings.read_timeout
            return body, response.read_for(body, seconds, until_expected=False)
        response.read_into(body)
        return body, True

    def _remaining_checks(self, body: BodyBuffer, headers: http.client.HTTPMessage) -> Settings:
        """Return the settings without the text checks that a partially retained body passed while it was read."""
        settings = self._settings
        if not body.is_partial:
            return settings
        until = "" if body.ends_with(encode_like_body(settings.until, headers)) else settings.until
        return dataclasses.replace(settings, contains="" if body.has_expected else settings.contains, until=until)

    def _add_cookies(self, headers: dict[str, str], name: str, path: str, target: str) -> None:
        if self._cookies is None:
            # One jar for all targets: they are the nodes of one site.
            self._cookies = CookieJar(self._settings.scheme, headers.get(_header_name(headers, "Host"), target))
        if cookies := self._cookies.header(path, headers.pop(name, "")):
            headers[name] = cookies

    def _finish(self, connection: Connection, key: tuple[str, int]) -> None:
        if self._settings.keep_alive and connection.is_reusable:
            return
        if self._settings.source_port is not None:
            _wait_for_peer_close(connection.sock)
        self._drop(key)

    def _drop(self, key: tuple[str, int]) -> None:
        connection = self._open.pop(key, None)
        if connection is not None:
            connection.release()


def connection_names(owner: str) -> Iterator[str]:
    return (f"{owner}-{number}" for number in itertools.count(1))


def _header_name(headers: Mapping[str, str], name: str) -> str:
    """Return the name of a header with the capitalisation that it has in `headers`."""
    return next((header for header in headers if header.lower() == name.lower()), name)


def _throttle(body: bytes, seconds: float) -> Iterator[bytes]:
    """Yield the body in chunks: the first immediately, the last after `seconds`."""
    size = max(1, len(body) // int(_MIN_BODY_CHUNKS * max(1.0, seconds)))
    starts = range(0, len(body), size)
    started = time.monotonic()
    for number, start in enumerate(starts):
        if number:
            time.sleep(max(0.0, started + seconds * number / (len(starts) - 1) - time.monotonic()))
        yield body[start : start + size]


def _wait_for_peer_close(sock: socket.socket) -> None:
    """Let the peer close first, so that TIME_WAIT is on its side and the source port is reusable immediately."""
    sock.settimeout(_SERVER_CLOSE_SECONDS)
    try:
        closed = sock.recv(1) == b""
    except OSError:
        closed = False
    if not closed:
        sock.setsockopt(socket.SOL_SOCKET, socket.SO_LINGER, struct.pack("ii", 1, 0))
