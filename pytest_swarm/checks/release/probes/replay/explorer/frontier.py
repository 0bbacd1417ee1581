"""Decides what the explorer does next. Pure.

The forms of resources that have not been written yet come first, and so do the links and buttons that lead to them.
Other pages are opened breadth first, new routes before further examples of known ones, and share the time with other
actions. When nothing is left, pages that a write may have changed are opened again.
"""

from __future__ import annotations

import dataclasses
import heapq
import itertools
from collections import Counter
from dataclasses import dataclass
from typing import NamedTuple

from pytest_swarm.checks.release.probes.replay.explorer.forms import (
    QUOTAS,
    Lead,
    family_of,
    lead_of_control,
    lead_of_link,
    resource_of,
)
from pytest_swarm.checks.release.probes.replay.explorer.model import Scope, Skip, Survey
from swarm_loadgen.crawl.addresses import (
    is_plain,
    page_address,
    parent_of,
    query_names,
    route_of,
    target_of,
    without_ids,
)
from swarm_loadgen.crawl.danger import is_dangerous_control, is_dangerous_link
from swarm_loadgen.crawl.elements import PageControl, PageLink
from swarm_loadgen.crawl.words import phrases, words

EXAMPLES_PER_ROUTE = 2
QUERIES_PER_ROUTE = 3
SIBLINGS = 12
"""How many routes below one parent share a rank. Further ones are probably articles or user names, and can wait."""
MAX_SIBLINGS = 60
MAX_CLICKS = 3
"""The longest sequence of clicks: a menu, a dialog, and its form."""
FRUITLESS_CLICKS = 3
"""How many clicks in a row may lead to nothing new before a kind of button is abandoned."""
MAX_SWEEPS = 2
MAX_STEPS = 5000

_CREATES = phrases("add|new|create|save|submit|edit|update|send|invite")
_DISMISSES = phrases("close|cancel|dismiss|back|clipboard|theme")


@dataclass(frozen=True)
class WalkStep:
    """A page to open, and the controls to click there in order."""

    url: str
    clicks: tuple[PageControl, ...] = ()
    only_required: bool = False


def identity(control: PageControl) -> tuple[str, ...]:
    """Return a key that identifies a control after a reload, and in the other rows of a list."""
    target = route_of(control.target) if control.target else ""
    if control.method:
        return control.method, target, without_ids(control.label)
    return "", target, without_ids(control.label), without_ids(control.shape), without_ids(control.heading)


def refusal(link: PageLink, scope: Scope) -> Skip | None:
    """Return why the explorer must not follow a link."""
    target = target_of(link.url)
    if scope.excludes(target):
        return Skip.EXCLUDED
    if is_dangerous_link(link):
        return Skip.DANGEROUS
    is_known = link.is_anchor and not link.has_handler and is_plain(target)
    return None if is_known or scope.includes(target) else Skip.NOT_PLAIN


class _Queued(NamedTuple):
    rank: int
    order: int
    step: WalkStep


class _Opened(NamedTuple):
    """An address of a route, and the number of writes before the route was last opened."""

    url: str
    writes: int


class Frontier:
    def __init__(self, base_url: str, scope: Scope) -> None:
        self._base_url = base_url
        self._scope = scope
        self.skipped: dict[object, Skip] = {}
        self._pages: list[_Queued] = []
        self._actions: list[_Queued] = []
        self._leads: list[tuple[Lead, int, int, WalkStep]] = []
        """The steps towards a form, each with the rank that it gets if it is no longer preferred."""
        self._families: Counter[tuple[Lead, str]] = Counter()
        self._written: set[str] = set()
        self._order = itertools.count()
        self._page_seconds = self._action_seconds = 0.0
        self._urls: set[str] = set()
        self._examples: dict[str, Counter[tuple[str, ...]]] = {}
        self._siblings: Counter[str] = Counter()
        self._controls: set[tuple[str, ...]] = set()
        self._tries: Counter[tuple[str, ...]] = Counter()
        self._fruitless: Counter[tuple[str, ...]] = Counter()
        self._failed: set[str] = set()
        self._requested: set[str] = set()
        self._opened: dict[str, _Opened] = {}
        self._writes = self._sweeps = self._steps = 0

    @property
    def pages(self) -> int:
        return len(self._opened)

    @property
    def is_empty(self) -> bool:
        return not self._pages and not self._actions and not self._leads

    def add(self, link: PageLink, *, is_start: bool = False) -> bool:
        """Queue a link if it is worth opening, and return whether its route is new."""
        url = page_address(link.url, self._base_url)
        if url is None or url in self._urls:
            return False
        route = route_of(url)
        query = query_names(url)
        examples = self._examples.get(route, Counter())
        is_new = not examples
        parent = parent_of(route)
        is_similar = (
            examples[query] >= (1 if query else EXAMPLES_PER_ROUTE)
            or (query and len(examples) > QUERIES_PER_ROUTE)
            or (is_new and parent and self._siblings[parent] >= MAX_SIBLINGS)
        )
        reason = None if is_start else refusal(dataclasses.replace(link, url=url), self._scope)
        if reason or is_similar:
            self.skipped[url] = reason or Skip.SIMILAR
            return False
        self.skipped.pop(url, None)
        self._siblings[parent] += is_new
        rank = self._siblings[parent] // SIBLINGS if is_new else 3 + examples.total()
        examples[query] += 1
        self._examples[route] = examples
        self._urls.add(url)
        self._push(rank, WalkStep(url), lead_of_link(link) if is_new and self._scope.allow_writes else None)
        return is_new

    def see(self, survey: Survey, step: WalkStep, before: Survey | None = None) -> bool:
        """Queue what a page offers after a step, and return whether any of it is new.

        `before` is the page before the step's last click, if that click did not load another page.
        """
        url = page_address(survey.url, self._base_url)
        if url is None:
            return False
        route = route_of(url)
        is_new = any([self.add(link) for link in survey.links])  # noqa: C419
        if before is None or route_of(before.url) != route:
            self._urls.add(url)
            self._examples.setdefault(route, Counter({query_names(url): 1}))
            first_url = self._opened[route].url if route in self._opened else url
            self._opened[route] = _Opened(first_url, self._writes)
            step = WalkStep(url)
            before = Survey()
        if len(step.clicks) >= MAX_CLICKS:
            return is_new
        present = {identity(control) for control in before.controls}
        for control in survey.controls:
            name = identity(control)
            key = name if control.target else (route, *name)
            if not self._scope.allow_writes or is_dangerous_control(control, url):
                self.skipped[name] = Skip.CONTROL
            elif name not in present and key not in self._controls and not _dismisses(control):
                self._controls.add(key)
                is_new |= not self._tries[name]
                rank = self._rank(control, bool(step.clicks))
                lead = lead_of_control(control, url) if rank and not self._tries[name] else None
                self._push(rank, WalkStep(step.url, (*step.clicks, control)), lead)
                self._tries[name] += 1
        return is_new

    def finish(self, step: WalkStep, seconds: float, requests: list[str], *, saw_new: bool) -> None:
        """Account for a step. `requests` has the method and route of each request that it caused."""
        is_fruitful = saw_new or not self._requested.issuperset(requests)
        self._requested.update(requests)
        if not step.clicks:
            self._page_seconds += seconds
            return
        self._action_seconds += seconds
        for kind in _kinds(step):
            self._fruitless[kind] = 0 if is_fruitful else self._fruitless[kind] + 1

    def wrote(self, step: WalkStep, start: str) -> None:
        """Note an accepted write, and open the lists again that are most likely to show what it created."""
        self._writes += 1
        self._written.add(resource_of(_destination(step)))
        queued = {page.step.url for page in self._pages}
        route = route_of(step.url)
        parents = (parent_of(route), f"{parent_of(route)}/")
        for url in (*(self._opened[parent].url for parent in parents if parent in self._opened), start):
            if url not in queued:
                queued.add(url)
                self._push(1, WalkStep(url))

    def retry(self, step: WalkStep) -> None:
        """Submit a rejected form once more, without its optional fields."""
        if not step.only_required:
            self._push(0, WalkStep(step.url, step.clicks, only_required=True))

    def fail(self, step: WalkStep) -> None:
        """Queue a failed page once more, because its links depend on it. A click is not retried: it may have worked."""
        if not step.clicks and step.url not in self._failed:
            self._failed.add(step.url)
            self._push(2, step)

    def next(self) -> WalkStep | None:
        while self._steps < MAX_STEPS:
            if self.is_empty and not self._sweep():
                return None
            step = self._next_lead() or heapq.heappop(self._queue()).step
            if all(self._fruitless[kind] < FRUITLESS_CLICKS for kind in _kinds(step)):
                self._steps += 1
                return step
        return None

    def _next_lead(self) -> WalkStep | None:
        """Return the most direct step towards a new write, unless an open dialog or a rejected form is waiting."""
        while self._leads and not (self._actions and self._actions[0].rank == 0):
            lead, _, rank, step = heapq.heappop(self._leads)
            url = _destination(step)
            # A page may have dialogs for several resources.
            is_written = lead is not Lead.REVEALS and resource_of(url) in self._written
            if not is_written and self._families[family := family_of(lead, url)] < QUOTAS[lead]:
                self._families[family] += 1
                return step
            self._push(rank, step)
        return None

    def _queue(self) -> list[_Queued]:
        if not self._pages or not self._actions:
            return self._pages or self._actions
        page_rank = self._pages[0].rank
        action_rank = self._actions[0].rank
        if action_rank == 0:
            return self._actions
        is_pages_turn = self._page_seconds * (1 + page_rank) <= self._action_seconds * (1 + action_rank)
        return self._pages if is_pages_turn else self._actions

    def _push(self, rank: int, step: WalkStep, lead: Lead | None = None) -> None:
        if lead is None:
            heapq.heappush(self._actions if step.clicks else self._pages, _Queued(rank, next(self._order), step))
        else:
            heapq.heappush(self._leads, (lead, next(self._order), rank, step))

    def _rank(self, control: PageControl, is_revealed: bool) -> int:
        """Return a control's priority: 0 for a form in a dialog that has just opened, 4 for a button seen before."""
        if control.method == "POST" or _CREATES.search(words(control.label)):
            return 0 if is_revealed and (control.fields or control.method) else 1
        return 4 if self._tries[identity(control)] else 2

    def _sweep(self) -> bool:
        if self._sweeps < MAX_SWEEPS:
            self._sweeps += 1
            for route, (url, writes) in self._opened.items():
                if writes < self._writes and self._siblings[parent_of(route)] < 2 * SIBLINGS:
                    self._push(1, WalkStep(url))
        return not self.is_empty


def _destination(step: WalkStep) -> str:
    return step.clicks[-1].target or step.url if step.clicks else step.url


def _dismisses(control: PageControl) -> bool:
    return not control.method and bool(_DISMISSES.search(words(control.label, control.hints)))


def _kinds(step: WalkStep) -> list[tuple[str, ...]]:
    """Return a button's groups: itself on other pages, and its neighbors in a list. POST forms are always tried."""
    if not step.clicks or (control := step.clicks[-1]).method == "POST" or _CREATES.search(words(control.label)):
        return []
    return [identity(control), (parent_of(route_of(step.url)), without_ids(control.shape))]
