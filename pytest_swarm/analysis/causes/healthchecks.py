"""Healthcheck commands for the programs that an image may contain. Pure.

They use 127.0.0.1: for `localhost`, some programs try only `::1`, where many servers do not listen.
"""

from __future__ import annotations

import json
import re
from collections.abc import Iterator, Sequence

PROGRAMS = ("curl", "wget", "busybox", "python3", "node", "php")
"""Programs that can send an HTTP request, shortest command first."""
START_PERIOD_MINUTES = 2
"""A long start period costs nothing: the first success ends it."""
_HOST = "127.0.0.1"
_NEEDS_NO_QUOTING = re.compile(r"[\w/.~-]+", re.ASCII)

Command = Sequence[str]


def default_check(port: int, *, speaks_http: bool) -> Command:
    """Return the healthcheck for an image that was not inspected."""
    return _http_check(PROGRAMS[0], f"http://{_HOST}:{port}/") if speaks_http else next(_tcp_checks(port))


def candidate_checks(port: int, path: str) -> Iterator[Command]:
    """Yield candidates, best first: requests for the clients' path, then for `/`, then plain TCP connections."""
    for candidate in dict.fromkeys(filter(_NEEDS_NO_QUOTING.fullmatch, (path.partition("?")[0], "/"))):
        for program in PROGRAMS:
            yield _http_check(program, f"http://{_HOST}:{port}{candidate}")
        yield "curl", "-fk", f"https://{_HOST}:{port}{candidate}"
        yield "wget", "--no-check-certificate", "-q", "-O", "/dev/null", f"https://{_HOST}:{port}{candidate}"
    yield from _tcp_checks(port)


def compose_lines(check: Command) -> str:
    """Format a check for a compose file."""
    test = json.dumps(["CMD", *check]).replace("$", "$$")  # Compose interpolates a single dollar sign.
    return f"healthcheck:\n  test: {test}\n  interval: 1s\n  start_period: {START_PERIOD_MINUTES}m"


def _http_check(program: str, url: str) -> Command:
    return {
        "curl": ("curl", "-f", url),
        "wget": ("wget", "-q", "-O", "/dev/null", url),
        "busybox": ("busybox", "wget", "-q", "-O", "/dev/null", url),
        "python3": ("python3", "-c", f"import urllib.request as r; r.urlopen('{url}')"),
        "node": ("node", "-e", f"fetch('{url}').then(a => process.exit(a.ok ? 0 : 1))"),
        "php": ("php", "-r", f"exit(@file_get_contents('{url}') === false ? 1 : 0);"),
    }[program]


def _tcp_checks(port: int) -> Iterator[Command]:
    """Yield checks for servers that do not speak HTTP, such as PHP-FPM."""
    yield "php", "-r", f"exit(@fsockopen('{_HOST}', {port}) ? 0 : 1);"
    yield "python3", "-c", f"import socket; socket.socket().connect(('{_HOST}', {port}))"
    yield "node", "-e", f"require('net').connect({port}, '{_HOST}', () => process.exit())"
    yield "nc", "-z", _HOST, str(port)
    yield "bash", "-c", f"</dev/tcp/{_HOST}/{port}"
