"""Maps recorded values to their counterparts in one replay, so that a request uses what was just issued. Pure."""

from __future__ import annotations

import dataclasses
import functools
import re
from collections import defaultdict
from collections.abc import Callable, Iterable, Iterator, Mapping, Sequence
from typing import NamedTuple
from urllib.parse import quote, unquote

from pytest_swarm.checks.release.probes.replay.fields import Field, fields_of, rewrite_fields
from pytest_swarm.checks.release.probes.replay.issued import MIN_DISTINCT_LENGTH, Issued, procedure_of, resource_name
from pytest_swarm.stack.client.messages import Request
from swarm_loadgen.browser_rules import parse_cookies
from swarm_loadgen.crawl.words import words
from swarm_loadgen.patterns import is_session_cookie

ANYWHERE = ""
WHOLE_FIELD = "="
IDEMPOTENCY = "#"
UUID = re.compile(r"(?i:[0-9a-f]{8}(?:-?[0-9a-f]{4}){3}-?[0-9a-f]{12})|0[0-9A-HJKMNP-TV-Z]{25}")
"""A UUID or a ULID."""
IDEMPOTENCY_NAME = re.compile(r"idempoten|-request-?id$", re.IGNORECASE)
_ARGUMENT = re.compile(r"params|input|json|\d+")
"""The names of the fields that hold the unnamed argument of a remote procedure."""


class Key(NamedTuple):
    """Identifies a recorded value. `resource` is ANYWHERE or WHOLE_FIELD unless the value is a short id."""

    resource: str
    recorded: str


def key_of_name(value: str) -> Key:
    """Return the key of a value that the client generated."""
    return Key(ANYWHERE if UUID.fullmatch(value) else WHOLE_FIELD, value)


def key_of(issued: Issued) -> Key:
    return Key(ANYWHERE if len(issued.value) >= MIN_DISTINCT_LENGTH else issued.resource, issued.value)


class Bindings:
    """The replacements of one replay. A value without a replacement is sent as it was recorded."""

    def __init__(self) -> None:
        self.gained: Mapping[str, str] = {}
        """The fields that the form of the current step has gained."""
        self._values: dict[Key, str] = {}
        self._encoded: dict[str, Mapping[str, str]] = {}
        """The replacements of each changed value that may occur anywhere, in all its encodings."""
        self._missing: set[Key] = set()
        self._kept: dict[str, str] = {}
        """The cookies that this replay keeps, by the recorded values with which skipped steps had replaced them."""
        self._renewed: dict[str, str] = {}
        """The recorded values of the names that this replay generated."""
        self._renamed: dict[str, str] = {}
        """The session cookies that this replay received instead of a recorded one, by its name and value."""

    def bind(self, key: Key, value: str) -> None:
        self._values[key] = value
        self._missing.discard(key)
        if key.resource == ANYWHERE:
            self._encoded[key.recorded] = dict(_encodings(key.recorded, value)) if key.recorded != value else {}

    def renew(self, key: Key, value: str) -> None:
        """Bind a value that the replay has generated."""
        self.bind(key, value)
        self._renewed[value] = key.recorded

    def restore(self, text: str) -> str:
        """Replace the names that the replay has generated with the recorded ones."""
        return _substitution([self._renewed], text)(text)

    def own_ids(self, keys: Iterable[Key]) -> set[str]:
        """Return the values of these keys that differ from the recording."""
        return {value for key in keys if (value := self._values.get(key, key.recorded)) != key.recorded}

    def learn(self, recorded: Sequence[Issued], replayed: Sequence[Issued]) -> None:
        """Pair the values that two responses to the same step issued in the same place.

        A token may be valid only for its form, and rows come and go. Position decides only if that form is not found.
        """
        by_place = defaultdict(list)
        by_form = defaultdict(list)
        for issued in replayed:
            by_place[issued.place].append(issued.value)
            by_form[issued.place, issued.form].append(issued.value)
        for issued in recorded:
            if values := by_place[issued.place]:
                self.bind(key_of(issued), _take(values))
        before = _session_cookies(recorded)
        now = _session_cookies(replayed)
        if added := "; ".join(cookie for name, cookie in now.items() if name not in before):
            self._renamed |= {cookie: added for name, cookie in before.items() if name not in now}
        tokens = [token for token in recorded if any(token.form)]
        targets = "\n".join(token.form[1] for token in tokens)
        substitute = _substitution(self._encoded.values() if tokens else (), targets)
        for token in tokens:
            form = self._with_fields(Request(*token.form))
            if values := by_form[token.place, (form.method, substitute(form.target))]:
                self.bind(key_of(token), _take(values))

    def keep_cookies(self, request: Request, recorded: Iterable[Issued]) -> None:
        """Note that a step did not renew its cookies. Cookies that are specific to this replay keep their values."""
        cookies = parse_cookies(request.header("cookie"))
        sent: dict[tuple[str, ...], str] = {("cookie", name): value.strip('"') for name, value in cookies.items()}
        for issued in recorded:
            previous = sent.get(issued.place, "")
            if (current := self._values.get(Key(ANYWHERE, previous), self._kept.get(previous, previous))) != previous:
                self._kept[issued.value] = current

    def with_kept_cookies(self, request: Request) -> Request:
        """Return a rendered request with the kept values in its headers, which may mirror a CSRF cookie."""
        substitute = _substitution([dict(_encodings(*pair)) for pair in self._kept.items()], _text_of(request))
        return dataclasses.replace(request, headers=tuple((name, substitute(value)) for name, value in request.headers))

    def lose(self, keys: Iterable[Key]) -> None:
        """Note that a step failed to create these values."""
        self._missing.update(keys)

    def can_render(self, request: Request) -> bool:
        """Whether the request uses nothing that a failed step should have created."""
        return not self._missing or self._missing.isdisjoint(keys_in(request, self._missing))

    def used_by(self, request: Request) -> set[Key]:
        return set(keys_in(request, self._values))

    def render(self, request: Request) -> Request:
        """Return the recorded request with the values of this replay."""
        substitute = _substitution(self._encoded.values(), _text_of(request))
        request = self._with_fields(request)
        return dataclasses.replace(
            request,
            target=substitute(request.target),
            headers=tuple((name, substitute(self._header(name, value))) for name, value in request.headers),
            body=substitute(request.body.decode("latin-1")).encode("latin-1"),
        )

    def _header(self, name: str, value: str) -> str:
        if name.lower() == "cookie" and self._renamed:
            cookies = (self._renamed.get(part.strip().replace('"', ""), part.strip()) for part in value.split(";"))
            return "; ".join(dict.fromkeys(cookies))
        return self._values.get(Key(IDEMPOTENCY, value), value) if IDEMPOTENCY_NAME.search(name) else value

    def _with_fields(self, request: Request) -> Request:
        """Replace the values that are whole fields, such as short ids."""
        subjects = _subjects_of(request)

        def replace(field: Field) -> str:
            return next((self._values[key] for key in _keys_of(field, subjects) if key in self._values), field.value)

        return rewrite_fields(request, replace)


def _session_cookies(issued: Iterable[Issued]) -> dict[str, str]:
    cookies = ((cookie.place[1], cookie.value) for cookie in issued if cookie.place[:1] == ("cookie",))
    return {name: f"{name}={value}" for name, value in cookies if is_session_cookie(name)}


def _take(values: list[str]) -> str:
    """Take the next value, but keep the last: a page may have fewer forms than before, and so fewer tokens."""
    return values.pop(0) if len(values) > 1 else values[0]


def _substitution(replacements: Iterable[Mapping[str, str]], used: str) -> Callable[[str], str]:
    """Return a function that applies the replacements whose values occur in `used`."""
    pairs = {old: new for replacement in replacements for old, new in replacement.items() if old in used}
    if not pairs:
        return str
    pattern = re.compile("|".join(map(re.escape, sorted(pairs, key=len, reverse=True))))
    return functools.partial(pattern.sub, lambda found: pairs[found[0]])


def _encodings(old: str, new: str) -> Iterator[tuple[str, str]]:
    """Yield the replacement in each encoding: clients encode a value for a URL or form, and decode a cookie."""
    if not (old + new).isascii() or not new.isprintable():
        return
    yield quote(old, safe=""), quote(new, safe="")
    if unquote(old + new).isascii() and unquote(new).isprintable():
        yield unquote(old), unquote(new)
    yield old, new


def _text_of(request: Request) -> str:
    # The Referer names the previous page, on which a request does not depend.
    headers = (value for name, value in request.headers if name.lower() != "referer")
    return "\n".join([request.target, *headers, request.body.decode("latin-1")])


class _Subjects(NamedTuple):
    """The resources that a plain `id` may refer to."""

    names: list[str]
    is_call: bool


def _subjects_of(request: Request) -> _Subjects:
    """Return the resources named in the path, in a procedure's name, or by GraphQL fields that take arguments."""
    procedure = procedure_of(request)
    names = request.path.split("/")
    if procedure:
        fields = re.findall(r"\b(\w+)\s*\(", unquote(request.target) + request.body.decode("latin-1"))
        names = [word for name in (*fields, procedure) for word in reversed(words(name).split())] + names
    return _Subjects([*dict.fromkeys(filter(None, map(resource_name, names)))], bool(procedure))


def _keys_of(field: Field, subjects: _Subjects) -> Iterator[Key]:
    """Yield the keys under which a field's value may be bound."""
    if IDEMPOTENCY_NAME.search(field.name):
        yield Key(IDEMPOTENCY, field.value)
    yield Key(WHOLE_FIELD, field.value)
    is_argument = subjects.is_call and _ARGUMENT.fullmatch(field.name)
    if not is_argument and (resource := resource_name(field.name)):
        yield Key(resource, field.value)
    elif field.is_in_path:
        yield Key("/", field.value)
    else:
        yield from (Key(name, field.value) for name in subjects.names)


def keys_in(request: Request, keys: Iterable[Key]) -> Iterator[Key]:
    """Yield the keys whose values the request uses."""
    subjects = _subjects_of(request)
    candidates = {key for field in fields_of(request) for key in _keys_of(field, subjects)}
    text = _text_of(request)
    text += unquote(text)
    return (key for key in keys if key in candidates or (key.resource == ANYWHERE and key.recorded in text))
