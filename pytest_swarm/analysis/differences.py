"""How one answer differs from all that came to the same question before a change. Pure."""

from __future__ import annotations

import dataclasses
import functools
import re
from collections import defaultdict
from collections.abc import Collection, Iterable, Mapping, Sequence
from functools import cached_property

from swarm_loadgen import patterns
from swarm_loadgen.record import ANSWERED, ERROR_PAGE, SIGNED_OUT, TYPES, ClientRecord, Shape

_SIGNED_OUT_STATUSES = frozenset({401, 419})
_NUMBER = re.compile(r"\d+")
_LIST = re.compile(r"\[\]")
_MUCH = 3
"""How many times as large, or as small, an answer has to be."""
_MUCH_BYTES = 200
_NAMES_SHOWN = 3


@dataclasses.dataclass(frozen=True)
class Difference:
    """Such as `lacks "total" in its JSON`."""

    what: str
    error: str = ""
    """Set if it is no good answer, whatever its status says."""
    is_of_cookies: bool = False
    """Whether only answers to requests with cookies could have it."""
    is_of_data: bool = False
    """Whether it is another value in the same JSON."""


class ResponseBaseline:
    """What the answers to one question looked like before the change."""

    def __init__(self, records: Sequence[ClientRecord]) -> None:
        self.count = len(records)
        self.with_cookies = sum(each.shape is not None and each.shape.had_cookies for each in records)
        self.statuses = frozenset(each.status or 0 for each in records)
        self.smallest = min(each.body_bytes for each in records)
        self.largest = max(each.body_bytes for each in records)
        self._shapes = frozenset(each.shape for each in records if each.shape)
        self._read = frozenset(each.shape for each in records if each.shape and not each.reading_limit)
        """The shapes of the responses that were read completely."""
        self.was_signed_out = not _SIGNED_OUT_STATUSES.isdisjoint(self.statuses) or any(
            each.asks_to_log_in or _leads_to(each, patterns.LOGIN) for each in self._shapes
        )

    @cached_property
    def location(self) -> str | None:
        """Where all answers led; None if that varies by itself."""
        return _only({each.location for each in self._shapes})

    @cached_property
    def titles(self) -> frozenset[str]:
        """Without their numbers, which may be clocks and counts."""
        return frozenset(_title_of(each) for each in self._shapes)

    @cached_property
    def media_types(self) -> frozenset[str]:
        return frozenset(each.media_type for each in self._shapes)

    @cached_property
    def replaced_cookies(self) -> frozenset[str]:
        return frozenset(name for each in self._shapes for name in each.replaced_cookies)

    @cached_property
    def had_password(self) -> bool:
        return any(each.asks_to_log_in for each in self._shapes)

    @cached_property
    def had_error_title(self) -> bool:
        return any(patterns.is_error_title(each.title) for each in self._shapes)

    @cached_property
    def masked_signs(self) -> frozenset[str]:
        return frozenset(sign for each in self._shapes for sign in each.masked_signs)

    @cached_property
    def was_signed_in(self) -> bool:
        """Whether every response showed a signed-in user."""
        return all(each.signed_in for each in self._shapes)

    @cached_property
    def offered_sign_in(self) -> bool:
        return any(each.signed_out for each in self._shapes)

    @cached_property
    def was_cut_off(self) -> bool:
        return any(each.is_cut_off for each in self._shapes)

    @cached_property
    def error_members(self) -> frozenset[str]:
        return frozenset(name for each in self._shapes for name in _error_members(each.keys or ()))

    @cached_property
    def names(self) -> frozenset[str]:
        """The names that were in the JSON of every answer."""
        found = [frozenset(shape.keys or ()) for shape in self._read]
        return frozenset.intersection(*found) if found else frozenset()

    @cached_property
    def types(self) -> Mapping[str, str]:
        """What each name in the JSON stood for, without those that varied."""
        found: dict[str, set[str]] = defaultdict(set)
        for shape in self._shapes:
            for name, kind in shape.types_by_key.items():
                found[name].add(kind)
        return {name: min(kinds) for name, kinds in found.items() if len(kinds) == 1}

    @cached_property
    def failures(self) -> frozenset[str]:
        return frozenset(each.failure for each in self._shapes)


def difference(record: ClientRecord, usual: ResponseBaseline) -> Difference | None:
    """The most telling difference. What follows from it is not told as well."""
    shape, status = record.shape, record.status or 0
    assert shape is not None
    is_out = not usual.was_signed_out and (status in _SIGNED_OUT_STATUSES or _leads_to(shape, patterns.LOGIN))
    if is_out or status not in usual.statuses or usual.location not in (None, shape.location):
        leads = f" to {shape.location}" if shape.location else ""
        was = " or ".join(map(str, sorted(usual.statuses))) + (f" to {usual.location}" if usual.location else "")
        is_error = record.request_class == ANSWERED and _leads_to(shape, patterns.ERROR_PLACE)
        error = SIGNED_OUT if is_out else ERROR_PAGE if is_error else ""
        return Difference(f"answers {status}{leads} instead of {was}", error)
    if record.request_class != ANSWERED:
        return None
    if usual.smallest and not record.body_bytes:
        return Difference("is empty", ERROR_PAGE)
    return (
        _of_cookies(shape, usual)
        or _of_page(shape, usual)
        or _of_type(shape, usual)
        or _of_failure(shape, usual)
        or _of_session(shape, usual)
        or _of_names(shape, usual)
        or _of_title(shape, usual)
        or _of_end(shape, usual)
        or _of_size(record.body_bytes, shape, usual)
    )


def _leads_to(shape: Shape, sign: str) -> bool:
    return bool(shape.location) and (sign in shape.masked_signs or sign in patterns.signs_of_location(shape.location))


def _of_cookies(shape: Shape, usual: ResponseBaseline) -> Difference | None:
    replaced = {name for name in shape.replaced_cookies if not patterns.is_balancer_cookie(name)}
    replaced -= usual.replaced_cookies
    if not replaced:
        return None
    session = min(filter(patterns.is_session_cookie, replaced), default="")
    if not session and _has_new_sign(shape, usual, patterns.SESSION_COOKIE):
        session = min(replaced)
    what = f'replaces the cookie "{session or min(replaced)}"'
    return Difference(what, SIGNED_OUT if session else "", is_of_cookies=True)


def _of_page(shape: Shape, usual: ResponseBaseline) -> Difference | None:
    if shape.asks_to_log_in and not usual.had_password:
        # A page that is still there may have got a corner for the login.
        is_same_page = bool(shape.title) and _title_of(shape) in usual.titles
        return Difference("asks for a password", "" if is_same_page else SIGNED_OUT)
    is_error = patterns.is_error_title(shape.title) or _has_new_sign(shape, usual, patterns.ERROR_TITLE)
    if is_error and not usual.had_error_title:
        return Difference(f'shows "{shape.title}"', ERROR_PAGE)
    return None


def _has_new_sign(shape: Shape, usual: ResponseBaseline, sign: str) -> bool:
    return sign in shape.masked_signs and sign not in usual.masked_signs


def _of_session(shape: Shape, usual: ResponseBaseline) -> Difference | None:
    """An application may forget a session, keep its cookie, and show the page for anonymous users."""
    if shape.signed_in or not shape.signed_out or not usual.was_signed_in:
        return None
    if usual.offered_sign_in:
        # A redesign may have moved the control into a script.
        return Difference("no longer offers to sign out")
    return Difference("shows an anonymous user instead of a signed-in one", SIGNED_OUT)


def _of_end(shape: Shape, usual: ResponseBaseline) -> Difference | None:
    """It is no loss by itself, because minifiers omit the end tag, too."""
    return Difference("ends without </html>") if shape.is_cut_off and not usual.was_cut_off else None


def _of_type(shape: Shape, usual: ResponseBaseline) -> Difference | None:
    if shape.media_type in usual.media_types:
        return None
    was = " or ".join(sorted(each or "no type" for each in usual.media_types))
    # No program that reads JSON can do anything with a page: it stands where the service should be.
    is_page = shape.media_type == "text/html" and all(each.endswith("json") for each in usual.media_types)
    return Difference(f"answers with {shape.media_type or 'no type'} instead of {was}", ERROR_PAGE if is_page else "")


def _of_failure(shape: Shape, usual: ResponseBaseline) -> Difference | None:
    is_new = shape.failure and shape.failure not in usual.failures
    return Difference(f"says {shape.failure}", ERROR_PAGE) if is_new else None


def _of_names(shape: Shape, usual: ResponseBaseline) -> Difference | None:
    if shape.keys is None:
        return None
    names = frozenset(shape.keys)
    gone = usual.names - names - usual.error_members
    if errors := _error_members(shape.keys) - usual.error_members:
        # Beside complete data, an error member may be a warning.
        is_null = any(kind == "-" and usual.types.get(name) in TYPES for name, kind in shape.types_by_key.items())
        if is_null or any("*" not in each for each in gone):
            return Difference(f"has {_outermost(errors)} in its JSON, and lacks data", ERROR_PAGE)
    if lost := {each for each in gone if not _may_be_empty(each, names)}:
        return Difference(f"lacks {_outermost(lost)} in its JSON")
    if errors:
        return Difference(f"has {_outermost(errors)} in its JSON")
    return _of_lists(shape, usual) or _of_values(shape, usual)


@functools.lru_cache(maxsize=256)
def _error_members(names: tuple[str, ...]) -> frozenset[str]:
    return frozenset(each for each in names if each.rpartition(".")[2].lower() in patterns.ERROR_MEMBERS)


def _may_be_empty(name: str, names: Collection[str]) -> bool:
    """Whether it may only be missing because a list or a table is empty, or has other rows."""
    if "*" in name or "*" in names:
        return True
    if any(_is_empty(name[: found.start()], names) for found in _LIST.finditer(name)):
        return True
    parts = name.split(".")
    return any(f"{'.'.join(parts[:count])}.*" in names for count in range(1, len(parts)))


def _is_empty(name: str, names: Collection[str]) -> bool:
    """Whether a list is there and has nothing in it; without a name, it is the whole answer."""
    is_there = name in names if name else not names
    return is_there and not any(each.startswith(f"{name}[]") for each in names)


def _of_lists(shape: Shape, usual: ResponseBaseline) -> Difference | None:
    """A new version that does not find the old one's data answers well, and has none."""
    names = frozenset(shape.keys or ())
    lists = {each.partition("[]")[0] for each in usual.names - names if "[]" in each}
    empty = min((each for each in lists if _is_empty(each, names)), default=None)
    if empty is None:
        return None
    return Difference(f'has nothing in "{empty}"' if empty else "has nothing in its JSON")


def _of_values(shape: Shape, usual: ResponseBaseline) -> Difference | None:
    """A program that reads a number fails at a string."""
    for name, kind in shape.types_by_key.items():
        was = usual.types.get(name, kind)
        if was != kind and was in TYPES and kind in TYPES:
            return Difference(f'has {TYPES[kind]} instead of {TYPES[was]} in "{name}"')
    return None


def _is_around(name: str, others: Iterable[str]) -> bool:
    return any(each.startswith((f"{name}.", f"{name}[")) for each in others)


def _outermost(lost: Collection[str]) -> str:
    """Name the first ones. What is in them is lost with them."""
    return first_names(sorted(each for each in lost if not any(_is_around(other, [each]) for other in lost)))


def first_names(names: Sequence[str]) -> str:
    """Quote the first names, and count the others."""
    more = f" and {len(names) - _NAMES_SHOWN} more" if len(names) > _NAMES_SHOWN else ""
    return ", ".join(f'"{each}"' for each in names[:_NAMES_SHOWN]) + more


def _of_title(shape: Shape, usual: ResponseBaseline) -> Difference | None:
    was = _only(usual.titles)
    title = _title_of(shape)
    return None if was in (None, title) else Difference(f'has the title "{title}" instead of "{was}"')


def _of_size(size: int, shape: Shape, usual: ResponseBaseline) -> Difference | None:
    """JSON is as large as the data in it."""
    if shape.media_type.endswith("json"):
        return None
    if size > _MUCH * usual.largest + _MUCH_BYTES:
        return Difference(f"is more than {_MUCH} times as large as before")
    if _MUCH * size + _MUCH_BYTES < usual.smallest:
        return Difference("is less than a third as large as before")
    return None


def _title_of(shape: Shape) -> str:
    return _NUMBER.sub("*", shape.title)


def _only(values: Collection[str]) -> str | None:
    return next(iter(values)) if len(values) == 1 else None
