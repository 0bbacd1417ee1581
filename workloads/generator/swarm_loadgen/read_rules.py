"""Where a write is read back, and what the response says about it. Pure."""

from __future__ import annotations

import http
import json
import re
import urllib.parse
from typing import Any

from swarm_loadgen.markers import PLACEHOLDER

FIELD = re.compile(r"\{(location|json(?:\.[\w@$-]+)+)\}")
"""A value that the server assigns: the Location header or a JSON field of the response to a write."""
MISSING_STATUSES = (http.HTTPStatus.NOT_FOUND, http.HTTPStatus.GONE)
_MAX_VALUE_LENGTH = 2000
_URL_CHARACTERS = "/?&=%:@!$'()*+,;~"


def read_path(template: str, marker: str, write_path: str, location: str, body: str) -> str | None:
    """Return the path at which a write is read; None if its response lacks a value for the template."""
    values = {name: location if name == "location" else _json_field(body, name) for name in FIELD.findall(template)}
    if not all(0 < len(value) <= _MAX_VALUE_LENGTH for value in values.values()):
        return None

    def fill(field: re.Match[str]) -> str:
        value = values[field[1]].encode(errors="replace")
        if field.start():
            return urllib.parse.quote(value, safe="")
        # Only the path is used: a response must not direct the load, and its credentials, to another host.
        reference = urllib.parse.quote(value.partition(b"#")[0], safe=_URL_CHARACTERS)
        url = urllib.parse.urlsplit(urllib.parse.urljoin(write_path, reference))
        return (url.path or "/") + (f"?{url.query}" if url.query else "")

    return FIELD.sub(fill, template.replace(PLACEHOLDER, marker))


def control_path(template: str, real_path: str, marker: str, unused_id: str) -> str:
    """Return the path of a write that was never made. `real_path` is that of a real one."""
    if not FIELD.match(template):
        return FIELD.sub(unused_id, template.replace(PLACEHOLDER, marker))
    # The server chose the whole URL, whose id is presumably its last segment.
    return f"{real_path.partition('?')[0].rstrip('/').rpartition('/')[0]}/{unused_id}"


def is_conclusive(status: int) -> bool:
    """Whether a response with this status says if a write is stored."""
    return status in MISSING_STATUSES or http.HTTPStatus.OK <= status < http.HTTPStatus.MULTIPLE_CHOICES


class Evidence:
    """Decides from a conclusive response how often a write is stored."""

    def __init__(self, contains: str) -> None:
        self._contains = contains
        self.needs_marker = not contains
        """False while something else identifies a stored write: the expected text, or a status other than 404."""

    def copies(self, status: int, text: str, marker: str) -> int:
        is_pending = status == http.HTTPStatus.ACCEPTED
        if status in MISSING_STATUSES or is_pending or self._contains.replace(PLACEHOLDER, marker) not in text:
            return 0
        if count := _count(text.lower(), marker):
            # A server that returns markers must return each one: it may have reused the id of a lost write.
            self.needs_marker = True
            return count
        return 0 if self.needs_marker else 1


def _count(text: str, marker: str) -> int:
    """Count the items of a JSON list that contain the marker, or its occurrences in any other text."""
    count = text.count(marker)
    try:
        return count if count <= 1 else max(1, _items_with(json.loads(text), marker))
    except (ValueError, RecursionError):
        return count


def _items_with(value: Any, marker: str) -> int:
    if isinstance(value, dict):
        return max((_items_with(member, marker) for member in value.values()), default=0)
    return sum(marker in json.dumps(item) for item in value) if isinstance(value, list) else 0


def _json_field(body: str, name: str) -> str:
    try:
        value = json.loads(body)
        for key in name.split(".")[1:]:
            value = value[int(key)] if isinstance(value, list) else value[key]
    except (ValueError, LookupError, TypeError, RecursionError):
        return ""
    return str(value) if type(value) in (int, str) else ""
