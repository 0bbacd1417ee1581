"""An HTTP server on 127.0.0.1 that prints its port, and stops on SIGTERM in the way that its first argument names."""

import itertools
import os
import signal
import sys
import threading
import time
from http.server import BaseHTTPRequestHandler, ThreadingHTTPServer

WAY = sys.argv[1]
LATENCY = float(sys.argv[2])
OWN_TIMEOUT = 1.0
requests = itertools.count()
stopping = threading.Event()


class Handler(BaseHTTPRequestHandler):
    protocol_version = "HTTP/1.1"

    def do_GET(self):
        arrived_late = stopping.is_set()
        if arrived_late and WAY == "closes-idle":
            self.close_connection = True
            return
        if WAY == "limits" and next(requests) > 3:
            self.send_error(429)
            return
        time.sleep(LATENCY)
        is_error = (
            (stopping.is_set() and WAY == "errors")
            or (arrived_late and WAY in ("rejects", "traps"))
            or self.path == "/500"
        )
        self.send_response(503 if is_error else 200 if self.path == "/" else 404)
        self.send_header("Content-Length", "0")
        closes = (
            stopping.is_set()
            and WAY not in ("keep-alive", "traps")
            and (arrived_late or WAY not in ("rejects", "closes-idle"))
        )
        if closes:
            self.send_header("Connection", "close")
        self.end_headers()

    def log_message(self, *arguments):
        pass


class Server(ThreadingHTTPServer):
    daemon_threads = False
    request_queue_size = 128


def stop(*arguments):
    if WAY == "at-once":
        os._exit(143)
    if WAY == "own-timeout":
        threading.Timer(OWN_TIMEOUT, os._exit, [0]).start()
    if WAY != "ignores":
        stopping.set()
        threading.Thread(target=server.shutdown).start()


server = Server(("127.0.0.1", 0), Handler)
signal.signal(signal.SIGTERM, stop)
sys.stdout.write(f"{server.server_port}\n")
sys.stdout.flush()
server.serve_forever(0.01)
server.server_close()
