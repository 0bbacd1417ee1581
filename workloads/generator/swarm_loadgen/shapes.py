"""Describes the shape of a response, such as its media type, its title and its JSON keys."""

from __future__ import annotations

import dataclasses
import html
import json
import re
import zlib

from swarm_loadgen import patterns
from swarm_loadgen import reading_limits as limits
from swarm_loadgen.content import READ_QUOTA, Body, BodyCache, Content
from swarm_loadgen.json_shape import error_message, json_shape
from swarm_loadgen.masking import Mask
from swarm_loadgen.page_shape import error_in_page, has_password_field, is_cut_off, session_controls, text_of, title_of
from swarm_loadgen.patterns import is_balancer_cookie
from swarm_loadgen.placeholders import redact_url
from swarm_loadgen.record import Shape
from swarm_loadgen.server_text import safe_location, safe_media_type, safe_name, safe_text

UNDECODABLE = "cannot be decoded with its Content-Encoding"

_PAGE_SCAN_BYTES = 64 * 1024
_MAX_LOCATION_LENGTH = 1000
_MAX_STATUS_TEXT_BYTES = 200
_MAX_MESSAGE_LENGTH = 2000
_JSON_COST = 4  # parsing JSON takes about this many times as long as searching a page
_MAX_COOKIES = 50
_PHP_FATAL_ERROR = re.compile(r"<b>((?:fatal|parse) error)</b>:", re.IGNORECASE)
"""PHP writes this with a good status if the response has already started, or if errors are displayed."""
_FIRST_WORD = re.compile(rb"\s*([a-z_]+)(?:\s*\Z|[:!.])")
_ELEMENTS = ("a ", "button", "form", "img", "input", "link", "main", "nav", "script", "table", "ul")
_NUMBER = re.compile(r"\d+")
_TRACEBACK = "Traceback (most recent call last)"
_NO_MASK = Mask()


@dataclasses.dataclass(frozen=True)
class Description:
    """The values for the `ClientRecord` fields of the same names."""

    shape: Shape
    values: str = ""
    reading_limit: str = ""


_CACHE = BodyCache[Description]()


def describe(
    body: Body, location: str, replaced: tuple[str, ...] = (), *, is_good: bool, had_cookies: bool = False, mask: Mask
) -> Description:
    """Describe a response; `replaced` names the cookies that it changed. All text is masked and printable."""
    key = (body.key, location, replaced, is_good, had_cookies, mask)
    if cached := _CACHE.get(key):
        return cached
    found = _describe_body(body, is_good, mask)
    shown = safe_location(location, mask) if location else ""
    cookies = {name: safe_name(name, mask) for name in replaced[:_MAX_COOKIES] if not is_balancer_cookie(name)}
    unmasked = redact_url(location[:_MAX_LOCATION_LENGTH])
    hidden = patterns.classify_location(unmasked) - patterns.classify_location(shown)
    if any(name != safe and patterns.is_session_cookie(name) for name, safe in cookies.items()):
        hidden.add(patterns.SESSION_COOKIE)
    shape = dataclasses.replace(
        found.shape,
        media_type=safe_media_type(body.content_type, mask),
        location=shown,
        replaced_cookies=tuple(cookies.values()),
        had_cookies=had_cookies,
        masked_signs=(*found.shape.masked_signs, *sorted(hidden)),
    )
    found = dataclasses.replace(found, shape=shape)
    return found if found.reading_limit == limits.SAMPLED else _CACHE.keep(key, found)


def _describe_body(body: Body, is_good: bool, mask: Mask) -> Description:
    media_type = body.content_type.partition(";")[0].strip().lower()
    is_page = "html" in media_type
    is_json = media_type.endswith("json")
    # Other bodies are read only to verify that they can be decompressed.
    content = body.content() if is_page or is_json or body.encoding else body.start
    if is_page and len(content.data) > limits.MAX_PAGE_BYTES and not content.limit:
        content = dataclasses.replace(content, limit=limits.LARGE_PAGE)
    found = _describe_json(body, content, is_good, mask) if is_json else None
    if found is None:
        shape = _page_shape(body, content, mask) if is_page else Shape()
        text = "" if is_good else _leading_text(body, content, mask)
        shape = dataclasses.replace(
            shape,
            failure=shape.failure or _failure_in_text(content.data),
            first_words=_error_excerpt(text, mask),
            masked_signs=(*shape.masked_signs, *sorted(patterns.classify_message(text_of(text[:_MAX_MESSAGE_LENGTH])))),
        )
        found = Description(shape, reading_limit=content.limit)
    if content.is_corrupt and is_good:
        return dataclasses.replace(found, shape=dataclasses.replace(found.shape, rejected=UNDECODABLE))
    return found


def _describe_json(body: Body, content: Content, is_good: bool, mask: Mask) -> Description | None:
    """Return None if the body is not valid JSON."""
    size = len(content.data)
    if content.limit or size > limits.MAX_JSON_BYTES:
        return Description(Shape(), reading_limit=content.limit or limits.LARGE_JSON)
    if size > limits.ALWAYS_READ_BYTES:
        READ_QUOTA.spend(_JSON_COST * size)
    try:
        document = json.loads(body.text(content.data))
        shape, values = json_shape(document, mask)
        if not is_good or shape.failure or any(key.lower() in patterns.ERROR_MEMBERS for key in shape.keys or ()):
            message = error_message(document)
            signs = tuple(sorted(patterns.classify_message(message[:_MAX_MESSAGE_LENGTH])))
            shape = dataclasses.replace(
                shape, first_words="" if is_good else safe_text(message, mask), masked_signs=signs
            )
    except (ValueError, RecursionError):
        return None
    return Description(shape, values)


def _page_shape(body: Body, content: Content, mask: Mask) -> Shape:
    page = _leading_text(body, content, mask)
    found = _PHP_FATAL_ERROR.search(page)
    raw_title = found[1] if found else title_of(page)
    title = safe_text(raw_title, mask, is_html=True)
    signs = patterns.classify_title(safe_text(raw_title, _NO_MASK, is_html=True))
    data = content.data
    if content.limit and len(data) > limits.ALWAYS_READ_BYTES + _PAGE_SCAN_BYTES:
        # Rendering stops at an error, so most errors are at the end.
        data = data[: limits.ALWAYS_READ_BYTES] + (data[-_PAGE_SCAN_BYTES:] if content.is_whole else b"")
    lower = data.lower()
    # Search only the part that is always read: a sign-in link must not vanish because a body was sampled.
    offers_sign_in, offers_sign_out = session_controls(lower[: limits.ALWAYS_READ_BYTES])
    return Shape(
        title=title if signs else "",
        title_hash=_hash_of(title) if title and not signs else "",
        asks_to_log_in=has_password_field(page),
        failure=error_in_page(lower),
        is_cut_off=content.is_whole and is_cut_off(lower),
        signed_in=offers_sign_out,
        signed_out=offers_sign_in,
        elements=tuple(
            element.strip() for element in _ELEMENTS if lower.find(f"<{element}".encode(), 0, _PAGE_SCAN_BYTES) >= 0
        ),
        masked_signs=tuple(sorted(signs - patterns.classify_title(title))),
    )


def _hash_of(title: str) -> str:
    """Return a hash that is equal in all processes, and too short to confirm a guess. Numbers may be clocks."""
    return f"{zlib.crc32(_NUMBER.sub('*', title).encode()):08x}"[:4]


def _leading_text(body: Body, content: Content, mask: Mask) -> str:
    # Mask values that contain `<` or a newline now, because the text is later split at tags and lines.
    spanning = mask.spanning
    return spanning(body.text(content.data[:_PAGE_SCAN_BYTES]))


def _failure_in_text(data: bytes) -> str:
    """Detect the one-word failure of a health endpoint, such as `unhealthy` or `ERROR: no database`."""
    first = _FIRST_WORD.match(data.lower()) if len(data) <= _MAX_STATUS_TEXT_BYTES else None
    return f'"{first[1].decode()}"' if first and first[1].decode() in patterns.FAILURE_WORDS else ""


def _error_excerpt(text: str, mask: Mask) -> str:
    """Return the first line with text, or the last line of a traceback, which names the error."""
    is_html = "<" in text
    lines = [line.strip() for line in (text_of(text) if is_html else text).split("\n")]
    lines = [line for line in lines if line and ("&" not in line or html.unescape(line).strip())]
    if not lines:
        return ""
    return safe_text(lines[-1] if _TRACEBACK in lines[0] else lines[0], mask, is_html=is_html)
