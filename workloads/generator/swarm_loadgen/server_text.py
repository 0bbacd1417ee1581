"""Prepares text from a server for a record: masked and printable first, and only then shortened. Pure."""

from __future__ import annotations

import hashlib
import html
import os
import re

from swarm_loadgen.masking import Mask, printable
from swarm_loadgen.placeholders import location_without_secrets, text_without_secrets, without_secrets

_TEXT_SHOWN = 100
_NAME_SHOWN = 80
_URL_SHOWN = 200
_MASKED = 16_000
_LINE_READ = 1000
"""The search for secrets by their form is slow."""
_PLAIN_TYPE = re.compile(
    r"text/(?:html|plain|css|xml|javascript)|application/(?:(?:problem\+|ld\+)?json|xml|javascript)"
)
"""These reveal nothing, and `?format=json` must not hide them."""
_PATH_PARAMETER = re.compile(r";[^/]*")
_HASH_KEY = os.urandom(16)
"""Without the key, a hash cannot be reversed by trying values."""


def keyed_hash(content: bytes, size: int = 4) -> str:
    """Return a short hash that is comparable only within one load."""
    return hashlib.blake2b(content, key=_HASH_KEY, digest_size=size).hexdigest()


def safe_text(text: str, mask: Mask, *, is_html: bool = False) -> str:
    """Return a title or an error message as one short line."""
    text = _masked(html.unescape(_masked(text, mask)) if is_html else text, mask)
    plain = " ".join(text_without_secrets(without_secrets(text[:_LINE_READ])).split())
    return plain if len(plain) <= _TEXT_SHOWN else f"{plain[:_TEXT_SHOWN]}..."


def safe_name(name: str, mask: Mask) -> str:
    """Return the name of a JSON member or a cookie. A hash replaces one that cannot be shown: it is still compared."""
    if len(name) <= _NAME_SHOWN and name.isprintable() and mask(name) == name:
        return name
    return f"#{keyed_hash(name.encode(errors='replace'), 2)}"


def safe_location(location: str, mask: Mask) -> str:
    """Return the target of a redirect without its query, ids and tokens."""
    return _one_line(location_without_secrets(_masked(location, mask)))[:_URL_SHOWN]


def safe_path(path: str, mask: Mask) -> str:
    """Return the path of an asset. It keeps its ids, because they tell the assets of two versions apart."""
    shown = _PATH_PARAMETER.sub("", _masked(path, mask))
    return shown if len(shown) <= _URL_SHOWN else f"{shown[:_URL_SHOWN]}...{keyed_hash(shown.encode())}"


def safe_media_type(content_type: str, mask: Mask) -> str:
    """Return the media type of a Content-Type header, without its parameters."""
    plain = content_type.partition(";")[0].strip().lower()
    if _PLAIN_TYPE.fullmatch(plain):
        return plain
    shown = _one_line(_masked(content_type, mask).partition(";")[0]).lower()[:_NAME_SHOWN]
    return f"{shown}+json" if plain.endswith("json") and not shown.endswith("json") else shown


def _masked(text: str, mask: Mask) -> str:
    text = mask(text[:_MASKED])
    shown = printable(text)
    # Removing an escape sequence may join the parts of a value.
    return shown if shown == text else mask(shown)


def _one_line(text: str) -> str:
    return " ".join(text.split())
