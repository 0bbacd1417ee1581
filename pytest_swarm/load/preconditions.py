"""Whether an address can be watched at all, by its answers before the command. Pure.

A deploy cannot be repeated at will, so it does not begin if nothing could be said of it. What is wrong is one line that
says what to change.
"""

from __future__ import annotations

import urllib.parse
from collections import Counter
from collections.abc import Sequence

from pytest_swarm.analysis.kinds import format_kinds, kind_of
from pytest_swarm.load.settings import LoadSettings
from pytest_swarm.load.url import DEFAULT_PORTS, Url, read_url
from pytest_swarm.load.validation import read_statuses
from swarm_loadgen.record import ANSWERED, ClientRecord

_TOO_MANY, _UNAVAILABLE = 429, 503
"""Both are what limits of requests answer with: nginx and Traefik differ."""
_REDIRECTS = (301, 302, 303, 307, 308)
_MOVED = (301, 308)
_SPARED = 0.8
_ENOUGH = 3
_MANY = 0.1


def stable_since(records: Sequence[ClientRecord]) -> float | None:
    """The moment since when nothing is lost; None as long as that may be chance.

    By the rule of three: after one loss in 50 requests, 150 without one.
    """
    ended = sorted(records, key=lambda each: each.finished)
    lost = [number for number, each in enumerate(ended, 1) if each.request_class != ANSWERED]
    if not lost:
        return 0.0
    return ended[lost[-1] - 1].finished if (len(ended) - lost[-1]) * len(lost) >= _ENOUGH * lost[-1] else None


def loses_many(records: Sequence[ClientRecord]) -> bool:
    """Whether so many are lost that there is nothing to wait for."""
    return sum(each.request_class != ANSWERED for each in records) > _MANY * len(records)


def describe_instability(all_records: Sequence[ClientRecord], since: float) -> str:
    """Say that requests are lost without any deploy, by those since a moment if any of them is."""
    recent = [each for each in all_records if each.scheduled >= since]
    records = recent if any(each.request_class != ANSWERED for each in recent) else all_records
    lost = [each for each in records if each.request_class != ANSWERED]
    statuses = {each.status for each in lost}
    share = f"{len(lost)} of {len(records)} requests"
    lower = f"use --rate {_rate_taken(records)}, or lift it for this machine"
    if _TOO_MANY in statuses:
        return f"a limit of requests turned away {share} before the command: {lower}"
    if statuses == {_UNAVAILABLE} and len(lost) < len(records):
        return f"{share} were answered 503 before the command: if that is a limit of requests, {lower}"
    how = format_kinds(Counter(kind_of(each, was_finished=False) for each in lost))
    return f"{share} were lost before the command ({how}): mend that first, or nobody can tell what the deploy loses"


def redirect_target(records: Sequence[ClientRecord], settings: LoadSettings) -> str:
    """Return the URL to which all answers lead, as far as they are no answers of the service; else an empty text.

    Whoever expects nothing but redirects gets them. What follows a POST is its answer, unless the place has moved.
    """
    statuses = _REDIRECTS if settings.method in ("GET", "HEAD") else _MOVED
    seen = {(each.status, each.shape.location) for each in records if each.shape and each.request_class == ANSWERED}
    if len(seen) != 1 or 200 not in read_statuses(settings.expect):
        return ""
    ((status, location),) = seen
    return urllib.parse.urljoin(_asked(settings), location) if status in statuses and location else ""


def path_at(settings: LoadSettings, address: str) -> str:
    """The path of an address that is at the place where the requests go; empty for any other, and for the same path."""
    if "*" in address:
        # The record has no more than this of an id or a masked value.
        return ""
    try:
        own, other = read_url(_asked(settings)), read_url(address)
    except ValueError:
        return ""
    return other.path if _origin(own) == _origin(other) and other.path != own.path else ""


def _asked(settings: LoadSettings) -> str:
    """The URL as the service knows it, without a query."""
    url = read_url(settings.url)
    host = next((value for name, value in settings.headers.items() if name.lower() == "host"), url.host_header)
    return f"{url.scheme}://{host}{settings.shown_path}"


def _origin(url: Url) -> tuple[str, str, int]:
    return url.scheme, url.host, url.port or DEFAULT_PORTS[url.scheme]


def _rate_taken(records: Sequence[ClientRecord]) -> int:
    """A rate that the limit allows: somewhat less than what was answered."""
    due = [each.scheduled for each in records]
    answered = sum(each.request_class == ANSWERED for each in records)
    return max(1, int(_SPARED * answered / max(max(due) - min(due), 1.0)))
