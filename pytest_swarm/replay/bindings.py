"""Maps recorded values to their counterparts in one replay, so that a request uses what was just issued. Pure."""

from __future__ import annotations

import dataclasses
import functools
import re
from collections import defaultdict
from collections.abc import Callable, Iterable, Iterator, Mapping, Sequence
from urllib.parse import quote, unquote

from pytest_swarm.replay.fields import Field, rewrite_fields
from pytest_swarm.replay.issued import MIN_DISTINCT_LENGTH, Issued, resource_name
from pytest_swarm.replay.messages import Request
from swarm_loadgen.browser_rules import parse_cookies

Key = tuple[str, str]
"""A resource and a recorded value. The resource is ANYWHERE or WHOLE_FIELD for values that are not short ids."""
ANYWHERE, WHOLE_FIELD = "", "="
MARKER = re.compile(r"zqx[a-z]{6}")
"""Only lowercase letters, so that a marker is valid in names, slugs, e-mail addresses and URLs."""


def key_of(issued: Issued) -> Key:
    return ANYWHERE if len(issued.value) >= MIN_DISTINCT_LENGTH else issued.resource, issued.value


class Bindings:
    """The replacements of one replay. A value without a replacement is sent as it was recorded."""

    def __init__(self) -> None:
        self._values: dict[Key, str] = {}
        self._encoded: dict[str, Mapping[str, str]] = {}
        """The replacements of each changed value that may occur anywhere, in all its encodings."""
        self._missing: set[Key] = set()
        self._kept: dict[str, str] = {}
        """Cookies of this replay, by the recorded values that steps which were left out had replaced them with."""

    def bind(self, key: Key, value: str) -> None:
        self._values[key] = value
        self._missing.discard(key)
        scope, old = key
        if scope == ANYWHERE:
            self._encoded[old] = dict(_encodings(old, value)) if old != value else {}

    def learn(self, recorded: Sequence[Issued], replayed: Sequence[Issued]) -> None:
        """Pair the values that two responses to the same step issued in the same place.

        A token may be valid only for its form, and rows come and go. Position decides only if that form is not found.
        """
        by_place, by_form = defaultdict(list), defaultdict(list)
        for each in replayed:
            by_place[each.place].append(each.value)
            by_form[each.place, each.form].append(each.value)
        for each in recorded:
            if values := by_place[each.place]:
                self.bind(key_of(each), _take(values))
        tokens = [each for each in recorded if any(each.form)]
        targets = "\n".join(each.form[1] for each in tokens)
        substitute = _substitution(self._encoded.values() if tokens else (), targets)
        for each in tokens:
            form = self._with_fields(Request(*each.form))
            if values := by_form[each.place, (form.method, substitute(form.target))]:
                self.bind(key_of(each), _take(values))

    def keep_cookies(self, request: Request, recorded: Iterable[Issued]) -> None:
        """Note that a step did not renew its cookies. Those that are specific to this replay keep their values."""
        cookies = parse_cookies(request.header("cookie"))
        sent: dict[tuple[str, ...], str] = {("cookie", name): value.strip('"') for name, value in cookies.items()}
        for each in recorded:
            previous = sent.get(each.place, "")
            if (current := self._values.get((ANYWHERE, previous), self._kept.get(previous, previous))) != previous:
                self._kept[each.value] = current

    def with_kept_cookies(self, request: Request) -> Request:
        """Return a rendered request with the kept values in its headers, which may mirror a CSRF cookie."""
        substitute = _substitution([dict(_encodings(*each)) for each in self._kept.items()], _text_of(request))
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
            headers=tuple((name, substitute(value)) for name, value in request.headers),
            body=substitute(request.body.decode("latin-1")).encode("latin-1"),
        )

    def _with_fields(self, request: Request) -> Request:
        """Replace the values that are whole fields, such as short ids."""

        def replace(field: Field) -> str:
            return next((self._values[key] for key in _keys_of(field, request) if key in self._values), field.value)

        return rewrite_fields(request, replace)


def _take(values: list[str]) -> str:
    """A page may have fewer forms than before, and then the last token serves for the rest."""
    return values.pop(0) if len(values) > 1 else values[0]


def _substitution(replacements: Iterable[Mapping[str, str]], used: str) -> Callable[[str], str]:
    """Return a function that applies those replacements whose values occur in `used`."""
    pairs = {old: new for each in replacements for old, new in each.items() if old in used}
    if not pairs:
        return str
    pattern = re.compile("|".join(map(re.escape, sorted(pairs, key=len, reverse=True))))
    return functools.partial(pattern.sub, lambda found: pairs[found[0]])


def _encodings(old: str, new: str) -> Iterator[tuple[str, str]]:
    """Clients encode a value for a URL or a form, and decode a cookie for a header."""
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


def _keys_of(field: Field, request: Request) -> Iterator[Key]:
    """Yield the keys under which a field's value may be bound."""
    yield WHOLE_FIELD, field.value
    if resource := resource_name(field.name):
        yield resource, field.value
    elif field.is_in_path:
        yield "/", field.value
    else:  # a plain `id` refers to a resource in the path
        yield from ((name, field.value) for each in request.path.split("/") if (name := resource_name(each)))


def keys_in(request: Request, keys: Iterable[Key]) -> Iterator[Key]:
    """Yield those keys whose values the request uses."""
    text, candidates = _text_of(request), set[Key]()

    def collect(field: Field) -> str:
        candidates.update(_keys_of(field, request))
        return field.value

    rewrite_fields(request, collect)
    text += unquote(text)
    return (key for key in keys if key in candidates or (key[0] == ANYWHERE and key[1] in text))
