"""An HTTP client that sends each request exactly once, and records precisely how it ended.

The clients that come with Locust hide losses: FastHttpUser sends a request again if its connection was reset, and
HttpUser waits for ever. This one never retries, never tries another address, and always times out. It needs neither
Locust nor gevent, so it can be read and tested on its own.
"""

from __future__ import annotations

import dataclasses
import functools
import http.client
import itertools
import socket
import ssl
import struct
import time
from collections.abc import Iterator, Mapping
from typing import NamedTuple, cast

from pytest_swarm.ledger.client_record import ClientRecord
from workloads.locustfiles.assessment import Response, assess, assess_head, encoded
from workloads.locustfiles.connection import Connection, StrictResponse
from workloads.locustfiles.endings import classify, name_of
from workloads.locustfiles.request import Request

_SERVER_CLOSE_SECONDS = 1.0
_EVENTS_SECONDS = 2.0
"""A stream of events that goes on for longer has no end. Any other answer may take as long as the client waits."""
_BODY_PIECES = 10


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
        self._cookies: dict[str, str] = {}
        self.answer = b""
        """The body of the last answer."""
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
        """Send one request and wait for its end. Never raises for anything that the peer or the network does.

        `due` is when it should have been sent, now unless said otherwise; its time counts from there. The body goes out
        in pieces over `body_seconds`. The record has the `name` as its path, by default the path without its query,
        which may have a secret.
        """
        begun = Moment.now()
        due = due or begun
        record = ClientRecord(request_id, f"{host}:{port}", due.epoch, due.monotonic, method=method)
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
        except (OSError, http.client.HTTPException) as error:
            record.request_class, record.detail = classify(error, record.stage)
            record.error = name_of(error)
            self._drop((host, port))
        record.finished, record.finished_monotonic = time.time(), time.monotonic()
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
        record.connection = connection.name
        record.nth_on_connection = connection.requests
        record.connection_age = time.monotonic() - connection.opened
        record.local_port = connection.local_port
        return connection

    def _new_connection(self, host: str, port: int, record: ClientRecord) -> Connection:
        sock = self._connect(host, port, record)
        record.connected = time.time()
        return Connection(self._next_name(), host, port, sock, outlive=self._settings.source_port is not None)

    def _next_name(self) -> str:
        return f"{self._name}-{next(self._serial)}"

    def _connect(self, host: str, port: int, record: ClientRecord) -> socket.socket:
        # Only the first address: trying the next one after a refusal would be a hidden retry.
        family, kind, protocol, _, address = socket.getaddrinfo(host, port, type=socket.SOCK_STREAM)[0]
        sock = socket.socket(family, kind, protocol)
        try:
            sock.settimeout(self._settings.connect_timeout)
            sock.setsockopt(socket.IPPROTO_TCP, socket.TCP_NODELAY, 1)
            if self._settings.source_port is not None:
                sock.setsockopt(socket.SOL_SOCKET, socket.SO_REUSEADDR, 1)
                sock.bind(("", self._settings.source_port))
            try:
                sock.connect(address)
            finally:
                # The kernel has chosen one before it asked.
                record.local_port = sock.getsockname()[1] or None
            if self._settings.scheme == "https":
                context = _tls_context(self._settings.is_verified, self._settings.cacert, self._settings.protocols)
                sock = context.wrap_socket(sock, server_hostname=self._settings.server_name)
            sock.settimeout(self._settings.read_timeout)
        except BaseException:
            sock.close()
            raise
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
        sent_cookies = self._add_cookies(headers)
        connection.request(record.method, path, body=body, headers=headers)
        record.sent = time.time()
        record.stage = "head"
        response = cast(StrictResponse, connection.getresponse())
        record.status = response.status
        assess_head(record, response.headers, self._settings.mask)
        record.stage = "body"
        self.content_type = response.headers.get("Content-Type", "")
        answer, has_ended = self._read(response)
        self.answer = answer
        self.content_encoding = response.headers.get("Content-Encoding", "")
        self.response = Response(
            method=record.method,
            path=path,
            request_headers=headers,
            status=response.status,
            headers=response.headers,
            body=answer,
            is_complete=has_ended,
            replaced_cookies=self._replaced_cookies(sent_cookies, response.headers.get_all("Set-Cookie", [])),
            had_cookies=bool(sent_cookies),
        )
        self._assess(record, self.response)
        if not has_ended:
            record.stage = "body"
            response.close()
            connection.close()

    def _read(self, response: StrictResponse) -> tuple[bytes, bool]:
        """Return the body as far as it matters, and whether that is all of it."""
        settings = self._settings
        if settings.begins_only:
            return response.read_begun(settings.read_timeout, encoded(settings.contains, response.headers))
        if settings.finds_streams and response.length is None and response.status in settings.expect:
            self.is_listening = True
            are_events = self.content_type.lower().startswith("text/event-stream")
            return response.read_begun(_EVENTS_SECONDS if are_events else settings.read_timeout, None)
        return response.read(), True

    def _assess(self, record: ClientRecord, response: Response) -> None:
        assess(record, response, self._settings)

    def _add_cookies(self, headers: dict[str, str]) -> Mapping[str, str]:
        """Send the cookies that were kept, and return all that go out. A header `Cookie` says the first ones."""
        name = next((each for each in headers if each.lower() == "cookie"), "Cookie")
        cookies = cookies_in(headers.get(name, "")) | self._cookies
        if self._cookies:
            # One without a value was taken back.
            headers[name] = "; ".join(f"{each}={value}" for each, value in cookies.items() if value)
        return cookies

    def _replaced_cookies(self, sent: Mapping[str, str], lines: list[str]) -> tuple[str, ...]:
        """Keep the cookies of an answer, and return the names of those that replace another value."""
        given: dict[str, str] = {}
        for line in lines:
            given |= cookies_in(line.partition(";")[0])
        if self._settings.keeps_cookies:
            self._cookies |= given
        return tuple(sorted(name for name, value in given.items() if sent.get(name, value) != value))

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


@functools.cache
def _tls_context(is_verified: bool, cacert: str, protocols: tuple[str, ...]) -> ssl.SSLContext:
    context = ssl.SSLContext(ssl.PROTOCOL_TLS_CLIENT)
    context.set_alpn_protocols(protocols)
    if not is_verified:
        context.check_hostname = False
        context.verify_mode = ssl.CERT_NONE
    elif cacert:
        context.load_verify_locations(cadata=cacert)
    else:
        context.load_default_certs()
        if not context.cert_store_stats()["x509_ca"]:
            # A container may have none of its own. This list comes with Locust.
            import certifi

            context.load_verify_locations(certifi.where())
    return context


def cookies_in(text: str) -> dict[str, str]:
    """Read `name=value; other=value`."""
    pairs = (part.partition("=") for part in text.split(";"))
    return {name.strip(): value.strip() for name, equals, value in pairs if equals and name.strip()}


def _in_pieces(body: bytes, seconds: float) -> Iterator[bytes]:
    """Yield the body in pieces: the first at once, the last after so many seconds."""
    size = max(1, -(-len(body) // _BODY_PIECES))
    starts = range(0, len(body), size)
    for start in starts:
        if start:
            time.sleep(seconds / (len(starts) - 1))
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
