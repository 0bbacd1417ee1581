"""Chooses the requests that a task receives while it stops. Pure."""

from __future__ import annotations

import dataclasses
from collections.abc import Mapping, Sequence
from typing import Any, cast

from pytest_swarm.analysis.load_settings.keywords import RequestOptions, Scheme
from pytest_swarm.analysis.load_settings.routes import RouteSettings
from pytest_swarm.analysis.load_settings.settings import BadLoad, LoadSettings, parse_settings
from pytest_swarm.runtime.arguments import read_keywords
from pytest_swarm.runtime.values import BadArgument
from swarm_loadgen.config import METHODS_WITH_BODY, SAFE_METHODS, Route
from swarm_loadgen.markers import PLACEHOLDER
from swarm_loadgen.request import SUCCESS_STATUSES, Request
from swarm_loadgen.user_file.accepted import ANY_ROUTE
from swarm_loadgen.user_file.reports import Read

_USER_AGENT = "swarm-rollout"
_MAX_BODY_BYTES = 64 * 1024
_TIMEOUT_MARGIN = 2.0
_MAX_READS = 5


@dataclasses.dataclass(frozen=True)
class CandidateRequests:
    """The requests to try, in order. A served request that waits for a dependency is preferred."""

    routes: tuple[Route, ...]
    own: int
    """How many of the first routes are the user's own request."""
    port: int | None
    """The container's port; None tries each one that it listens on."""
    timeout: float
    accepts_any_status: bool = False
    """Whether a status below 500 will do if no request gets the expected one."""
    longest_request: float = 0.0
    """How long a request must survive after the signal; 0 if the test does not say."""
    reuses_connections: bool = False
    """Whether the load's clients kept connections open straight to the tasks."""
    lacks_keep_alive: bool = False
    """Whether every caller of the service is known to open a new connection for each request."""


def traffic_of_keywords(keywords: Mapping[str, Any], publish: Mapping[int, int], address: str) -> CandidateRequests:
    """Return exactly the request of `Service.check_shutdown`. Raises BadLoad."""
    try:
        read_keywords("check_shutdown", keywords, dict.fromkeys(RequestOptions.__annotations__, Any))
    except BadArgument as error:
        raise BadLoad(*error.args) from None
    settings = parse_settings(keywords)
    if settings.reads_root and keywords.get("expect") is None:
        settings = dataclasses.replace(settings, expect="200-399")
    request = settings.request
    if request.body is None and settings.method in METHODS_WITH_BODY:
        request = dataclasses.replace(request, body=b"")
    if len(request.body or b"") > _MAX_BODY_BYTES:
        raise BadLoad(f"body is larger than {_MAX_BODY_BYTES // 1024} KiB: test the shutdown with a smaller one")
    route = Route(settings.method, settings.path, _addressed(request, address), 0, 0.0)
    port = _container_port(settings.port, publish)
    return CandidateRequests((route,), 1, port, settings.read_timeout, longest_request=settings.longest_request or 0.0)


def traffic_of_load(
    settings: LoadSettings,
    publish: Mapping[int, int] | None,
    address: str,
    slowest: float,
    *,
    is_measured: bool,
    reads: Sequence[Read] = (),
) -> CandidateRequests:
    """Return the load's request if it is a read, and `GET /` as the fallback: a write would change the data.

    `publish` is None if the load did not go straight to the service. `slowest` is the load's longest latency. `reads`
    are a Locust file's read requests.
    """
    if reads and is_measured:
        reads = _preferred_reads(reads, settings)
        settings = dataclasses.replace(settings, scheme=cast(Scheme, reads[0].scheme), port=reads[0].port)
        address = Request(headers=reads[0].headers).host_header
    own = _own_reads(settings, reads) if is_measured else []
    headers = settings.request.headers if is_measured else {}
    accepted = set(settings.accepted.get(ANY_ROUTE, ()))
    root = Route("GET", "/", Request(headers=headers, expect=SUCCESS_STATUSES | accepted), 0, 0.0)
    # Behind a proxy, the load's scheme says nothing about the task's.
    schemes = ("http", "https") if publish is None else (settings.scheme,)
    routes = [
        dataclasses.replace(route, request=dataclasses.replace(_addressed(route.request, address), scheme=scheme))
        for route in (*own, root)
        for scheme in schemes
    ]
    return CandidateRequests(
        tuple(routes),
        own=len(schemes) * len(own),
        port=None if publish is None else _container_port(settings.port, publish),
        timeout=2 * slowest + _TIMEOUT_MARGIN,
        accepts_any_status=True,
        longest_request=settings.longest_request or 0.0,
        reuses_connections=publish is not None and (settings.keep_alive or settings.locustfile is not None),
    )


def _preferred_reads(reads: Sequence[Read], settings: LoadSettings) -> list[Read]:
    """Return the read that `path` names, or else the slowest ones: a proxy may serve some, and a login may expire."""
    by_latency = sorted(reads, key=lambda read: -read.seconds)
    if "path" in settings.left_to_file:
        return by_latency[:_MAX_READS]
    for read in by_latency:
        if settings.path in (read.name, read.path, read.path.partition("?")[0]):
            return [read]
    # The request with the most headers is the likeliest to have the login.
    model = max(reads, key=lambda read: len(read.headers))
    return [dataclasses.replace(model, name=settings.shown_path, path=settings.path)]


def _own_reads(settings: LoadSettings, reads: Sequence[Read]) -> list[Route]:
    if reads:
        sent = [RouteSettings(path=read.path, headers=read.headers, name=read.name) for read in reads]
        return [route.as_route(settings.request) for route in sent]
    if "path" in settings.left_to_file:
        return []
    by_latency = sorted(settings.routes, key=lambda route: -(route.seconds or 0.0))
    routes = [route.as_route(settings.request) for route in by_latency]
    routes = routes or [Route(settings.method, settings.path, settings.request, 0, 0.0, settings.path_name)]
    return list(filter(_is_safe, routes))[:_MAX_READS]


def _is_safe(route: Route) -> bool:
    return route.method in SAFE_METHODS and PLACEHOLDER not in route.path and route.request.body is None


def _container_port(port: int | None, publish: Mapping[int, int]) -> int | None:
    if port is None:
        return next(iter(publish.values()), None)
    return publish.get(port, port)


def _addressed(request: Request, address: str) -> Request:
    """Add the Host header that a load sends: applications may refuse any other."""
    request = request.with_user_agent(_USER_AGENT)
    if request.host_header:
        return request
    return dataclasses.replace(request, headers={**request.headers, "Host": address})
