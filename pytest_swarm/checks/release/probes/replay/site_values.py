"""Finds the values that a client only sent back to the site, which reports need not mask. Pure."""

from __future__ import annotations

from collections.abc import Iterable
from urllib.parse import unquote_plus

from swarm_loadgen.ids import is_token
from swarm_loadgen.markup import tags_of
from swarm_loadgen.masking import redact_text, request_values


def site_values(visit: Iterable[tuple[Iterable[str], str]]) -> set[str]:
    """Return the harmless values that a link or a form field had first. `visit` has each request's values and page."""
    offered: set[str] = set()
    was_offered: dict[str, bool] = {}
    for sent, page in visit:
        for value in sent:
            was_offered.setdefault(value, unquote_plus(value) in offered)
        for name, text in (attribute for tag in tags_of(page) for attribute in tag.attributes.items()):
            if name == "value":
                offered.add(text)
            elif "?" in text:
                offered.update(request_values({}, None, text))
    return {value for value, is_offered in was_offered.items() if is_offered and _looks_harmless(unquote_plus(value))}


def _looks_harmless(value: str) -> bool:
    return redact_text(value) == value and not any(map(is_token, value.split("/")))
