"""A web server that is too simple to fail: it answers every request with the same two bytes.

It runs on the cluster's network, but not in the cluster. If it does not answer either, the machine or its network was
in trouble, and a loss says nothing about the service.
"""

from __future__ import annotations

import http.server
import os
import sys

PORT = 8080
_BODY = b"ok"
_LOOK_SECONDS = 1.0


class Responder(http.server.BaseHTTPRequestHandler):
    """Answers every GET at once."""

    def do_GET(self) -> None:
        self.send_response(200)
        self.send_header("Content-Length", str(len(_BODY)))
        self.end_headers()
        self.wfile.write(_BODY)

    def log_message(self, format: str, *args: object) -> None:
        """Print nothing: the load keeps the records."""


def main() -> None:
    """Serve on a port, at an address if there is one, for as long as the process lives that has started this one."""
    port, address = int(sys.argv[1]) if sys.argv[1:] else PORT, "".join(sys.argv[2:3])
    starter = os.getppid()
    server = http.server.ThreadingHTTPServer((address, port), Responder)
    server.timeout = _LOOK_SECONDS
    while os.getppid() == starter:
        server.handle_request()


if __name__ == "__main__":
    main()
