"""What Locust is told of a load on its command line: each field is an option of the same name. Pure.

It is copied to where Locust runs, so it imports nothing of ours.
"""

from __future__ import annotations

import argparse
import dataclasses
import re
from collections.abc import Iterator, Mapping
from typing import Literal, get_args, get_origin, get_type_hints

Method = Literal["GET", "HEAD", "POST", "PUT", "PATCH", "DELETE", "OPTIONS"]
SAFE_METHODS = ("GET", "HEAD", "OPTIONS")
"""Methods that change nothing at the service."""
WITH_BODY = ("POST", "PUT", "PATCH")
"""These carry a filler where no body is given."""
GOOD_STATUSES = frozenset(range(200, 300))
READABLE_ENCODINGS = ("gzip", "deflate", "br", "identity")
"""In which a page can be read that names the files to load."""
HELD_CLIENTS = 10
"""How many clients hold a WebSocket or a stream, where any do."""
WEBSOCKETS_FILE, STREAMS_FILE = "websockets.jsonl", "streams.jsonl"
"""What became of them."""
OR_ADDRESS = "|"
"""Separates the IPv4 and the IPv6 address of one target: `127.0.0.1|::1:8080`."""
_GRPC = re.compile(r"application/grpc(?:[+; ].*)?", re.IGNORECASE)
"""Not gRPC-Web, which works over HTTP/1.1."""


@dataclasses.dataclass(frozen=True)
class Sending:
    """What every load has. Times are seconds."""

    requests: int | None = 500
    """How many are sent together; None, on the command line 0, until there is a stop file."""
    keep_alive: bool = False
    """Connections are used again."""
    cookies: bool = False
    """Each client keeps the cookies that it gets, as a browser does."""
    method: Method = "GET"
    path: str = dataclasses.field(default="/", repr=False)
    body_bytes: int = 1
    """The size of a filler, where there is no body."""
    body_seconds: float = 0.0
    """The body is sent over so many seconds."""
    connect_timeout: float = 5.0
    read_timeout: float = 30.0
    deadline: float = 300.0
    """After it nothing more is sent."""


@dataclasses.dataclass(frozen=True)
class ClosedLoad:
    """What only users have that wait for their answers."""

    failure_pause: float = 0.2
    """How many seconds a user waits after a request that was not answered."""
    first_source_port: int | None = None
    """User i binds to this port + i."""


@dataclasses.dataclass(frozen=True)
class OpenLoad:
    """What only a load has that sends by the clock."""

    rate: float | None = None
    """How many requests are due each second."""
    late_after: float = 0.5
    """After so many seconds a request is not sent any more."""
    assets: bool = False
    """The scripts, styles and images that a page names are asked for, too."""


@dataclasses.dataclass(frozen=True)
class UrlClients:
    """The extra clients of an open load on a URL."""

    rate_file: str
    """A file with the current rate, which the load generator reads again while it runs."""
    keep_alive_every: int
    """Every n-th request uses a keep-alive connection."""
    websocket: str = ""
    """The path for WebSockets; empty for none."""
    websocket_message: str = ""
    websocket_heartbeat: str = ""


Kind = type[Sending] | type[ClosedLoad] | type[OpenLoad]


def is_grpc(headers: Mapping[str, str]) -> bool:
    """Whether these are the headers of a gRPC message."""
    return any(name.lower() == "content-type" and _GRPC.fullmatch(value) for name, value in headers.items())


def add_options(parser: argparse.ArgumentParser, kind: Kind) -> None:
    """Declare an option for each field."""
    group = parser.add_argument_group(kind.__name__)
    types = get_type_hints(kind)
    for field in dataclasses.fields(kind):
        wanted, name = types[field.name], _option(field.name)
        if wanted is bool:
            group.add_argument(name, action="store_true")
        elif get_origin(wanted) is Literal:
            group.add_argument(name, choices=get_args(wanted), default=field.default)
        else:
            # Of `int | None`, None is an option that is not there.
            read = (get_args(wanted) or (wanted,))[0]
            group.add_argument(name, type=read, default=field.default)


def options_of(settings: Sending | ClosedLoad | OpenLoad, kind: Kind) -> Iterator[str]:
    """The command line that says these fields."""
    for field in dataclasses.fields(kind):
        value = getattr(settings, field.name)
        if value is True:
            yield _option(field.name)
        elif value is not None and value is not False:
            yield from (_option(field.name), str(value))


def _option(name: str) -> str:
    return f"--{name.replace('_', '-')}"
