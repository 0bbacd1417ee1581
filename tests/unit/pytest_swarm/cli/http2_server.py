"""An HTTP/2-only server on the loopback, which closes its connections on demand, gracefully or not."""

from __future__ import annotations

import contextlib
import select
import socket
import threading
import time

from h2.config import H2Configuration
from h2.connection import H2Connection
from h2.events import DataReceived, RequestReceived
from h2.exceptions import ProtocolError
from hyperframe.frame import GoAwayFrame

from tests.unit.pytest_swarm.scripted_server import on_a_thread

_RESPONSE_SECONDS = 0.25
_Headers = dict[str, str]


class Http2Server:
    """Responds to each request after a short delay. `seen` has all request ids, by connection."""

    def __init__(self, headers: _Headers, trailers: _Headers) -> None:
        self._headers = [(":status", "200"), *headers.items()]
        self._trailers = list(trailers.items())
        self._listener = socket.create_server(("127.0.0.1", 0), backlog=512)
        self.port: int = self._listener.getsockname()[1]
        self.seen: list[list[str]] = []
        self.bodies: set[bytes] = set()
        self.cut_off: set[str] = set()
        """The ids of the requests that were in flight when their connection was cut."""
        self._end: dict[int, str] = {}

    def run(self) -> None:
        with contextlib.suppress(OSError):
            while True:
                connection, _ = self._listener.accept()
                self.seen.append([])
                threading.Thread(target=self._serve, args=(connection, len(self.seen) - 1), daemon=True).start()

    def close(self) -> None:
        self._listener.shutdown(socket.SHUT_RDWR)
        self._listener.close()

    def end_the_shared(self, how: str) -> None:
        """End the busiest connection: `cut` it with several requests in flight, or send GOAWAY first (`goodbye`)."""
        self._end[max(range(len(self.seen)), key=lambda number: len(self.seen[number]))] = how

    def _serve(self, connection: socket.socket, number: int) -> None:
        h2 = H2Connection(H2Configuration(client_side=False, header_encoding="utf-8"))
        h2.initiate_connection()
        in_flight: dict[int, tuple[float, str]] = {}
        is_ending = False
        # The first request is not HTTP/2.
        with connection, contextlib.suppress(OSError, ProtocolError):
            connection.sendall(h2.data_to_send())
            while not (is_ending and not in_flight):
                if select.select([connection], [], [], 0.005)[0]:
                    data = connection.recv(65536)
                    if not data:
                        return
                    for event in h2.receive_data(data):
                        if isinstance(event, RequestReceived):
                            identity = dict(event.headers)["x-request-id"]
                            self.seen[number].append(identity)
                            in_flight[event.stream_id] = time.monotonic() + _RESPONSE_SECONDS, identity
                        elif isinstance(event, DataReceived):
                            self.bodies.add(event.data)
                if self._end.get(number) == "cut" and len(in_flight) > 1:
                    self.cut_off |= {identity for _, identity in in_flight.values()}
                    return
                if self._end.get(number) == "goodbye" and in_flight and not is_ending:
                    is_ending = True
                    connection.sendall(GoAwayFrame(0, last_stream_id=max(in_flight)).serialize())
                for stream in [each for each, (due, _) in in_flight.items() if time.monotonic() >= due]:
                    del in_flight[stream]
                    h2.send_headers(stream, [*self._headers, ("x-version", "2" if self._end else "1")])
                    h2.send_data(stream, b"ok", end_stream=not self._trailers)
                    if self._trailers:
                        h2.send_headers(stream, self._trailers, end_stream=True)
                connection.sendall(h2.data_to_send())


def http2_server(
    headers: dict[str, str] | None = None, trailers: dict[str, str] | None = None
) -> contextlib.AbstractContextManager[Http2Server]:
    return on_a_thread(Http2Server(headers or {}, trailers or {}))
