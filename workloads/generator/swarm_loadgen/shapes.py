"""Describes a response by its shape, such as its media type, its title and the names in its JSON."""

from __future__ import annotations

import dataclasses
import html
import json
import re

from swarm_loadgen.content import ALLOWANCE, Body, Content, Recent
from swarm_loadgen.json_shape import error_in, json_shape
from swarm_loadgen.masking import Mask
from swarm_loadgen.page_shape import error_in_page, is_cut_off, session_controls
from swarm_loadgen.patterns import (
    ERROR_TITLE,
    FAILURE_WORDS,
    SESSION_COOKIE,
    is_error_title,
    is_session_cookie,
    signs_of_location,
)
from swarm_loadgen.placeholders import url_without_secrets
from swarm_loadgen.reading_limits import (
    ALWAYS_READ_BYTES,
    LARGE_JSON,
    LARGE_PAGE,
    MOST_JSON_BYTES,
    MOST_PAGE_BYTES,
    SAMPLED,
)
from swarm_loadgen.record import Shape
from swarm_loadgen.server_text import safe_location, safe_media_type, safe_name, safe_text

UNDECODABLE = "cannot be decoded as its Content-Encoding says"

_PAGE_READ = 64 * 1024
_LINE_READ = 1000
_SHORT_BYTES = 200
_JSON_COST = 4
"""Parsing JSON takes about so many times as long as searching a page."""
_MOST_COOKIES = 50
_TITLE = re.compile(r"<title[^>]{0,200}>([^<]*)", re.IGNORECASE)
_FATAL = re.compile(r"<b>((?:fatal|parse) error)</b>:", re.IGNORECASE)
"""PHP writes this into a page that has begun, or where errors are displayed. The status stays good."""
_PASSWORD = re.compile(r"<input\b[^>]{0,500}?\btype\s*=\s*[\"']?password\b", re.IGNORECASE)
_TAG = re.compile(r"<(script|style)\b.*?(?:</\1\s*>|\Z)|<[^<>]{0,2000}>", re.IGNORECASE | re.DOTALL)
_FIRST_WORD = re.compile(rb"\s*([a-z_]+)(?:\s*\Z|[:!.])")
_TRACEBACK = "Traceback (most recent call last)"
_NO_MASK = Mask()


@dataclasses.dataclass(frozen=True)
class Description:
    """The fields of `ClientRecord` with the same names."""

    shape: Shape
    values: str = ""
    reading_limit: str = ""


_RECENT = Recent[Description]()


def shape_of(
    media_type: str, encoding: str, location: str, body: bytes, *, is_good: bool = True, mask: Mask = _NO_MASK
) -> Shape:
    """Return the shape of a response, from its Content-Type, Content-Encoding and Location, and its body."""
    return describe(Body(body, media_type, encoding), location, is_good=is_good, mask=mask).shape


def describe(
    body: Body,
    location: str,
    replaced_cookies: tuple[str, ...] = (),
    *,
    is_good: bool,
    had_cookies: bool = False,
    mask: Mask,
) -> Description:
    """Describe a response. All text in the result is masked and printable."""
    key = (body.key, location, replaced_cookies, is_good, had_cookies, mask)
    if known := _RECENT.get(key):
        return known
    found = _of_body(body, is_good, mask)
    shown = safe_location(location, mask) if location else ""
    cookies = {name: safe_name(name, mask) for name in replaced_cookies[:_MOST_COOKIES]}
    hidden = signs_of_location(url_without_secrets(location[:_LINE_READ])) - signs_of_location(shown)
    if any(name != safe and is_session_cookie(name) for name, safe in cookies.items()):
        hidden.add(SESSION_COOKIE)
    shape = dataclasses.replace(
        found.shape,
        media_type=safe_media_type(body.content_type, mask),
        location=shown,
        replaced_cookies=tuple(cookies.values()),
        had_cookies=had_cookies,
        masked_signs=(*found.shape.masked_signs, *sorted(hidden)),
    )
    found = dataclasses.replace(found, shape=shape)
    return found if found.reading_limit == SAMPLED else _RECENT.keep(key, found)


def _of_body(body: Body, is_good: bool, mask: Mask) -> Description:
    plain_type = body.content_type.partition(";")[0].strip().lower()
    is_page, is_json = "html" in plain_type, plain_type.endswith("json")
    # Other bodies are read only to see that they can be decompressed.
    content = body.content() if is_page or is_json or body.encoding else body.start
    if is_page and len(content.data) > MOST_PAGE_BYTES and not content.limit:
        content = dataclasses.replace(content, limit=LARGE_PAGE)
    found = _of_json(body, content, is_good, mask) if is_json else None
    if found is None:
        shape = _of_page(body, content, mask) if is_page else Shape()
        shape = dataclasses.replace(
            shape,
            failure=shape.failure or _failure_in_text(content.data),
            first_words="" if is_good else _first_words(_start_of(body, content, mask), mask),
        )
        found = Description(shape, reading_limit=content.limit)
    if content.is_corrupt and is_good:
        return dataclasses.replace(found, shape=dataclasses.replace(found.shape, rejected=UNDECODABLE))
    return found


def _of_json(body: Body, content: Content, is_good: bool, mask: Mask) -> Description | None:
    """None if the body is not JSON after all."""
    size = len(content.data)
    if content.limit or size > MOST_JSON_BYTES:
        return Description(Shape(), reading_limit=content.limit or LARGE_JSON)
    if size > ALWAYS_READ_BYTES:
        ALLOWANCE.spend(_JSON_COST * size)
    try:
        document = json.loads(body.text(content.data))
        found = json_shape(document, mask)
        first_words = "" if is_good else safe_text(error_in(document), mask)
    except (ValueError, RecursionError):
        return None
    shape = Shape(
        keys=found.keys,
        types=found.types,
        failure=found.failure,
        first_words=first_words,
        signed_in=found.signed_in is True,
        signed_out=found.signed_in is False,
    )
    return Description(shape, found.values)


def _of_page(body: Body, content: Content, mask: Mask) -> Shape:
    page = _start_of(body, content, mask)
    found = _FATAL.search(page) or _TITLE.search(page)
    raw_title = found[1] if found else ""
    title = safe_text(raw_title, mask, is_html=True)
    is_hidden = (
        title != raw_title
        and is_error_title(safe_text(raw_title, _NO_MASK, is_html=True))
        and not is_error_title(title)
    )
    data = content.data
    if content.limit and len(data) > ALWAYS_READ_BYTES + _PAGE_READ:
        # Rendering stops at an error, so most errors are at the end.
        data = data[:ALWAYS_READ_BYTES] + (data[-_PAGE_READ:] if content.is_whole else b"")
    lower = (body.text(data).encode() if body.charset.startswith(("utf-16", "utf-32")) else data).lower()
    # Only in the part that is always read: a control must not vanish because a response was sampled.
    offers_sign_in, offers_sign_out = session_controls(lower[:ALWAYS_READ_BYTES])
    return Shape(
        title=title,
        asks_to_log_in=_PASSWORD.search(page) is not None,
        failure=error_in_page(lower),
        is_cut_off=content.is_whole and is_cut_off(lower),
        signed_in=offers_sign_out,
        signed_out=offers_sign_in,
        masked_signs=(ERROR_TITLE,) if is_hidden else (),
    )


def _start_of(body: Body, content: Content, mask: Mask) -> str:
    # The text is split at tags and lines before it is masked, which would split these values, too.
    spanning = Mask(tuple(each for each in mask.values if "<" in each or "\n" in each))
    return spanning(body.text(content.data[:_PAGE_READ]))


def _failure_in_text(data: bytes) -> str:
    """A health endpoint may return a single word, such as `unhealthy` or `ERROR: no database`."""
    first = _FIRST_WORD.match(data.lower()) if len(data) <= _SHORT_BYTES else None
    return f'"{first[1].decode()}"' if first and first[1].decode() in FAILURE_WORDS else ""


def _first_words(text: str, mask: Mask) -> str:
    """The first line with text; of a traceback the last, which names the error."""
    is_html = "<" in text
    lines = [line.strip() for line in (_TAG.sub("\n", text) if is_html else text).split("\n")]
    lines = [line for line in lines if line and ("&" not in line or html.unescape(line).strip())]
    if not lines:
        return ""
    return safe_text(lines[-1] if _TRACEBACK in lines[0] else lines[0], mask, is_html=is_html)
