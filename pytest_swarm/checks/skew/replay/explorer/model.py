"""The explorer's input and result, and what it sees of a page. Pure."""

from __future__ import annotations

import enum
from collections.abc import Mapping
from dataclasses import dataclass, field
from fnmatch import fnmatchcase
from urllib.parse import unquote

import msgspec

from pytest_swarm.checks.skew.replay.explorer.routes import is_plain


@dataclass(frozen=True)
class Login:
    user: str
    password: str = field(repr=False)


@dataclass(frozen=True)
class Scope:
    """What the explorer may do. The patterns are shell globs for a path, with or without its query."""

    allow_writes: bool = False
    include: tuple[str, ...] = ()
    """Links to follow although they are not plain."""
    exclude: tuple[str, ...] = ()

    def allows(self, target: str) -> bool:
        """Whether a page may be opened at this address."""
        return (is_plain(target) or self.includes(target)) and not self.excludes(target)

    def includes(self, target: str) -> bool:
        return self.allow_writes or _matches(target, self.include)

    def excludes(self, target: str) -> bool:
        return _matches(target, self.exclude)


def _matches(target: str, patterns: tuple[str, ...]) -> bool:
    return any(
        fnmatchcase(unquote(text), pattern) for text in (target, target.partition("?")[0]) for pattern in patterns
    )


class Skip(enum.StrEnum):
    """What the explorer leaves out, as the verdict names it."""

    NOT_PLAIN = "links with a query, a handler or a token"
    CONTROL = "buttons and forms"
    WRITE = "writes and WebSockets of scripts"
    DANGEROUS = "destructive links and requests"
    EXCLUDED = "excluded addresses"
    SIMILAR = "links like those that it followed"
    OTHER_ORIGIN = "calls to other origins"


@dataclass(frozen=True)
class Exploration:
    pages: int = 0
    """The number of distinct routes that were opened."""
    actions: int = 0
    """The number of clicks and form submissions."""
    is_complete: bool = False
    """Whether nothing was left to try before the time ran out."""
    login_failure: str = ""
    """Why the login failed. Empty if it succeeded, or if there was no login."""
    failures: int = 0
    """The number of steps in which the page hung, crashed or did not load."""
    skipped: Mapping[Skip, int] = field(default_factory=dict)


class BrowserJob(msgspec.Struct, frozen=True):
    """What the browser's process reads from its standard input."""

    base_url: str
    start: str
    login: Login | None
    scope: Scope
    browser: str
    """The path of the browser's executable."""


class Update(msgspec.Struct, frozen=True):
    """A line that the browser's process writes to its standard output."""

    exploration: Exploration
    route: str = ""
    error: str = ""
    is_last: bool = False
    """Whether this is the last line, which has no counts and may have an error."""


class FormField(msgspec.Struct, frozen=True):
    """An editable field of a form."""

    index: int = 0
    """The element's position in the page's latest survey."""
    type: str = "text"
    name: str = ""
    hints: str = ""
    """The label, placeholder, id and autocomplete attribute."""
    value: str = ""
    """The current value. For a checkbox or a radio button, it is not empty if one of its group is checked."""
    is_required: bool = False
    options: tuple[tuple[str, str], ...] = ()
    """The value and text of each choice."""
    min: str = ""
    max: str = ""
    max_length: int = -1


class PageControl(msgspec.Struct, frozen=True):
    """Something visible to click, with the fields that belong to it."""

    index: int = 0
    label: str = ""
    hints: str = ""
    """The attributes of the control and its icon that may reveal its purpose."""
    shape: str = ""
    """The tag and classes, which the items of a list or a menu share."""
    target: str = ""
    """The address that it sends a request to, if the page says so."""
    method: str = ""
    """The method of the form that it submits; empty if it submits none."""
    heading: str = ""
    """The title of the dialog that it is in."""
    fields: tuple[FormField, ...] = ()


class PageLink(msgspec.Struct, frozen=True):
    url: str
    label: str = ""
    hints: str = ""
    """The classes and alternative texts of the link and its icon."""
    is_anchor: bool = True
    """Whether this is an anchor, rather than an address in an attribute or in the text."""
    has_handler: bool = False
    """Whether a script may do something else when it is clicked, such as asking for a confirmation."""


class Survey(msgspec.Struct, frozen=True):
    """What a page offers at one moment."""

    url: str = ""
    links: tuple[PageLink, ...] = ()
    controls: tuple[PageControl, ...] = ()
    alerts: tuple[str, ...] = ()
    text: str = ""
    """The title and the first words."""
