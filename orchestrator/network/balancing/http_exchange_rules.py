"""Follows one request and its response in HTTP/1.x, and writes `Connection: close` into the response's head.

The head keeps its length. Inserting a line would shift the connection's sequence numbers, so that it would break
whenever a packet bypassed the daemon.

Pure.
"""

import re

import h11

_MAX_HEAD_BYTES = 1 << 16
_CLOSE = b"Connection: close"
_HEAD = re.compile(
    rb"(?:HTTP/1\.1 1\d\d.*\r\n(?:.+\r\n)*\r\n)*"  # interim responses
    rb"HTTP/1\.[01] (?P<status>[2-5]\d\d).*\r\n(?P<lines>(?:.+\r\n)*)"
)
_CONTINUED_ON_CONNECTION = (b"401", b"407")
"""NTLM authenticates a connection, with several requests."""
_SAYS_CLOSE = re.compile(rb"(?im)^connection:(?:.*,)?[ \t]*close[ \t]*[,\r]")
_KEEP_ALIVE_OPTION = re.compile(rb"(?im)^(connection:(?:.*,)?[ \t]*)keep-alive(?=[ \t]*[,\r])")
_KEEP_ALIVE_LINE = re.compile(rb"(?im)^(?=keep-alive:)[^\r]{%d,}" % len(_CLOSE))
_DATE_LINE = re.compile(rb"(?im)^(?=date:)[^\r]{%d,}" % len(_CLOSE))


class NotAnExchange(Exception):
    """The connection does not carry one HTTP/1.x request at a time: it has a pipeline, or another protocol."""


def announce_close(sent: bytes, data: bytes) -> bytes:
    """Return a response's next data, in which complete header lines are overwritten. `sent` can no longer change."""
    response = sent + data
    head = _HEAD.match(response)
    if head is None or head["status"] in _CONTINUED_ON_CONNECTION:
        return data
    first, end = head.span("lines")
    start = first if first >= len(sent) else response.find(b"\n", len(sent) - 1, end) + 1
    if not start:  # no further line is complete
        return data
    lines = _KEEP_ALIVE_OPTION.sub(rb"\1close     ", response[start:end])
    # `ab` keeps a connection if this name occurs anywhere in the head.
    lines = _KEEP_ALIVE_LINE.sub(_overwrite, lines)
    if not _SAYS_CLOSE.search(response[first:start] + lines):
        lines = _DATE_LINE.sub(_overwrite, lines)
    return response[len(sent) : start] + lines + response[end:]


def _overwrite(line: re.Match[bytes]) -> bytes:
    return _CLOSE.ljust(len(line[0]))


class HttpExchange:
    """One request and its response. `from_client` and `from_server` raise `NotAnExchange`."""

    def __init__(self) -> None:
        self._head = b""
        """The response's data as it was passed on, until its head has ended."""
        self._request: h11.Connection | None = h11.Connection(h11.SERVER, _MAX_HEAD_BYTES)
        self._response = h11.Connection(h11.CLIENT, _MAX_HEAD_BYTES)
        self._method = b"GET"

    @property
    def is_complete(self) -> bool:
        return self._response.their_state in (h11.DONE, h11.MUST_CLOSE)

    def skip_request(self) -> None:
        """Follow only the response, because a part of the request was not seen."""
        self._request = None

    def from_client(self, data: bytes) -> None:
        if self._request is not None:
            for event in _parse(self._request, data):
                if isinstance(event, h11.Request):
                    self._method = event.method
        elif self._head:
            raise NotAnExchange

    def from_server(self, data: bytes) -> bytes:
        """Return the data to pass on."""
        if self._response.our_state is h11.IDLE:
            # The length of a response depends only on the method. Any upgrade is then a protocol error.
            self._response.send(h11.Request(method=self._method, target="/", headers=[("Host", "task")]))
        is_in_head = self._response.their_state is h11.SEND_RESPONSE
        _parse(self._response, data)
        if not is_in_head:
            return data
        if len(self._head) > _MAX_HEAD_BYTES:
            raise NotAnExchange
        # A client that reads the announcement during its upload would abort that.
        is_early = self._request is not None and self._request.their_state in (h11.IDLE, h11.SEND_BODY)
        changed = data if is_early else announce_close(self._head, data)
        self._head += changed
        return changed


def _parse(parser: h11.Connection, data: bytes) -> list[h11.Event]:
    """The events of one message. Data behind its end raises `NotAnExchange`."""
    parser.receive_data(data)
    events: list[h11.Event] = []
    try:
        while isinstance(event := parser.next_event(), h11.Event):
            events.append(event)
    except h11.RemoteProtocolError as error:
        raise NotAnExchange from error
    if parser.trailing_data[0] and event is h11.PAUSED:
        raise NotAnExchange
    return events
