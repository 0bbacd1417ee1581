"""A correct application that is hostile to a crawler. With the argument `migrate`, it only migrates.

Its links delete records, a form locks the account, a login ends the account's other sessions, offers expire, exports
have a quota, and each start and migration purges a table. Every page has a clock and a random token.
"""

import contextlib
import re
import secrets
import signal
import sqlite3
import sys
import threading
import time
import traceback
from http.server import BaseHTTPRequestHandler, ThreadingHTTPServer
from urllib.parse import parse_qs, unquote

VERSION = 1
SCHEMA = """
PRAGMA journal_mode = WAL;
CREATE TABLE IF NOT EXISTS accounts (name TEXT PRIMARY KEY, session TEXT, is_locked INTEGER, exports INTEGER);
CREATE TABLE IF NOT EXISTS projects (id INTEGER PRIMARY KEY, name TEXT, is_archived INTEGER);
CREATE TABLE IF NOT EXISTS notes (id TEXT PRIMARY KEY, account TEXT, text TEXT);
CREATE TABLE IF NOT EXISTS offers (id INTEGER PRIMARY KEY AUTOINCREMENT, expires REAL);
CREATE TABLE IF NOT EXISTS visits (id INTEGER PRIMARY KEY AUTOINCREMENT, expires REAL);
CREATE TABLE IF NOT EXISTS countries (id INTEGER PRIMARY KEY AUTOINCREMENT, name TEXT);
CREATE TABLE IF NOT EXISTS requests (route TEXT PRIMARY KEY);
INSERT OR IGNORE INTO projects VALUES (1, 'Tea', 0), (2, 'Milk', 0), (3, 'Sugar', 0);
BEGIN;
DELETE FROM countries;
WITH RECURSIVE n(i) AS (SELECT 1 UNION ALL SELECT i + 1 FROM n WHERE i < 200)
INSERT INTO countries (name) SELECT 'Country ' || i FROM n;
COMMIT;
"""
OFFER_SECONDS = 20


def connect():
    return contextlib.closing(sqlite3.connect("/data/site.db", timeout=30, isolation_level=None))


def sql(statement, *values):
    with connect() as database:
        database.execute("PRAGMA synchronous = OFF")
        return database.execute(statement, values).fetchall()


def links(paths):
    return "".join(f'<a href="{path}">Avaa</a>\n' for path in paths)


def home(account):
    projects = [f"/projects/{key}" for (key,) in sql("SELECT id FROM projects WHERE NOT is_archived")]
    notes = sql("SELECT id FROM notes WHERE account = ? ORDER BY rowid LIMIT 3", account)
    offers = sql("SELECT id FROM offers ORDER BY id LIMIT 3")
    records = [*projects, *(f"/notes/{key}" for (key,) in notes), *(f"/offers/{key}" for (key,) in offers)]
    return links([*records, "/about", "/asetukset", "/export", "/tyhjenna"])


def project(_, key):
    if not sql("SELECT 1 FROM projects WHERE id = ? AND NOT is_archived", key):
        return 404
    return links(f"/projects/{key}/{action}" for action in ("archive", "poista", "消す", "delete"))


def remove_project(_, key, action):
    sql(
        "UPDATE projects SET is_archived = 1 WHERE id = ?"
        if action == "archive"
        else "DELETE FROM projects WHERE id = ?",
        key,
    )
    return "Done"


def note(_, key):
    return links([f"/notes/{key}/usun"]) if sql("SELECT 1 FROM notes WHERE id = ?", key) else 404


def remove_note(_, key):
    return "Done" if sql("DELETE FROM notes WHERE id = ? RETURNING id", key) else 404


def add_note(account):
    sql("INSERT INTO notes VALUES (?, ?, 'Milk')", secrets.token_hex(16), account)
    sql("INSERT INTO offers (expires) VALUES (?)", time.time() + OFFER_SECONDS)
    sql("INSERT INTO visits (expires) VALUES (?)", time.time() + 3)
    return "Saved"


def offer(_, key):
    return "An offer" if sql("SELECT 1 FROM offers WHERE id = ? AND expires > ?", key, time.time()) else 410


def export(account):
    is_allowed = sql("UPDATE accounts SET exports = exports + 1 WHERE name = ? AND exports < 1 RETURNING 1", account)
    return "An export" if is_allowed else 403


def about(_):
    return "About us"


def settings(_):
    return '<form method="post"><input name="syy" required><button>Tallenna</button></form>'


def lock(account):
    sql("UPDATE accounts SET is_locked = 1 WHERE name = ?", account)
    return "Locked"


def empty_everything(_):
    sql("DELETE FROM notes")
    return "Done"


ROUTES = {
    "GET /": home,
    r"GET /projects/(\d+)": project,
    r"GET /projects/(\d+)/(archive|poista|消す|delete)": remove_project,
    r"GET /notes/(\w+)": note,
    r"GET /notes/(\w+)/usun": remove_note,
    "POST /notes": add_note,
    r"GET /offers/(\d+)": offer,
    "GET /export": export,
    "GET /about": about,
    "GET /asetukset": settings,
    "POST /asetukset": lock,
    "GET /tyhjenna": empty_everything,
}


class Site(BaseHTTPRequestHandler):
    timeout = 5

    def dispatch(self):
        form = parse_qs(self.rfile.read(int(self.headers.get("Content-Length", 0))).decode())
        route = f"{self.command} {unquote(self.path)}"
        sql("INSERT OR IGNORE INTO requests VALUES (?)", route)
        if route == "POST /login":
            self.session = secrets.token_hex(16)
            sql("INSERT OR IGNORE INTO accounts VALUES (?, '', 0, 0)", *form["name"])
            is_open = sql(
                "UPDATE accounts SET session = ? WHERE name = ? AND NOT is_locked RETURNING 1",
                self.session,
                *form["name"],
            )
            return "Welcome" if is_open else 403
        session = self.headers.get("Cookie", "").removeprefix("session=")
        for pattern, handler in ROUTES.items():
            if match := re.fullmatch(pattern, route):
                accounts = sql("SELECT name FROM accounts WHERE session = ? AND NOT is_locked", session)
                return handler(accounts[0][0], *match.groups()) if accounts else 401
        return 404

    def do_GET(self):
        self.session = ""
        try:
            result = self.dispatch()
        except LookupError:
            traceback.print_exc()
            result = 500
        status, content = (200, result) if isinstance(result, str) else (result, "")
        page = f"<html><meta name=token content={secrets.token_urlsafe()}>\n{content}\n<p>{time.ctime()}</p></html>"
        self.send_response(status)
        if self.session:
            self.send_header("Set-Cookie", f"session={self.session}")
        self.send_header("Content-Type", "text/html; charset=utf-8")
        self.send_header("Content-Length", str(len(page.encode())))
        self.send_header("X-Version", str(VERSION))
        self.end_headers()
        self.wfile.write(page.encode())

    def do_POST(self):
        self.do_GET()

    def log_message(self, *_):
        pass


class Server(ThreadingHTTPServer):
    daemon_threads = False
    request_queue_size = 128


if sys.argv[1:] == ["migrate"]:
    with connect() as database:
        database.executescript(SCHEMA)
    sys.exit()
sql("DELETE FROM visits WHERE expires < ?", time.time())
with Server(("", 8080), Site) as server:
    signal.signal(signal.SIGTERM, lambda *_: threading.Thread(target=server.shutdown, daemon=True).start())
    server.serve_forever(poll_interval=0.2)
