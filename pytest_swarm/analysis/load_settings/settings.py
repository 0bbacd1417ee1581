"""The settings of a load, and how they are parsed from the keywords of `load()`. Pure."""

from __future__ import annotations

import dataclasses
import math
from collections.abc import Iterable, Mapping, Sequence
from pathlib import Path
from typing import Any, Literal
from urllib.parse import unquote, unquote_plus

from pytest_swarm.analysis.load_settings import locustfile, read_back, validation, workers
from pytest_swarm.analysis.load_settings.keywords import LoadOptions, Scheme, Targets
from pytest_swarm.analysis.load_settings.routes import RouteSettings, check_routes, distinct_routes
from pytest_swarm.analysis.load_settings.url import Destination, destination, read_connect_to, read_url
from pytest_swarm.analysis.responses.classification import Rules
from pytest_swarm.runtime.arguments import annotations_of, read_keywords
from pytest_swarm.runtime.errors import ExpectedError
from pytest_swarm.runtime.messages import Message
from pytest_swarm.runtime.values import (
    invalid,
    unexpected,
)
from swarm_loadgen.config import DEFAULT_USERS, METHODS_WITH_BODY, READABLE_ENCODINGS, Method
from swarm_loadgen.path_mask import PathMask
from swarm_loadgen.request import SUCCESS_STATUSES, Request

AFTER_SECONDS = 5.0
"""How long an open-ended load continues after the change."""
MAX_LOAD_SECONDS = 3600.0
"""The time limit of an open-ended load, whatever happens to the cluster."""

MAX_STOP_SECONDS = 600.0
"""The shutdown check kills a task after this time, even if its grace period is longer."""

_CLOSED_ONLY = ("users", "requests", "failure_pause", "first_source_port", "deadline")
_OPEN_ONLY = ("rate", "duration", "late_after")
_READ_LATER = (
    *("path", "url", "connect_to", "cacert", "headers", "body", "json", "expect", "contains", "until"),
    *locustfile.OWN_KEYWORDS,
)
"""These are parsed only where they apply, so that no error asks to correct a keyword that must be removed."""
_HELD = ("websocket", "stream")


class BadLoad(ExpectedError, TypeError):
    """The settings of a load are invalid; the message explains how to fix them."""


@dataclasses.dataclass(frozen=True)
class LoadSettings:
    """The parsed settings of a load. Times are seconds. `Load.__call__` in plugin/load.py explains each keyword."""

    users: int = DEFAULT_USERS
    requests: int | None = 500
    rate: float | None = None
    duration: float | None = None
    late_after: float = 0.5
    deadline: float = 300.0
    failure_pause: float = 0.2
    minimum_rate: float = 0.0
    targets: Targets = "one-node"
    port: int | None = None
    first_source_port: int | None = None
    connect_timeout: float = 5.0
    read_timeout: float = 30.0
    longest_request: float | None = None
    keep_alive: bool = False
    cookies: bool = False
    assets: bool = False
    method: Method = "GET"
    scheme: Scheme = "http"
    # Failed assertions print the repr, so fields that may hold secrets are omitted from it.
    path: str = dataclasses.field(default="/", repr=False)
    headers: Mapping[str, str] = dataclasses.field(default_factory=dict, repr=False)
    body: str | bytes | None = dataclasses.field(default=None, repr=False)
    body_bytes: int = 1
    body_seconds: float = 0.0
    url: str | None = dataclasses.field(default=None, repr=False)
    connect_to: str | Sequence[str] = ()
    insecure: bool = False
    cacert: str | None = dataclasses.field(default=None, repr=False)
    expect: int | str | Iterable[int] = SUCCESS_STATUSES
    contains: str | None = None
    until: str | None = None
    status_only: bool = False
    read_back: str | None = dataclasses.field(default=None, repr=False)
    read_back_contains: str | None = None
    read_back_timeout: float = 30.0
    websocket: str = dataclasses.field(default="", repr=False)
    websocket_message: str = dataclasses.field(default="", repr=False)
    websocket_heartbeat: str = dataclasses.field(default="", repr=False)
    stream: str = dataclasses.field(default="", repr=False)
    locustfile: Path | None = None
    env: Mapping[str, str] = dataclasses.field(default_factory=dict, repr=False)
    options: Sequence[str] = dataclasses.field(default=(), repr=False)
    tags: Sequence[str] = ()
    exclude_tags: Sequence[str] = ()
    before: float = 4.0
    sweep: bool = True
    crawl: bool = False
    """The default is `True` for a stack, and for a Locust file."""
    exclude_paths: Sequence[str] = ()
    workers: int = 1
    remote_workers: int = 0
    master_address: str | None = None
    routes: tuple[RouteSettings, ...] = dataclasses.field(default=(), repr=False)
    """Requests that are sent in turn instead of the single one. Not a keyword of `load()`."""
    masked: tuple[str, ...] = dataclasses.field(default=(), repr=False)
    """Further secrets to mask, such as a recorded login's password or a token in the path. Not a keyword either."""
    on_overload: Literal["continue", "lower", "stop"] = dataclasses.field(default="continue", repr=False)
    """What an open-ended load does if its rate overloads a service before the change. Not a keyword either."""
    follows_redirects: bool = dataclasses.field(default=False, repr=False)
    """Whether the load moves to the page to which its first requests are redirected. Not a keyword either."""
    accepted: Mapping[str, Sequence[int]] = dataclasses.field(default_factory=dict, repr=False)
    """The error statuses that `expect` accepts from a Locust file, by route. Not a keyword either."""
    left_to_file: frozenset[str] = dataclasses.field(default=frozenset(), repr=False)
    """Which of `users`, `port` and `path` the test leaves to its Locust file. Not a keyword either."""

    def __post_init__(self) -> None:
        check_routes(self.routes)
        workers.check_settings(vars(self))

    @property
    def is_open_ended(self) -> bool:
        """Whether the load runs until it is stopped, rather than for a duration or a number of requests."""
        return self.duration is None and (self.requests is None or self.locustfile is not None)

    @property
    def sweeps_own_page(self) -> bool:
        """Whether the sweeps start at the page of a built-in load. They would use up one that ends by itself."""
        return self.locustfile is None and self.crawl and self.is_open_ended and self.deadline == MAX_LOAD_SECONDS

    @property
    def reads_root(self) -> bool:
        return self.path == "/" and self.method in ("GET", "HEAD") and self.locustfile is None

    @property
    def minimum_sent(self) -> int:
        return self.requests or 1

    @property
    def rules(self) -> Rules:
        return Rules(self.status_only, {(route.method, route.name): route.is_stateful for route in self.routes})

    @property
    def request(self) -> Request:
        url = None if self.url is None else read_url(self.url)
        has_host = any(name.lower() == "host" for name in self.headers)
        return Request(
            scheme=self.scheme,
            expect=validation.read_statuses(self.expect),
            headers={**self.headers, **({} if url is None or has_host else {"Host": url.host_header})},
            body=None if self.body is None else validation.read_body(self.body),
            contains=self.contains or "",
            until=self.until or "",
            tls_name="" if url is None else url.host.strip("[]"),
            is_verified=url is not None and url.scheme == "https" and not self.insecure,
            cacert=self.cacert or "",
        )

    @property
    def shown_path(self) -> str:
        """The path as it is recorded: without its query, which may contain a secret."""
        return self.path_name or self.path.partition("?")[0]

    @property
    def path_name(self) -> str:
        """The path with `*` for the segments that are `masked`; empty if it has none."""
        path = self.path.partition("?")[0]
        masked = set(self.masked)
        secrets = [part for part in path.split("/") if masked & {part, unquote(part), unquote_plus(part)}]
        return PathMask(secrets)(path) if secrets else ""

    @property
    def destination(self) -> Destination | None:
        return None if self.url is None else destination(read_url(self.url), self.connect_to)

    @property
    def request_timeout(self) -> float:
        """The time after which a request has ended, whatever the service does."""
        return self.connect_timeout + self.body_seconds + self.read_timeout

    @property
    def warm_up(self) -> int:
        """How many requests must end before the load counts as running: one per user, or those of one second."""
        if self.locustfile is not None:
            return 1
        # Slow uploads need at least two requests, because `watch` sends its first request at full speed.
        fewest = 2 if self.body_seconds else 1
        count = self.users if self.rate is None else max(fewest, int(self.rate))
        # Every route needs a response before the change, to compare later ones with.
        count += len(distinct_routes(self.routes)) * (2 if self.read_back else 1)
        return count if self.requests is None else min(self.requests, count)


def parse_settings(keywords: Mapping[str, Any]) -> LoadSettings:
    """Validate the keywords of a load. Raises BadLoad."""
    try:
        return _parse(keywords)
    except ValueError as error:
        raise BadLoad(error.args[0] if isinstance(error.args[0], Message) else str(error)) from None


def until_stopped(keywords: dict[str, Any]) -> dict[str, Any]:
    """Make a closed load open-ended, unless its keywords set a number of requests."""
    is_closed = all(keywords.get(name) is None for name in ("locustfile", *_OPEN_ONLY))
    return {"requests": None, **keywords} if is_closed else keywords


def _parse(keywords: Mapping[str, Any]) -> LoadSettings:
    annotations = {**annotations_of(LoadOptions), **dict.fromkeys(_READ_LATER, Any)}
    read_keywords("a load", keywords, dict.fromkeys(annotations, Any))
    has_locustfile = keywords.get("locustfile") is not None
    # None selects the default, except that it makes a closed load open-ended, as a locustfile is anyway.
    given = {name: value for name, value in keywords.items() if value is not None}
    if "requests" in keywords and not has_locustfile:
        given["requests"] = keywords["requests"]
    values = read_keywords("a load", given, annotations)
    if has_locustfile and (extra := [name for name in values if name not in locustfile.KEYWORDS]):
        raise invalid("locustfile", "defines its own requests: remove {extra}", extra=_names(extra))
    if not 0 < values.get("longest_request", 1) <= MAX_STOP_SECONDS:
        raise unexpected("longest_request", keywords["longest_request"], "a time of up to 10 minutes, such as '30s'")
    if bad := [path for path in values.get("exclude_paths", ()) if not path.startswith(("/", "*"))]:
        raise unexpected("exclude_paths", bad[0], "a pattern for a path, such as '/admin/*'")
    if has_locustfile:
        return _locustfile_load({"crawl": True, **values})
    _read_request(values)
    if extra := [name for name in locustfile.OWN_KEYWORDS if values.get(name)]:
        raise invalid("locustfile", "is missing: add {use.locustfile}, or remove {extra}", extra=_names(extra))
    if values.get("sweep") is False:
        values["crawl"] = False
    for name in locustfile.OWN_KEYWORDS:
        values.pop(name, None)
    has_body = values.get("body") is not None or values.get("method") in METHODS_WITH_BODY
    if not has_body and (extra := [name for name in ("body_bytes", "body_seconds") if values.get(name)]):
        raise invalid("body", "is missing: add it or {use.method:'POST'}, or remove {extra}", extra=_names(extra))
    if {"users", "duration"} <= values.keys() and not {"rate", "late_after"} & values.keys():
        return _timed_closed_load(values)
    if any(values.get(name) is not None for name in _OPEN_ONLY):
        return _open_load(values)
    if values.get("requests", 0) is None:
        values.setdefault("deadline", MAX_LOAD_SECONDS)
    return LoadSettings(**values)


def _timed_closed_load(values: Mapping[str, Any]) -> LoadSettings:
    if extra := [name for name in ("requests", "deadline") if values.get(name) is not None]:
        raise invalid("duration", "already ends the load: remove it, or {extra}", extra=_names(extra))
    _check_duration(values["duration"])
    return dataclasses.replace(LoadSettings(**values), requests=None, deadline=values["duration"])


def _open_load(values: Mapping[str, Any]) -> LoadSettings:
    if extra := [name for name in _CLOSED_ONLY if name in values]:
        problem = (
            "and {name.duration} define an open load: remove them, or remove {extra}, which only a closed load has"
        )
        raise invalid("rate", problem, extra=_names(extra))
    rate = values.get("rate")
    duration = values.get("duration")
    if not rate or rate < 0:
        raise unexpected("rate", rate, "a number above 0 for an open load")
    _check_duration(duration)
    settings = LoadSettings(**values, users=0, requests=None, deadline=MAX_LOAD_SECONDS)
    if duration is None:
        return settings
    # The last request is due one interval before the end. Rounding makes 0.1 * 30 exactly 3.
    requests = max(1, math.ceil(round(rate * duration, 6)))
    return dataclasses.replace(settings, requests=requests, deadline=duration + settings.late_after)


def _locustfile_load(values: dict[str, Any]) -> LoadSettings:
    _check_duration(values.get("duration"))
    own = locustfile.take_settings(values)
    _read_request(values)
    values |= own
    # The number of requests is known only at the end, and must be at least 1.
    return LoadSettings(**values, requests=1, deadline=values.get("duration") or MAX_LOAD_SECONDS)


def _check_duration(duration: float | None) -> None:
    if duration is not None and duration <= 0:
        raise unexpected("duration", duration, "a number above 0, or None")


def _read_request(values: dict[str, Any]) -> None:
    """Validate and normalise the keywords that describe a request."""
    if "json" in values:
        _read_json(values)
    if values.get("body") is not None:
        if values.get("body_bytes"):
            raise invalid("body", "and {name.body_bytes} both set the body: remove {name.body_bytes}")
        values["body"] = validation.read_body(values["body"])
        values.setdefault("method", "POST")
    method = values.get("method", "GET")
    values["headers"] = validation.read_headers(values.get("headers") or {})
    values["expect"] = validation.read_statuses(values.get("expect", SUCCESS_STATUSES))
    for name in ("contains", "until"):
        if values.get(name) is not None:
            validation.check_text(name, values[name])
            if method == "HEAD":
                raise invalid(name, "needs a body, which a response to HEAD lacks: remove it, or change {name.method}")
            _check_encodings(name, values["headers"])
    if values.get("assets"):
        if values.get("rate") is None:
            raise invalid("assets", "needs an open load: add {use.rate}")
        if method != "GET":
            raise invalid("assets", "needs GET requests, not {method}: remove it, or change the method", method=method)
        _check_encodings("assets", values["headers"])
    _read_url(values)
    validation.check_path(values.get("path", "/"))
    read_back.read_keywords(values)
    for name in _HELD:
        if values.get(name):
            validation.check_path(values[name], name=name)
    if not values.get("websocket") and (values.get("websocket_message") or values.get("websocket_heartbeat")):
        raise invalid("websocket_message", "and {name.websocket_heartbeat} need {use.websocket}")
    if values.get("scheme") == "https" and values.get("first_source_port") is not None:
        raise invalid("first_source_port", "does not work with TLS: remove it, or use {use.scheme:'http'}")


def _read_json(values: dict[str, Any]) -> None:
    if extra := [name for name in ("body", "body_bytes") if name in values]:
        raise invalid("json", "already sets the body: remove {extra}", extra=_names(extra))
    values["body"] = validation.encode_json(values.pop("json"))
    headers = validation.read_headers(values.get("headers") or {})
    if "content-type" not in map(str.lower, headers):
        values["headers"] = {**headers, "Content-Type": "application/json"}


def _check_encodings(setting: str, headers: Mapping[str, str]) -> None:
    accepted = next((value for name, value in headers.items() if name.lower() == "accept-encoding"), "")
    for item in accepted.split(","):
        encoding = item.partition(";")[0].strip().lower()
        if encoding and encoding not in READABLE_ENCODINGS:
            raise invalid(setting, "cannot read pages in {encoding}: remove it from Accept-Encoding", encoding=encoding)


def _read_url(values: dict[str, Any]) -> None:
    """Set the scheme and the path from the URL, and validate the keywords that need a URL."""
    if values.get("url") is None:
        if extra := [name for name in ("connect_to", "cacert") if values.get(name)]:
            problem = "is missing: add {use.url:'https://shop.example/'}, or remove {extra}"
            raise invalid("url", problem, extra=_names(extra))
        return
    url = read_url(values["url"])
    if extra := [name for name in ("scheme", "path") if name in values]:
        raise invalid("url", "includes the scheme and the path: remove {extra}", extra=_names(extra))
    values["scheme"] = url.scheme
    values["path"] = url.path
    values["connect_to"] = read_connect_to(values.get("connect_to") or ())
    if values.get("cacert") is not None:
        if url.scheme != "https" or values.get("insecure"):
            raise invalid("cacert", "applies only to an https URL without {name.insecure}: remove it")
        values["cacert"] = validation.read_certificates(values["cacert"])


def _names(settings: Iterable[str]) -> Message:
    return Message(" and ".join(f"{{name.{setting}}}" for setting in settings))
