"""Validates single keywords of `load()`. Each function raises BadArgument. Pure."""

from __future__ import annotations

import itertools
import json
import re
from collections.abc import Iterable, Mapping, Sequence
from typing import Any, get_args

from pytest_swarm.runtime.arguments import read, read_command
from pytest_swarm.runtime.values import invalid, short_repr, unexpected, wrong_type
from swarm_loadgen.config import Method

METHODS = get_args(Method)
SCHEMES = ("http", "https")

_MAX_BODY_BYTES = 16 * 1024 * 1024
_MAX_HEADER_BYTES = 16 * 1024
_MAX_TEXT_LENGTH = 8000
MAX_CERTIFICATE_BYTES = 1024 * 1024
_MAX_ARGUMENT_BYTES = 32 * 1024
"""The total size of each of `env`, `options` and `tags`. The system limits a process's environment."""

_HEADER_NAME = re.compile(r"[A-Za-z0-9!#$%&'*+.^_`|~-]+")
_HEADER_VALUE = re.compile(r"[\t -~\x80-\xff]*")
_PATH = re.compile(r"/[!-~]*|\*")
_CERTIFICATE = re.compile(r"-----BEGIN CERTIFICATE-----[\x00-\x7f]+?-----END CERTIFICATE-----")
_STATUS_RANGE = re.compile(r"([1-5][0-9][0-9])(?:-([1-5][0-9][0-9]))?")
_VARIABLE = re.compile(r"[A-Za-z_][A-Za-z0-9_]*")
_TAG = re.compile(r"[^-\s\x00][^\s\x00]*")
RESERVED_HEADERS = {
    "x-request-id": "remove it, the load uses it to number its requests",
    "connection": "use {use.keep_alive} instead",
    **dict.fromkeys(("content-length", "transfer-encoding"), "remove it, the body determines it"),
}
_RESERVED_VARIABLES = ("HOME", "PYTHONPATH", "PYTHONDONTWRITEBYTECODE")
_RESERVED_OPTIONS = {
    ("-f", "--locustfile"): "use {use.locustfile} instead",
    ("-u", "--users"): "use {use.users} instead",
    ("-t", "--run-time"): "use {use.duration} instead",
    ("-s", "--stop-timeout"): "use {use.read_timeout} instead",
    ("-T", "--tags"): "use {use.tags} instead",
    ("-E", "--exclude-tags"): "use {use.exclude_tags} instead",
    ("--master", "--worker", "--processes"): "use {use.workers} or {use.remote_workers} instead",
    ("--autostart", "--autoquit", "--web-port", "--web-host", "--reset-stats"): "remove it, a load is one headless run",
}


def check_path(path: object, *, name: str = "path") -> None:
    """Accept only a path that is valid in a request line."""
    if not isinstance(path, str):
        raise wrong_type(name, path, "a path such as '/orders'")
    if len(path) > _MAX_TEXT_LENGTH or not _PATH.fullmatch(path):
        # A query may contain a secret.
        before, mark, _ = path.partition("?")
        expected = f"at most {_MAX_TEXT_LENGTH} characters that begin with '/', "
        expected += "with spaces and non-ASCII characters percent-encoded (urllib.parse.quote)"
        raise unexpected(name, f"{before}?..." if mark else path, expected)


def read_statuses(expect: object) -> frozenset[int]:
    """Parse the expected statuses: `200`, `(200, 404)`, `range(200, 400)` or `"200-299,404"`."""
    error = unexpected("expect", expect, "statuses such as 200, (200, 307) or '200-399'")
    if isinstance(expect, Mapping) and any(isinstance(route, str) for route in expect):
        raise invalid("expect", "names routes, which only a Locust file has: give only statuses, such as '200,404'")
    if isinstance(expect, str):
        if len(expect) > _MAX_TEXT_LENGTH:
            raise error
        matches = [_STATUS_RANGE.fullmatch(part.strip()) for part in expect.split(",")]
        ranges = [range(int(match[1]), int(match[2] or match[1]) + 1) if match else () for match in matches]
        if not all(ranges):
            raise error
        return frozenset(itertools.chain(*ranges))
    # The slice guards against a huge range.
    statuses: list[Any] = list(itertools.islice(expect, 1000)) if isinstance(expect, Iterable) else [expect]
    if not statuses or not all(type(status) is int and 100 <= status <= 599 for status in statuses):
        raise error
    return frozenset(statuses)


def read_body(body: object) -> bytes:
    """Return the body as bytes. Text is sent as UTF-8."""
    if isinstance(body, str):
        body = body.encode(errors="replace")
    if not isinstance(body, bytes):
        raise invalid("body", "is a {kind}: expected text or bytes, or use {use.json}", kind=type(body).__name__)
    if len(body) > _MAX_BODY_BYTES:
        raise invalid("body", f"has {len(body)} bytes: expected at most {_MAX_BODY_BYTES}")
    return body


def encode_json(document: object) -> str:
    parts = []
    size = 0
    try:
        for part in json.JSONEncoder(allow_nan=False).iterencode(document):
            parts.append(part)
            size += len(part)
            if size > _MAX_BODY_BYTES:
                break
    except (TypeError, ValueError, RecursionError) as error:
        raise invalid("json", "cannot be encoded: {reason}", reason=str(error)) from None
    _check_length("json", parts, _MAX_BODY_BYTES)
    return "".join(parts)


def read_headers(headers: object) -> Mapping[str, str]:
    if not isinstance(headers, Mapping):
        raise invalid("headers", "is a {kind}: expected {{'Accept': 'text/html'}}", kind=type(headers).__name__)
    texts = [text for text in (*headers, *headers.values()) if isinstance(text, str)]
    _check_length("headers", texts, _MAX_HEADER_BYTES)
    for key, value in headers.items():
        if not isinstance(key, str) or not _HEADER_NAME.fullmatch(key):
            raise invalid("headers", "has the name {key}: expected letters, digits and '-'", key=short_repr(key))
        if advice := RESERVED_HEADERS.get(key.lower()):
            raise invalid("headers", "has {key}: " + advice, key=key)
        if not isinstance(value, str) or not _HEADER_VALUE.fullmatch(value):
            # The value may be a secret.
            raise invalid("headers", "has a value for {key} that cannot be sent: expected one line of text", key=key)
    return dict(headers)


def check_text(name: str, text: object) -> None:
    if not isinstance(text, str) or not text or len(text) > _MAX_TEXT_LENGTH:
        raise unexpected(name, text, f"text of 1 to {_MAX_TEXT_LENGTH} characters")


def read_certificates(cacert: object) -> str:
    """Return the CA certificates of a PEM text, without the comments, whose characters TLS libraries may reject."""
    import ssl

    error = invalid("cacert", "has no certificate: expected a PEM file, such as Path('ca.pem'), or its text")
    if not isinstance(cacert, str) or len(cacert) > MAX_CERTIFICATE_BYTES:
        raise error
    certificates = "\n".join(_CERTIFICATE.findall(cacert))
    try:
        ssl.SSLContext(ssl.PROTOCOL_TLS_CLIENT).load_verify_locations(cadata=certificates)
    except (ssl.SSLError, ValueError):
        raise error from None
    return certificates


def read_environment(env: object) -> Mapping[str, str]:
    variables: dict[str, str] = read("env", env, Mapping[str, str])
    for key in variables:
        if not _VARIABLE.fullmatch(key):
            raise invalid("env", "has the name {key}: expected letters, digits and '_'", key=short_repr(key))
        if key in _RESERVED_VARIABLES:
            raise invalid("env", "has {key}: remove it, the load sets this variable", key=key)
    _check_length("env", [*variables, *variables.values()])
    return variables


def read_options(options: object) -> tuple[str, ...]:
    """Return command-line options for Locust or for the user's file."""
    arguments = read_command("options", options)
    for argument in arguments:
        option = argument.partition("=")[0]
        for names, advice in _RESERVED_OPTIONS.items():
            if option in names:
                raise invalid("options", "has {option}: " + advice, option=option)
    _check_length("options", arguments)
    return arguments


def read_tags(name: str, value: object) -> tuple[str, ...]:
    tags: tuple[str, ...] = read(name, value, Sequence[str])
    if not tags or not all(_TAG.fullmatch(tag) for tag in tags):
        raise invalid(name, "is empty or has an invalid tag: expected 'checkout' or ('checkout', 'search')")
    _check_length(name, tags)
    return tags


def _check_length(name: str, texts: Iterable[str], limit: int = _MAX_ARGUMENT_BYTES) -> None:
    if sum(map(len, texts)) > limit:
        raise invalid(name, f"is too long: expected at most {limit} characters in total")
