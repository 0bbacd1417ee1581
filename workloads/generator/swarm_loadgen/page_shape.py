"""Detects error output and sign-in or sign-out controls in an HTML page. Pure.

All functions take lowercase bytes and search for literals first: a regular expression over a long page is too slow.
"""

from __future__ import annotations

import re
from collections.abc import Iterator

_MAX_MATCHES = 200
_EDGE_BYTES = 64 * 1024
_MAX_TAG_BYTES = 500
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
_SESSION_VERB = re.compile(rb"(?<![a-z])(?:log|sign)[-_ ]?(in|on|out|off)(?![a-z])")
_CONTROL = re.compile(rb"""<(?:a|form|button)\s[^>]*(?:href|action|url)\s*=\s*["']?[^\s"'>?]*\Z""")
_LABEL = re.compile(rb"\s*</(?:a|button|span)\b")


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
    found = set()
    for at in (*_find_all(page, b"log"), *_find_all(page, b"sign")):
        if word := _SESSION_VERB.match(page, at):
            before = page[max(at - _MAX_TAG_BYTES, 0) : at]
            is_label = before.rstrip().endswith(b">") and _LABEL.match(page, word.end())
            if is_label or _CONTROL.match(before, max(before.rfind(b"<"), 0)):
                found.add(word[1] in (b"in", b"on"))
    return True in found, False in found


def _find_all(page: bytes, literal: bytes) -> Iterator[int]:
    at = -1
    for _ in range(_MAX_MATCHES):
        at = page.find(literal, at + 1)
        if at < 0:
            return
        yield at
