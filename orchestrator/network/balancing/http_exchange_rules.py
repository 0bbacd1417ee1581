"""Follows the requests and responses of an HTTP/1.x connection, to find the last byte of the last response.

Pure.
"""

import h11

_CONTINUED_ON_CONNECTION = (401, 407)
"""NTLM authenticates a connection, with several requests."""
_MAX_PIPELINED_BYTES = 1 << 16


class NotHttp(Exception):
    """The data is not HTTP/1.x, or no longer is."""


class HttpExchange:
    """One request, any that are pipelined behind it, and their responses. Both methods raise `NotHttp`."""

    def __init__(self) -> None:
        self._begin()

    def _begin(self) -> None:
        # New parsers for each request, because h11 does not reuse a connection of HTTP/1.0.
        self._requests, self._responses = h11.Connection(h11.SERVER), h11.Connection(h11.CLIENT)
        self._is_request_complete = False
        self._status = 0

    def from_client(self, data: bytes) -> None:
        if data:  # h11 takes empty data for the end of the stream
            self._requests.receive_data(data)
        while not self._is_request_complete and (event := _next_event(self._requests)):
            if isinstance(event, h11.Request):
                # The length of a response depends only on the method. Any upgrade is then a protocol error.
                self._responses.send(h11.Request(method=event.method, target="/", headers=[("Host", "task")]))
            self._is_request_complete = isinstance(event, h11.EndOfMessage)
        if len(self._requests.trailing_data[0]) > _MAX_PIPELINED_BYTES:
            raise NotHttp

    def from_server(self, data: bytes) -> bool:
        """Return whether this data completes the last response, so that the connection may be closed behind it."""
        is_last = False
        while data:
            if self._responses.our_state is h11.IDLE:  # no request has asked for this
                raise NotHttp
            if not self._completes_response(data):
                return False
            (requests, _), (data, _) = self._requests.trailing_data, self._responses.trailing_data
            if not self._is_request_complete:
                raise NotHttp
            is_last = not requests and self._status not in _CONTINUED_ON_CONNECTION
            self._begin()
            self.from_client(requests)
        return is_last

    def _completes_response(self, data: bytes) -> bool:
        self._responses.receive_data(data)
        while event := _next_event(self._responses):
            if isinstance(event, h11.Response):
                self._status = event.status_code
            if isinstance(event, h11.EndOfMessage):
                return True
        return False


def _next_event(parser: h11.Connection) -> h11.Event | None:
    try:
        event = parser.next_event()
    except h11.RemoteProtocolError as error:
        raise NotHttp from error
    if event is h11.PAUSED:
        raise NotHttp
    return event if isinstance(event, h11.Event) else None
