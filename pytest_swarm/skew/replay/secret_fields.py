"""Finds the passwords and tokens in the query and the body of a request, by their names. Pure."""

from __future__ import annotations

import re
from collections.abc import Iterator
from urllib.parse import unquote_plus

from pytest_swarm.runtime.secret_values import secret_values
from pytest_swarm.skew.replay.fields import fields_of
from pytest_swarm.skew.replay.messages import Request, parse_json
from swarm_loadgen.ids import is_token
from swarm_loadgen.masking import is_secret_name

_MAX_BODY_BYTES = 256 * 1024
_MAX_DEPTH = 20
_PARAMETER = re.compile(r"(?:^|[?&])([\w.%\[\]-]+)=([^&\s]+)")
_PART = re.compile(r'form-data; name="?([^";\r\n]{1,200})"?(?:\r\n[^\r\n]{1,200}){0,5}\r\n\r\n([^\r\n]+)')
_ELEMENT = re.compile(r"<([\w:.-]+)(?:\s[^<>]*)?>([^<]+)</")
_SECRET_IF_RANDOM = re.compile(r"code|ticket|refresh|access|assertion|sig|.*(?:signature|verifier)", re.IGNORECASE)
_UNNAMED = frozenset(["value", "first", "second", "old", "new", "current", "confirm", "confirmation"])
"""Members that only their object names, as in {"password": {"first": ...}}."""


def secret_fields(request: Request) -> Iterator[str]:
    """A body is read in every format, because clients mislabel it and servers accept that."""
    text = request.body[:_MAX_BODY_BYTES].decode(errors="replace")
    named = [(field.name, field.value) for field in fields_of(request) if not field.is_in_path]
    named += [(unquote_plus(name), unquote_plus(value)) for name, value in _PARAMETER.findall(text)]
    named += [*_PART.findall(text), *_ELEMENT.findall(text), *_members("", parse_json(text), _MAX_DEPTH)]
    for name, value in named:
        if is_secret_name(name) or (_SECRET_IF_RANDOM.fullmatch(name) and is_token(value)):
            yield value
        else:  # it may be a URL with credentials
            yield from secret_values([("", value), *_PARAMETER.findall(value)])


def _members(name: str, value: object, depth: int) -> Iterator[tuple[str, str]]:
    if isinstance(value, str) and value:
        yield name, value
    elif isinstance(value, dict) and depth:
        for key, member in value.items():
            yield from _members(name if key in _UNNAMED else key, member, depth - 1)
    elif isinstance(value, list) and depth:
        for item in value:
            yield from _members(name, item, depth - 1)
