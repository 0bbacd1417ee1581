"""Finds the part of a request that selects a page or an operation, as in `/index.php?action=edit`. Pure."""

from __future__ import annotations

import re
from urllib.parse import parse_qsl

from pytest_swarm.checks.skew.replay.bindings import MARKER
from pytest_swarm.checks.skew.replay.fields import fields_of
from pytest_swarm.stack.client.messages import Request
from swarm_loadgen.ids import path_without_ids

_NAME = re.compile(
    r"\w*action|act|do|op|cmd|task|method|mode?|module|controller|option|page|view|tab|section|r|(?:rest_)?route",
    re.IGNORECASE | re.ASCII,
)
"""The names of selectors in a query. Only the name tells a selector from a search word or a password."""
_BODY_NAME = re.compile(r"_?action|_method|op|cmd|intent")
"""The names of selectors in a body. They are fewer, because a body also has data, such as a payment's `method`."""
_VALUE = re.compile(r"[\w./:-]{1,60}", re.ASCII)


def route_query(target: str) -> str:
    """Return the selectors in the query of a request target or URL, sorted and without ids; "" if it has none."""
    pairs = dict(parse_qsl(target.partition("#")[0].partition("?")[2]))
    return _selectors(pairs, _NAME)


def route_operation(request: Request) -> str:
    """Return the procedure that a request calls, or the selectors in its body, as in `action=save`."""
    if request.operation:
        return request.operation
    fields = fields_of(Request(request.method, "", headers=request.headers, body=request.body))
    return _selectors({field.name: field.value for field in reversed(fields)}, _BODY_NAME)


def _selectors(pairs: dict[str, str], names: re.Pattern[str]) -> str:
    named = {name: value for name, value in pairs.items() if names.fullmatch(name) and _VALUE.fullmatch(value)}
    plain = {name: path_without_ids(value) for name, value in named.items() if not MARKER.search(value)}
    return "&".join(f"{name}={value}" for name, value in sorted(plain.items()) if re.search(r"(?i)[a-z]", value))
