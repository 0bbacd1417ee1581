"""HTTP requests and responses as data. They hold credentials, so they stay in memory and out of reprs. Pure."""

from __future__ import annotations

import dataclasses
import functools
import json
from collections.abc import Iterable
from typing import Any
from urllib.parse import parse_qsl

from pytest_swarm.stack.client.operations import Definition, graphql_operation, operation_name
from swarm_loadgen import patterns
from swarm_loadgen.config import SAFE_METHODS

Headers = tuple[tuple[str, str], ...]
MAX_BODY_BYTES = 1024 * 1024
"""A request with a larger body is not recorded, and only this much of a response is compared."""


@dataclasses.dataclass(frozen=True, kw_only=True, repr=False)
class _Message:
    headers: Headers = ()
    body: bytes = b""

    def header(self, name: str) -> str:
        """Return the first value of a header, or an empty string. `name` is in lowercase."""
        return next((value for key, value in self.headers if key.lower() == name), "")

    @property
    def media_type(self) -> str:
        return self.header("content-type").partition(";")[0].strip().lower()

    def json(self) -> Any:
        """Return the body as JSON, whatever its media type; None if it is not JSON."""
        return parse_json(self.body)


@dataclasses.dataclass(frozen=True, repr=False)
class Request(_Message):
    method: str
    target: str
    """The path, with its query."""

    @property
    def path(self) -> str:
        return self.target.partition("?")[0]

    @property
    def is_write(self) -> bool:
        """Whether the request may change data. GraphQL sends its queries with POST."""
        return self.method not in SAFE_METHODS and self.graphql().kind != "query"

    @property
    def is_navigation(self) -> bool:
        """Whether a browser opens the response as a page or a frame."""
        return self.header("sec-fetch-mode") == "navigate"

    def graphql(self) -> Definition:
        """Return the type and the name of a GraphQL operation, or a batch; empty strings for any other request."""
        found = [*map(graphql_operation, self._calls)] if self.method == "POST" and b'"query"' in self.body else []
        if not found or not all(kind for kind, _ in found):
            return Definition()
        return Definition(min(kind for kind, _ in found), self.operation)  # one mutation makes a batch a mutation

    @functools.cached_property
    def operation(self) -> str:
        """The GraphQL operations or JSON-RPC methods that the request calls; empty for any other request."""
        return ",".join(sorted({*map(operation_name, self._calls)} - {""}))

    @functools.cached_property
    def _calls(self) -> list[Any]:
        if self.method == "GET":
            query = parse_qsl(self.target.partition("?")[2])
            return [{name: parse_json(value) if name == "extensions" else value for name, value in query}]
        return document if isinstance(document := self.json(), list) else [document]


@dataclasses.dataclass(frozen=True, repr=False)
class Response(_Message):
    status: int
    """0 if there was no response."""
    error: str = ""
    """Why there was no response."""
    started: float = 0.0
    finished: float = 0.0

    @property
    def redirect(self) -> str:
        """Where the response sends a browser or a page's script; empty if it does not."""
        status, location = patterns.as_redirect(self.status, self.header)
        return location if status // 100 == 3 else ""

    @property
    def html(self) -> str:
        """The body if its type is HTML; otherwise empty."""
        return self.body.decode(errors="replace") if "html" in self.media_type else ""

    @functools.cached_property
    def document(self) -> Any:
        """The body if its type is JSON, with JSON lines as a list; otherwise None."""
        if "json" not in self.media_type:
            return None
        if (whole := self.json()) is not None:
            return whole
        lines = [parse_json(line) for line in self.body.splitlines() if line.strip()]
        return lines if lines and None not in lines else None


def parse_json(text: str | bytes) -> Any:
    """Return None if the text is not JSON."""
    try:
        return json.loads(text)
    except (ValueError, RecursionError):
        return None


def without(headers: Iterable[tuple[str, str]], names: Iterable[str]) -> Headers:
    """Return the headers except those with these lowercase names."""
    unwanted = frozenset(names)
    return tuple((name, value) for name, value in headers if name.lower() not in unwanted)
