"""Healthcheck commands for the programs that an image may contain. Pure.

They use 127.0.0.1: for `localhost`, some programs try only `::1`, where many servers do not listen.
"""

from __future__ import annotations

import re
import shlex
from collections.abc import Callable, Collection, Iterator, Mapping, Sequence
from typing import NamedTuple

from swarm_loadgen.ids import path_without_ids

PROGRAMS = ("curl", "wget", "busybox", "python3", "node", "php")
"""Programs that can send an HTTP request, shortest command first."""
START_PERIOD_MINUTES = 2
"""A long start period costs nothing: the first success ends it."""
_MAX_PATHS = 8
_CHEAP_SECONDS = 1.0
_CHEAP_BYTES = 200_000
_HOST = "127.0.0.1"
_NEEDS_NO_QUOTING = re.compile(r"[\w/.~-]+", re.ASCII)
_HOST_HEADER = re.compile(r"[\w.:-]*", re.ASCII)
_URL = re.compile(r"(?:https?://[^/\s'\"]+|GET (?=/))([\w/.~-]*)")

Command = Sequence[str]
STORE_CHECKS: Mapping[int, Command] = {
    3306: ("mysqladmin", "ping", "-h", _HOST),
    5432: ("pg_isready", "-h", _HOST),
    6379: ("redis-cli", "-h", _HOST, "ping"),
}
"""The image of a database has no HTTP client, but one of its own. By the database's port."""


class AnonymousResponse(NamedTuple):
    """The status is 0 if there was no response in plain HTTP."""

    path: str
    status: int
    size: int
    seconds: float

    @property
    def rules_out_a_check(self) -> bool:
        """A check runs every second. A redirect, as to a login, would pass without running the route."""
        return self.status in range(300, 400) or self.size > _CHEAP_BYTES or self.seconds > _CHEAP_SECONDS


def default_check(port: int, path: str = "/", *, speaks_http: bool) -> Command:
    """Return the healthcheck for an image that was not inspected."""
    if speaks_http and port not in STORE_CHECKS:
        return _http_check(PROGRAMS[0], f"http://{_HOST}:{port}{path}", "")
    return next(_tcp_checks(port))


def paths_to_check(routes: Mapping[str, str], failed: Collection[str], redact: Callable[[str], str]) -> list[str]:
    """Choose among the paths that succeeded, by route. Only a route that `failed` in a starting task detects that.

    A path with an id is left out: another database lacks that row.
    """
    paths = [path.partition("?")[0] for name, path in routes.items() if not failed or {name, path} & set(failed)]
    lasting = [path for path in paths if _NEEDS_NO_QUOTING.fullmatch(path) and path == redact(path_without_ids(path))]
    return list(dict.fromkeys([*lasting[:_MAX_PATHS], *([] if failed else ["/"])]))


def candidate_checks(port: int, paths: Sequence[str], hosts: Sequence[str] = ()) -> Iterator[Sequence[Command]]:
    """Yield requests for the paths, also with each Host header, and last a plain TCP connection.

    Each item has the commands of several programs for the same check.
    """
    plain = list(filter(_NEEDS_NO_QUOTING.fullmatch, paths))
    for path in plain:
        for host in dict.fromkeys(filter(_HOST_HEADER.fullmatch, ("", *hosts))):
            clients = [_http_check(program, f"http://{_HOST}:{port}{path}", host) for program in PROGRAMS]
            yield [*clients, *_socket_checks(port, path, host or _HOST)]
    for path in plain:
        url = f"https://{_HOST}:{port}{path}"
        yield [("curl", "-fk", url), ("wget", "--no-check-certificate", "-q", "-O", "/dev/null", url)]
    yield list(_tcp_checks(port))


def requested_paths(check: Command) -> list[str]:
    """Return the paths of the URLs in a check."""
    return [path or "/" for path in _URL.findall(" ".join(check))]


def combined(test: Sequence[str], check: Command) -> Command:
    """Return a check that passes only if both do. `test` starts with CMD or CMD-SHELL."""
    existing = f"( {' '.join(test[1:]).strip()} )" if test[0] == "CMD-SHELL" else shlex.join(test[1:])
    return "/bin/sh", "-c", f"{existing} && {shlex.join(check)}"


def _http_check(program: str, url: str, host: str) -> Command:
    header = ("--header", f"Host: {host}") if host else ()
    request = f"r.Request('{url}', headers={{'Host': '{host}'}})" if host else f"'{url}'"
    options = f"{{headers: {{host: '{host}'}}}}, " if host else ""
    context = f", false, stream_context_create(['http' => ['header' => 'Host: {host}']])" if host else ""
    return {
        "curl": ("curl", "-f", *header, url),
        "wget": ("wget", "-q", "-O", "/dev/null", *header, url),
        "busybox": ("busybox", "wget", "-q", "-O", "/dev/null", *header, url),
        "python3": ("python3", "-c", f"import urllib.request as r; r.urlopen({request})"),
        "node": ("node", "-e", f"require('http').get('{url}', {options}a => process.exit(a.statusCode < 400 ? 0 : 1))"),
        "php": ("php", "-r", f"exit(@file_get_contents('{url}'{context}) === false ? 1 : 0);"),
    }[program]


def _socket_checks(port: int, path: str, host: str) -> Iterator[Command]:
    """Yield HTTP checks for an image without an HTTP client."""
    request = rf"GET {path} HTTP/1.0\r\nHost: {host}\r\n\r\n"
    yield "bash", "-c", f"exec 3<>/dev/tcp/{_HOST}/{port}; printf '{request}' >&3; read _ s _ <&3 && [[ $s = [23]* ]]"
    connect = f"import socket; s = socket.socket(); s.connect(('{_HOST}', {port}))"
    yield "python3", "-c", f"{connect}; s.send(b'{request}'); raise SystemExit(s.recv(4096)[9] not in b'23')"


def _tcp_checks(port: int) -> Iterator[Command]:
    """Yield checks for servers that do not speak HTTP, such as PHP-FPM."""
    if port in STORE_CHECKS:
        yield STORE_CHECKS[port]
    yield "php", "-r", f"exit(@fsockopen('{_HOST}', {port}) ? 0 : 1);"
    yield "python3", "-c", f"import socket; socket.socket().connect(('{_HOST}', {port}))"
    yield "node", "-e", f"require('net').connect({port}, '{_HOST}', () => process.exit())"
    yield "nc", "-z", _HOST, str(port)
    yield "bash", "-c", f"</dev/tcp/{_HOST}/{port}"
