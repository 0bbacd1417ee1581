"""How one answer differs from all that came to the same question before a change. Pure."""

from __future__ import annotations

import dataclasses
import re
from collections import defaultdict
from collections.abc import Collection, Iterable, Mapping, Sequence
from functools import cached_property

from pytest_swarm.ledger.client_record import ANSWERED, ERROR_PAGE, SIGNED_OUT, TYPES, ClientRecord, Shape

_LOGIN = re.compile(
    r"(?:^|[/._-])(?:log[-_]?(?:in|on)|sign[-_]?in|auth|authorize|oauth2?|sso|saml2?)(?=$|[/._?-])", re.IGNORECASE
)
_SIGNED_OUT_STATUSES = frozenset({401, 419})
_SESSION = re.compile(
    r"^(?!.*[cx]srf).*(?:sess|sid\b|auth|log(?:ged)?[-_]?in|user|remember|jwt|token|identity|account|basket|cart)",
    re.IGNORECASE,
)
"""Names of cookies without which a user is somebody else."""
_OF_BALANCER = re.compile(
    r"(?:AWSALB|AWSELB|ARRAffinity|BIGip|__cf|GCLB|SERVER_?ID|ROUTE(?:ID)?$|INGRESSCOOKIE|STICKY|_[0-9a-f]{5}$).*",
    re.IGNORECASE,
)
"""Names of cookies that lead to a task. Whoever asked an old one gets another."""
_ERROR_TITLES = tuple(
    re.compile(pattern, re.IGNORECASE)
    for pattern in (
        # A status, such as "502 Bad Gateway".
        r"^\W*(?:error|http)?\W*[45]\d\d\b",
        # Words of errors.
        r"\b(?:error|exception|unavailable|not found)\b",
        # Words of a pause.
        r"\b(?:under|for|scheduled) maintenance\b",
        r"\bbe (?:right )?back\b",
        # "Maintenance" as the whole title, or as its part beside the site's name.
        r"(?:^|\s[^\w\s&+]\s)\W*(?:(?:web)?site )?maintenance(?: mode| page)?\W*(?:$|\s[^\w\s&+]\s)",
        # A server shows a folder where its page is missing.
        r"^(?:index of|directory listing for) /",
        # The page of a server that has no other yet.
        r"^(?:welcome to nginx|caddy works|iis windows)\b|\bapache2? .*\bdefault page\b",
    )
)
"""What a page is called that stands in for the service's own."""
_ERROR_PLACE = re.compile(r"/(?:maintenance|unavailable|error)(?=$|[/._?-])", re.IGNORECASE)
"""Where a redirect leads to such a page."""
_NUMBER = re.compile(r"\d+")
_LIST = re.compile(r"\[\]")
_ERROR_KEYS = frozenset({"error", "errors", "exception"})
_ENVELOPE = frozenset({"status", "code", "success", "ok", "message", "data", "meta"})
"""Names that good answers and errors may have in common."""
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


class Usual:
    """What the answers to one question looked like before the change."""

    def __init__(self, records: Sequence[ClientRecord]) -> None:
        self.count = len(records)
        self.with_cookies = sum(each.shape is not None and each.shape.had_cookies for each in records)
        self.statuses = frozenset(each.status or 0 for each in records)
        self.smallest = min(each.body_bytes for each in records)
        self.largest = max(each.body_bytes for each in records)
        self._shapes = frozenset(each.shape for each in records if each.shape)
        self.was_signed_out = not _SIGNED_OUT_STATUSES.isdisjoint(self.statuses) or any(
            each.asks_to_log_in or _LOGIN.search(each.location) for each in self._shapes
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
        return any(_is_error_title(each.title) for each in self._shapes)

    @cached_property
    def names(self) -> frozenset[str]:
        """The names that were in the JSON of every answer."""
        found = [frozenset(shape.keys or ()) for shape in self._shapes]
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
    def had_failure(self) -> bool:
        return any(each.failure for each in self._shapes)


def difference(record: ClientRecord, usual: Usual) -> Difference | None:
    """The most telling difference. What follows from it is not told as well."""
    shape, status = record.shape, record.status or 0
    assert shape is not None
    is_out = not usual.was_signed_out and (status in _SIGNED_OUT_STATUSES or bool(_LOGIN.search(shape.location)))
    if is_out or status not in usual.statuses or usual.location not in (None, shape.location):
        leads = f" to {shape.location}" if shape.location else ""
        was = " or ".join(map(str, sorted(usual.statuses))) + (f" to {usual.location}" if usual.location else "")
        is_error = record.request_class == ANSWERED and _ERROR_PLACE.search(shape.location)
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
        or _of_names(shape, usual)
        or _of_title(shape, usual)
        or _of_size(record.body_bytes, shape, usual)
    )


def _of_cookies(shape: Shape, usual: Usual) -> Difference | None:
    replaced = {name for name in shape.replaced_cookies if not _OF_BALANCER.match(name)} - usual.replaced_cookies
    if not replaced:
        return None
    session = min(filter(_SESSION.search, replaced), default="")
    what = f'replaces the cookie "{session or min(replaced)}"'
    return Difference(what, SIGNED_OUT if session else "", is_of_cookies=True)


def _of_page(shape: Shape, usual: Usual) -> Difference | None:
    if shape.asks_to_log_in and not usual.had_password:
        # A page that is still there may have got a corner for the login.
        is_same_page = bool(shape.title) and _title_of(shape) in usual.titles
        return Difference("asks for a password", "" if is_same_page else SIGNED_OUT)
    if _is_error_title(shape.title) and not usual.had_error_title:
        return Difference(f'shows "{shape.title}"', ERROR_PAGE)
    return None


def _of_type(shape: Shape, usual: Usual) -> Difference | None:
    if shape.media_type in usual.media_types:
        return None
    was = " or ".join(sorted(each or "no type" for each in usual.media_types))
    # No program that reads JSON can do anything with a page: it stands where the service should be.
    is_page = shape.media_type == "text/html" and all(each.endswith("json") for each in usual.media_types)
    return Difference(f"answers with {shape.media_type or 'no type'} instead of {was}", ERROR_PAGE if is_page else "")


def _of_failure(shape: Shape, usual: Usual) -> Difference | None:
    return Difference(f"says {shape.failure}", ERROR_PAGE) if shape.failure and not usual.had_failure else None


def _of_names(shape: Shape, usual: Usual) -> Difference | None:
    if shape.keys is None:
        return None
    names = frozenset(shape.keys)
    lost = {each for each in usual.names - names - _ERROR_KEYS if not _may_be_empty(each, names)}
    if not lost:
        return _of_lists(shape, usual) or _of_values(shape, usual)
    left = {each for each in usual.names & names - _ENVELOPE if not _is_around(each, lost)}
    is_error = not left and not _ERROR_KEYS.isdisjoint(names - usual.names)
    return Difference(f"lacks {_outermost(lost)} in its JSON", ERROR_PAGE if is_error else "")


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


def _of_lists(shape: Shape, usual: Usual) -> Difference | None:
    """A new version that does not find the old one's data answers well, and has none."""
    names = frozenset(shape.keys or ())
    lists = {each.partition("[]")[0] for each in usual.names - names if "[]" in each}
    empty = min((each for each in lists if _is_empty(each, names)), default=None)
    if empty is None:
        return None
    return Difference(f'has nothing in "{empty}"' if empty else "has nothing in its JSON")


def _of_values(shape: Shape, usual: Usual) -> Difference | None:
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
    outer = sorted(each for each in lost if not any(_is_around(other, [each]) for other in lost))
    more = f" and {len(outer) - _NAMES_SHOWN} more" if len(outer) > _NAMES_SHOWN else ""
    return ", ".join(f'"{each}"' for each in outer[:_NAMES_SHOWN]) + more


def _of_title(shape: Shape, usual: Usual) -> Difference | None:
    was = _only(usual.titles)
    title = _title_of(shape)
    return None if was in (None, title) else Difference(f'has the title "{title}" instead of "{was}"')


def _of_size(size: int, shape: Shape, usual: Usual) -> Difference | None:
    """JSON is as large as the data in it."""
    if shape.media_type.endswith("json"):
        return None
    if size > _MUCH * usual.largest + _MUCH_BYTES:
        return Difference(f"is more than {_MUCH} times as large as before")
    if _MUCH * size + _MUCH_BYTES < usual.smallest:
        return Difference("is less than a third as large as before")
    return None


def _is_error_title(title: str) -> bool:
    return any(pattern.search(title) for pattern in _ERROR_TITLES)


def _title_of(shape: Shape) -> str:
    return _NUMBER.sub("*", shape.title)


def _only(values: Collection[str]) -> str | None:
    return next(iter(values)) if len(values) == 1 else None
