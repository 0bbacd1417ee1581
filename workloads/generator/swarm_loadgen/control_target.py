"""The control target: a web server that is too simple to fail. Usage: `control_target.py [PORT [ADDRESS]]`.

It runs on the cluster's network, but outside the cluster. If it does not respond either, the machine or its network was
in trouble, and a loss proves nothing about the service. Without a port, its standard input is a bound socket.
"""

import http.server
import os
import socket
import sys

_BODY = b"ok"
_POLL_SECONDS = 1.0


class Responder(http.server.BaseHTTPRequestHandler):
    def do_GET(self) -> None:
        self.send_response(200)
        self.send_header("Content-Length", str(len(_BODY)))
        self.end_headers()
        self.wfile.write(_BODY)

    def log_message(self, format: str, *args: object) -> None:
        """Log nothing: the load generator keeps the records."""


def _listen() -> http.server.HTTPServer:
    if sys.argv[1:]:
        return http.server.ThreadingHTTPServer(("".join(sys.argv[2:3]), int(sys.argv[1])), Responder)
    bound = socket.socket(fileno=sys.stdin.fileno())
    server = http.server.ThreadingHTTPServer(bound.getsockname(), Responder, bind_and_activate=False)
    server.socket.close()
    server.socket = bound
    server.server_activate()
    return server


def main() -> None:
    """Serve until the parent process ends."""
    parent = os.getppid()
    server = _listen()
    server.timeout = _POLL_SECONDS
    while os.getppid() == parent:
        server.handle_request()


if __name__ == "__main__":
    main()
