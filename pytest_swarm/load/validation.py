"""Reads the keywords of `load()` that say what a request carries, or what a Locust file of the user's own gets. Pure.

Each reader raises ValueError with one line that says what would be right.
"""

from __future__ import annotations

import base64
import re
from collections.abc import Iterable, Mapping
from typing import Any, get_args

from swarm_loadgen.config import GOOD_STATUSES, Method

METHODS = get_args(Method)
SCHEMES = ("http", "https")

BODY_BYTES_MAX = 16 * 1024 * 1024
HEADER_BYTES_MAX = 16 * 1024
PATH_LENGTH_MAX = 8000
TEXT_LENGTH_MAX = 8000
CERTIFICATES_MAX = 1024 * 1024

_TOKEN = re.compile(r"[A-Za-z0-9!#$%&'*+.^_`|~-]+")
_VALUE = re.compile(r"[\t -~\x80-\xff]*")
_PATH = re.compile(r"/[!-~]*|\*")
_CERTIFICATE = re.compile(r"-----BEGIN CERTIFICATE-----[\x00-\x7f]+?-----END CERTIFICATE-----")
_RANGE = re.compile(r"([1-5][0-9][0-9])(?:-([1-5][0-9][0-9]))?")
_OWN_HEADERS = {
    "x-request-id": "the load numbers its requests with it",
    "connection": "use keep_alive=",
    "content-length": "it follows from the body",
    "transfer-encoding": "it follows from the body",
}
_VARIABLE = re.compile(r"[A-Za-z_][A-Za-z0-9_]*")
_TAG = re.compile(r"[^-\s\x00][^\s\x00]*")
_WORDS_LENGTH_MAX = 32 * 1024
"""Of all words of a kind together; the system takes no command line of any length."""
_OWN_VARIABLES = ("HOME", "PYTHONPATH", "PYTHONDONTWRITEBYTECODE", "SWARM_RECORDS", "SWARM_RUN_ID", "SWARM_CONTROL")
_INSTEAD = {
    "locustfile=": ("-f", "--locustfile"),
    "users=": ("-u", "--users"),
    "duration=": ("-t", "--run-time"),
    "read_timeout=": ("-s", "--stop-timeout"),
    "targets=, port= and scheme=": ("-H", "--host"),
    "tags=": ("-T", "--tags"),
    "exclude_tags=": ("-E", "--exclude-tags"),
}
_OF_OTHER_RUNS = (
    "--master",
    "--worker",
    "--processes",
    "--autostart",
    "--autoquit",
    "--web-port",
    "--web-host",
    "--reset-stats",
)


def one_of(name: str, value: object, choices: tuple[str, ...]) -> None:
    """Accept one of the choices only."""
    if value not in choices:
        raise ValueError(f"{name} is {value!r}: expected one of {', '.join(choices)}")


def check_path(path: object) -> None:
    """Accept what can stand in a request's first line."""
    if not isinstance(path, str) or len(path) > PATH_LENGTH_MAX or not _PATH.fullmatch(path):
        # A query may have a secret.
        before, mark, _ = str(path).partition("?")
        shown = shortened(f"{before}?..." if mark else path)
        raise ValueError(
            f"path is {shown}: expected at most {PATH_LENGTH_MAX} characters that begin with '/', "
            "with spaces and letters beyond ASCII percent-encoded (urllib.parse.quote)"
        )


def read_statuses(expect: object) -> frozenset[int]:
    """Read the statuses of a good answer: `200`, `(200, 404)`, `range(200, 400)` or `"200-299,404"`."""
    wrong = ValueError(f"expect is {shortened(expect)}: expected statuses such as 200, (200, 307) or '200-399'")
    if isinstance(expect, str):
        ranges = [_RANGE.fullmatch(part.strip()) for part in expect.split(",")]
        found = [range(int(each[1]), int(each[2] or each[1]) + 1) for each in ranges if each]
        if len(found) < len(ranges) or not all(found):
            raise wrong
        return frozenset(status for each in found for status in each)
    statuses = expect if isinstance(expect, Iterable) else [expect]
    # Bounded: a range may be as long as it likes.
    first = [status for status, _ in zip(statuses, range(1000), strict=False)]
    if not first or not all(type(status) is int and 100 <= status <= 599 for status in first):
        raise wrong
    return frozenset(first)


def read_body(body: object) -> bytes:
    """Read a body; a text is sent as UTF-8."""
    if isinstance(body, str):
        body = body.encode()
    if not isinstance(body, bytes):
        raise ValueError(f"body is a {type(body).__name__}: expected text or bytes, for JSON json.dumps(...)")
    if len(body) > BODY_BYTES_MAX:
        raise ValueError(f"body has {len(body)} bytes: expected at most {BODY_BYTES_MAX}")
    return body


def read_headers(headers: object) -> Mapping[str, str]:
    """Read headers; those that the load sets itself are refused."""
    if not isinstance(headers, Mapping):
        raise ValueError(f"headers is a {type(headers).__name__}: expected names and values, {{'Accept': 'text/html'}}")
    for name, value in headers.items():
        if not isinstance(name, str) or not _TOKEN.fullmatch(name):
            raise ValueError(f"headers has the name {shortened(name)}: expected letters, digits and '-'")
        if reason := _OWN_HEADERS.get(name.lower()):
            raise ValueError(f"headers has {name}: leave it out, {reason}")
        if not isinstance(value, str) or not _VALUE.fullmatch(value):
            # The value may be a secret.
            raise ValueError(f"headers has a value for {name} that cannot be sent: expected text of one line")
    if sum(len(name) + len(value) for name, value in headers.items()) > HEADER_BYTES_MAX:
        raise ValueError(f"headers are too long: expected at most {HEADER_BYTES_MAX} characters together")
    return dict(headers)


def read_text(name: str, text: object) -> str:
    """Read what a good answer has in it or at its end; `name` is the keyword that says it."""
    if not isinstance(text, str) or not text or len(text) > TEXT_LENGTH_MAX:
        raise ValueError(f"{name} is {shortened(text)}: expected a text of at most {TEXT_LENGTH_MAX} characters")
    return text


def read_certificates(cacert: object) -> str:
    """Read the certificates of those who sign the service's."""
    import ssl

    wrong = ValueError("cacert has no certificate: expected the text of a PEM file, Path('ca.pem').read_text()")
    if not isinstance(cacert, str) or len(cacert) > CERTIFICATES_MAX:
        raise wrong
    # The comments between them may have letters that TLS libraries do not take.
    certificates = "\n".join(_CERTIFICATE.findall(cacert))
    try:
        ssl.SSLContext(ssl.PROTOCOL_TLS_CLIENT).load_verify_locations(cadata=certificates)
    except (ssl.SSLError, ValueError):
        raise wrong from None
    return certificates


def to_message(expect: frozenset[int], body: bytes | None, **others: Any) -> dict[str, Any]:
    """Lay out a request for `swarm_loadgen.request`, which uses the same names."""
    message = {name: value for name, value in others.items() if value}
    if expect != GOOD_STATUSES:
        message["expect"] = sorted(expect)
    if body is not None:
        message["body"] = base64.b64encode(body).decode("ascii")
    return message


def shortened(value: object) -> str:
    """Show a value in a complaint."""
    text = repr(value)
    return text if len(text) <= 100 else f"{text[:100]}..."


def read_environment(env: object) -> Mapping[str, str]:
    """Read environment variables."""
    if not isinstance(env, Mapping):
        raise ValueError(f"env is a {type(env).__name__}: expected names and values, {{'SHOP': '7'}}")
    for name, value in env.items():
        if not isinstance(name, str) or not _VARIABLE.fullmatch(name):
            raise ValueError(f"env has the name {str(name)[:100]!r}: expected letters, digits and '_'")
        if name in _OWN_VARIABLES:
            raise ValueError(f"env has {name}: leave it out, the load sets it itself")
        if not isinstance(value, str) or "\x00" in value:
            # The value may be a secret.
            raise ValueError(f"env has a value for {name} that is no text: expected {{'{name}': '...'}}")
    _check_length("env", [*env, *env.values()])
    return dict(env)


def read_options(options: object) -> tuple[str, ...]:
    """Read command-line options of Locust, or of the file's own; those that keywords stand for are refused."""
    if isinstance(options, str) or not isinstance(options, Iterable):
        raise ValueError("options is no list: expected one word each, ['--shop', '7']")
    words = tuple(options)
    if not all(isinstance(word, str) and "\x00" not in word for word in words):
        raise ValueError("options has a word that is no text: expected one text each, ['--shop', '7']")
    for word in words:
        option = word.partition("=")[0]
        for instead, names in _INSTEAD.items():
            if option in names:
                raise ValueError(f"options has {option}: use {instead} instead")
        if option in _OF_OTHER_RUNS:
            raise ValueError(f"options has {option}: leave it out, a load is one process without a page of its own")
    _check_length("options", words)
    return words


def read_tags(name: str, tags: object) -> tuple[str, ...]:
    """Read tags; a single one may stand by itself."""
    words = (tags,) if isinstance(tags, str) else tuple(tags) if isinstance(tags, Iterable) else ()
    if not words or not all(isinstance(word, str) and _TAG.fullmatch(word) for word in words):
        raise ValueError(f"{name} has none, or one that is no word: expected 'checkout' or ('checkout', 'search')")
    _check_length(name, words)
    return words


def _check_length(name: str, words: Iterable[str]) -> None:
    if sum(map(len, words)) > _WORDS_LENGTH_MAX:
        raise ValueError(f"{name} is too long: expected at most {_WORDS_LENGTH_MAX} characters together")
