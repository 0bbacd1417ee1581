"""The options that describe a request, named as in curl, and its workers. Each `dest` is a keyword of `load()`."""

from __future__ import annotations

import argparse
import importlib.util
import re
import sys
from collections.abc import Sequence
from pathlib import Path
from typing import Any

from pytest_swarm.analysis.load_settings.validation import METHODS, SCHEMES
from pytest_swarm.analysis.load_settings.workers import DEFAULT_PORT
from pytest_swarm.cli.arguments import duration
from pytest_swarm.runtime.host.entry_point import UsageError
from swarm_loadgen.config import LOOPBACK, is_grpc
from swarm_loadgen.user_file.accepted import ANY_ROUTE

_FORM = "application/x-www-form-urlencoded"
_JSON = "application/json"
_DEFAULT_STATUSES = "200-399"
_GRPC = "application/grpc"
_SPEED = re.compile(r"([0-9]{1,12}(?:\.[0-9]+)?)([kmg]?)", re.IGNORECASE)
_UNITS = {"": 1, "k": 1024, "m": 1024**2, "g": 1024**3}
_LONGEST_UPLOAD_SECONDS = 30.0
"""Uploads are limited because the change cannot begin until the first ones have finished."""


def add_request_options(command: argparse.ArgumentParser, *, has_url: bool = False, only: Sequence[str] = ()) -> None:
    """Declare the options, or `only` some. `has_url`: the command has `url` as a positional argument."""
    group = command.add_argument_group("request")
    keywords = ["url"] if has_url else []

    def add(*names: str, **settings: Any) -> None:
        if not only or settings.get("dest", names[-1][2:].replace("-", "_")) in only:
            keywords.append(group.add_argument(*names, **settings).dest)

    if not has_url:
        add("--url", metavar="URL", help="URL as your users request it, such as https://shop.example/orders")
        add("--scheme", choices=SCHEMES, help="scheme, if there is no --url (default: detected, else http)")
        add("--path", help="path, if there is no --url (default: /)")
    add(
        "-H",
        "--header",
        dest="headers",
        action="append",
        metavar="'NAME: VALUE'",
        help="request header; may be repeated",
    )
    add("--method", choices=METHODS, help="request method (default: GET, or POST with --data)")
    add("-d", "--data", dest="body", action="append", metavar="TEXT", help="request body; @FILE reads it from a file")
    add("--json", metavar="TEXT", help="JSON request body, with its Content-Type; @FILE reads it from a file")
    add("--limit-rate", type=_speed, metavar="SPEED", help="upload each request body at this speed, such as 100k")
    text = f"statuses that count as success (default: {_DEFAULT_STATUSES})"
    if not has_url:
        text += "; with --locustfile also by route, such as 'POST /orders=409', which may be repeated"
    add("--expect", action="append", default=[], metavar="STATUSES", help=text)
    add("--contains", metavar="TEXT", help="text that a successful response must contain")
    add("--until", metavar="TEXT", help="text that a response must end with, such as the last event of a stream")
    add("--status-only", action="store_true", help="do not infer losses from content, such as a maintenance page")
    add("--cookies", action="store_true", help="store and send cookies, as a browser does")
    add("--assets", action="store_true", help="also request the page's scripts, styles and images")
    text = "connect to HOST2:PORT2 instead of HOST1:PORT1; each part may be empty"
    add("--connect-to", action="append", metavar="HOST1:PORT1:HOST2:PORT2", help=text)
    add("-k", "--insecure", action="store_true", help="do not verify the server's certificate")
    add("--cacert", type=Path, metavar="FILE", help="CA certificates to verify the server with, as PEM")
    text = "read each write back at this path, such as '/orders/{id}'; {id} in the request becomes a unique marker"
    add("--read-back", metavar="PATH", help=text)
    add("--read-back-contains", metavar="TEXT", help="text that shows a write as stored, or its job as done")
    add("--read-back-timeout", type=duration, metavar="TIME", help="how long a write may take to appear (default: 30s)")
    group = command.add_argument_group("workers")
    add("--workers", type=int, metavar="N", help="number of processes on this machine that share the load (default: 1)")
    add("--remote-workers", type=int, metavar="N", help="also wait for this many `swarm-rollout worker` to join")
    text = f"where remote workers join, without authentication (default: {LOOPBACK}:{DEFAULT_PORT})"
    add("--master-address", metavar="IP[:PORT]", help=text)
    command.set_defaults(keywords=keywords)


def request_keywords(args: argparse.Namespace) -> dict[str, Any]:
    """Return the keywords of `load()`. Raises UsageError for a header or file that cannot be read."""
    keywords = {name: getattr(args, name) for name in args.keywords}
    keywords = {name: value for name, value in keywords.items() if value is not None and value is not False}
    headers = _headers(keywords.pop("headers", ()))
    content_type = next((value for name, value in headers.items() if name.lower() == "content-type"), None)
    is_binary = (content_type or "").startswith(_GRPC)
    if is_grpc(headers) and importlib.util.find_spec("h2") is None:
        raise UsageError("gRPC needs HTTP/2: install the extra http2 of pytest-swarm-rollout, or `pip install h2`")
    body = _body(keywords.pop("body", ()), is_binary=is_binary)
    default_type = _FORM
    if "json" in keywords:
        if body is not None:
            raise UsageError("--json already sets the body: remove --data")
        body = _body_part(keywords.pop("json"), is_binary=True)
        default_type = _JSON
    if "expect" in keywords:
        keywords["expect"] = _expected(keywords["expect"])
    if body is None and is_binary:
        # Every gRPC call has a message, which may be empty.
        body = b""
    if "limit_rate" in keywords:
        keywords["body_seconds"] = _upload_seconds(body, keywords.pop("limit_rate"))
    if body is not None:
        keywords["body"] = body
        if content_type is None:
            headers["Content-Type"] = default_type
    if headers:
        keywords["headers"] = headers
    if "cacert" in keywords:
        keywords["cacert"] = _read(keywords["cacert"]).decode(errors="replace")
    return keywords


def _expected(values: Sequence[str]) -> str | dict[str, str]:
    """Parse [ROUTE=]STATUSES. A route's values add up. Without a route, the last one wins."""
    by_route = {ANY_ROUTE: _DEFAULT_STATUSES}
    for value in values:
        route, _, statuses = value.rpartition("=")
        if route in by_route:
            statuses = f"{by_route[route]},{statuses}"
        by_route[route or ANY_ROUTE] = statuses
    return by_route if len(by_route) > 1 else by_route[ANY_ROUTE]


def _speed(text: str) -> float:
    """Parse bytes per second as curl does."""
    found = _SPEED.fullmatch(text)
    if not found or not float(found[1]):
        raise argparse.ArgumentTypeError(f"expected bytes per second, such as 500, 100k or 2M, not {text!r}")
    return float(found[1]) * _UNITS[found[2].lower()]


def _upload_seconds(body: bytes | None, speed: float) -> float:
    if not body:
        raise UsageError("--limit-rate slows down the request body, and there is none: add --data @FILE")
    seconds = len(body) / speed
    if seconds > _LONGEST_UPLOAD_SECONDS:
        raise UsageError(
            f"an upload of {len(body)} bytes would take {seconds:.1f} s, and the limit is "
            f"{_LONGEST_UPLOAD_SECONDS:g} s: raise --limit-rate, or send less --data"
        )
    return seconds


def _headers(lines: Sequence[str]) -> dict[str, str]:
    headers: dict[str, str] = {}
    for line in lines:
        name, colon, value = line.partition(":")
        if not colon or not name.strip():
            # Not shown: it may be a secret.
            raise UsageError(
                "a --header lacks its name or its colon: expected 'NAME: VALUE', such as 'Accept: text/html'"
            )
        if name.lower() in map(str.lower, headers):
            raise UsageError(f"--header has {name!r} twice: join both values with a comma")
        headers[name] = value.strip(" \t")
    return headers


def _body(parts: Sequence[str], *, is_binary: bool) -> bytes | None:
    """Join the parts as form fields. As in curl, line breaks are removed from a file, unless it is binary."""
    if not parts:
        return None
    return b"&".join(_body_part(part, is_binary=is_binary) for part in parts)


def _body_part(part: str, *, is_binary: bool) -> bytes:
    if not part.startswith("@"):
        return part.encode(errors="surrogateescape")
    content = _read(Path(part[1:]))
    return content if is_binary else content.translate(None, b"\r\n\0")


def _read(file: Path) -> bytes:
    try:
        return sys.stdin.buffer.read() if str(file) == "-" else file.expanduser().read_bytes()
    except OSError as error:
        raise UsageError(f"{file} cannot be read: {error.strerror}") from None
