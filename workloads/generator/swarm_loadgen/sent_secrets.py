"""Finds the secrets in the requests of a Locust file, and keeps a bounded number of them. Pure."""

from __future__ import annotations

import dataclasses
import functools
import itertools
import json
import re
from collections import Counter
from collections.abc import Iterable, Iterator, Mapping
from typing import NamedTuple
from urllib.parse import unquote, unquote_plus

from swarm_loadgen.ids import is_ordinary, is_plain_word
from swarm_loadgen.masking import MAX_BODY_BYTES, Mask, is_secret_name, request_values, secret_forms
from swarm_loadgen.path_mask import tokens_in_path
from swarm_loadgen.value_index import ValueIndex

_PARAMETER = re.compile(r"(?:^|[?&])([\w.%\[\]-]+)=([^&\s]+)")
_PART = re.compile(r'form-data; name="?([^";\r\n]{1,200})"?(?:\r\n[^\r\n]{1,200}){0,5}\r\n\r\n([^\r\n]+)')
_ELEMENT = re.compile(r"<([\w:.-]+)(?:\s[^<>]*)?>([^<]+)</")
_UNNAMED = frozenset(["value", "first", "second", "old", "new", "current", "confirm", "confirmation"])
"""Members that only their object names, as in {"password": {"first": ...}}."""
_MAX_DEPTH = 20
_WEAK_NAMES = frozenset({"key", "keys", "auth", "private"})
"""These also name ordinary values, as in `?key=address`."""
_PIECE = re.compile(r"""[^\s/?"'<>]+""")
_MAX_VALUE_LENGTH = 4096
_MAX_NAME_LENGTH = 200
_MAX_ORDINARY_FIELDS = 100  # of one request: examining them delays the load
_MAX_ROUTES = 100
_MAX_FIELDS = 300
_RESERVED_PER_FIELD = 3
_NAMED_VALUES = 2000
_OTHER_VALUES = 400
_FIELDS_TO_FILL = 4


class Secret(NamedTuple):
    value: str
    field: str
    is_named: bool
    """Whether the field's name suggests a secret."""
    route: str = ""
    has_failed: bool = False


def secrets_of(headers: Mapping[str, str], body: bytes, url: str) -> Iterator[Secret]:
    """Yield the values of a request that no report may show. Ordinary words and numbers also occur in diagnoses."""
    for name, value in headers.items():
        yield from _in_header(name, value)
    for token in tokens_in_path(url):
        yield Secret(unquote(token), "/", is_named=False)
    text = body[:MAX_BODY_BYTES].decode(errors="replace")
    fields = [*parameters_of(url), *named_values(text)]
    # A value may be a URL with a query of its own.
    fields += [inner for _, value in fields if "=" in value for inner in parameters_of(value)]
    for name, value in fields:
        if is_secret_name(name) and not (name in _WEAK_NAMES and is_plain_word(value)):
            yield from (Secret(form, name, is_named=True) for form in secret_forms(value))
    pieces = ((name, piece) for name, value in fields for piece in _PIECE.findall(value[:_MAX_VALUE_LENGTH]))
    for name, piece in itertools.islice(pieces, _MAX_ORDINARY_FIELDS):
        if not is_ordinary(piece):
            yield Secret(piece, name, is_named=False)


def parameters_of(text: str) -> list[tuple[str, str]]:
    """Return the decoded names and values of a form, or of a URL's query."""
    return [(unquote_plus(name), unquote_plus(value)) for name, value in _PARAMETER.findall(text)]


def named_values(body: str) -> list[tuple[str, str]]:
    """Return the fields of a body. It is read in every format, because clients mislabel it and servers accept that."""
    try:
        document = json.loads(body, parse_int=str) if body else None
    except (ValueError, RecursionError):
        document = None
    return [*parameters_of(body), *_PART.findall(body), *_ELEMENT.findall(body), *_members("", document, _MAX_DEPTH)]


def _members(name: str, value: object, depth: int) -> Iterator[tuple[str, str]]:
    if isinstance(value, str) and value:
        yield name, value
    elif isinstance(value, dict) and depth:
        for key, member in value.items():
            yield from _members(name if key in _UNNAMED else key, member, depth - 1)
    elif isinstance(value, list) and depth:
        for item in value:
            yield from _members(name, item, depth - 1)


@functools.lru_cache(maxsize=1024)
def _in_header(name: str, text: str) -> tuple[Secret, ...]:
    is_named = is_secret_name(name)
    values = (value for value in request_values({name: text}, None, "") if value)
    if name.lower() == "referer":  # its query may have a path, as in `?next=/orders`
        values = (value for value in values if not (value.startswith("/") and is_ordinary(value)))
    return tuple(Secret(value, name, is_named) for value in values if is_named or not is_plain_word(value))


@dataclasses.dataclass
class _Quota:
    """Admits `size` values, of which one field gets only a part, and beyond those the first few of each field."""

    size: int
    used: int = 0
    by_name: Counter[str] = dataclasses.field(default_factory=Counter)
    reserved: Counter[tuple[str, str]] = dataclasses.field(default_factory=Counter)

    def admit(self, route: str, name: str) -> bool:
        if self.used < self.size and self.by_name[name] < self.size // _FIELDS_TO_FILL:
            self.used += 1
            self.by_name[name] += 1
            return True
        field = (route, name)
        has_place = field in self.reserved or len(self.reserved) < _MAX_FIELDS
        if has_place and self.reserved[field] < _RESERVED_PER_FIELD:
            self.reserved[field] += 1
            return True
        return False


class SentSecrets:
    """Keeps the secrets of a load.

    Named secrets have their own quotas, so that random ids cannot displace a password. So do failed requests, whose
    values a logged exception is likeliest to repeat.
    """

    def __init__(self) -> None:
        self.index = ValueIndex()
        self._values: dict[str, None] = {}
        self._new: list[Secret] = []
        self._routes: set[str] = set()
        self._quotas = {
            (is_named, has_failed): _Quota(_NAMED_VALUES if is_named else _OTHER_VALUES)
            for is_named, has_failed in itertools.product((True, False), repeat=2)
        }

    def keep(self, secrets: Iterable[Secret], route: str, *, has_failed: bool) -> None:
        """Keep the secrets of one request, as far as the quotas allow."""
        if len(self._routes) < _MAX_ROUTES:
            self._routes.add(route)
        known_route = route if route in self._routes else ""
        for secret in secrets:
            value = secret.value[:_MAX_VALUE_LENGTH]
            field = secret.field[:_MAX_NAME_LENGTH]
            if value not in self._values and self._quotas[secret.is_named, has_failed].admit(known_route, field):
                self._values[value] = None
                self._new.append(Secret(value, field, secret.is_named, known_route, has_failed))
                for maskable in Mask.of([value]).values:
                    self.index.add(maskable)

    def values(self) -> list[str]:
        return list(self._values)

    def take_new(self) -> list[Secret]:
        """Return what was kept since the previous call."""
        new = self._new
        self._new = []
        return new
