"""The routes of a load that sends many different requests in turn. Pure."""

from __future__ import annotations

import dataclasses
from collections.abc import Mapping, Sequence

from pytest_swarm.analysis.load_settings.validation import RESERVED_HEADERS
from swarm_loadgen.config import Method, Route
from swarm_loadgen.request import SUCCESS_STATUSES, Request

MAX_ENTRIES = 5000
MAX_DISTINCT = 300


@dataclasses.dataclass(frozen=True, kw_only=True)
class RouteSettings:
    """One request of a load. `{id}` in its path or body becomes a unique marker."""

    method: Method = "GET"
    path: str = dataclasses.field(repr=False)
    """Includes the query."""
    headers: Mapping[str, str] = dataclasses.field(default_factory=dict, repr=False, hash=False)
    """Added to the headers of the load, or replacing them. Those that the load sets itself are ignored."""
    body: bytes | None = dataclasses.field(default=None, repr=False)
    expect: frozenset[int] = SUCCESS_STATUSES
    name: str
    """The path as records and reports show it, such as /checks/*/log. The real path may hold secrets."""
    is_stateful: bool = False
    """Whether the request has credentials, which may expire, or is a write, which may use up a quota."""
    public: tuple[str, ...] = dataclasses.field(default=(), repr=False, compare=False)
    """The values in the query and the body that are not masked."""
    seconds: float | None = dataclasses.field(default=None, compare=False)
    """The latency of this request without any load, if it is known."""

    def as_route(self, common: Request) -> Route:
        """Return the route for the load generator. `common` has the scheme, the TLS settings and default headers."""
        own = {name: value for name, value in self.headers.items() if name.lower() not in RESERVED_HEADERS}
        replaced = {name.lower() for name in own}
        headers = {name: value for name, value in common.headers.items() if name.lower() not in replaced} | own
        request = dataclasses.replace(
            common, headers=headers, body=self.body, expect=frozenset(self.expect), contains="", until=""
        )
        return Route(
            self.method, self.path, request, body_bytes=0, body_seconds=0.0, name=self.name, public=self.public
        )


def distinct_routes(routes: Sequence[RouteSettings]) -> dict[RouteSettings, int]:
    """Number the distinct routes in the order of their first occurrence."""
    return {route: number for number, route in enumerate(dict.fromkeys(routes))}


def check_routes(routes: Sequence[RouteSettings]) -> None:
    """Raise ValueError if there are too many."""
    if len(routes) > MAX_ENTRIES or len(distinct_routes(routes)) > MAX_DISTINCT:
        raise ValueError(f"a load has at most {MAX_ENTRIES} routes, {MAX_DISTINCT} of them distinct: remove some")
