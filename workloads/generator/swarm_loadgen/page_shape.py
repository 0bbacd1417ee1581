"""Finds what a page says about itself: an error in its text, and whether the user is signed in. Pure.

All functions take lowercase bytes and search for literals first: a regular expression over a long page is too slow.
"""

from __future__ import annotations

import re
from collections.abc import Iterator

_MOST_HITS = 200
_END_READ = 64 * 1024
_TAG_READ = 500
_FRAME = re.compile(rb"at [\w$.<> /`\[\]]{1,200}\([^\n)]{0,300}(?::\d+\)|\) in )")
"""A line of a stack trace of Java, Node.js or .NET."""
_ERRORS = {
    b"<b>fatal error</b>:": "Fatal error",
    b"<b>parse error</b>:": "Parse error",
    b"fatal error: uncaught": "Fatal error",
    b"traceback (most recent call last)": "Traceback (most recent call last)",
    b"internal server error</": "Internal Server Error",
    b"there has been a critical error on": "There has been a critical error",
    b"sqlstate[": "SQLSTATE",
}
"""What runtimes write into a page after its status has been sent."""
_SIGN = re.compile(rb"(?<![a-z])(?:log|sign)[-_ ]?(in|on|out|off)(?![a-z])")
_CONTROL = re.compile(rb"""<(?:a|form|button)\s[^>]*(?:href|action|url)\s*=\s*["']?[^\s"'>?]*\Z""")
_LABEL = re.compile(rb"\s*</(?:a|button|span)\b")


def error_in_page(page: bytes) -> str:
    """Return the name of an error that the page shows; empty if there is none."""
    for marker, name in _ERRORS.items():
        if marker in page:
            return f'"{name}"'
    frames = (at + len(indent) for indent in (b"\n\t", b"\n   ", b"\n    ") for at in _hits(page, indent + b"at "))
    return "where an exception was thrown" if any(_FRAME.match(page, at) for at in frames) else ""


def is_cut_off(page: bytes) -> bool:
    """Whether the page opens `<html>` and never closes it, as when rendering stops midway."""
    return b"<html" in page[:_END_READ] and b"</html" not in page[-_END_READ:]


def session_controls(page: bytes) -> tuple[bool, bool]:
    """Return whether the page has a link, form or button to sign in, and whether it has one to sign out."""
    found = set()
    for at in (*_hits(page, b"log"), *_hits(page, b"sign")):
        if word := _SIGN.match(page, at):
            before = page[max(at - _TAG_READ, 0) : at]
            is_label = before.rstrip().endswith(b">") and _LABEL.match(page, word.end())
            if is_label or _CONTROL.match(before, max(before.rfind(b"<"), 0)):
                found.add(word[1] in (b"in", b"on"))
    return True in found, False in found


def _hits(page: bytes, literal: bytes) -> Iterator[int]:
    at = -1
    for _ in range(_MOST_HITS):
        at = page.find(literal, at + 1)
        if at < 0:
            return
        yield at
