"""The explorer's input and result, and what it sees of a page. Pure."""

from __future__ import annotations

import enum
from collections.abc import Mapping
from dataclasses import dataclass, field

import msgspec

from swarm_loadgen.crawl.addresses import is_plain, matches
from swarm_loadgen.crawl.elements import PageControl, PageLink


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
        return self.allow_writes or matches(target, self.include)

    def excludes(self, target: str) -> bool:
        return matches(target, self.exclude)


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


class Survey(msgspec.Struct, frozen=True):
    """What a page offers at one moment."""

    url: str = ""
    links: tuple[PageLink, ...] = ()
    controls: tuple[PageControl, ...] = ()
    alerts: tuple[str, ...] = ()
    text: str = ""
    """The title and the first words."""
