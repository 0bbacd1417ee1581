"""Selects the route of each request, and fills in its marker. Pure."""

from __future__ import annotations

import dataclasses
import itertools
import re
import urllib.parse
from collections.abc import Iterator, Sequence

from swarm_loadgen.config import METHODS_WITH_BODY, Config, Route
from swarm_loadgen.markers import PLACEHOLDER, marker, marker_prefix
from swarm_loadgen.masking import MAX_REQUEST_VALUES, Mask, request_values
from swarm_loadgen.share import WHOLE, Share


class Routes:
    """The requests of a load: its single route, or its many routes in turn."""

    def __init__(self, config: Config, share: Share = WHOLE) -> None:
        routes = [_with_filler(route) for route in config.routes or [config.route]]
        # Each route is sent once at the start, so that all have a response before the change.
        cycle = itertools.cycle([routes[index] for index in config.order or [0]])
        self._turns = share.select(itertools.chain(routes, cycle))
        self._write = _with_filler(config.route) if config.read_back else None
        # Beside many routes, every second request is the write.
        self._is_write = itertools.cycle([self._write is not None, *([False] if config.routes else [])])
        self.prefix = marker_prefix(config.run_id) if config.routes or config.read_back else ""
        in_read = request_values({}, None, config.read_back.path if config.read_back else "")
        values = itertools.chain(in_read, config.masked, secret_values([config.route, *config.routes]))
        self.mask = Mask.of(values, marker_prefix=self.prefix).with_settings(Mask.of(config.confidential))

    def next(self, number: int) -> tuple[Route, bool]:
        """Return the request with this number, and whether it is a write to read back."""
        write = self._write if next(self._is_write) else None
        route = write or next(self._turns)
        return _with_marker(route, marker(self.prefix, number)) if self.prefix else route, write is not None


def _with_marker(route: Route, text: str) -> Route:
    body = route.request.body and route.request.body.replace(PLACEHOLDER.encode(), text.encode())
    headers = {name: value.replace(PLACEHOLDER, text) for name, value in route.request.headers.items()}
    request = dataclasses.replace(route.request, body=body, headers=headers)
    name = route.name or route.path.partition("?")[0]
    return dataclasses.replace(route, path=route.path.replace(PLACEHOLDER, text), request=request, name=name)


def secret_values(routes: Sequence[Route]) -> Iterator[str]:
    """Yield what must not be recorded. Headers come first, so that no number of large bodies can displace them."""
    for route in routes:
        yield from request_values(route.request.headers, None, "")
        yield from (value for value in request_values({}, None, route.path) if value not in route.public)
        if route.name:
            hidden = set(route.path.partition("?")[0].split("/")) - {*re.split("[/? ]", route.name), PLACEHOLDER}
            yield from (*hidden, *map(urllib.parse.unquote, hidden))
    for route in routes:
        for value in itertools.islice(dict.fromkeys(request_values({}, route.request.body, "")), MAX_REQUEST_VALUES):
            yield from () if value in route.public else value.split(PLACEHOLDER)


def _with_filler(route: Route) -> Route:
    if route.request.body is not None or route.method not in METHODS_WITH_BODY:
        return route
    return dataclasses.replace(route, request=dataclasses.replace(route.request, body=b"x" * route.body_bytes))
