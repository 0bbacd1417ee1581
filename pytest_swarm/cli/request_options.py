"""What a command sends, with curl's names for it where curl has them: the options, and the keywords of `load()`."""

from __future__ import annotations

import argparse
import importlib.util
import re
import sys
from collections.abc import Sequence
from pathlib import Path
from typing import Any

from pytest_swarm.host.entry_point import UsageError
from pytest_swarm.load.validation import METHODS, SCHEMES
from swarm_loadgen.config import is_grpc

_FORM = "application/x-www-form-urlencoded"
_GRPC = "application/grpc"
_SPEED = re.compile(r"([0-9]{1,12}(?:\.[0-9]+)?)([kmg]?)", re.IGNORECASE)
_UNITS = {"": 1, "k": 1024, "m": 1024**2, "g": 1024**3}
_LONGEST_UPLOAD_SECONDS = 30.0
"""The first uploads have to end before the load counts as running."""


def add_request_arguments(command: argparse.ArgumentParser, *, has_url: bool = False) -> None:
    """Declare them: `dest` is the keyword of `load()`, if it has one. `has_url`: the command has its own `url`."""
    keywords = ["url"] if has_url else []

    def add(*names: str, **settings: Any) -> None:
        keywords.append(command.add_argument(*names, **settings).dest)

    if not has_url:
        add("--url", metavar="URL", help="what is asked for, as your users do: https://shop.example/orders")
        add("--scheme", choices=SCHEMES, help="without a URL (default: as the port speaks, else http)")
        add("--path", help="without a URL (default: /)")
    add("-H", "--header", dest="headers", action="append", metavar="'NAME: VALUE'", help="may be repeated")
    add("--method", choices=METHODS, help="(default: GET, with --data POST)")
    add("-d", "--data", dest="body", action="append", metavar="TEXT", help="what is sent; @FILE: what this file has")
    add("--limit-rate", type=_speed, metavar="SPEED", help="upload each request body at this speed, such as 100k")
    add("--expect", default="200-399", help="the statuses of a good answer (default: %(default)s)")
    add("--contains", metavar="TEXT", help="what a good answer has in it")
    add("--until", metavar="TEXT", help="what it ends with, such as the last event of a stream")
    add("--cookies", action="store_true", help="keep the cookies that come, as a browser does")
    add("--assets", action="store_true", help="ask for the scripts, styles and images that a page names, too")
    add(
        "--connect-to",
        action="append",
        metavar="HOST1:PORT1:HOST2:PORT2",
        help="where requests for a host and port go instead; each part may be empty",
    )
    add("-k", "--insecure", action="store_true", help="accept any certificate")
    add("--cacert", type=Path, metavar="FILE", help="who may have signed the certificate, as PEM")
    command.set_defaults(keywords=keywords)


def request_keywords(options: argparse.Namespace) -> dict[str, Any]:
    """The keywords of `load()` for what was said. Raises UsageError for a header or file that cannot be read."""
    said = {name: getattr(options, name) for name in options.keywords}
    said = {name: value for name, value in said.items() if value not in (None, False)}
    headers = _headers(said.pop("headers", ()))
    said_type = next((value for name, value in headers.items() if name.lower() == "content-type"), None)
    is_binary = (said_type or "").startswith(_GRPC)
    if is_grpc(headers) and importlib.util.find_spec("h2") is None:
        raise UsageError("gRPC needs HTTP/2: install the extra http2 of pytest-swarm-rollout, or `pip install h2`")
    body = _body(said.pop("body", ()), is_binary=is_binary)
    if body is None and is_binary:
        # Every gRPC call has a message, which may be empty.
        body = b""
    if "limit_rate" in said:
        said["body_seconds"] = _upload_seconds(body, said.pop("limit_rate"))
    if body is not None:
        said["body"] = body
        if said_type is None:
            headers["Content-Type"] = _FORM
    if headers:
        said["headers"] = headers
    if "cacert" in said:
        said["cacert"] = _read(said["cacert"]).decode(errors="replace")
    return said


def _speed(text: str) -> float:
    """Read bytes per second as curl does."""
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
            raise UsageError("a --header has no name and value: expected 'NAME: VALUE', such as 'Accept: text/html'")
        if name.lower() in map(str.lower, headers):
            raise UsageError(f"--header has {name!r} twice: write both values into one")
        headers[name] = value.strip(" \t")
    return headers


def _body(parts: Sequence[str], *, is_binary: bool) -> bytes | None:
    """Several are joined as in a form. Of a file that is not binary, line breaks are left out, as curl does."""
    if not parts:
        return None
    return b"&".join(
        _read(Path(part[1:])).translate(None, b"" if is_binary else b"\r\n\0")
        if part[:1] == "@"
        else part.encode(errors="surrogateescape")
        for part in parts
    )


def _read(file: Path) -> bytes:
    try:
        return sys.stdin.buffer.read() if str(file) == "-" else file.expanduser().read_bytes()
    except OSError as error:
        raise UsageError(f"{file} cannot be read: {error.strerror}") from None
