"""Decides whether a page that now redirects elsewhere has only moved, and finds its new address."""

from __future__ import annotations

import dataclasses
import functools
import itertools
import re
from collections.abc import Callable, Sequence
from http import HTTPStatus
from urllib.parse import urljoin, urlsplit

from pytest_swarm.analysis.audits.release.replay import Outcome
from pytest_swarm.checks.release.probes.replay.addresses import (
    LOCATION,
    Label,
    Offer,
    addresses_in,
    place_of,
    sources_of,
)
from pytest_swarm.checks.release.probes.replay.comparison import ReplayResult, redirect_of
from pytest_swarm.checks.release.probes.replay.destructive import is_destructive
from pytest_swarm.checks.release.probes.replay.explorer import Scope
from pytest_swarm.checks.release.probes.replay.statuses import is_login
from pytest_swarm.checks.release.probes.replay.steps import ReplayStep
from pytest_swarm.stack.client.messages import Request, Response
from swarm_loadgen.crawl.addresses import route_query
from swarm_loadgen.markup import tags_of

_MAX_HOPS = 3
_PERMANENT = (HTTPStatus.MOVED_PERMANENTLY, HTTPStatus.PERMANENT_REDIRECT)
_WORD = re.compile(r"\b[^\W\d_]{2,}\b")
"""Matches a word, but not the numbers and tokens that differ between two responses."""

Fetch = Callable[[Request], tuple[Response, ReplayResult]]
"""Sends a request, and judges the response as if it were the page's."""


class Pages:
    """The pages of a recording. `origin` is the one that the application expects."""

    def __init__(self, steps: Sequence[ReplayStep], origin: str, scope: Scope) -> None:
        self._steps = steps
        self._origin = origin
        self._scope = scope
        self._moved: dict[str, str] = {}
        """The first page that moved to each new place. A second page that leads there has not moved, but is gone."""

    def follow(
        self, step: ReplayStep, request: Request, response: Response, fetch: Fetch, *, status_only: bool
    ) -> tuple[Outcome, str]:
        """Return the outcome of a read that redirects elsewhere, and a remark. Raises ValueError for an invalid URL."""
        is_alias = bool(redirect_of(step.response))  # an alias, such as /latest, may lead anywhere
        is_permanent = True
        requested = _place(request.target)
        old = _place(self._target(request, step.response))
        for _ in range(_MAX_HOPS):
            request = dataclasses.replace(request, target=self._target(request, response))
            new = _place(request.target)
            is_permanent = is_permanent and response.status in _PERMANENT and new not in self._words
            # Only a trailing slash, a prefix such as a language, or the origin differs. Every path ends like the root.
            is_same = any(new.endswith(ending) if ending else not new for ending in (requested, old))
            if not request.target.startswith("/") or is_destructive(request) or not self._scope.allows(request.target):
                is_open = is_same or is_alias or status_only
                return (Outcome.SKIPPED, ", which is not followed") if is_open else (Outcome.FAILED, "")
            response, judgement = fetch(request)
            if judgement.outcome in (Outcome.FAILED, Outcome.SKIPPED):
                return judgement.outcome, f", which {judgement.detail}"
            if not redirect_of(response):
                if status_only or is_same or (is_login(old) and is_login(new)) or self._shows(old, response):
                    return Outcome.CHANGED, ""
                page = old if is_alias else step.route
                if (is_alias or is_permanent) and self._moved.setdefault(new, page) == page:
                    return Outcome.CHANGED, ""
                return Outcome.FAILED, ", which is not the same page"
        return Outcome.FAILED, ", which keeps redirecting"

    def new_address(self, request: Request, source: Request, response: Response, label: Label = LOCATION) -> str:
        """Return the address that a response has in place of the request's; "" if it is the same or not harmless."""
        found = addresses_in(source, response, self._origin)
        if not found.get(label) or place_of(request.target) in map(place_of, found[label]):
            return ""
        target = found[label][0]
        return target if self._scope.allows(target) and not is_destructive(Request("GET", target)) else ""

    def before(self, step: ReplayStep) -> list[str]:
        """Return the places of the pages that the recording read before a step, in their order."""
        earlier = itertools.takewhile(lambda other: other is not step, self._steps)
        return [place_of(page.request.target) for page in earlier if _is_page(page)]

    @functools.cached_property
    def sources(self) -> dict[ReplayStep, Offer]:
        """The response in which the recorded client found each step's address."""
        return sources_of(self._steps, self._origin)

    def _target(self, request: Request, response: Response) -> str:
        """Return where a response redirects to: a request target, or the URL of another origin."""
        url = urljoin(self._origin + request.target, redirect_of(response)).partition("#")[0]
        return (url.removeprefix(self._origin) or "/") if f"{url}/".startswith(f"{self._origin}/") else url

    def _shows(self, place: str, response: Response) -> bool:
        """Whether the response has most of the words that are unique to this page. The root needs no unique ones."""
        words = self._words.get(place, set())
        own = words.difference(*(words for other, words in self._words.items() if other != place))
        own = own if own or place else words
        return bool(own) and 2 * len(own & _words_of(response)) >= len(own)

    @functools.cached_property
    def _words(self) -> dict[str, set[str]]:
        return {_place(step.request.target): _words_of(step.response) for step in self._steps if _is_page(step)}


def _is_page(step: ReplayStep) -> bool:
    return step.request.method == "GET" and step.response.status == HTTPStatus.OK


def _place(target: str) -> str:
    query = route_query(target)
    return urlsplit(target).path.rstrip("/").lower() + (query and f"?{query}")


def _words_of(response: Response) -> set[str]:
    return {word for tag in tags_of(response.body.decode(errors="replace")) for word in _WORD.findall(tag.text)}
