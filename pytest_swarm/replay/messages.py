"""HTTP requests and responses as data. They hold credentials, so they stay in memory and out of reprs. Pure."""

from __future__ import annotations

import dataclasses
import json
import re
from collections.abc import Iterable
from typing import Any

from swarm_loadgen.config import SAFE_METHODS

Headers = tuple[tuple[str, str], ...]
MAX_BODY_BYTES = 1024 * 1024
"""A request with a larger body is not recorded, and only this much of a response is compared."""
_GRAPHQL = re.compile(r"\s*(?:(query|mutation)\b\s*(\w*)[^{]*)?\{\s*(\w+)\b(?!\s*[=!])")
_GRAPHQL_KEYS = frozenset({"query", "variables", "operationName", "extensions"})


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
        try:
            return json.loads(self.body)
        except (ValueError, RecursionError):
            return None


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
        return self.method not in SAFE_METHODS and self.graphql()[0] != "query"

    @property
    def is_navigation(self) -> bool:
        """Whether a browser opens the response as a page or a frame."""
        return self.header("sec-fetch-mode") == "navigate"

    def graphql(self) -> tuple[str, str]:
        """Return the type and the name of a GraphQL operation; empty strings for any other request."""
        document = self.json() if self.method == "POST" and b'"query"' in self.body else None
        if not isinstance(document, dict) or not _GRAPHQL_KEYS.issuperset(document):
            return "", ""
        found = _GRAPHQL.match(str(document.get("query")))
        if not found or (found[1] != "mutation" and re.search(r"\bmutation\b", found.string)):
            return "", ""
        return found[1] or "query", found[2] or found[3]


@dataclasses.dataclass(frozen=True, repr=False)
class Response(_Message):
    status: int
    """0 if there was no response."""
    error: str = ""
    """Why there was no response."""
    started: float = 0.0
    finished: float = 0.0


def without(headers: Iterable[tuple[str, str]], names: Iterable[str]) -> Headers:
    """Return the headers except those with these lowercase names."""
    unwanted = frozenset(names)
    return tuple((name, value) for name, value in headers if name.lower() not in unwanted)
