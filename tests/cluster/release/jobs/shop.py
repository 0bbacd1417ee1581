"""A web server that accepts jobs, and their Celery worker. The sets `accepted` and `finished` are the ground truth."""

import os
import sys
import time
from http.server import BaseHTTPRequestHandler, ThreadingHTTPServer
from pathlib import Path

from celery import Celery, signals
from redis import Redis

JOB_SECONDS = 3

store = Redis("redis")
app = Celery(broker="redis://redis/1")
app.conf.task_acks_late = app.conf.task_reject_on_worker_lost = "ACKS_LATE" in os.environ


@signals.worker_ready.connect
def report_ready(**_):
    Path("/tmp/ready").touch()


@app.task(name="ship")
def ship(order):
    time.sleep(JOB_SECONDS)
    store.pipeline().rpush(f"shipments:{order}", order).sadd("finished", order).execute()


class Handler(BaseHTTPRequestHandler):
    def do_POST(self):
        order = self.rfile.read(int(self.headers["Content-Length"])).decode().removeprefix("order=")
        ship.delay(order)
        store.sadd("accepted", order)
        self.respond(202, b"")

    def do_GET(self):
        shipments = store.lrange(f"shipments:{self.path.rpartition('/')[2]}", 0, -1)
        self.respond(200 if shipments or self.path == "/orders" else 404, b"\n".join(shipments))

    def respond(self, status, body):
        self.send_response(status)
        self.send_header("Content-Length", str(len(body)))
        self.end_headers()
        self.wfile.write(body)


if __name__ == "__main__":
    if sys.argv[1] == "web":
        ThreadingHTTPServer(("", 8080), Handler).serve_forever()
    app.worker_main(["worker", "--concurrency=8", "--without-mingle", "--without-gossip"])
