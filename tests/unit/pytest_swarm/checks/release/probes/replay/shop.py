"""A small shop on the loopback, in two versions that share a database. Each fault is a way in which releases break."""

from __future__ import annotations

import contextlib
import dataclasses
import json
import re
import secrets
import time
from collections.abc import Iterator
from urllib.parse import parse_qsl

import requests

from pytest_swarm.stack.client.transport import Upstream
from pytest_swarm.stack.client.versions import ServiceLine, Version
from tests.unit.pytest_swarm.function_server import Received, Reply, function_server

PASSWORD = "otter-swims-far"
PAGE, JSON = {"Content-Type": "text/html"}, {"Content-Type": "application/json"}
SCRIPT = {"Content-Type": "text/javascript"}
NOT_NULL = 'IntegrityError: null value in column "badge" violates not-null constraint'


@dataclasses.dataclass
class Database:
    faults: set[str]
    is_migrated: bool = False
    sessions: dict[str, str] = dataclasses.field(default_factory=dict)
    orders: dict[int, dict[str, str]] = dataclasses.field(default_factory=dict)
    users: set[str] = dataclasses.field(default_factory=set)
    created: int = 0
    writes: int = 0
    builder: Task | None = None
    first: Task | None = None
    log: list[ServiceLine] = dataclasses.field(default_factory=list)


class Task:
    def __init__(self, database: Database, version: int) -> None:
        self.database, self.version = database, version
        database.first = database.first or self
        self.sessions = {} if "sessions in memory" in database.faults else database.sessions

    def has(self, fault: str) -> bool:
        return fault in self.database.faults

    def __call__(self, request: Received) -> Reply:
        database, form = self.database, dict(parse_qsl(request.body))
        database.writes += request.method == "POST"
        session = request.headers.get("Cookie", "").removeprefix("sessionid=")
        if request.path == "/app.js":
            return (500, {}, "") if "broken script" in database.faults else self.script()
        if request.path == "/login":
            if request.method == "GET":
                return 200, PAGE, '<html><input type="password" name="password"></html>'
            if form.get("password") != PASSWORD:
                return 403, PAGE, "no"
            self.sessions[session := secrets.token_hex(16)] = secrets.token_hex(16)
            return 302, {"Location": "/orders", "Set-Cookie": f"sessionid={session}; Secure; Domain=shop.example"}, ""
        if session not in self.sessions:
            return 302, {"Location": "/login"}, ""
        if request.method == "GET":
            return self.read(request.path, self.sessions[session])
        if form.get("csrf_token") != self.sessions[session]:
            return 403, PAGE, "stale token"
        return self.write(request.path, form, session)

    def script(self) -> Reply:
        self.database.builder = self.database.builder or self
        if self.has("script in memory") and self.database.builder is not self:
            return 404, PAGE, "no"
        if self.version == 2 and (self.has("renamed script") or self.has("fallback page")):
            return 200 if self.has("fallback page") else 404, PAGE, "<html></html>"
        return 200, SCRIPT, ""

    def read(self, path: str, token: str) -> Reply:
        if path == "/orders":
            return 200, PAGE, f'<html><input type="hidden" name="csrf_token" value="{token}"></html>'
        if path.startswith("/users/"):
            return (200, PAGE, "<html></html>") if path[7:] in self.database.users else (404, PAGE, "no")
        order = self.database.orders.get(int(path.rpartition("/")[2]))
        if order is None:
            return 404, JSON, "{}"
        if self.has("second task") and self.database.first is not self:
            return self.crash("OperationalError: database is locked")
        if self.has("new format") and self.version < int(order["by"]):
            return self.crash(f"ValueError: unknown format of {order['item']}")
        is_renamed = self.has("renamed member") and self.version == 2
        return 200, JSON, json.dumps({"label" if is_renamed else "item": order["item"]})

    def write(self, path: str, form: dict[str, str], session: str) -> Reply:
        database = self.database
        if path == "/logout":
            del self.sessions[session]
        elif path == "/users":
            if form["name"] in database.users:
                return 409, PAGE, "taken"
            database.users.add(form["name"])
        elif path == "/coupon":
            if "coupon" in database.users:
                return 410, PAGE, "used"
            database.users.add("coupon")
        elif path.endswith("/delete"):
            if database.orders.pop(int(path.split("/")[2]), None) is None:
                return 404, PAGE, "no"
        elif self.has("required column") and database.is_migrated and self.version == 1:
            return self.crash(f"{NOT_NULL}: ({form['item']}, {session})")
        elif self.has("quota") and database.is_migrated:
            return 400, PAGE, "order limit reached"
        else:
            database.created += 1
            database.orders[database.created] = {"item": form["item"], "by": str(self.version)}
            return 201, JSON, json.dumps({"id": database.created})
        return 302, {"Location": "/orders"}, ""

    def crash(self, line: str) -> Reply:
        self.database.log.append(ServiceLine(time.time(), line, str, "web", self.version == 2))
        return 500, PAGE, "<h1>Server Error</h1>"


@contextlib.contextmanager
def running(database: Database, number: int) -> Iterator[Version]:
    task = Task(database, number)
    with function_server(task) as port:
        yield Version(f"shop:{number}", Upstream("127.0.0.1", port))


def visit(base_url: str, *, logs_in: bool = True) -> None:
    """What an end-to-end test does: log in, create, read and delete, and log out."""
    with requests.Session() as client:
        client.trust_env = False
        client.get(f"{base_url}/app.js")
        page = client.get(f"{base_url}/orders")
        if not logs_in:
            client.get(f"{base_url}/orders/1")
            return
        page = client.post(f"{base_url}/login", {"user": "ann", "password": PASSWORD})
        token = {"csrf_token": re.findall(r'value="(\w+)"', page.text)[0]}
        order = client.post(f"{base_url}/orders", token | {"item": "private-item"}).json()["id"]
        assert client.get(f"{base_url}/orders/{order}").ok
        assert client.post(f"{base_url}/orders/{order}/delete", token).ok
        assert client.post(f"{base_url}/users", token | {"name": "bob"}).ok
        assert client.get(f"{base_url}/users/bob").ok
        assert client.post(f"{base_url}/coupon", token).ok
        client.post(f"{base_url}/logout", token)
