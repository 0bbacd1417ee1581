"""Prepares text from a server for a record: masks it and makes it printable first, and only then shortens it."""

from __future__ import annotations

import hashlib
import html
import os
import re

from swarm_loadgen.masking import Mask, redact_text
from swarm_loadgen.placeholders import location_without_secrets

_MAX_TEXT_LENGTH = 100
_MAX_DETAIL_LENGTH = 200
_MAX_NAME_LENGTH = 80
_MAX_URL_LENGTH = 200
_MAX_MASK_LENGTH = 16_000
_MAX_SCAN_LENGTH = 1000  # searching long texts for secrets is slow
_COMMON_MEDIA_TYPE = re.compile(
    r"text/(?:html|plain|css|xml|javascript)|application/(?:(?:problem\+|ld\+)?json|xml|javascript)"
)
"""These are never masked: they reveal nothing, and a query such as `?format=json` must not hide them."""
_PATH_PARAMETER = re.compile(r";[^/]*")
HASH_KEY = bytearray(os.urandom(16))
"""Without the key, a hash cannot be reversed by brute force. A remote worker overwrites it with its master's."""


def keyed_hash(content: bytes) -> str:
    """Return a short hash that is comparable only within one load."""
    return hashlib.blake2b(content, key=HASH_KEY, digest_size=4).hexdigest()


def safe_text(text: str, mask: Mask, *, is_html: bool = False) -> str:
    """Return a title or an error message as one short line."""
    mask = mask.for_messages
    text = _sanitize(html.unescape(_sanitize(text, mask)) if is_html else text, mask)
    return shorten(_one_line(redact_text(text[:_MAX_SCAN_LENGTH])), _MAX_TEXT_LENGTH)


def safe_detail(text: str, mask: Mask) -> str:
    """Return the text of an exception, which may quote a server, as one short line."""
    text = mask.for_messages.clean(text)
    if len(text) > _MAX_SCAN_LENGTH:
        # Cut between words: the filters would not recognise half of a secret.
        text = f"{text[:_MAX_SCAN_LENGTH].rpartition(' ')[0]}..."
    return shorten(_one_line(redact_text(text)), _MAX_DETAIL_LENGTH)


def safe_name(name: str, mask: Mask) -> str:
    """Return the name of a JSON member or a cookie, or a comparable hash if the name is not safe to show."""
    if len(name) <= _MAX_NAME_LENGTH and name.isprintable() and mask(name) == name:
        return name
    return f"#{keyed_hash(name.encode(errors='replace'))}"


def safe_location(location: str, mask: Mask) -> str:
    return _one_line(location_without_secrets(_sanitize(location, mask)))[:_MAX_URL_LENGTH]


def safe_path(path: str, mask: Mask) -> str:
    """Return the path of an asset. Its ids are kept, because they distinguish the assets of two versions."""
    shown = _PATH_PARAMETER.sub("", _sanitize(path, mask))
    return shown if len(shown) <= _MAX_URL_LENGTH else f"{shown[:_MAX_URL_LENGTH]}...{keyed_hash(shown.encode())}"


def safe_media_type(content_type: str, mask: Mask) -> str:
    """Return the media type of a Content-Type header, without its parameters."""
    plain = content_type.partition(";")[0].strip().lower()
    if _COMMON_MEDIA_TYPE.fullmatch(plain):
        return plain
    shown = _one_line(_sanitize(content_type, mask).partition(";")[0]).lower()[:_MAX_NAME_LENGTH]
    return f"{shown}+json" if plain.endswith("json") and not shown.endswith("json") else shown


def shorten(text: str, length: int) -> str:
    return text if len(text) <= length else f"{text[:length]}..."


def _sanitize(text: str, mask: Mask) -> str:
    return mask.clean(text[:_MAX_MASK_LENGTH])


def _one_line(text: str) -> str:
    return " ".join(text.split())
