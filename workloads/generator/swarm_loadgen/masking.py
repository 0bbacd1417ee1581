"""The one masker: makes text from a server safe to report, and keeps it readable. Pure.

A `Mask` removes the values that the user is known to have supplied; `redact_text` removes what looks like a secret.
`Mask.redact` does both, for a program's log. `Mask.quote` is for text that may repeat a response: only words remain.
"""

from __future__ import annotations

import base64
import contextlib
import dataclasses
import functools
import itertools
import json
import re
import urllib.parse
from collections.abc import Iterable, Iterator, Mapping

from swarm_loadgen import markers
from swarm_loadgen.escapes import character_before
from swarm_loadgen.ids import NAME_WORD, is_token, only_words, without_tokens
from swarm_loadgen.placeholders import redact_urls
from swarm_loadgen.value_index import MIN_LENGTH, Echo, ValueIndex

_MIN_SUBSTRING_LENGTH = 8  # a shorter value is masked only as a whole word
MAX_REQUEST_VALUES = 2000
_MAX_VALUES = 100_000
MAX_BODY_BYTES = 256 * 1024
_SECRET_NAME = re.compile(
    r"pass|pwd|secret|token|key|credential|auth|private|salt|cookie|dsn|[cx]srf|jwt|nonce|_t?otps?_|_pins?_"
    r"|_ps?w_|pswd|_cv[cv]_|(?:session|sess(?:ion)?_?id|_sid)_$"
)
"""Applies to the lowercase words of a name, each between underscores."""
_ORDINARY_WORD = re.compile(
    r"_(?:author(?:ity)?|unauthori[sz]ed|unauthenticated|key(?:word|board)|pass(?:enger|ed)|compass|secretary"
    r"|tokenizer)s?(?=_)|^_(?:primary|foreign|sort)_key_$"
)
_ABOUT_A_SECRET = re.compile(r"_(?:file|path|dir|type|method|enabled|error|exception)_$")
_PROSE_WORDS = frozenset({"key", "keys", "auth", "authentication", "session", "private"})
"""Before a colon, these are part of a sentence, as in `missing key: total`."""
_PUBLIC_HEADER = re.compile(
    r"accept.*|content-(?:type|length|encoding|language)|host|origin|user-agent|cache-control|connection|te|sec-.*"
    r"|x-forwarded-(?:proto|host|port)|x-requested-with|access-control-request-.*|pragma|priority|if-modified-since",
    re.IGNORECASE,
)
"""These headers describe the request. Any other may carry a credential."""
_CONSTANTS = frozenset({"true", "false", "null", "none"})
_LOCATION = re.compile(r"(?:https?://[\w.:-]+(?=/|$)|(?=/))[\w.~%:/-]*")  # without credentials and a query
_URL_HEADER = re.compile(r"referer|.*(?:origin|url|uri|path)")
_DIRECTORY = re.compile(r"(?:https?://[\w.:-]+)?/(?:[a-z_-]+/)?")
_TIMESTAMP = re.compile(
    r"""\b(?: (?: \d{4}[-/]\d\d[-/]\d\d | (?:\d\d?[-/ ])? [A-Z][a-z]{2} [-/ ]+ (?:\d\d?,?\ )? \d{1,4} ) [T:\ ] )?
    (?!00:00:00) \d\d?:\d\d:\d\d (?:[.,]\d{1,9})? (?: Z | \ ?[+-]\d\d:?\d\d )? (?:\ \d{4}\b(?![\ -]\d))?""",
    re.VERBOSE,
)
"""As in ISO 8601, syslog and access logs. Midnight is none: it is how a program prints a date of birth."""
_MAX_TIMESTAMP_LENGTH = 40
_ASSIGNMENT = re.compile(r"""(?<![\w-])([\w-]+)(["'\]]{0,2}\s*(?:=>?|:(?!:)))\s*(?i:bearer\s+|basic\s+)?""")
_ASSIGNED_VALUE = re.compile(r""""[^"]*"|'[^']*'|[^\s"',;&)}\]]+""")
_ADDRESS = re.compile(
    r"(?<![^\s<>\"'@,;:/=)])[^\s<>\"'@,;:/=]+@(?!v?\d+\.\d+\.\d+/|(?:docker|swarm|file)\")[^\s<>\"'@,;)]+"
)
"""An email address, or password@host, but not package@version in a path, nor a quoted router of Traefik."""
_UNIX_TIME = r"""\b1\d{9}\.\d+\b
    | (?: \b(?:t|ts) | [Tt]ime(?:stamp)? | _at ) ["']? \ ? [:=] \ ? ["']? 1\d{9} (?:\d{3})? (?:\.\d+)? \b(?![\ -]\d)"""
"""Without a fraction, only its name tells a Unix time from a phone number."""
_HAPROXY_FIELDS = r"(?<=\d/) \d{1,6} \ [1-5]\d\d \ \d{1,8} \ -\ -\ [-A-Za-z]{4} \ \d{1,5}/"
"""In its access log: the duration, the status, the size, two cookies, the termination state and the connections."""
_ACCESS_LOG_FIELDS = r"""\bHTTP/\d(?:\.\d)? \\?"? \ [1-5]\d\d (?:\ (?:\d{1,10}\b|-)){1,3}"""
"""After the request line of an access log: the status, the size, and in some formats the duration."""
_LONG_NUMBER = re.compile(
    r"(?=[\dA-Zt_])"  # how every alternative starts: trying each at every position is slow
    rf"(?: ( {_TIMESTAMP.pattern} | {_UNIX_TIME} | {_HAPROXY_FIELDS} | {_ACCESS_LOG_FIELDS}"
    r" | \b\d{4}-\d\d-\d\d\b(?!-) ) | \b\d[\d -]{7,}\d\b(?!:\d\d:) )",
    re.VERBOSE,
)
"""A phone, card or account number. The group matches the timestamps, dates and log fields that look like one."""
_JSON_VALUE = re.compile(r'("(?:[^"\\]|\\.)*")(\s*:)?|(\d+)')
_FORM = re.compile(r"[^\s=&<>]+=[^\r\n]*")
_PART_HEADER = re.compile(r'^content-(?:disposition|type):(?:.*filename=(".*"))?.*', re.IGNORECASE | re.MULTILINE)
_VALUE_SEPARATOR = re.compile(r"""[\r\n<>"']+""")
_ESCAPE_SEQUENCE = re.compile(r"\x1b(?:\[[0-?]*[ -/]*[@-~]|\][^\x07\x1b]{0,200}(?:\x07|\x1b\\))")
_LINE_BREAKS = r"\n-\r\x1c-\x1e\x85\u2028\u2029"
_RUNNER_COMMAND = re.compile(rf"##(?=\w*\[)|(?<![^{_LINE_BREAKS}])[^\S{_LINE_BREAKS}]*:(?=:[A-Za-z])")
"""The start of `##[...]` and `##vso[...]` anywhere in a line, and of `::NAME` after a line's indentation."""
_UNPRINTABLE = re.compile(r"[\x00-\x08\x0b-\x1f\x7f-\x9f\u2028-\u202e\u2066-\u2069\ud800-\udfff\ufffe\uffff]")
"""Control characters, line separators, bidirectional overrides, and code points that XML or UTF-8 cannot encode."""


def printable(text: str) -> str:
    """Remove terminal escape sequences, and replace control characters except tab and newline with U+FFFD."""
    plain = _UNPRINTABLE.sub("\ufffd", _ESCAPE_SEQUENCE.sub("", text.replace("\r\n", "\n")))
    return without_runner_commands(plain)


def without_runner_commands(text: str) -> str:
    """Put a space into whatever a CI runner would execute. Wrapping the result may create a new command."""
    return _RUNNER_COMMAND.sub(r"\g<0> ", text)


@functools.lru_cache(maxsize=4096)
def is_secret_name(name: str) -> bool:
    """Whether the name of a variable, an option, a header or a field suggests that its value is a secret."""
    words = f"_{'_'.join(NAME_WORD.findall(name)).lower()}_"
    return bool(_SECRET_NAME.search(_ORDINARY_WORD.sub("", words))) and not _ABOUT_A_SECRET.search(words)


def redact_text(text: str) -> str:
    """Mask what looks like a password, a token or personal data, and remove credentials and queries from URLs."""
    text = redact_urls(text)
    assigned = (_ASSIGNED_VALUE.match(text, match.end()) for match in _ASSIGNMENT.finditer(text) if _is_secret(match))
    text = _ADDRESS.sub("*", _replace_spans(text, (value.span() for value in assigned if value), "*"))
    return without_tokens(_LONG_NUMBER.sub(lambda found: found[1] or "*", text))


def _is_secret(assignment: re.Match[str]) -> bool:
    name, sign = assignment.groups()
    return is_secret_name(name) and not (sign == ":" and name.lower() in _PROSE_WORDS)


@dataclasses.dataclass(frozen=True)
class Mask:
    """Replaces known values with `*`, in any escaping. Apply it before a text is shortened or otherwise changed."""

    values: tuple[str, ...] = dataclasses.field(default=(), repr=False)
    marker_prefix: str = ""
    """Markers are masked too: they are no secret, but would make every response look different."""
    replacement: str = "*"
    settings: tuple[str, ...] = dataclasses.field(default=(), repr=False)
    """The values of the project's settings. Only messages lose them: a host or a path must stay usable in a URL."""
    learned: ValueIndex | None = dataclasses.field(default=None, repr=False)
    """The secrets of earlier requests."""

    @classmethod
    def of(cls, values: Iterable[str], *, limit: int = _MAX_VALUES, marker_prefix: str = "") -> Mask:
        """Return a mask for those of the values that can be told from ordinary text."""
        # Copied first, because a running load adds to a cluster's values from another thread.
        stripped = (value.strip() for value in tuple(values))
        known = dict.fromkeys(
            value for value in stripped if len(value) >= MIN_LENGTH and value.lower() not in _CONSTANTS
        )
        return cls(tuple(sorted(itertools.islice(known, limit))), marker_prefix)

    @classmethod
    def of_request(cls, headers: Mapping[str, str], body: bytes | None, path: str) -> Mask:
        return cls.of(request_values(headers, body, path), limit=MAX_REQUEST_VALUES)

    def __call__(self, text: str) -> str:
        if self.marker_prefix and self.marker_prefix in text:
            text = re.sub(f"{self.marker_prefix}[0-9a-z]{{{markers.DIGITS}}}", "*", text)
        # All values are located first: masking one could hide the start of another, and leave its end.
        echoes = itertools.chain(self._index.echoes(text), self.learned.echoes(text) if self.learned else ())
        spans = ((echo.start, echo.end) for echo in echoes if not _is_coincidence(text, echo))
        return _replace_spans(text, spans, self.replacement)

    def clean(self, text: str) -> str:
        """Mask the text, and remove its control characters."""
        text = self(text)
        shown = printable(text)
        # Removing an escape sequence may join the parts of a value.
        return shown if shown == text else self(shown)

    def redact(self, text: str) -> str:
        """Return a message without any known value, and without anything else that looks like a secret."""
        return redact_text(self.for_messages.clean(text))

    def quote(self, text: str) -> str:
        """Return only the words of a message. No pattern recognises every secret that a store may hold."""
        return only_words(self.redact(text))

    def within(self, text: str) -> Mask:
        """Return the mask of the values that the text contains in full."""
        return Mask(tuple({echo.value for echo in self._index.echoes(text) if echo.value}))

    def with_settings(self, settings: Mask) -> Mask:
        return dataclasses.replace(self, settings=settings.values)

    @functools.cached_property
    def for_messages(self) -> Mask:
        return dataclasses.replace(self, values=self.values + self.settings, settings=())

    def __hash__(self) -> int:
        # A mask is part of a cache key for every response.
        return hash((len(self.values), self.values[:1]))

    @functools.cached_property
    def spanning(self) -> Mask:
        """The mask of the values that may span tags or lines."""
        return Mask(tuple(value for value in self.for_messages.values if "<" in value or "\n" in value))

    @functools.cached_property
    def _index(self) -> ValueIndex:
        return ValueIndex(self.values)


def request_values(headers: Mapping[str, str], body: bytes | None, path: str) -> Iterator[str]:
    """Yield the values in the headers, the query and the body of a request."""
    for name, value in headers.items():
        if not _PUBLIC_HEADER.fullmatch(name):
            yield from _header_values(name.lower(), value)
    yield from _form_values(path.partition("?")[2])
    yield from _body_values((body or b"")[:MAX_BODY_BYTES].decode(errors="replace").strip())


def environment_values(environment: Mapping[str, str]) -> list[str]:
    """Return the values of a process's variables whose names suggest a secret."""
    return [value for name, value in environment.items() if is_secret_name(name) and name not in ("PWD", "OLDPWD")]


def secret_forms(value: str) -> tuple[str, ...]:
    """Return the values that mask a secret. With its last slash, it could pass for the start of a longer path."""
    return (value, value[:-1]) if _DIRECTORY.fullmatch(value) else (value,)


def _header_values(name: str, value: str) -> Iterator[str]:
    location, _, query = value.replace("#", "?", 1).partition("?")
    if _URL_HEADER.fullmatch(name) and _LOCATION.fullmatch(location) and not is_secret_name(name.removesuffix("path")):
        # Headers such as Referer repeat a path, which reports show anyway.
        yield from (*filter(is_token, location.split("/")), *_form_values(query.replace("?", "&")))
        return
    yield from secret_forms(value)
    scheme, _, credentials = value.partition(" ")
    if name.endswith("authorization") or scheme.lower() == "bearer":
        yield from secret_forms(credentials)
    if scheme.lower() == "basic":
        with contextlib.suppress(ValueError):
            yield from base64.b64decode(credentials).decode().split(":", 1)
    # Cookies, and the parameters of an authorization scheme.
    for part in re.split("[;,]", value):
        found = part.partition("=")[2].strip(' "')
        yield from (found, *secret_forms(urllib.parse.unquote(found)))


def _form_values(form: str) -> Iterator[str]:
    for part in form.split("&"):
        value = part.split("=", 1)[-1]
        plain = urllib.parse.unquote_plus(value)
        yield from (value, *(secret_forms(plain) if is_secret_name(part.partition("=")[0]) else [plain]))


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


def _is_coincidence(text: str, echo: Echo) -> bool:
    """Whether the echo is only a part of a longer word, name, path or timestamp."""
    start, end, value = echo
    spelling = text[start:end]
    after = text[end : end + 1]
    if len(spelling) < _MIN_SUBSTRING_LENGTH:
        word_character = r"\w" if spelling.isalpha() else r"[^\W_]"
        before = text[max(0, start - 1) : start]
        # An escape such as `%20` ends in a letter or a digit, but may stand for a separator.
        is_joined = re.match(word_character, before) and re.match(word_character, character_before(text, start))
        if is_joined or re.match(word_character, after):
            return True
    if spelling == value and _DIRECTORY.fullmatch(spelling):
        return after.isalnum()
    nearby = _TIMESTAMP.finditer(text, max(0, start - _MAX_TIMESTAMP_LENGTH), end + _MAX_TIMESTAMP_LENGTH)
    return any(match.start() <= start and end <= match.end() and match[0] != value for match in nearby)


def _replace_spans(text: str, spans: Iterable[tuple[int, int]], replacement: str) -> str:
    """Replace the spans. Those that overlap are replaced as one."""
    kept = []
    position = 0
    for start, end in sorted(spans):
        if start >= position:
            kept.append(text[position:start])
        position = max(position, end)
    return replacement.join([*kept, text[position:]])
