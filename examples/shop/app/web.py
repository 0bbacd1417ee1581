"""The shop's pages: a form that places an order, the order's status, and a login."""

import hmac
import html
import os
import re
import signal
import threading
import traceback
from collections.abc import Callable
from http.server import BaseHTTPRequestHandler, ThreadingHTTPServer
from urllib.parse import parse_qsl

import orders
from database import transaction

FORM = """<h1>Tea shop</h1>
<form method="post" action="/orders">
  <label>Item <select name="item"><option>Assam<option>Sencha</select></label>
  <label>Address <input name="address" required></label>
  <button>Order</button>
</form>"""
PASSWORD = "oolong"  # of the one account, `demo`
# The cookie is signed, not stored in memory, so a login outlives an update.
SESSION = "session=" + hmac.new(b"example key", b"demo", "sha256").hexdigest()


class Shop(BaseHTTPRequestHandler):
    timeout = 5  # an idle connection must not delay the shutdown

    def do_GET(self) -> None:
        if self.path == "/":
            self.respond(200, FORM)
        elif self.path == "/account":
            self.show_account()
        elif match := re.fullmatch(r"/orders/(\d{1,9})", self.path):
            self.run(lambda: self.show_order(int(match[1])))
        else:
            self.respond(404, "Not found")

    def do_POST(self) -> None:
        if self.path == "/orders":
            self.run(self.place_order)
        elif self.path == "/login":
            self.log_in()
        else:
            self.respond(404, "Not found")

    def log_in(self) -> None:
        if self.read_form() != {"name": "demo", "password": PASSWORD}:
            return self.respond(401, "Wrong name or password")
        return self.respond(200, "Welcome", **{"Set-Cookie": f"{SESSION}; HttpOnly"})

    def show_account(self) -> None:
        if SESSION not in self.headers.get("Cookie", ""):
            return self.respond(401, "Please log in")
        return self.respond(200, "<h1>Your account</h1>")

    def show_order(self, order_id: int) -> None:
        with transaction() as db:
            order = orders.find(db, order_id)
        if order is None:
            return self.respond(404, "No such order")
        summary = html.escape(f"{order['item']} to {order['address']}")
        return self.respond(200, f"<h1>Order {order_id}</h1><p>{summary}</p><p>Status: {order['status']}</p>")

    def place_order(self) -> None:
        form = self.read_form()
        if not {"item", "address"} <= form.keys():
            return self.respond(400, "An order needs an item and an address")
        with transaction() as db:
            order_id = orders.create(db, form["item"], form["address"])
            db.execute("INSERT INTO jobs VALUES (?)", [order_id])
        return self.respond(303, "Thank you", Location=f"/orders/{order_id}")

    def read_form(self) -> dict[str, str]:
        return dict(parse_qsl(self.rfile.read(int(self.headers.get("Content-Length", 0))).decode()))

    def run(self, view: Callable[[], None]) -> None:
        try:
            view()
        except Exception:  # as in any web framework: log the exception, and return 500
            traceback.print_exc()
            self.respond(500, "Internal server error")

    def respond(self, status: int, content: str, **headers: str) -> None:
        body = f"<!doctype html><title>Tea shop</title>{content}".encode()
        headers |= {"Content-Type": "text/html; charset=utf-8", "Content-Length": str(len(body))}
        self.send_response(status)
        for name, value in {**headers, "X-Version": os.environ["RELEASE"]}.items():
            self.send_header(name, value)
        self.end_headers()
        self.wfile.write(body)


class Server(ThreadingHTTPServer):
    daemon_threads = False  # closing the server waits for in-flight requests
    request_queue_size = 128


with Server((os.environ.get("HOST", ""), int(os.environ.get("PORT", 8080))), Shop) as server:
    # Graceful shutdown. `shutdown` waits for `serve_forever` to return, so it needs another thread.
    signal.signal(signal.SIGTERM, lambda *_: threading.Thread(target=server.shutdown).start())
    print(f"listening on port {server.server_port}", flush=True)
    server.serve_forever(poll_interval=0.05)
