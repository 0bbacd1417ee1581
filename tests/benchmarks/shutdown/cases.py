"""Real servers, each with a faulty and a corrected shutdown. `truth.py` confirms them in plain containers.

In a case's folder, the files named `corrected.*` belong to the corrected image alone. To build an edited copy of the
folder, once `images.py` has built the bases: `docker build -f COPY/faulty.Dockerfile -t IMAGE COPY`.
"""

from __future__ import annotations

from dataclasses import dataclass
from pathlib import Path

FOLDER = Path(__file__).parent
VARIANTS = ("faulty", "corrected")
PORT = 8080


@dataclass(frozen=True)
class Case:
    name: str
    server: str
    language: str
    fault: str
    route: str = "/instant"
    """The fastest route that has the fault."""
    longest_request: str = ""

    @property
    def folder(self) -> Path:
        return FOLDER / "servers" / self.name

    def image(self, variant: str) -> str:
        return f"shutdown-{self.name}:{variant}"


CASES = {
    case.name: case
    for case in (
        Case(
            "aiohttp",
            "aiohttp 3.14.5",
            "Python",
            "The launcher, PID 1, signals its workers and exits without waiting for them.",
        ),
        Case(
            "deno",
            "Deno.serve 2.8.0",
            "TypeScript",
            "During its drain delay it returns 503 on every route, not only on /health.",
        ),
        Case(
            "go-http-1",
            "net/http 1.26.3",
            "Go",
            "main returns when ListenAndServe does, before Shutdown has finished.",
        ),
        Case(
            "go-http-2",
            "net/http 1.26.3",
            "Go",
            "It closes the listener and waits for open connections, so it serves keep-alive clients until SIGKILL.",
        ),
        Case(
            "granian",
            "Granian 2.8.10",
            "Python",
            "A shell-form CMD pipes the log to tee, so the shell is PID 1 and the server never gets SIGTERM.",
        ),
        Case(
            "haproxy",
            "HAProxy 2.6.12, before net/http",
            "Go",
            "In TCP mode, the soft stop cannot close keep-alive connections, and serves them until SIGKILL.",
        ),
        Case(
            "kestrel",
            "Kestrel 8.0.15",
            "C#",
            "Queries use the ApplicationStopping token, so SIGTERM cancels them and in-flight requests get a 500.",
            route="/",
        ),
        Case(
            "php-fpm",
            "PHP-FPM 8.2.37, behind nginx 1.22.1",
            "PHP",
            "The start script, PID 1, signals nginx and PHP-FPM and exits without waiting for them.",
        ),
        Case(
            "puma",
            "Puma 5.6.5",
            "Ruby",
            "The entrypoint script starts the server without exec, so the server never gets SIGTERM.",
        ),
        Case(
            "tomcat",
            "embedded Tomcat 10.1.60",
            "Java",
            "Without gracefulStopAwaitMillis, stop() drops busy keep-alive connections, and requests that outlast 2 s.",
        ),
        Case(
            "unicorn",
            "unicorn 6.0.0",
            "Ruby",
            "The stop signal is SIGTERM, unicorn's quick shutdown, instead of SIGQUIT.",
        ),
        Case(
            "uvicorn",
            "Uvicorn 0.58.0",
            "Python",
            "Its graceful shutdown timeout of 2 s is shorter than a request.",
            longest_request="4s",
        ),
    )
}
