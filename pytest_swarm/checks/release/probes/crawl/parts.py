"""Splits a response into the parts that are compared, and names their places without any value."""

from __future__ import annotations

import itertools
import json
import re
from collections.abc import Iterator
from typing import NamedTuple

from swarm_loadgen.json_shape import is_table
from swarm_loadgen.markup import tags_of
from swarm_loadgen.masking import Mask, redact_text
from swarm_loadgen.server_text import member_path, safe_name

_WORD = re.compile(r"""[^\s<>"',;{}()\[\]]+""")
_OF_A_TWIN = re.compile(r"\b(?:(?:\d+\.){3}\d+|(?:an?|\d+)\s(?:second|minute)s? ago|(?:just )?now)\b")
"""Addresses and ages. They have so few values that two old twins often agree on them by chance."""
_END_OF_TAG = re.compile(r"</\w|/>")
_KINDS = {str: "text", int: "a number", float: "a number", bool: "a boolean"}
_ELEMENTS_SHOWN = 3


class BodyPart(NamedTuple):
    place: str
    kind: str
    """The kind of value. Empty for a name, such as that of an element."""
    words: tuple[str, ...]
    length: int

    def __str__(self) -> str:
        return f"{self.kind} in {self.place}" if self.kind else self.place


_BREAK = BodyPart("", "", (), 0)


def lines_of(body: str, mask: Mask) -> list[list[BodyPart]]:
    """Return the parts by line. In JSON, each object begins one."""
    try:
        parts = list(_json_parts(json.loads(body), (), mask))
    except (ValueError, RecursionError):
        if not _END_OF_TAG.search(body):
            return [[_part(f"line {number}", "text", line)] for number, line in enumerate(body.splitlines(), 1)]
        parts = list(_markup_parts(body, mask))
    return [list(line) for is_break, line in itertools.groupby(parts, lambda part: part is _BREAK) if not is_break]


def _part(place: str, kind: str, text: str, *, is_hidden: bool = False) -> BodyPart:
    # Where users do not see them, tokens and queries mostly name a session or a build.
    compared = redact_text(text) if is_hidden else text
    return BodyPart(place, kind, tuple(_WORD.findall(_OF_A_TWIN.sub("*", compared))), len(text))


def _json_parts(value: object, path: tuple[str, ...], mask: Mask) -> Iterator[BodyPart]:
    if isinstance(value, dict):
        yield _BREAK
        has_rows = is_table(value)
        # The order of members may differ between processes.
        for name in sorted(value):
            inner = (*path, "*" if has_rows else member_path([name], mask))
            yield _part(f'"{".".join(inner)}"', "", name)
            yield from _json_parts(value[name], inner, mask)
    elif isinstance(value, list):
        for item in value:
            yield from _json_parts(item, path, mask)
    else:
        part = _part(f'"{".".join(path)}"' if path else "its JSON", _KINDS.get(type(value), "null"), str(value))
        yield part._replace(words=tuple(f"{part.kind} {word}" for word in part.words or [""]))


def _markup_parts(page: str, mask: Mask) -> Iterator[BodyPart]:
    path: list[str] = []
    # The HTML parser would skip XML's CDATA as a comment.
    for tag in tags_of(page.replace("<![CDATA[", "")):
        is_element = tag.name[:1].isalpha()
        if is_element:
            path.append(safe_name(tag.name, mask))
        elif tag.name.startswith("/"):
            del path[-1:]
        selector = " > ".join(path[1:][-_ELEMENTS_SHOWN:]) or "html"
        if is_element:
            yield _part(f'"{selector}"', "", tag.name)
        for name, value in tag.attributes.items():
            place = f'"{selector}[{safe_name(name, mask)}]"'
            yield _part(place, "", name)
            yield _part(place, "text", value, is_hidden=True)
        for number, line in enumerate(tag.text.split("\n")):
            if number:
                yield _BREAK
            yield _part(f'"{selector}"', "text", line, is_hidden=tag.name in ("script", "style"))
