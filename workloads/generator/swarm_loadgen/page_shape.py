"""Finds the title, error output, and sign-in or sign-out controls of an HTML page. Pure.

Every response is described, so each function searches for literals first, and parses no more than it needs.
Bytes must be in lowercase.
"""

from __future__ import annotations

import itertools
import re
from collections.abc import Iterator

from swarm_loadgen.markup import Tag, tags_of

_MAX_MATCHES = 200
_EDGE_BYTES = 64 * 1024
_MAX_TAG_BYTES = 4096
_STACK_FRAME = re.compile(rb"at [\w$.<> /`\[\]]{1,200}\([^\n)]{0,300}(?::\d+\)|\) in )")  # Java, Node.js or .NET
_ERROR_MARKERS = {
    b"<b>fatal error</b>:": "Fatal error",
    b"<b>parse error</b>:": "Parse error",
    b"fatal error: uncaught": "Fatal error",
    b"traceback (most recent call last)": "Traceback (most recent call last)",
    b"internal server error</": "Internal Server Error",
    b"there has been a critical error on": "There has been a critical error",
    b"sqlstate[": "SQLSTATE",
}
"""Runtimes write these into a page after its status has been sent."""
_SESSION_VERB = re.compile(r"(?<![a-z])(?:log|sign)[-_ ]?(in|on|out|off)(?![a-z])")
_URL_ATTRIBUTES = ("href", "action", "url")  # suffixes, as in `formaction` and `data-url`


def title_of(page: str) -> str:
    """Return the title, with its character references."""
    return next((tag.text for tag in _verbatim_tags(page) if tag.name == "title"), "")


def text_of(page: str) -> str:
    """Return the text, with its character references and a line break for each tag."""
    return "\n".join(tag.text for tag in _verbatim_tags(page) if tag.name not in ("script", "style"))


def _verbatim_tags(page: str) -> Iterator[Tag]:
    # An echoed secret such as `a&copy` could not be masked after it was decoded.
    return tags_of(page.replace("&", "&amp;"))


def has_password_field(page: str) -> bool:
    tags = tags_of(page) if "password" in page.lower() else ()
    return any(tag.name == "input" and tag.attributes.get("type", "").lower() == "password" for tag in tags)


def error_in_page(page: bytes) -> str:
    """Return the name of an error that the page shows; empty if there is none."""
    for marker, name in _ERROR_MARKERS.items():
        if marker in page:
            return f'"{name}"'
    frames = (at + len(indent) for indent in (b"\n\t", b"\n   ", b"\n    ") for at in _find_all(page, indent + b"at "))
    return "where an exception was thrown" if any(_STACK_FRAME.match(page, at) for at in frames) else ""


def is_cut_off(page: bytes) -> bool:
    """Whether the page opens `<html>` and never closes it, as when rendering stops midway."""
    return b"<html" in page[:_EDGE_BYTES] and b"</html" not in page[-_EDGE_BYTES:]


def session_controls(page: bytes) -> tuple[bool, bool]:
    """Return whether the page has a link, form or button to sign in, and whether it has one to sign out."""
    text = page.decode("latin-1")
    found = set()
    verbs = [at for word in (b"log", b"sign") for at in _find_all(page, word) if _SESSION_VERB.match(text, at)]
    for tag, following in itertools.pairwise(tags_of(text[: max(verbs) + _MAX_TAG_BYTES] if verbs else "")):
        if following.name in ("/a", "/button", "/span") and (label := _SESSION_VERB.fullmatch(tag.text.strip())):
            found.add(label[1] in ("in", "on"))
        for name, url in tag.attributes.items() if tag.name in ("a", "form", "button") else ():
            if name.endswith(_URL_ATTRIBUTES) and ("log" in url or "sign" in url):
                found.update(verb in ("in", "on") for verb in _SESSION_VERB.findall(url.partition("?")[0]))
    return True in found, False in found


def _find_all(page: bytes, literal: bytes) -> Iterator[int]:
    at = -1
    for _ in range(_MAX_MATCHES):
        at = page.find(literal, at + 1)
        if at < 0:
            return
        yield at
