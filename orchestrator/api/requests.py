"""Reads a request's JSON body and query as Go does, with Docker's error messages."""

import asyncio
import re
import typing
from collections.abc import Callable, Sequence
from functools import cache
from http import HTTPStatus
from typing import Any, TypeVar

import msgspec
from aiohttp import web

from orchestrator.api.errors import BadRequest
from orchestrator.api.wire.common import without_none

# JSON responses.

Item = TypeVar("Item")

ITEMS_PER_BATCH = 100
"""How many list items are converted before yielding to the event loop: 10 to 20 ms of work."""


def json_response(value: Any, status: HTTPStatus = HTTPStatus.OK) -> web.Response:
    """A JSON response for the value, which may contain wire structs."""
    # Docker's responses all end with a newline, which Go's encoder adds.
    body = msgspec.json.encode(value) + b"\n"
    return web.Response(body=body, status=status, content_type="application/json")


async def list_response(items: Sequence[Item], convert: Callable[[Item], Any]) -> web.Response:
    """A JSON response with the list of converted items.

    A cluster may have thousands of tasks. The conversion yields to the event loop between batches, because a leader
    that stalls for half a second may lose leadership.
    """
    encoded = []
    for first in range(0, len(items), ITEMS_PER_BATCH):
        if first:
            await asyncio.sleep(0)
        encoded += [msgspec.json.encode(convert(item)) for item in items[first : first + ITEMS_PER_BATCH]]
    return web.Response(body=b"[" + b",".join(encoded) + b"]\n", content_type="application/json")


def message_response(status: HTTPStatus, message: str) -> web.Response:
    """An error response in Docker's format."""
    # A URL may contain bytes that are not valid UTF-8. A message that echoes them must still be encodable.
    readable = message.encode(errors="replace").decode()
    return json_response({"message": readable}, status)


def empty_response() -> web.Response:
    """A 200 response without a body."""
    return web.Response(status=HTTPStatus.OK)


Body = TypeVar("Body", bound=msgspec.Struct)

DEPTH_MAX = 100
"""The maximum nesting depth of a body's objects and arrays. The Engine API needs about ten levels."""

_MAX_UINT64 = 2**64 - 1
_UINT64_DIGITS = 20
_FALSE = frozenset(("", "0", "no", "false", "none"))
_GO_TRUE = frozenset(("1", "t", "T", "TRUE", "true", "True"))
_GO_FALSE = frozenset(("0", "f", "F", "FALSE", "false", "False"))


async def read_body(request: web.Request, kind: type[Body]) -> Body:
    """The request's JSON body as `kind`; an empty body is an empty object. Raises `BadRequest`."""
    data = await request.read()
    if not data:
        return parse_object({}, kind)
    if request.headers.get("Content-Type") and request.content_type != "application/json":
        raise BadRequest(f"unsupported Content-Type header ({request.content_type}): must be 'application/json'")
    return parse_object(_decoded(data), kind)


async def read_object(request: web.Request) -> dict[str, Any]:
    """The request's JSON object unchanged, for the engine. Raises `BadRequest`."""
    data = await request.read()
    if not data:
        raise BadRequest("invalid JSON: got EOF while reading request body")
    value = _decoded(data)
    if not isinstance(value, dict):
        raise BadRequest("invalid JSON: not an object")
    return value


def _decoded(data: bytes) -> Any:
    try:
        value = msgspec.json.decode(data)
    except (msgspec.DecodeError, UnicodeError, RecursionError) as error:
        raise BadRequest(f"invalid JSON: {error}") from error
    if _is_deep(value):
        raise BadRequest(f"invalid JSON: nested deeper than {DEPTH_MAX} levels")
    return value


def _is_deep(value: Any) -> bool:
    """Whether objects and arrays are nested too deep for code that recurses into them."""
    level = [value]
    for _ in range(DEPTH_MAX):
        nested = (item for item in level if isinstance(item, dict | list))
        level = [inner for item in nested for inner in (item.values() if isinstance(item, dict) else item)]
    return any(isinstance(item, dict | list) for item in level)


def parse_object(value: Any, kind: type[Body]) -> Body:
    """Convert decoded JSON to `kind` as Go does: keys are case-insensitive, null is absent, unknown keys are ignored.

    Raises `BadRequest` with the path of a value of the wrong type.
    """
    try:
        return msgspec.convert(_go_keys(value, kind), kind)
    except msgspec.ValidationError as error:
        raise BadRequest(f"invalid JSON: {_negative_number(str(error), value, kind) or error}") from error


def _negative_number(message: str, value: Any, kind: Any) -> str:
    """Go's error message for a negative unsigned number, such as replicas below 0; empty for other errors."""
    found = re.fullmatch(r"Expected `int` >= 0 - at `\$\.([\w.\[\]]+)`", message)
    if found is None:
        return ""
    number, structure = _go_keys(value, kind), ""
    for name, index in re.findall(r"(\w+)|\[(\d+)\]", found[1]):
        if index:
            number, kind = number[int(index)], typing.get_args(kind)[0]
        else:
            structure = kind.__name__
            number, kind = number[name], without_none(_fields(kind)[name.lower()][1])
    names, go_type = re.sub(r"\[\d+\]", "", found[1]), kind.__metadata__[0].title
    return f"json: cannot unmarshal number {number} into Go struct field {structure}.{names} of type {go_type}"


@cache
def _fields(kind: type[msgspec.Struct]) -> dict[str, tuple[str, Any]]:
    """Lower-case name -> (exact name, type of the value) of a structure's fields."""
    return {field.encode_name.lower(): (field.encode_name, field.type) for field in msgspec.structs.fields(kind)}


def _go_keys(value: Any, kind: Any) -> Any:
    if isinstance(value, list):
        arguments = typing.get_args(kind)
        return [_go_keys(item, arguments[0]) for item in value] if arguments else value
    if not isinstance(value, dict):
        return value
    if not (isinstance(kind, type) and issubclass(kind, msgspec.Struct)):
        return {key: item for key, item in value.items() if item is not None}
    known = _fields(kind)
    result = {}
    for key, item in value.items():
        name, item_kind = known.get(key.lower(), (None, None))
        if name is not None and item is not None:
            result[name] = _go_keys(item, without_none(item_kind))
    return result


def flag(request: web.Request, name: str) -> bool:
    """A boolean query parameter: true unless absent, empty, 0, no, false or none."""
    return request.query.get(name, "").strip().lower() not in _FALSE


def strict_flag(request: web.Request, name: str) -> bool:
    """A boolean query parameter that accepts only Go's spellings. Raises `BadRequest`."""
    text = request.query.get(name, "")
    if text and text not in _GO_TRUE | _GO_FALSE:
        raise BadRequest(f"invalid value for {name}: {text}")
    return text in _GO_TRUE


def object_version(request: web.Request, kind: str) -> int:
    """The query's `version` of a service, node or swarm. Raises `BadRequest` with the message of Go's parser."""
    text = request.query.get("version", "")
    if not re.fullmatch("[0-9]+", text):
        raise BadRequest(f"invalid {kind} version '{text}': strconv.ParseUint: parsing \"{text}\": invalid syntax")
    if (number := uint64(text)) is None:
        raise BadRequest(f"invalid {kind} version '{text}': strconv.ParseUint: parsing \"{text}\": value out of range")
    return number


def uint64(digits: str) -> int | None:
    """Parse a string of ASCII digits; None if the number exceeds 64 bits."""
    significant = digits.lstrip("0") or "0"
    # `int()` rejects strings with thousands of digits.
    number = int(significant) if len(significant) <= _UINT64_DIGITS else _MAX_UINT64 + 1
    return number if number <= _MAX_UINT64 else None
