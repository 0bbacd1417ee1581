"""The web service, or without BACK_ENDS one of its back ends. It shuts down gracefully."""

import contextlib
import json
import os
import signal
import threading
import time
import traceback
import urllib.request
from http.server import BaseHTTPRequestHandler, ThreadingHTTPServer

from version import VERSION

BACK_ENDS = os.environ.get("BACK_ENDS", "").split()
if BACK_ENDS:
    import psycopg2
    import redis

    cache = redis.Redis("cache")


def respond(method, path):
    if not BACK_ENDS:
        time.sleep(0.02)
        return {"group": 1 / 0 if VERSION == 2 and os.environ.get("IS_FAULTY") else 1}
    number = int(path.partition("-")[2] or 0)
    for name in BACK_ENDS[number % 6 :: 6]:
        urllib.request.urlopen(f"http://{name}:8000/group", timeout=10).read()
    cache.incr(path)
    table = f"t{number % int(os.environ['TABLES'])}"
    with contextlib.closing(psycopg2.connect(host="db", user="app")) as db, db, db.cursor() as cursor:
        if method == "POST":
            cursor.execute(f"INSERT INTO {table} (body) VALUES ('new')")
        cursor.execute(f"SELECT body FROM {table} ORDER BY id DESC LIMIT 1")
        return {"body": cursor.fetchone()[0]}


class Handler(BaseHTTPRequestHandler):
    timeout = 5

    def do_GET(self):
        self.rfile.read(int(self.headers.get("Content-Length", 0)))
        try:
            status, body = 200, {} if self.path == "/healthz" else respond(self.command, self.path)
        except Exception:
            traceback.print_exc()
            status, body = 500, {}
        data = json.dumps(body).encode()
        self.send_response(status)
        self.send_header("Content-Type", "application/json")
        self.send_header("Content-Length", str(len(data)))
        self.end_headers()
        self.wfile.write(data)

    def do_POST(self):
        self.do_GET()

    def log_message(self, *_):
        pass


class Server(ThreadingHTTPServer):
    daemon_threads = False
    request_queue_size = 128


def log(lines_per_second):
    while lines_per_second:
        print(f'level=debug msg="polled the queue" at={time.time()} {"x" * 100}\n' * (lines_per_second // 10), end="")
        time.sleep(0.1)


threading.Thread(target=log, args=[int(os.environ.get("LINES_PER_SECOND", 0))], daemon=True).start()
with Server(("", 8000), Handler) as server:
    # A handler that starts a thread can deadlock the loop that starts the requests' threads.
    signal.signal(signal.SIGTERM, signal.default_int_handler)
    threading.Thread(target=server.serve_forever, args=[0.2]).start()
    with contextlib.suppress(KeyboardInterrupt):
        while True:
            time.sleep(0.05)
    server.shutdown()
