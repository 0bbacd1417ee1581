"""Recognizes the links and buttons that lead to forms that create or edit a resource. Pure."""

from __future__ import annotations

import enum

from swarm_loadgen.crawl.addresses import parent_of, route_of
from swarm_loadgen.crawl.elements import PageControl, PageLink
from swarm_loadgen.crawl.words import phrases, words

_CREATES = phrases("add|new|create|upload|compose|write|invite")
_EDITS = phrases("edit|change|modify|update")


class Lead(enum.IntEnum):
    """How a step leads to a write, the most direct way first."""

    SUBMITS = 0
    REVEALS = 1
    CREATES = 2
    EDITS = 3


QUOTAS = {Lead.SUBMITS: 12, Lead.REVEALS: 2, Lead.CREATES: 12, Lead.EDITS: 3}
"""How many steps of one family are preferred. Further ones are probably the same form for other articles."""


def lead_of_link(link: PageLink) -> Lead | None:
    """Return how a link leads to a form, judging by the start of its label or the end of its address."""
    last = words(route_of(link.url).replace("{id}", "")).removesuffix(" php").removesuffix(" html").rpartition(" ")[2]
    for verbs, lead in ((_CREATES, Lead.CREATES), (_EDITS, Lead.EDITS)):
        if link.is_anchor and (verbs.fullmatch(last) or verbs.match(words(link.label))):
            return lead
    return None


def lead_of_control(control: PageControl, page_url: str) -> Lead | None:
    if control.method:
        return Lead.SUBMITS if control.method == "POST" and control.fields else None
    if lead_of_link(PageLink(page_url)) is not None:
        return None  # on a form's own page, "Add" only adds a row to the form
    label = words(control.label)
    return Lead.REVEALS if _CREATES.match(label) or _EDITS.match(label) else None


def resource_of(url: str) -> str:
    """Return what `/notes`, `/notes/new` and `/notes/7/edit` have in common."""
    names = words(route_of(url).replace("{id}", "")).split()
    return " ".join(name for name in names if not _CREATES.fullmatch(name) and not _EDITS.fullmatch(name))


def family_of(lead: Lead, url: str) -> tuple[Lead, str]:
    """Return what the buttons of one page have in common, or `/docs/a/edit` and `/docs/b/edit`."""
    return lead, route_of(url) if lead is Lead.REVEALS else parent_of(parent_of(route_of(url)))
