"""Keeps a successful GET request of each route, for the shutdown check to repeat."""

from __future__ import annotations

from collections.abc import Iterator
from typing import Any
from urllib.parse import urlsplit

from requests.utils import requote_uri

from swarm_loadgen.ids import path_without_ids
from swarm_loadgen.record import ANSWERED, ClientRecord
from swarm_loadgen.request import SUCCESS_STATUSES
from swarm_loadgen.user_file.events import headers_of, url_of
from swarm_loadgen.user_file.reports import Read
from swarm_loadgen.user_file.site import Site, address_of

_MAX_ROUTES = 200


def is_good_read(record: ClientRecord) -> bool:
    # A streamed response has no shape, and may never end.
    is_complete = record.request_class == ANSWERED and record.shape is not None
    return record.method == "GET" and record.status in SUCCESS_STATUSES and is_complete


class Reads:
    def __init__(self, site: Site) -> None:
        self._site = site
        self._latest: dict[str, tuple[Any, float]] = {}

    def on_response(self, record: ClientRecord, response: object) -> None:
        if not is_good_read(record):
            return
        name = path_without_ids(record.path)
        if name in self._latest or len(self._latest) < _MAX_ROUTES:
            _, lowest = self._latest.get(name, (None, record.seconds))
            # After a redirect, this is the last request.
            self._latest[name] = (getattr(response, "request", None), min(lowest, record.seconds))

    def of_site(self) -> Iterator[Read]:
        for name, (request, seconds) in self._latest.items():
            url = url_of(request)
            address = address_of(url)
            port = self._site.published_port(address) if address else None
            if port is None:
                continue
            parts = urlsplit(url)
            path = requote_uri(f"{parts.path or '/'}?{parts.query}".removesuffix("?"))
            headers = headers_of(request)
            if "host" not in map(str.lower, headers):
                headers["Host"] = parts.netloc.rpartition("@")[2]
            yield Read(name, parts.scheme, port, path, headers, seconds)
