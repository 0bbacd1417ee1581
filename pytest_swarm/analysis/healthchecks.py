"""Healthchecks, each with a program that a service's image may have. Pure.

They ask 127.0.0.1. For `localhost`, some programs try only `::1`, where many servers do not listen.
"""

from __future__ import annotations

import json
import re
from collections.abc import Iterator, Sequence

PROGRAMS = ("curl", "wget", "python3", "node", "php")
"""Those that can ask for a page from inside a container, the shortest line first."""
_HOST = "127.0.0.1"
_PLAIN = re.compile(r"[\w/.~-]+", re.ASCII)
"""A path that needs no quotes in any language."""

Command = Sequence[str]


def untried_check(port: int, *, speaks_http: bool) -> Command:
    """The one for an image that nobody has looked into."""
    return _asking(PROGRAMS[0], f"http://{_HOST}:{port}/") if speaks_http else next(_connecting(port))


def checks_of(port: int, path: str) -> Iterator[Command]:
    """Those that ask for what clients ask for, then for the first page, then only whether the port is open."""
    paths = dict.fromkeys(each for each in (path.partition("?")[0], "/") if _PLAIN.fullmatch(each))
    for each in paths:
        for program in PROGRAMS:
            yield _asking(program, f"http://{_HOST}:{port}{each}")
        yield "curl", "-fk", f"https://{_HOST}:{port}{each}"
        yield "wget", "--no-check-certificate", "-q", "-O", "/dev/null", f"https://{_HOST}:{port}{each}"
    yield from _connecting(port)


def lines_of(check: Command) -> str:
    """The keys of a compose file. A slow start costs nothing: the first success ends the start period."""
    # A compose file takes one dollar for a variable.
    test = json.dumps(["CMD", *check]).replace("$", "$$")
    return f"healthcheck:\n  test: {test}\n  interval: 1s\n  start_period: 2m"


def _asking(program: str, url: str) -> Command:
    return {
        "curl": ("curl", "-f", url),
        "wget": ("wget", "-q", "-O", "/dev/null", url),
        "python3": ("python3", "-c", f"import urllib.request as r; r.urlopen('{url}')"),
        "node": ("node", "-e", f"fetch('{url}').then(a => process.exit(a.ok ? 0 : 1))"),
        "php": ("php", "-r", f"exit(@file_get_contents('{url}') === false ? 1 : 0);"),
    }[program]


def _connecting(port: int) -> Iterator[Command]:
    """For servers that speak no HTTP, such as PHP-FPM."""
    yield "php", "-r", f"exit(@fsockopen('{_HOST}', {port}) ? 0 : 1);"
    yield "python3", "-c", f"import socket; socket.create_connection(('{_HOST}', {port}))"
    yield "node", "-e", f"require('net').connect({port}, '{_HOST}', () => process.exit())"
    yield "nc", "-z", _HOST, str(port)
    yield "bash", "-c", f"</dev/tcp/{_HOST}/{port}"
