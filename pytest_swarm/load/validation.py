"""Validates single keywords of `load()`. Each function raises a ValueError with a one-line Message. Pure."""

from __future__ import annotations

import itertools
import re
from collections.abc import Iterable, Mapping
from typing import Any, get_args

from pytest_swarm.runtime.messages import Message
from swarm_loadgen.config import Method

METHODS = get_args(Method)
SCHEMES = ("http", "https")

_MAX_BODY_BYTES = 16 * 1024 * 1024
_MAX_HEADER_BYTES = 16 * 1024
_MAX_TEXT_LENGTH = 8000
_MAX_CERTIFICATE_BYTES = 1024 * 1024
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
    ("-H", "--host"): "use {use.targets}, {use.port} and {use.scheme} instead",
    ("-T", "--tags"): "use {use.tags} instead",
    ("-E", "--exclude-tags"): "use {use.exclude_tags} instead",
    ("--master", "--worker", "--processes"): "use {use.workers} or {use.remote_workers} instead",
    ("--autostart", "--autoquit", "--web-port", "--web-host", "--reset-stats"): "remove it, a load is one headless run",
}


def invalid(setting: str, problem: str, /, **params: object) -> ValueError:
    """Return an error whose message is the setting's name and `problem`, a template. User text goes into `params`."""
    return ValueError(Message(f"{{name.{setting}}} {problem}", **params))


def unexpected(setting: str, value: object, expected: str) -> ValueError:
    return invalid(setting, "is {value}: expected {expected}", value=_short_repr(value), expected=expected)


def check_choice(name: str, value: object, choices: tuple[str, ...]) -> None:
    if value not in choices:
        raise unexpected(name, value, f"one of {', '.join(choices)}")


def check_path(path: object, *, name: str = "path") -> None:
    """Accept only a path that is valid in a request line."""
    if not isinstance(path, str) or len(path) > _MAX_TEXT_LENGTH or not _PATH.fullmatch(path):
        # A query may contain a secret.
        before, mark, _ = str(path).partition("?")
        expected = f"at most {_MAX_TEXT_LENGTH} characters that begin with '/', "
        expected += "with spaces and non-ASCII characters percent-encoded (urllib.parse.quote)"
        raise unexpected(name, f"{before}?..." if mark else path, expected)


def read_number(name: str, value: object, kind: type[int | float]) -> float:
    """Return the value as a built-in number, which the generator's configuration can hold."""
    try:
        return value if isinstance(value, int | float) and type(value) in (int, kind) else kind(str(value))
    except ValueError:
        raise unexpected(name, value, "an integer" if kind is int else "a number") from None


def read_statuses(expect: object) -> frozenset[int]:
    """Parse the expected statuses: `200`, `(200, 404)`, `range(200, 400)` or `"200-299,404"`."""
    error = unexpected("expect", expect, "statuses such as 200, (200, 307) or '200-399'")
    if isinstance(expect, str):
        matches = [_STATUS_RANGE.fullmatch(part.strip()) for part in expect.split(",")]
        ranges = [range(int(each[1]), int(each[2] or each[1]) + 1) if each else () for each in matches]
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
        body = body.encode()
    if not isinstance(body, bytes):
        raise invalid("body", "is a {kind}: expected text or bytes, for JSON json.dumps(...)", kind=type(body).__name__)
    if len(body) > _MAX_BODY_BYTES:
        raise invalid("body", f"has {len(body)} bytes: expected at most {_MAX_BODY_BYTES}")
    return body


def read_headers(headers: object) -> Mapping[str, str]:
    if not isinstance(headers, Mapping):
        raise invalid("headers", "is a {kind}: expected {{'Accept': 'text/html'}}", kind=type(headers).__name__)
    for key, value in headers.items():
        if not isinstance(key, str) or not _HEADER_NAME.fullmatch(key):
            raise invalid("headers", "has the name {key}: expected letters, digits and '-'", key=_short_repr(key))
        if advice := RESERVED_HEADERS.get(key.lower()):
            raise invalid("headers", "has {key}: " + advice, key=key)
        if not isinstance(value, str) or not _HEADER_VALUE.fullmatch(value):
            # The value may be a secret.
            raise invalid("headers", "has a value for {key} that cannot be sent: expected one line of text", key=key)
    _check_length("headers", [*headers, *headers.values()], _MAX_HEADER_BYTES)
    return dict(headers)


def check_text(name: str, text: object) -> None:
    if not isinstance(text, str) or not text or len(text) > _MAX_TEXT_LENGTH:
        raise unexpected(name, text, f"text of 1 to {_MAX_TEXT_LENGTH} characters")


def read_certificates(cacert: object) -> str:
    """Return the CA certificates of a PEM text, without the comments, whose characters TLS libraries may reject."""
    import ssl

    error = invalid("cacert", "has no certificate: expected the text of a PEM file, Path('ca.pem').read_text()")
    if not isinstance(cacert, str) or len(cacert) > _MAX_CERTIFICATE_BYTES:
        raise error
    certificates = "\n".join(_CERTIFICATE.findall(cacert))
    try:
        ssl.SSLContext(ssl.PROTOCOL_TLS_CLIENT).load_verify_locations(cadata=certificates)
    except (ssl.SSLError, ValueError):
        raise error from None
    return certificates


def read_environment(env: object) -> Mapping[str, str]:
    if not isinstance(env, Mapping):
        raise invalid("env", "is a {kind}: expected {{'SHOP': '7'}}", kind=type(env).__name__)
    for key, value in env.items():
        if not isinstance(key, str) or not _VARIABLE.fullmatch(key):
            raise invalid("env", "has the name {key}: expected letters, digits and '_'", key=_short_repr(key))
        if key in _RESERVED_VARIABLES:
            raise invalid("env", "has {key}: remove it, the load sets this variable", key=key)
        if not isinstance(value, str) or "\x00" in value:
            # The value may be a secret.
            raise invalid("env", "has a value for {key} that is not text: expected {{'{key}': '...'}}", key=key)
    _check_length("env", [*env, *env.values()])
    return dict(env)


def read_options(options: object) -> tuple[str, ...]:
    """Return command-line options for Locust or for the user's file."""
    if isinstance(options, str) or not isinstance(options, Iterable):
        raise invalid("options", "is not a list: expected separate arguments, ['--shop', '7']")
    arguments = tuple(options)
    if not all(isinstance(each, str) and "\x00" not in each for each in arguments):
        raise invalid("options", "has an argument that is not text: expected strings, ['--shop', '7']")
    for option in (each.partition("=")[0] for each in arguments):
        for names, advice in _RESERVED_OPTIONS.items():
            if option in names:
                raise invalid("options", "has {option}: " + advice, option=option)
    _check_length("options", arguments)
    return arguments


def read_tags(name: str, value: object) -> tuple[str, ...]:
    tags = (value,) if isinstance(value, str) else tuple(value) if isinstance(value, Iterable) else ()
    if not tags or not all(isinstance(tag, str) and _TAG.fullmatch(tag) for tag in tags):
        raise invalid(name, "is empty or has an invalid tag: expected 'checkout' or ('checkout', 'search')")
    _check_length(name, tags)
    return tags


def _check_length(name: str, texts: Iterable[str], limit: int = _MAX_ARGUMENT_BYTES) -> None:
    if sum(map(len, texts)) > limit:
        raise invalid(name, f"is too long: expected at most {limit} characters in total")


def _short_repr(value: object) -> str:
    text = repr(value)
    return text if len(text) <= 100 else f"{text[:100]}..."
