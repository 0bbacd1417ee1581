"""Finds how one response differs from the baseline: the responses of the same endpoint before a change. Pure."""

from __future__ import annotations

import functools
import re
from collections import defaultdict
from collections.abc import Collection, Sequence
from enum import Enum
from http import HTTPStatus
from typing import NamedTuple

from pytest_swarm.runtime.messages import first_few
from swarm_loadgen import patterns
from swarm_loadgen.record import ANSWERED, ERROR_PAGE, SIGNED_OUT, TYPES, ClientRecord, Shape

FACTOR = 3
"""The factor by which size or latency must change to be reported."""
_MIN_BYTES = 200
_SIGNED_OUT_STATUSES = frozenset({401, 419})
_NUMBER = re.compile(r"\d+")
_LIST = re.compile(r"\[\]")
_KEYS_SHOWN = 3


class DifferenceCode(Enum):
    """The types of differences. Each value is a message template whose subject is the response."""

    STATUS_OR_TYPE = "returns {} instead of {}"
    REDIRECT = "redirects to {}{}"
    NO_REDIRECT = "no longer redirects to {}"
    EMPTY = "is empty"
    COOKIE = 'replaces the cookie "{}"'
    PASSWORD = "prompts for a password"
    ERROR_TITLE = 'shows "{}"'
    FAILURE = "reports {}"
    NO_SIGN_OUT = "no longer offers to sign out"
    ANONYMOUS = "shows an anonymous user instead of a signed-in one"
    ERROR_WITHOUT_DATA = "has {} in its JSON, and lacks data"
    ERROR_KEYS = "has {} in its JSON"
    MISSING_KEYS = "lacks {} in its JSON"
    EMPTY_LIST = "has nothing in {}"
    VALUE_TYPE = 'has {} instead of {} in "{}"'
    VALUE = 'has {} in "{}"{}'
    HASHED_VALUE = "has another value in {}"
    TITLE = "has another title"
    NO_END_TAG = "ends without </html>"
    LARGER = f"is more than {FACTOR} times as large as before"
    SMALLER = "is less than a third as large as before"
    SLOWER = f"takes more than {FACTOR} times as long as before"

    @classmethod
    def _missing_(cls, value: object) -> DifferenceCode | None:
        return cls.TITLE if value == 'has the title "{}" instead of "{}"' else None  # in recordings up to 0.3.0


class Difference(NamedTuple):
    code: DifferenceCode
    arguments: tuple[str, ...] = ()
    error: str = ""
    """Set if the response counts as lost, whatever its status."""

    @property
    def is_of_json_shape(self) -> bool:
        is_null = self.code is DifferenceCode.VALUE and self.arguments[0].partition(" ")[0] == "null"
        return is_null or self.code in (DifferenceCode.MISSING_KEYS, DifferenceCode.VALUE_TYPE)

    def __str__(self) -> str:
        return self.code.value.format(*self.arguments)


class ResponseBaseline:
    """What the responses of one endpoint looked like before the change."""

    def __init__(self, records: Sequence[ClientRecord]) -> None:
        shapes = {record.shape for record in records if record.shape}
        self.count = len(records)
        self.with_cookies = sum(record.shape is not None and record.shape.had_cookies for record in records)
        self.statuses = {record.status or 0 for record in records}
        self.smallest = min(record.body_bytes for record in records)
        self.largest = max(record.body_bytes for record in records)
        self.location = _only({shape.location for shape in shapes})
        self.titles = {_title_of(shape) for shape in shapes}
        self.media_types = {shape.media_type for shape in shapes}
        self.failures = {shape.failure for shape in shapes}
        self.replaced_cookies = {name for shape in shapes for name in shape.replaced_cookies}
        self.signs = {sign for shape in shapes for sign in _signs_of(shape)}
        self.elements = set.intersection(*[set(shape.elements) for shape in shapes] or [set()])
        self.was_cut_off = any(shape.is_cut_off for shape in shapes)

        self.had_password = any(shape.asks_to_log_in for shape in shapes)
        self.offered_sign_in = any(shape.signed_out for shape in shapes)
        self.was_signed_in = all(shape.signed_in for shape in shapes)

        self.common_keys = _common_keys(records)
        self.error_keys = {key for shape in shapes for key in _error_keys(shape.keys or ())}
        self.constant_types = _constant_types(shapes)
        self.nullable = {key for shape in shapes for key in shape.nullable}

    @functools.cached_property
    def was_signed_out(self) -> bool:
        return self.had_password or patterns.LOGIN in self.signs or bool(_SIGNED_OUT_STATUSES & self.statuses)


def _common_keys(records: Sequence[ClientRecord]) -> frozenset[str]:
    fully_read = {record.shape for record in records if record.shape and not record.reading_limit}
    key_sets = [frozenset(shape.keys or ()) for shape in fully_read]
    return frozenset.intersection(*key_sets) if key_sets else frozenset()


def _constant_types(shapes: Collection[Shape]) -> dict[str, str]:
    types = defaultdict(set)
    for shape in shapes:
        for key, kind in shape.types_by_key.items():
            types[key].add(kind)
    return {key: min(kinds) for key, kinds in types.items() if len(kinds) == 1}


def difference(record: ClientRecord, baseline: ResponseBaseline) -> Difference | None:
    """Return only the most important difference, because the others usually follow from it."""
    shape = record.shape
    status = record.status or 0
    assert shape is not None
    is_out = not baseline.was_signed_out and (status in _SIGNED_OUT_STATUSES or patterns.LOGIN in _signs_of(shape))
    is_partial = status == HTTPStatus.MULTI_STATUS and status not in baseline.statuses  # as tRPC reports a failed call
    if is_partial and (errors := _error_keys(shape.keys or ()) - baseline.error_keys):
        return Difference(DifferenceCode.ERROR_KEYS, (_outermost(errors),), ERROR_PAGE)
    if is_out or status not in baseline.statuses or baseline.location not in (None, shape.location):
        error = ""
        if is_out:
            error = SIGNED_OUT
        elif record.request_class == ANSWERED and patterns.ERROR_LOCATION in _signs_of(shape):
            error = ERROR_PAGE
        return _status_or_redirect(status, shape.location, baseline, error)
    if record.request_class != ANSWERED:
        return None
    if 300 <= status < 400:
        return _cookies(shape, baseline)  # Clients ignore the body of a redirect.
    if baseline.smallest and not record.body_bytes:
        return Difference(DifferenceCode.EMPTY, error=ERROR_PAGE)
    return _shape_difference(shape, baseline, _size(record.body_bytes, shape, baseline))


@functools.lru_cache(maxsize=1024)
def _shape_difference(shape: Shape, baseline: ResponseBaseline, resized: Difference | None) -> Difference | None:
    """Cached, because most responses of a long run share a few shapes."""
    title = functools.partial(_error_title, is_resized=resized is not None)
    checks = (_cookies, _password, title, _media_type, _failure, _session, _json_keys, _title, _end_tag)
    return next(filter(None, (check(shape, baseline) for check in checks)), resized)


def _format_status(statuses: Collection[int], location: str | None) -> str:
    return " or ".join(map(str, sorted(statuses))) + (f" to {location}" if location else "")


def _status_or_redirect(status: int, location: str, baseline: ResponseBaseline, error: str) -> Difference:
    """A response with the status 200 has a location if the client has followed a redirect to it."""
    if status == HTTPStatus.OK and location:
        usual = f" instead of {baseline.location}" if baseline.location else ""
        return Difference(DifferenceCode.REDIRECT, (location, usual), error)
    if status == HTTPStatus.OK and status in baseline.statuses and baseline.location:
        return Difference(DifferenceCode.NO_REDIRECT, (baseline.location,), error)
    now = _format_status([status], location)
    before = _format_status(baseline.statuses, None if HTTPStatus.OK in baseline.statuses else baseline.location)
    return Difference(DifferenceCode.STATUS_OR_TYPE, (now, before), error)


@functools.lru_cache(maxsize=1024)
def _signs_of(shape: Shape) -> frozenset[str]:
    """Return what `patterns.py` recognises in the location and the title, or did before they were masked."""
    return frozenset(
        {*shape.masked_signs, *patterns.classify_location(shape.location), *patterns.classify_title(shape.title)}
    )


def _cookies(shape: Shape, baseline: ResponseBaseline) -> Difference | None:
    replaced = {name for name in shape.replaced_cookies if not patterns.is_balancer_cookie(name)}
    replaced -= baseline.replaced_cookies
    if not replaced:
        return None
    session = min(filter(patterns.is_session_cookie, replaced), default="")
    is_session = session or patterns.SESSION_COOKIE in _signs_of(shape) - baseline.signs
    return Difference(DifferenceCode.COOKIE, (session or min(replaced),), SIGNED_OUT if is_session else "")


def _password(shape: Shape, baseline: ResponseBaseline) -> Difference | None:
    if not shape.asks_to_log_in or baseline.had_password:
        return None
    # The same page may only have gained a login form.
    is_same_page = _title_of(shape) in baseline.titles - {""}
    return Difference(DifferenceCode.PASSWORD, error="" if is_same_page else SIGNED_OUT)


def _error_title(shape: Shape, baseline: ResponseBaseline, *, is_resized: bool) -> Difference | None:
    """A word in a title, as in "500 new products", counts only if the rest of the page was replaced, too."""
    is_replaced = is_resized or 2 * len(baseline.elements.difference(shape.elements)) > len(baseline.elements)
    new = _signs_of(shape) - baseline.signs
    is_error = patterns.NOTICE_TITLE in new or (patterns.ERROR_TITLE in new and is_replaced)
    return Difference(DifferenceCode.ERROR_TITLE, (shape.title,), ERROR_PAGE) if is_error else None


def _media_type(shape: Shape, baseline: ResponseBaseline) -> Difference | None:
    if shape.media_type in baseline.media_types:
        return None
    before = " or ".join(sorted(media_type or "no type" for media_type in baseline.media_types))
    # A JSON client cannot use HTML, so this counts as an error page.
    is_page = shape.media_type == "text/html" and all(
        media_type.endswith("json") for media_type in baseline.media_types
    )
    return Difference(
        DifferenceCode.STATUS_OR_TYPE, (shape.media_type or "no type", before), ERROR_PAGE if is_page else ""
    )


def _failure(shape: Shape, baseline: ResponseBaseline) -> Difference | None:
    is_new = shape.failure and shape.failure not in baseline.failures
    return Difference(DifferenceCode.FAILURE, (shape.failure,), ERROR_PAGE) if is_new else None


def _session(shape: Shape, baseline: ResponseBaseline) -> Difference | None:
    """Detect a silent sign-out: an application may drop a session, keep its cookie, and show the anonymous page."""
    if shape.signed_in or not shape.signed_out or not baseline.was_signed_in:
        return None
    # If the page always offered a sign-in too, a redesign may have moved the sign-out control into a script.
    return (
        Difference(DifferenceCode.NO_SIGN_OUT)
        if baseline.offered_sign_in
        else Difference(DifferenceCode.ANONYMOUS, error=SIGNED_OUT)
    )


def _json_keys(shape: Shape, baseline: ResponseBaseline) -> Difference | None:
    if shape.keys is None:
        return None
    keys = frozenset(shape.keys)
    types = baseline.constant_types
    absent = (
        baseline.common_keys - keys - _inside_nulls(baseline.common_keys, keys, baseline.nullable.union(shape.nullable))
    )
    gone = absent - baseline.error_keys
    if errors := _error_keys(shape.keys) - baseline.error_keys:
        # Next to complete data, an error key may be only a warning.
        unknown = {key for key, kind in shape.types_by_key.items() if kind == "-"} - baseline.nullable
        has_null = any(types.get(key) in TYPES for key in unknown)
        if has_null or any("*" not in key for key in gone):
            return Difference(DifferenceCode.ERROR_WITHOUT_DATA, (_outermost(errors),), ERROR_PAGE)
    if missing := {key for key in gone if not _depends_on_data(key, keys)}:
        return Difference(DifferenceCode.MISSING_KEYS, (_outermost(missing),))
    if errors:
        return Difference(DifferenceCode.ERROR_KEYS, (_outermost(errors),))
    # A new version that cannot find the old one's data responds successfully, with empty lists.
    lists = {key.partition("[]")[0] for key in absent if "[]" in key}
    if empty := sorted(key for key in lists if _is_empty_list(key, keys)):
        return Difference(DifferenceCode.EMPTY_LIST, (f'"{empty[0]}"' if empty[0] else "its JSON",))
    # A client that expects a number fails on a string.
    for key, kind in shape.types_by_key.items():
        if (before := types.get(key, kind)) != kind and before in TYPES and kind in TYPES:
            return Difference(DifferenceCode.VALUE_TYPE, (TYPES[kind], TYPES[before], key))
    return None


@functools.lru_cache(maxsize=256)
def _error_keys(keys: tuple[str, ...]) -> frozenset[str]:
    return frozenset(key for key in keys if key.rpartition(".")[2].lower() in patterns.ERROR_MEMBERS)


def _inside_nulls(usual: Collection[str], keys: Collection[str], nullable: Collection[str]) -> set[str]:
    """Return the usual keys that are absent only because their object or list is null, as it may be."""
    prefixes = [(f"{key}.", f"{key}[]") for key in nullable if key in keys]
    empty = [prefix for prefix in prefixes if not any(key.startswith(prefix) for key in keys)]
    return {key for key in usual if any(map(key.startswith, empty))}


def _depends_on_data(key: str, keys: Collection[str]) -> bool:
    """Whether the key may be missing only because a list or a map is empty, or has other entries."""
    if "*" in key or "*" in keys or any(_is_empty_list(key[: found.start()], keys) for found in _LIST.finditer(key)):
        return True
    parts = key.split(".")
    return any(f"{'.'.join(parts[:count])}.*" in keys for count in range(1, len(parts)))


def _is_empty_list(key: str, keys: Collection[str]) -> bool:
    """Whether `key` is present without any list items. An empty `key` stands for the whole document."""
    is_present = key in keys if key else not keys
    return is_present and not any(other.startswith(f"{key}[]") for other in keys)


def _outermost(keys: Collection[str]) -> str:
    """Quote the keys, without those that are nested in another one."""
    prefixes = tuple(key + separator for key in keys for separator in ".[")
    return quote_keys(sorted(key for key in keys if not key.startswith(prefixes)))


def quote_keys(keys: Sequence[str]) -> str:
    return first_few((f'"{key}"' for key in keys), _KEYS_SHOWN)


def _title(shape: Shape, baseline: ResponseBaseline) -> Difference | None:
    return None if _only(baseline.titles) in (None, _title_of(shape)) else Difference(DifferenceCode.TITLE)


def _end_tag(shape: Shape, baseline: ResponseBaseline) -> Difference | None:
    """A missing end tag is not a loss, because minifiers omit it too."""
    return Difference(DifferenceCode.NO_END_TAG) if shape.is_cut_off and not baseline.was_cut_off else None


def _size(size: int, shape: Shape, baseline: ResponseBaseline) -> Difference | None:
    if shape.media_type.endswith("json"):  # Its size depends on the data.
        return None
    if size > FACTOR * baseline.largest + _MIN_BYTES:
        return Difference(DifferenceCode.LARGER)
    return Difference(DifferenceCode.SMALLER) if FACTOR * size + _MIN_BYTES < baseline.smallest else None


def _title_of(shape: Shape) -> str:
    return shape.title_hash or _NUMBER.sub("*", shape.title)  # Numbers may be clocks or counters.


def _only(values: Collection[str]) -> str | None:
    return next(iter(values)) if len(values) == 1 else None
