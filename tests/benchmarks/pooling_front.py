"""A service that calls `web` by name for each request, through urllib3's connection pool, and never retries."""

import sys
from http.server import BaseHTTPRequestHandler, ThreadingHTTPServer

sys.path.append("/urllib3.zip")
import urllib3

pool = urllib3.HTTPConnectionPool("web", 8080, maxsize=50, retries=False, timeout=30)


class Front(BaseHTTPRequestHandler):
    protocol_version = "HTTP/1.1"

    def do_GET(self):
        try:
            status = pool.request("POST", "/", body=b"x").status
        except urllib3.exceptions.HTTPError:
            status = 502
        self.send_response(status)
        self.send_header("Content-Length", "0")
        self.end_headers()


if __name__ == "__main__":
    ThreadingHTTPServer.request_queue_size = 128
    ThreadingHTTPServer(("", 8080), Front).serve_forever()
