"""Reads and rewrites the named values of a request: path segments, query, form fields and JSON members. Pure."""

from __future__ import annotations

import dataclasses
import json
import re
from collections.abc import Callable, Iterator
from typing import Any, NamedTuple
from urllib.parse import quote, quote_plus, unquote, unquote_plus

from pytest_swarm.stack.client.messages import Request, parse_json
from pytest_swarm.stack.client.operations import graphql_operation

_FORM = "application/x-www-form-urlencoded"
_PART = re.compile(rb'(form-data; name="([^"\r\n]*)"\r\n\r\n)([^\r\n]+)(?=\r\n--)')
"""A multipart field with one line of text."""
_ARGUMENT = re.compile(r"""(?<![\w$])((\w+)\s*:\s*)(?:"([^"\\\n]+)"|(\d+)(?![\w.]))""")
"""A literal in a GraphQL document."""
_MAX_DEPTH = 20


class Field(NamedTuple):
    name: str
    """The field's name. A path segment is named after the segment before it."""
    value: str
    is_in_path: bool = False


Rewrite = Callable[[Field], str]


def fields_of(request: Request) -> list[Field]:
    found: list[Field] = []

    def collect(field: Field) -> str:
        found.append(field)
        return field.value

    rewrite_fields(request, collect)
    return found


def rewrite_fields(request: Request, rewrite: Rewrite) -> Request:
    """Replace each value by the result of `rewrite`. Whatever is not replaced keeps its bytes."""
    path, mark, query = request.target.partition("?")
    target = "/".join(_segments(path, rewrite)) + mark + _form(query, rewrite)
    body = request.body
    if (document := request.json()) is not None and isinstance(document, dict | list):
        if (changed := _json(document, "", rewrite, _MAX_DEPTH)) != document:
            body = json.dumps(changed).encode()
    elif request.media_type == _FORM:
        body = _form(body.decode("latin-1"), rewrite).encode("latin-1")
    elif request.media_type == "multipart/form-data":
        body = _PART.sub(lambda found: found[1] + _part(found[2], found[3], rewrite), body)
    return dataclasses.replace(request, target=target, body=body)


def _part(name: bytes, value: bytes, rewrite: Rewrite) -> bytes:
    field = Field(name.decode(errors="replace"), value.decode(errors="replace"))
    return value if (new := rewrite(field)) == field.value else new.encode()


def _segments(path: str, rewrite: Rewrite) -> Iterator[str]:
    previous = ""
    for segment in path.split("/"):
        value = unquote(segment)
        new = rewrite(Field(previous, value, is_in_path=True)) if value else value
        yield segment if new == value else quote(new, safe="@")
        previous = value


def _form(form: str, rewrite: Rewrite) -> str:
    parts = []
    for part in form.split("&"):
        name, _, encoded = part.partition("=")
        value = unquote_plus(encoded)
        new = _text(unquote_plus(name), value, rewrite) if value else value
        parts.append(part if new == value else f"{name}={quote_plus(new)}")
    return "&".join(parts)


def _text(name: str, value: str, rewrite: Rewrite) -> str:
    """Rewrite a value that may itself be a document, as tRPC's `input` and GraphQL's `variables` and `query` are."""
    if value.startswith(("{", "[")) and (document := parse_json(value)) is not None:
        changed = _json(document, name, rewrite, _MAX_DEPTH)
        return value if changed == document else json.dumps(changed, separators=(",", ":"))
    return _string(name, value, rewrite)


def _string(name: str, value: str, rewrite: Rewrite) -> str:
    def argument(found: re.Match[str]) -> str:
        new = rewrite(Field(found[2], found[3] or found[4]))
        return found[1] + (new if found[4] and new.isdecimal() else f'"{new}"')

    is_graphql = name == "query" and graphql_operation({name: value})[0]
    return _ARGUMENT.sub(argument, value) if is_graphql else rewrite(Field(name, value))


def _json(value: Any, name: str, rewrite: Rewrite, depth: int) -> Any:
    if isinstance(value, dict) and depth:
        call = {"id": value["id"]} if "jsonrpc" in value and "id" in value else {}  # numbers the call, not a resource
        return {key: member if key in call else _json(member, key, rewrite, depth - 1) for key, member in value.items()}
    if isinstance(value, list) and depth:
        return [_json(item, name, rewrite, depth - 1) for item in value]
    if isinstance(value, str) and value:
        return _string(name, value, rewrite)
    if type(value) is int:
        new = rewrite(Field(name, str(value)))
        return int(new) if new.isdecimal() else value
    return value
