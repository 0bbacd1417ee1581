"""Checks from the responses before a deploy whether the URL can be measured at all. Pure.

A deploy cannot be repeated at will, so it does not begin if the run would prove nothing.
"""

from __future__ import annotations

import urllib.parse
from collections import Counter
from collections.abc import Sequence

from pytest_swarm.analysis.kinds import format_kinds, kind_of
from pytest_swarm.analysis.load_settings.settings import LoadSettings
from pytest_swarm.analysis.load_settings.url import read_url
from pytest_swarm.analysis.load_settings.validation import read_statuses
from pytest_swarm.runtime.messages import Message
from swarm_loadgen.browser_rules import REDIRECT_STATUSES, origin_of
from swarm_loadgen.record import ANSWERED, ClientRecord

REDIRECTS = "{url} redirects to {location}: use that URL, or {use.expect:'300-399'} to accept redirects"
# Traefik's rate limiter returns 429, and nginx's 503.
_TOO_MANY_REQUESTS = 429
_UNAVAILABLE = 503
_PERMANENT_REDIRECTS = (301, 308)
_RATE_MARGIN = 0.8  # the suggested rate, as a fraction of the rate that the service accepted
_MAX_LOSS_RATIO = 0.1


def stable_since(records: Sequence[ClientRecord]) -> float | None:
    """Return the time of the last loss (0 if there was none), or None if too few requests have succeeded since.

    For 95 % confidence (the rule of three), a loss rate of 1 in 50 must be followed by 3 * 50 successes.
    """
    ended = sorted(records, key=lambda record: record.finished)
    lost = [number for number, record in enumerate(ended, 1) if record.request_class != ANSWERED]
    if not lost:
        return 0.0
    return ended[lost[-1] - 1].finished if (len(ended) - lost[-1]) * len(lost) >= 3 * lost[-1] else None


def loses_many(records: Sequence[ClientRecord]) -> bool:
    """Whether so many requests fail that waiting is pointless."""
    return sum(record.request_class != ANSWERED for record in records) > _MAX_LOSS_RATIO * len(records)


def describe_instability(all_records: Sequence[ClientRecord], since: float) -> Message:
    """Describe the losses before the deploy: those from `since` on or, if there are none, all of them."""
    recent = [record for record in all_records if record.scheduled >= since]
    records = recent if any(record.request_class != ANSWERED for record in recent) else all_records
    lost = [record for record in records if record.request_class != ANSWERED]
    statuses = {record.status for record in lost}
    if _TOO_MANY_REQUESTS in statuses:
        template = "a rate limit rejected {share} before the deploy: {advice}"
    elif statuses == {_UNAVAILABLE} and len(lost) < len(records):
        template = "{share} returned 503 before the deploy: if that is a rate limit, {advice}"
    else:
        template = "{share} were lost before the deploy ({kinds}): fix that first, or it hides the deploy's own losses"
    return Message(
        template,
        share=f"{len(lost)} of {len(records)} requests",
        advice=Message("use {use.rate:{rate}}, or exempt this machine", rate=_accepted_rate(records)),
        kinds=format_kinds(Counter(kind_of(record, was_finished=False) for record in lost)),
    )


def redirect_target(records: Sequence[ClientRecord], settings: LoadSettings) -> str:
    """Return the URL that all responses redirect to, or an empty string.

    The string is also empty for intended redirects: if `expect` excludes 200, or a POST gets a temporary redirect.
    """
    statuses = REDIRECT_STATUSES if settings.method in ("GET", "HEAD") else _PERMANENT_REDIRECTS
    seen = {
        (record.status, record.shape.location)
        for record in records
        if record.shape and record.request_class == ANSWERED
    }
    if len(seen) != 1 or 200 not in read_statuses(settings.expect):
        return ""
    ((status, location),) = seen
    return urllib.parse.urljoin(_request_url(settings), location) if status in statuses and location else ""


def path_at(settings: LoadSettings, address: str) -> str:
    """Return the path of `address` if it has the load's origin but a different path; otherwise an empty string."""
    if "*" in address:
        # The record has a placeholder instead of an id or a masked value.
        return ""
    try:
        path = read_url(address).path
    except ValueError:
        return ""
    return "" if leaves_origin(settings, address) or path == settings.shown_path else path


def leaves_origin(settings: LoadSettings, address: str) -> bool:
    return bool(address) and origin_of(address) != origin_of(_request_url(settings))


def _request_url(settings: LoadSettings) -> str:
    """Return the URL as the service sees it, without its query."""
    return f"{settings.scheme}://{settings.request.host_header}{settings.shown_path}"


def _accepted_rate(records: Sequence[ClientRecord]) -> int:
    due = [record.scheduled for record in records]
    successes = sum(record.request_class == ANSWERED for record in records)
    return max(1, int(_RATE_MARGIN * successes / max(max(due) - min(due), 1.0)))
