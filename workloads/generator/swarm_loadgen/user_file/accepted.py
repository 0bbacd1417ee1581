"""The error statuses that a team accepts from the routes of its Locust file. Pure."""

from __future__ import annotations

import fnmatch
from collections.abc import Collection, Mapping

from swarm_loadgen.ids import path_without_ids
from swarm_loadgen.record import ACCEPTED, ANSWERED, HTTP_ERROR, ClientRecord

ANY_ROUTE = "*"
MIN_STATUS = 400
"""If a response with a lower status fails, the file has rejected its content. No status accepts that."""

Accepted = Mapping[str, Collection[int]]
"""Statuses by route: `POST /orders`, or `/orders` for any method. `*` matches any text."""


def route_of(record: ClientRecord) -> str:
    return f"{record.method} {path_without_ids(record.path)}"


def has_error_status(record: ClientRecord) -> bool:
    return record.request_class == HTTP_ERROR and (record.status or 0) >= MIN_STATUS


def accepts(accepted: Accepted, method: str, paths: Collection[str], status: int | None) -> bool:
    """Whether the status is accepted for any of a request's `paths`."""
    routes = (route for route, statuses in accepted.items() if status in statuses)
    return any(_matches(route, method, path) for route in routes for path in paths)


def with_acceptance(record: ClientRecord, accepted: Accepted, unmasked_path: str) -> ClientRecord:
    if has_error_status(record) and accepts(accepted, record.method, (record.path, unmasked_path), record.status):
        return record.altered(request_class=ANSWERED, error=ACCEPTED)
    return record


def _matches(route: str, method: str, path: str) -> bool:
    # Names such as `/items/[id]` are common, and records have no query.
    pattern = route.partition("?")[0].replace("[", "[[]")
    # Locust's own reports show the method twice if the request's name has it too.
    names = (path, f"{method} {path}", f"{method} {method} {path}")
    return any(fnmatch.fnmatchcase(name, pattern) for name in names)
