"""Describes a JSON body: the names and types of its members, hashes of their values, and a reported failure."""

from __future__ import annotations

import dataclasses
import functools
import itertools
import re
from collections import defaultdict
from collections.abc import Callable, Iterable, Iterator, Sequence
from typing import Any

from swarm_loadgen.ids import NAME_WORD
from swarm_loadgen.masking import Mask
from swarm_loadgen.patterns import ERROR_MEMBERS, FAILURE_WORDS
from swarm_loadgen.record import Shape
from swarm_loadgen.server_text import keyed_hash, safe_name

_MAX_KEYS = 200
_MAX_MEMBERS = 5000
_MAX_ITEMS = 5  # the items of a list are usually alike
_MAX_SCANNED_ITEMS = 100  # except for their nulls
_MAX_ROWS = 50
_MAX_DEPTH = 4
_MIN_TABLE_ROWS = 4
"""An object with this many members of identical structure is a table, whose member names are data."""
_IDENTIFIER = re.compile(r"[@$]?[^\W\d][\w$:-]*")  # other member names, such as dates, numbers and addresses, are data
_MAX_IDENTIFIER_DIGITS = 3
_TYPES = {int: "n", float: "n", str: "s", list: "l", dict: "o"}
_MESSAGE_MEMBERS = (
    "message",
    "error",
    "errors",
    "detail",
    "title",
    "msg",
    "reason",
    "description",
    "error_description",
)
"""The members that hold an error message. Others may contain personal data."""
_SUCCESS_MEMBERS = ("success", "ok", "healthy")
_STATUS_MEMBERS = ("status", "health", "state", "result")
_SESSION_MEMBER = re.compile(r"(?:is_?)?(?:authenticated|logged_?in|signed_?in)")
_STATE_WORDS = FAILURE_WORDS | {
    *("ok", "up", "healthy", "pass", "passing", "success", "ready", "running", "starting", "stopped", "degraded"),
    *("warn", "warning", "green", "yellow", "red", "connected", "disconnected", "available", "enabled", "disabled"),
    *("active", "inactive", "online", "offline", "timeout", "unknown"),
}
"""The only string values that a record shows unhashed. Any other may be personal or secret."""
_VOLATILE_WORDS = re.compile(
    # Identifiers of a release or an instance, which change with every deploy.
    "v|ver|version|versions|build|release|revision|rev|commit|sha|git|hash|digest|checksum|etag|image|tag|branch|"
    "deploy|deployment|deployed|generation|color|colour|slot|host|hostname|pod|node|instance|container|task|server|"
    "worker|replica|machine|pid|ip|addr|address|port|boot|by|"
    # Clocks.
    "time|timestamp|ts|date|datetime|now|clock|today|day|days|hour|hours|minute|minutes|min|second|seconds|sec|secs|ms|"
    "uptime|age|at|since|started|updated|modified|expires|expiry|ttl|elapsed|duration|latency|last|next|"
    # Counters, gauges and tokens.
    "count|counter|seq|sequence|tick|ticks|hits|views|visits|visitors|requests|served|connections|queue|queued|pending|"
    "memory|mem|heap|rss|cpu|load|free|used|usage|bytes|threads|goroutines|remaining|token|nonce|csrf|cursor"
)
"""A member with such a word in its name is expected to change, unless its value is a state."""
_VOLATILE_TEXT = re.compile(
    r"\d:\d\d|\d{4}-\d\d-\d\d|\d\.\d+\.\d|^v\d|^[\d.]+ ?[a-z]{1,7}(?: ago)?$|^1\d{9}|^[0-9a-f-]{12,}$"
)
"""A time, a date, a version, a duration, or the id of a commit or a container."""
_RELEASE_MEMBER = re.compile(r"(?:colou?r|slot|deploy(?:ment)?)$|^(?:build|git)\.", re.IGNORECASE)
"""In these members, `green` names a release, not a state."""
_MAX_VALUE_LENGTH = 200
_EPOCH_SECONDS = (1e9, 4e9)


def json_shape(document: Any, mask: Mask) -> tuple[Shape, str]:
    """Return the shape of a parsed body, and its `ClientRecord.values`. Keys are omitted if there are too many."""
    top = itertools.islice(document.items(), _MAX_KEYS) if isinstance(document, dict) else ()
    top_level = {name.lower(): value for name, value in top}
    flags = (value for name, value in top_level.items() if isinstance(value, bool) and _SESSION_MEMBER.fullmatch(name))
    session = next(flags, None)
    shape = Shape(failure=_reported_failure(top_level), signed_in=session is True, signed_out=session is False)
    members: dict[str, list[Any]] = defaultdict(list)
    for count, (path, member) in enumerate(_members(document, "", _MAX_DEPTH, mask, _first_items)):
        members[path].append(member)
        if len(members) > _MAX_KEYS or count > _MAX_MEMBERS:
            return shape, ""
    keys = tuple(sorted(members))
    has_more = any(
        isinstance(each, list) and len(each) > _MAX_ITEMS for each in itertools.chain([document], *members.values())
    )
    scanned = _scan_for_nulls(document, mask) if has_more else members
    types = "".join(_type_of([each for each in members[key] if each is not None] or scanned[key]) for key in keys)
    nullable = tuple(key for key in keys if None in scanned[key] and any(each is not None for each in scanned[key]))
    values = ",".join(_value_of(key, members[key]) for key in keys)
    return dataclasses.replace(shape, keys=keys, types=types, nullable=nullable), values if values.strip(",") else ""


def error_message(value: Any) -> str:
    if isinstance(value, str):
        return value
    if isinstance(value, list):
        return error_message(value[0]) if value else ""
    members = (value[name] for name in _MESSAGE_MEMBERS if name in value) if isinstance(value, dict) else ()
    return next(filter(None, map(error_message, members)), "")


def _reported_failure(top_level: dict[str, Any]) -> str:
    failures = [f'"{name}": false' for name in _SUCCESS_MEMBERS if top_level.get(name) is False]
    states = ((name, top_level[name].lower()) for name in _STATUS_MEMBERS if isinstance(top_level.get(name), str))
    failures += [f'"{name}": "{state}"' for name, state in states if state in FAILURE_WORDS]
    return next(iter(failures), "")


def _type_of(members: Sequence[Any]) -> str:
    # An empty list may stand for an empty object.
    types = {_TYPES.get(type(member)) for member in members if member or member == 0} - {None}
    return str(types.pop()) if len(types) == 1 else "-"


def _value_of(path: str, members: Sequence[Any]) -> str:
    """Return one entry of `ClientRecord.values`."""
    first = members[0]
    if isinstance(first, (dict, list)) and not (isinstance(first, list) and first and _is_scalar(first[0])):
        return ""
    if len(members) == 1 and not _RELEASE_MEMBER.search(path):
        if isinstance(first, bool):
            return "=true" if first else "=false"
        if isinstance(first, str) and len(first) < _MAX_VALUE_LENGTH and first.lower() in _STATE_WORDS:
            return f'="{first}"'
    if _has_volatile_name(path):
        return ""
    if len(members) == 1 and first is None:
        return "=null"
    scalars = [item for member in members for item in (member[:_MAX_ITEMS] if isinstance(member, list) else [member])]
    if not all(map(_is_scalar, scalars)) or any(map(_is_volatile, scalars)):
        return ""
    # Sorted, because an unordered database query may return its rows in another order after a restart.
    return keyed_hash("\n".join(sorted(map(ascii, scalars))).encode())


def _is_scalar(value: Any) -> bool:
    return not isinstance(value, (dict, list))


@functools.lru_cache(maxsize=1024)
def _has_volatile_name(path: str) -> bool:
    *outer, leaf = path.split(".")
    # The members of `build` or `memory` are volatile too, but not those of `server` or `last_order`.
    words = [*map(str.lower, NAME_WORD.findall(leaf)), *({*outer} & {"version", "build", "git", "memory", "uptime"})]
    return any(map(_VOLATILE_WORDS.fullmatch, words))


def _is_volatile(value: Any) -> bool:
    if isinstance(value, str):
        return _VOLATILE_TEXT.search(value[:_MAX_VALUE_LENGTH]) is not None
    low, high = _EPOCH_SECONDS
    return isinstance(value, (int, float)) and (low < value < high or low * 1000 < value < high * 1000)


def _scan_for_nulls(document: Any, mask: Mask) -> dict[str, list[Any]]:
    members = defaultdict(list)
    for path, member in itertools.islice(_members(document, "", _MAX_DEPTH, mask, _unlike_in_nulls), _MAX_MEMBERS):
        members[path].append(member)
    return members


def _first_items(items: list[Any]) -> Iterable[Any]:
    return items[:_MAX_ITEMS]


def _unlike_in_nulls(items: list[Any]) -> Iterable[Any]:
    """Return one item for each combination of null members."""
    return {_nulls_in(item): item for item in items[:_MAX_SCANNED_ITEMS]}.values()


def _nulls_in(value: Any) -> object:
    if isinstance(value, dict):
        return tuple(value), tuple(map(_nulls_in, value.values()))
    return frozenset(map(_nulls_in, value[:_MAX_ITEMS])) if isinstance(value, list) else value is None


def _members(
    value: Any, prefix: str, depth: int, mask: Mask, sample: Callable[[list[Any]], Iterable[Any]]
) -> Iterator[tuple[str, Any]]:
    """Yield the members with their paths. `sample` chooses among the items of each list."""
    if not depth:
        return
    if isinstance(value, dict):
        has_rows = is_table(value)
        for name, member in itertools.islice(value.items(), _MAX_ROWS if has_rows else _MAX_MEMBERS // 2):
            is_error = name.lower() in ERROR_MEMBERS
            if is_error and not member:
                continue  # an empty error member reports that there was no error
            if has_rows or _is_data_name(name):
                shown = "*"
            elif is_error:
                shown = name
            else:
                shown = safe_name(name, mask)
            path = f"{prefix}.{shown}" if prefix else shown
            yield path, member
            yield from _members(member, path, depth - 1, mask, sample)
    elif isinstance(value, list):
        for item in sample(value):
            yield from _members(item, f"{prefix}[]", depth, mask, sample)


def is_table(value: dict[str, Any]) -> bool:
    """Whether the members are rows of one kind, such as orders keyed by their number."""
    rows = list(itertools.islice(value.values(), _MAX_KEYS))
    return len(rows) >= _MIN_TABLE_ROWS and all(isinstance(row, dict) and row.keys() == rows[0].keys() for row in rows)


def _is_data_name(name: str) -> bool:
    return not _IDENTIFIER.fullmatch(name) or sum(map(str.isdigit, name)) > _MAX_IDENTIFIER_DIGITS
