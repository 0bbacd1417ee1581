"""Prepares text from a server for a record: masks it and makes it printable first, and only then shortens it."""

from __future__ import annotations

import hashlib
import html
import os
import re
from collections.abc import Iterable

from swarm_loadgen.ids import is_id, is_quotable, only_words
from swarm_loadgen.masking import Mask, redact_text
from swarm_loadgen.path_mask import PathMask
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
    """Return the words of an error message as one short line."""
    mask = mask.for_messages
    text = _sanitize(html.unescape(_sanitize(text, mask)) if is_html else text, mask)
    return shorten(_one_line(only_words(redact_text(text[:_MAX_SCAN_LENGTH]))), _MAX_TEXT_LENGTH)


def safe_detail(text: str, mask: Mask) -> str:
    """Return the text of an exception, which may quote a server, as one short line."""
    text = mask.for_messages.clean(text)
    if len(text) > _MAX_SCAN_LENGTH:
        # Cut between words: the filters would not recognise half of a secret.
        text = f"{text[:_MAX_SCAN_LENGTH].rpartition(' ')[0]}..."
    return shorten(_one_line(only_words(redact_text(text))), _MAX_DETAIL_LENGTH)


def safe_name(name: str, mask: Mask) -> str:
    """Return the name of a JSON member, an element or a cookie. One that is not made of words may be a stored value."""
    is_safe = len(name) <= _MAX_NAME_LENGTH and name.isprintable() and is_quotable(name.removeprefix("@"))
    return name if is_safe and mask(name) == name else f"<{len(name)} characters>"


def member_path(names: Iterable[str], mask: Mask) -> str:
    return ".".join("*" if is_id(name) else safe_name(name, mask) for name in names)


def safe_location(location: str, mask: Mask) -> str:
    return _one_line(location_without_secrets(_sanitize(location, mask)))[:_MAX_URL_LENGTH]


def safe_path(path: str, mask: Mask) -> str:
    """Return the path of an asset. The hash in the name of a script is kept, because it distinguishes two versions."""
    shown = PathMask()(_PATH_PARAMETER.sub("", _sanitize(path, mask)))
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
