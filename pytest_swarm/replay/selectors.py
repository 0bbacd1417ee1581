"""Finds the part of a query that selects a page or an operation, as in `/index.php?action=edit`. Pure."""

from __future__ import annotations

import re
from urllib.parse import parse_qsl

from pytest_swarm.replay.bindings import MARKER
from swarm_loadgen.ids import path_without_ids

_NAME = re.compile(
    r"\w*action|act|do|op|cmd|task|method|mode?|module|controller|option|page|view|tab|section|r|(?:rest_)?route",
    re.IGNORECASE | re.ASCII,
)
"""A search word or a password can look like a selector, so only the name of the parameter tells them apart."""
_VALUE = re.compile(r"[\w./:-]{1,60}", re.ASCII)


def route_query(target: str) -> str:
    """Return the selectors in the query of a request target or URL, sorted and without ids; "" if it has none."""
    pairs = dict(parse_qsl(target.partition("#")[0].partition("?")[2]))
    named = {name: value for name, value in pairs.items() if _NAME.fullmatch(name) and _VALUE.fullmatch(value)}
    plain = {name: path_without_ids(value) for name, value in named.items() if not MARKER.search(value)}
    return "&".join(f"{name}={value}" for name, value in sorted(plain.items()) if re.search(r"(?i)[a-z]", value))
