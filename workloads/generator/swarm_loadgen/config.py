"""The configuration of the load generator. The plugin writes it as one JSON file, which `launch` reads. Pure.

A file keeps credentials off the command line. Times are seconds, and paths are those that the generator sees.
"""

from __future__ import annotations

import dataclasses
import json
import re
from collections.abc import Mapping, Sequence
from typing import Any, Literal

from swarm_loadgen.request import Request

Method = Literal["GET", "HEAD", "POST", "PUT", "PATCH", "DELETE", "OPTIONS"]
SAFE_METHODS = ("GET", "HEAD", "OPTIONS")
METHODS_WITH_BODY = ("POST", "PUT", "PATCH")
READABLE_ENCODINGS = ("gzip", "deflate", "br", "identity")
DEFAULT_USERS = 10
HELD_CLIENTS = 10
"""The number of clients that hold a WebSocket or a stream open."""
DEAD_NODE_FILE = "dead-node"
"""Beside the targets: the address of the last target that the load has left because its node was killed."""
PROJECT_FILE = "project.json"
"""Lies beside the configuration of a user's file. Has its working directory, and then its search path."""
REQUESTS_FILE = "requests.jsonl"
CONTROL_FILE = "control.jsonl"
SUMMARY_FILE = "end.json"
WEBSOCKETS_FILE = "websockets.jsonl"
STREAMS_FILE = "streams.jsonl"
FIRST_VISIT_FILE = "first-visit"
"""Exists while the assets of the first page are being loaded."""
OR_ADDRESS = "|"
"""Separates the IPv4 and the IPv6 address of one target: `127.0.0.1|::1:8080`."""
LOOPBACK = "127.0.0.1"
_GRPC = re.compile(r"application/grpc(?:[+; ].*)?", re.IGNORECASE)
"""Excludes gRPC-Web, which works over HTTP/1.1."""
_TYPE_KEY = "@type"
"""Names the class of a JSON object. No header can have this name."""


@dataclasses.dataclass(frozen=True)
class Route:
    """One kind of request."""

    method: Method
    path: str = dataclasses.field(repr=False)
    request: Request = dataclasses.field(repr=False)
    body_bytes: int
    """The size of the filler that is sent if the method takes a body and the request has none."""
    body_seconds: float
    """How long the upload of the body takes."""
    name: str = ""
    """The path to record; by default the path without its query."""
    public: Sequence[str] = dataclasses.field(default=(), repr=False, compare=False)
    """The values in the query and the body that came from the site, and are not masked."""


@dataclasses.dataclass(frozen=True)
class ClosedLoad:
    """Each user sends its next request when the previous one has ended."""

    users: int
    failure_pause: float
    first_source_port: int | None
    """User i binds to this port + i."""
    stagger: float = 1.0
    """The users' first requests are spread over this time."""


@dataclasses.dataclass(frozen=True)
class UrlClients:
    """The extra clients of an open load on a URL."""

    rate_file: str
    """A file with the current rate, which may change during the run."""
    keep_alive_every: int
    """Every n-th request uses a keep-alive connection."""


@dataclasses.dataclass(frozen=True, repr=False)
class HeldClients:
    """The connections that stay open beside the requests. A path is empty for none."""

    websocket: str = ""
    websocket_message: str = ""
    websocket_heartbeat: str = ""
    stream: str = ""


@dataclasses.dataclass(frozen=True)
class OpenLoad:
    """Requests are sent at a fixed rate per second, whatever their latency."""

    rate: float
    late_after: float
    """A request that is overdue by more than this is not sent."""
    assets: bool
    url_clients: UrlClients | None = None


@dataclasses.dataclass(frozen=True)
class PublishedPorts:
    """The ports that a user's Locust file can reach. The entrance is the service that receives the load."""

    entrance: Sequence[int] = dataclasses.field(default_factory=list)
    others: Sequence[int] = dataclasses.field(default_factory=list)
    """Each has a targets file of its own, whose name ends with `-PORT`."""
    proxied: Sequence[int] = dataclasses.field(default_factory=list)
    """The ports of the measured service, if the entrance is a proxy in front of it."""
    is_target_fixed: bool = False
    """Whether the test has chosen the entrance's port, which the file's host then cannot change."""
    is_isolated: bool = False
    """Whether the load has its own container, on a network without a route out."""


@dataclasses.dataclass(frozen=True)
class UserLocustfile:
    """A user's Locust file sends the requests, and the generator only records them."""

    path: str
    users: int | None
    """None leaves the number to Locust's configuration."""
    host: str
    """The URL of the first target. Connections to it go to the targets in the targets file, in turn."""
    arguments: Sequence[str] = dataclasses.field(repr=False)
    """The user's options and tags, as Locust takes them."""
    ports: PublishedPorts = dataclasses.field(default_factory=PublishedPorts)
    url: str = ""
    """Replaces the hosts of the file and of Locust's options."""
    headers: Mapping[str, str] = dataclasses.field(default_factory=dict, repr=False)
    insecure: bool = False
    accepted: Mapping[str, Sequence[int]] = dataclasses.field(default_factory=dict)
    """See `user_file/accepted.py`."""
    only_sweeps: bool = False
    """Whether the process starts no users of a load, as for the old version's file."""


@dataclasses.dataclass(frozen=True)
class ReadBack:
    """Each request of the single route is a write, and is read back."""

    path: str = dataclasses.field(repr=False)
    """A template; see `read_rules.py`."""
    contains: str
    """Text that the read of a stored write has. Empty for none."""
    timeout: float
    """How long a write may take to appear."""
    end_file: str
    """The change has ended once this file exists."""


@dataclasses.dataclass(frozen=True)
class Workers:
    """The processes that share the load. Their master listens at `host` and `port`; 0 selects a free port."""

    local: int
    remote: int = 0
    host: str = LOOPBACK
    port: int = 0

    @property
    def count(self) -> int:
        return self.local + self.remote


@dataclasses.dataclass(frozen=True)
class Config:
    """Everything that the generator needs for one run."""

    workload: ClosedLoad | OpenLoad | UserLocustfile
    route: Route
    run_id: str
    """The prefix of every X-Request-Id."""
    results: str
    targets_file: str
    """HOST:PORT[,HOST:PORT...], used in turn. The file may change during the run."""
    stop_file: str
    """No more requests are sent once this file exists. Empty for none."""
    control: str
    """HOST:PORT of the control target. Empty for none."""
    requests: int | None
    """The total number to send; None for no limit."""
    deadline: float
    """No more requests are sent after this time."""
    connect_timeout: float
    read_timeout: float
    keep_alive: bool
    cookies: bool
    routes: Sequence[Route] = ()
    """Distinct routes that are sent instead of `route`, which still has the scheme and the TLS settings."""
    order: Sequence[int] = dataclasses.field(default=(), repr=False)
    """Indexes into `routes`, sent in a cycle."""
    masked: Sequence[str] = dataclasses.field(default=(), repr=False)  # secrets besides those of the routes
    confidential: Sequence[str] = dataclasses.field(default_factory=list, repr=False)
    """The secrets and settings of the project, which messages must not repeat. No remote worker receives them."""
    read_back: ReadBack | None = None
    held: HeldClients = HeldClients()
    workers: Workers | None = None
    """None for a load in one process."""

    def to_json(self) -> str:
        return json.dumps(self, default=_encode)

    @staticmethod
    def from_json(text: str) -> Config:
        config: Config = json.loads(text, object_hook=_decode)
        return config


_WORKLOAD_TYPES = (ClosedLoad, OpenLoad, UrlClients, UserLocustfile, PublishedPorts)
_TYPES = {kind.__name__: kind for kind in (Config, Route, HeldClients, ReadBack, Workers, *_WORKLOAD_TYPES)}


def _encode(value: object) -> dict[str, Any]:
    return {_TYPE_KEY: type(value).__name__, **(value.to_json() if isinstance(value, Request) else vars(value))}


def _decode(fields: dict[str, Any]) -> object:
    name = fields.pop(_TYPE_KEY, None)
    if name is None:
        return fields
    return Request.from_json(fields) if name == Request.__name__ else _TYPES[name](**fields)


def is_grpc(headers: Mapping[str, str]) -> bool:
    """Whether these are the headers of a gRPC message."""
    return any(name.lower() == "content-type" and _GRPC.fullmatch(value) for name, value in headers.items())
