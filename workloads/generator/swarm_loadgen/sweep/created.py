"""Keeps the records that a Locust file's users create, and reads them back with those users' credentials."""

from __future__ import annotations

import json
from collections import defaultdict
from collections.abc import Iterator, Mapping, Sequence
from typing import Any, NamedTuple
from urllib.parse import quote

import requests

from swarm_loadgen.crawl.addresses import absolute, is_same_origin, matches, target_of
from swarm_loadgen.crawl.danger import is_dangerous_link
from swarm_loadgen.crawl.elements import PageLink
from swarm_loadgen.record import ANSWERED, ClientRecord
from swarm_loadgen.sweep.messages import TASK_SECONDS, ReadRecord
from swarm_loadgen.user_file.accepted import route_of
from swarm_loadgen.user_file.events import headers_of, url_of

_MAX_BYTES = 16 * 1024
_MAX_ROUTES = 10
_MAX_KEPT = 2000
_MAX_READ = 50
"""These two are for each route."""
_MAX_LINKS = 3
_ID_NAMES = ("id", "_id", "uuid", "pk")
_TRIAL = 2
"""A way of reading is given up if it finds none of the first so many records."""


class _Created(NamedTuple):
    time: float
    url: str
    headers: Mapping[str, str]
    location: str
    body: bytes


class _Read(NamedTuple):
    url: str
    member: tuple[str, object] | None = None
    """What an object in the response must have."""


class CreatedRecords:
    def __init__(self) -> None:
        self._of_routes: dict[str, list[_Created]] = defaultdict(list)

    def __bool__(self) -> bool:
        return any(_reads_of(own[0]) for own in self._of_routes.values() if own[_TRIAL:])

    def learn(self, record: ClientRecord, response: Any) -> None:
        """Nothing is parsed yet, because this runs during the load."""
        if (record.method, record.request_class) != ("POST", ANSWERED) or not (record.shape and record.status):
            return
        is_json = "json" in record.shape.media_type and record.body_bytes <= _MAX_BYTES
        has_room = route_of(record) in self._of_routes or len(self._of_routes) < _MAX_ROUTES
        if is_json and has_room:
            own = self._of_routes[route_of(record)]
            if len(own) >= _MAX_KEPT:
                del own[_TRIAL:-_TRIAL:2]
            sent = url_of(response.request), headers_of(response.request)
            own.append(_Created(record.finished, *sent, response.headers.get("Location") or "", response.content))

    def read_back(self, excluded: Sequence[str]) -> Iterator[ReadRecord]:
        """Read an even sample of each route's records, in each way that finds its first ones."""
        for route, own in self._of_routes.items():
            exists: dict[str, list[bool]] = defaultdict(list)
            for created in [*own[:_TRIAL], *own[_TRIAL : -_TRIAL : len(own) // _MAX_READ + 1], *own[_TRIAL:][-_TRIAL:]]:
                for way, read in _reads_of(created).items():
                    if exists[way] != [False] * _TRIAL and not matches(target_of(read.url), excluded):
                        is_found, status = _result_of(read, created.headers)
                        exists[way].append(is_found or status >= 500)
                        yield ReadRecord(route, way, created.time, is_found, status)


def _reads_of(created: _Created) -> dict[str, _Read]:
    """Return each way in which a record may be read, by a name that has no value."""
    try:
        content = json.loads(created.body)
    except (ValueError, RecursionError):
        return {}
    content = content.get("data", content) if isinstance(content, dict) else None
    if not (content and isinstance(content, dict)):
        return {}
    name = next((name for name in _ID_NAMES if name in content), next(iter(content)))
    collection = created.url.partition("?")[0]
    reads = {"its Location": _Read(absolute(created.url, created.location))} if created.location else {}
    # A first member such as `token` or `status` names no record.
    if isinstance(content[name], int | str) and (name in _ID_NAMES or type(content[name]) is int):
        slash = "/" if collection.endswith("/") else ""
        own_url = f"{collection.rstrip('/')}/{quote(str(content[name]), safe='')}{slash}"
        reads |= {"its id": _Read(own_url, (name, content[name])), "its list": _Read(collection, (name, content[name]))}
    links = [value for value in content.values() if isinstance(value, str) and value.startswith(("/", "http"))]
    reads |= {f"its URL {at}": _Read(absolute(created.url, link)) for at, link in enumerate(links[:_MAX_LINKS], 1)}
    origin = absolute(created.url, "/")
    return {
        way: read
        for way, read in reads.items()
        if is_same_origin(read.url, origin) and not is_dangerous_link(PageLink(read.url))
    }


def _result_of(read: _Read, headers: Mapping[str, str]) -> tuple[bool, int]:
    """Return whether the record is found, and the status, or 0."""
    sent = {name: value for name, value in headers.items() if not name.lower().startswith("content-")}
    try:
        with requests.Session() as session:
            session.trust_env = False
            session.verify = False  # as for FastHttpUser; these requests stay in a disposable cluster
            with session.get(read.url, headers=sent, timeout=TASK_SECONDS, allow_redirects=False, stream=True) as got:
                return got.ok and (read.member is None or read.member in _members(got.json())), got.status_code
    except (OSError, ValueError, RecursionError):
        return False, 0


def _members(value: object) -> Iterator[tuple[str, object]]:
    if isinstance(value, dict):
        yield from value.items()
    for child in value.values() if isinstance(value, dict) else value if isinstance(value, list) else ():
        yield from _members(child)
