"""An HTTP server on 127.0.0.1 that prints its port, and stops on SIGTERM in the way that its first argument names.

The further arguments are its latency, its kind of response, and a PEM file for TLS.
"""

import ctypes
import itertools
import os
import signal
import ssl
import sys
import threading
import time
from http.server import BaseHTTPRequestHandler, HTTPServer, ThreadingHTTPServer

WAY = sys.argv[1]
LATENCY = float(sys.argv[2])
RESPONSE = sys.argv[3]
CERTIFICATE = sys.argv[4]
OWN_TIMEOUT = 2.0
PAUSE = 2.0
MAX_PAUSE = 20.0
SUSPENDED = 1.0
BUSY = 0.4
FORCED_EXIT = 3.5
PR_SET_PTRACER = 0x59616D61
requests = itertools.count()
stopping = threading.Event()
heads_in_progress = {}


class Handler(BaseHTTPRequestHandler):
    protocol_version = "HTTP/1.1"
    was_served = False
    was_busy = False

    def parse_request(self):
        self.began = time.monotonic()
        self.began_late = stopping.is_set()
        heads_in_progress[self] = self.began
        try:
            return super().parse_request()
        finally:
            del heads_in_progress[self]

    def do_GET(self):
        if WAY == "keeps-busy" and stopping.is_set():
            self.was_busy |= not self.began_late and time.monotonic() > self.began + BUSY
            if not self.was_busy:
                self.close_connection = True
        arrived_late = stopping.is_set()
        if arrived_late and WAY == "closes-idle":
            self.close_connection = True
            return
        if arrived_late and WAY == "hangs" and not self.was_served:
            time.sleep(60)
        self.was_served = True
        if WAY == "limits" and next(requests) > 3:
            self.send_error(429)
            return
        if RESPONSE == "plain":
            time.sleep(LATENCY)
        else:
            self.begin_early()
        closes = (
            stopping.is_set()
            and WAY not in ("keep-alive", "keeps-busy", "traps", "fails-health")
            and (arrived_late or WAY not in ("rejects", "closes-idle"))
        )
        if RESPONSE == "close-delimited":
            self.close_connection = True
            return
        if RESPONSE != "slow-head":
            self.send_response(self.status(arrived_late))
        self.send_header("Content-Length", "0")
        if closes:
            self.send_header("Connection", "close")
        self.end_headers()

    def begin_early(self):
        starts = {
            "early-hints": b"HTTP/1.1 103 Early Hints\r\n\r\n",
            "slow-head": b"HTTP/1.1 200 OK\r\n",
            "close-delimited": b"HTTP/1.1 200 OK\r\n\r\nthe first half",
        }
        self.wfile.write(starts[RESPONSE])
        time.sleep(LATENCY)

    def status(self, arrived_late):
        is_error = (
            (stopping.is_set() and WAY == "errors")
            or (arrived_late and WAY in ("rejects", "traps"))
            or (stopping.is_set() and WAY == "fails-health" and self.path == "/")
            or self.path == "/500"
        )
        return 503 if is_error else 200 if self.path == "/" else 404

    def log_message(self, *arguments):
        pass


class Server(HTTPServer if WAY == "one-worker" else ThreadingHTTPServer):
    daemon_threads = False
    request_queue_size = 128

    def handle_error(self, *arguments):
        pass


def start(thread):
    """A signal may interrupt the server while it holds a lock that the start of any thread but a daemon needs."""
    threading.Thread(target=thread.start, daemon=True).start()


def stop_gracefully():
    stopping.set()
    start(threading.Thread(target=server.shutdown))


def after_pause(action):
    """Pause until the probe has suspended a new request. On a busy machine, that takes longer than PAUSE."""
    signalled = time.monotonic()

    def has_new_suspension():
        return any(signalled < began < time.monotonic() - SUSPENDED for began in list(heads_in_progress.values()))

    def wait_and_act():
        while not has_new_suspension() and time.monotonic() < signalled + MAX_PAUSE:
            time.sleep(0.05)
        action()

    start(threading.Timer(PAUSE, wait_and_act))


def stop(*arguments):
    if WAY == "pauses-and-waits":
        after_pause(stop_gracefully)
        return
    if WAY == "at-once":
        os._exit(143)
    if WAY == "keeps-busy":
        start(threading.Timer(FORCED_EXIT, os._exit, [1]))
    if WAY == "own-timeout":
        start(threading.Timer(OWN_TIMEOUT, os._exit, [0]))
    if WAY in ("pauses", "fails-health"):
        after_pause(lambda: os._exit(0))
    if WAY not in ("ignores", "pauses"):
        stopping.set()
    if WAY not in ("ignores", "pauses", "fails-health"):
        start(threading.Thread(target=server.shutdown))


# On a node, the probe is root. Here it is only a sibling, which Yama would not let copy a socket.
ctypes.CDLL(None).prctl(PR_SET_PTRACER, ctypes.c_ulong(-1), 0, 0, 0)
server = Server(("127.0.0.1", 0), Handler)
if WAY == "one-worker":
    Handler.protocol_version = "HTTP/1.0"
if CERTIFICATE:
    context = ssl.SSLContext(ssl.PROTOCOL_TLS_SERVER)
    context.load_cert_chain(CERTIFICATE)
    server.socket = context.wrap_socket(server.socket, server_side=True, do_handshake_on_connect=False)
signal.signal(signal.SIGTERM, stop)
sys.stdout.write(f"{server.server_port}\n")
sys.stdout.flush()
server.serve_forever(0.01)
server.server_close()
