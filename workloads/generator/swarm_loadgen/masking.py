"""Makes text from a server safe to report: masks the user's values and removes control characters. Pure."""

from __future__ import annotations

import base64
import contextlib
import dataclasses
import functools
import html
import itertools
import json
import re
import urllib.parse
from collections.abc import Iterable, Iterator, Mapping

from swarm_loadgen import markers

_MIN_LENGTH = 4  # shorter values, such as `1` or `en`, occur in every text
_MIN_SUBSTRING_LENGTH = 8  # a shorter value is masked only as a whole word
_PREFIX_LENGTH = 12  # servers truncate long tokens, so a prefix must be enough to recognise one
MAX_REQUEST_VALUES = 2000
_MAX_VALUES = 100_000
_MIN_INDEXED = 200  # fewer values are faster to try one by one
_MAX_BODY_BYTES = 256 * 1024
_PUBLIC_HEADER = re.compile(
    r"accept.*|content-(?:type|length|encoding|language)|host|origin|user-agent|cache-control|connection|te|sec-.*"
    r"|x-forwarded-(?:proto|host|port)|x-requested-with|access-control-request-.*",
    re.IGNORECASE,
)
"""These headers describe the request. Any other may carry a credential."""
_JSON_VALUE = re.compile(r'("(?:[^"\\]|\\.)*")(\s*:)?|(\d+)')
_FORM = re.compile(r"[^\s=&<>]+=[^\r\n]*")
_PART_HEADER = re.compile(r'^content-(?:disposition|type):(?:.*filename=(".*"))?.*', re.IGNORECASE | re.MULTILINE)
_VALUE_SEPARATOR = re.compile(r"""[\r\n<>"']+""")
_ESCAPE_SEQUENCE = re.compile(r"\x1b(?:\[[0-?]*[ -/]*[@-~]|\][^\x07\x1b]{0,200}(?:\x07|\x1b\\))")
_RUNNER_COMMAND = re.compile(r"##(?=\w*\[)")
_UNPRINTABLE = re.compile(r"[\x00-\x08\x0b-\x1f\x7f-\x9f\u2028-\u202e\u2066-\u2069\ud800-\udfff\ufffe\uffff]")
"""Control characters, line separators, bidirectional overrides, and code points that XML or UTF-8 cannot encode."""


def printable(text: str) -> str:
    """Remove terminal escape sequences, and replace control characters except tab and newline with U+FFFD."""
    plain = _UNPRINTABLE.sub("\ufffd", _ESCAPE_SEQUENCE.sub("", text.replace("\r\n", "\n")))
    # CI runners execute `##[...]` and `##vso[...]` anywhere in a log line.
    return _RUNNER_COMMAND.sub("## ", plain)


@dataclasses.dataclass(frozen=True)
class Mask:
    """Replaces known values with `*`. Apply it before a text is shortened or changed in any other way."""

    values: tuple[str, ...] = dataclasses.field(default=(), repr=False)
    """Sorted longest first, so that masking a short value cannot leave part of a longer one."""
    marker_prefix: str = ""
    """Markers are masked too: they are no secret, but would make every response look different."""

    @classmethod
    def of(cls, values: Iterable[str], *, limit: int = _MAX_VALUES, marker_prefix: str = "") -> Mask:
        """Return a mask for these values, including their URL, JSON and HTML encodings."""
        known = dict.fromkeys(each.strip() for each in values if len(each.strip()) >= _MIN_LENGTH)
        encodings = {encoding for each in itertools.islice(known, limit) for encoding in _encodings(each)}
        return cls(tuple(sorted(encodings, key=lambda each: (-len(each), each))), marker_prefix)

    @classmethod
    def of_request(cls, headers: Mapping[str, str], body: bytes | None, path: str) -> Mask:
        return cls.of(request_values(headers, body, path), limit=MAX_REQUEST_VALUES)

    def __call__(self, text: str) -> str:
        if self.marker_prefix and self.marker_prefix in text:
            text = re.sub(f"{self.marker_prefix}[0-9a-z]{{{markers.DIGITS}}}", "*", text)
        for value in self._candidates(text):
            if value[:_PREFIX_LENGTH] in text:
                text = _mask_value(text, value)
        return text

    def __hash__(self) -> int:
        # A mask is part of a cache key for every response.
        return hash((len(self.values), self.values[:1]))

    @functools.cached_property
    def spanning(self) -> Mask:
        """The mask of the values that may span tags or lines."""
        return Mask(tuple(each for each in self.values if "<" in each or "\n" in each))

    def _candidates(self, text: str) -> Iterable[str]:
        """Return the values that may occur in the text, longest first."""
        if len(self.values) < max(_MIN_INDEXED, len(text)):
            return self.values
        pieces = {text[start : start + _MIN_LENGTH] for start in range(len(text))}
        positions = sorted(each for piece in pieces for each in self._positions.get(piece, ()))
        return [self.values[each] for each in positions]

    @functools.cached_property
    def _positions(self) -> Mapping[str, list[int]]:
        """The indexes of the values, by their first characters."""
        positions: dict[str, list[int]] = {}
        for position, value in enumerate(self.values):
            positions.setdefault(value[:_MIN_LENGTH], []).append(position)
        return positions


def request_values(headers: Mapping[str, str], body: bytes | None, path: str) -> Iterator[str]:
    """Yield the values in the headers, the query and the body of a request."""
    for name, value in headers.items():
        if not _PUBLIC_HEADER.fullmatch(name):
            yield from _header_values(name.lower(), value)
    yield from _form_values(path.partition("?")[2])
    yield from _body_values((body or b"")[:_MAX_BODY_BYTES].decode(errors="replace").strip())


def _header_values(name: str, value: str) -> Iterator[str]:
    yield value
    scheme, _, credentials = value.partition(" ")
    if name.endswith("authorization") or scheme.lower() == "bearer":
        yield credentials
    if scheme.lower() == "basic":
        with contextlib.suppress(ValueError):
            yield from base64.b64decode(credentials).decode().split(":", 1)
    # Cookies, and the parameters of an authorization scheme.
    for part in re.split("[;,]", value):
        found = part.partition("=")[2].strip(' "')
        yield from (found, urllib.parse.unquote(found))


def _form_values(form: str) -> Iterator[str]:
    for part in form.split("&"):
        value = part.split("=", 1)[-1]
        yield from (value, urllib.parse.unquote_plus(value))


def _body_values(text: str) -> Iterator[str]:
    if text.startswith(("{", "[")):
        for string, colon, number in _JSON_VALUE.findall(text):
            with contextlib.suppress(ValueError):
                yield "" if colon else number or json.loads(string)
    elif _FORM.fullmatch(text):
        yield from _form_values(text)
    else:
        # The field names of a multipart form are often those of columns, which an exception must still show.
        yield from _VALUE_SEPARATOR.split(_PART_HEADER.sub(r"\1", text) if text.startswith("--") else text)


def _encodings(value: str) -> set[str]:
    raw = value.encode(errors="replace")
    in_urls = {urllib.parse.quote(raw, safe=""), urllib.parse.quote(raw), urllib.parse.quote_plus(raw)}
    # Headers are decoded as Latin-1, whatever encoding the server used.
    return {value, raw.decode("latin-1"), *in_urls, json.dumps(value)[1:-1], repr(value)[1:-1], html.escape(value)}


def _mask_value(text: str, value: str) -> str:
    if len(value) < _MIN_SUBSTRING_LENGTH:
        return re.sub(rf"(?<![^\W_]){re.escape(value)}(?![^\W_])", "*", text)
    text = text.replace(value, "*")
    if len(value) <= _PREFIX_LENGTH or " " in value or "://" in value:
        return text
    first, *rests = text.split(value[:_PREFIX_LENGTH])
    return "*".join([first, *(rest[_common_prefix_length(rest, value[_PREFIX_LENGTH:]) :] for rest in rests)])


def _common_prefix_length(one: str, other: str) -> int:
    return sum(1 for _ in itertools.takewhile(bool, map(str.__eq__, one, other)))
