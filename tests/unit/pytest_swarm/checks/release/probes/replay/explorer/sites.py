"""Small web applications for the tests of the explorer in a browser."""

from __future__ import annotations

import contextlib
import threading
from collections.abc import Callable, Iterator
from dataclasses import dataclass, field
from email.message import Message
from http.server import BaseHTTPRequestHandler, ThreadingHTTPServer


@dataclass(frozen=True)
class Request:
    line: str
    """The method and the path."""
    body: str
    headers: Message


Reply = str | tuple[int, dict[str, str], str]
"""A page, or a status with headers and a body."""


@dataclass
class Site:
    url: str
    requests: list[Request] = field(default_factory=list)

    @property
    def port(self) -> int:
        return int(self.url.rpartition(":")[2])

    @property
    def lines(self) -> list[str]:
        return [each.line for each in self.requests]


@contextlib.contextmanager
def serving(respond: Callable[[Request], Reply | None]) -> Iterator[Site]:
    class Handler(BaseHTTPRequestHandler):
        def do_GET(self) -> None:
            body = self.rfile.read(int(self.headers.get("Content-Length", 0))).decode(errors="replace")
            request = Request(f"{self.command} {self.path}", body, self.headers)
            site.requests.append(request)
            reply = respond(request) or (404, {}, "not found")
            status, headers, text = (200, {}, reply) if isinstance(reply, str) else reply
            with contextlib.suppress(ConnectionError):
                self.send_response(status)
                for name, value in {"Content-Type": "text/html", "Content-Length": len(text), **headers}.items():
                    self.send_header(name, str(value))
                self.end_headers()
                self.wfile.write(text.encode())

        do_HEAD = do_POST = do_PUT = do_DELETE = do_GET

        def log_message(self, *_: object) -> None:
            pass

    with ThreadingHTTPServer(("127.0.0.1", 0), Handler) as server:
        site = Site(f"http://127.0.0.1:{server.server_port}")
        threading.Thread(target=server.serve_forever, args=(0.02,), daemon=True).start()
        try:
            yield site
        finally:
            server.shutdown()


def redirect(path: str, **headers: str) -> Reply:
    return 302, {"Location": path, **{name.replace("_", "-"): value for name, value in headers.items()}}, ""


PLAIN_LOGIN = """<form method=post action=/join><input name=email><input type=password name=p><button>Sign up</button>
</form><form method=post action=/session><input name=user><input type=password name=pw><button>Log in</button></form>"""
TWO_STEP_LOGIN = "<form method=post action=/login/user><input name=user><button>Next</button></form>"
SCRIPTED_LOGIN = """<div id=app></div><script>
const send = () => fetch('/session', {method: 'POST', body: 'pw=' + pw.value}).then(() => location = '/');
const show = () => app.innerHTML = `<div><input placeholder=Email><input id=pw type=password
  oninput="go.disabled = false"><button id=go disabled onclick=send()>Continue</button></div>`;
setTimeout(() => app.innerHTML = '<button onclick=show()>Sign in</button>', 500)</script>"""
_HOME = """<a href=/notes>Notes</a> <a href=/bye>Log out</a> <a href=/account>Account</a> <img src=/logo>
<form method=post action=/session/logout><button>Ann</button></form> <p data-url=/api/status>
<button onclick="fetch('/api/notes/1', {method: 'DELETE'})">Tidy</button>
<button onclick="fetch('/api/star', {method: 'PUT'})">Star</button>
<button onclick="setTimeout(() => { kind.add(new Option('memo')); box.showModal() }, 200)">Compose</button>
<dialog id=box><form method=post action=/notes><input name=title required><select id=kind name=kind></select>
<button>Save</button></form></dialog>"""
_ACCOUNT = "<form method=post><input type=password name=a><input type=password name=b><button>Save</button></form>"


class Notes:
    """Starts empty. Its form is in a dialog, and works only after a script has filled its select."""

    def __init__(self, login_page: str = PLAIN_LOGIN, ends_session_at: str = "") -> None:
        self._login_page, self._ends_session_at = login_page, ends_session_at
        self._session, self._has_note = 1, False

    def __call__(self, request: Request) -> Reply | None:
        if request.line == self._ends_session_at:
            self._session, self._ends_session_at = self._session + 1, ""
        if f"session={self._session}" not in request.headers.get("Cookie", ""):
            return self._anonymous(request)
        if request.line == "POST /notes" and "kind=memo" in request.body:
            self._has_note = True
            return redirect("/")
        return {
            "GET /": f"{_HOME} <code>http://{request.headers['Host']}/api/export</code>",
            "GET /notes": "<a href=/notes/1>First</a>" if self._has_note else "No notes",
            "GET /notes/1": "A note",
            "GET /account": _ACCOUNT,
        }.get(request.line)

    def _anonymous(self, request: Request) -> Reply:
        if request.line == "POST /session":
            if "pw=secret" in request.body:
                return redirect("/", Set_Cookie=f"session={self._session}; Path=/")
            return f"<p class=error>Wrong password.</p>{self._login_page}"
        return {
            "GET /": "<a href=/login/start>Sign in</a>",
            "GET /login/start": self._login_page,
            "POST /login/user": "<form method=post action=/session><input type=password name=pw></form>",
        }.get(request.line) or redirect("/login/start")
