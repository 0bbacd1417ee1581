"""Finds the addresses that a response gives to its client, and which of them the recording followed."""

from __future__ import annotations

import contextlib
import itertools
from collections.abc import Iterator, Sequence
from typing import NamedTuple
from urllib.parse import urljoin, urlsplit

from pytest_swarm.checks.release.probes.replay.steps import ReplayStep
from pytest_swarm.checks.release.probes.replay.values import members_of
from pytest_swarm.stack.client.messages import Request, Response
from swarm_loadgen.crawl.addresses import route_query
from swarm_loadgen.ids import path_without_ids
from swarm_loadgen.markup import tags_of

LOCATION: tuple[str, ...] = ("location",)
_MAX_ADDRESSES = 1000

Label = tuple[str, ...]
"""Identifies an address in any response to a step: the header, the JSON member, or the text of the link."""


class Offer(NamedTuple):
    step: ReplayStep
    label: Label


def addresses_in(request: Request, response: Response, origin: str) -> dict[Label, list[str]]:
    """Return the addresses within the origin, as request targets."""
    found: dict[Label, list[str]] = {}
    for label, address in itertools.islice(_addresses(response), _MAX_ADDRESSES):
        with contextlib.suppress(ValueError):
            url = urljoin(origin + request.target, address.strip()).partition("#")[0]
            if url.startswith(f"{origin}/") and url.isascii() and url.isprintable() and " " not in url:
                found.setdefault(label, []).append(url.removeprefix(origin))
    return found


def sources_of(steps: Sequence[ReplayStep], origin: str) -> dict[ReplayStep, Offer]:
    """Return, for each GET, the latest response before it that had its address."""
    offered: dict[str, Offer] = {}
    found = {}
    for step in steps:
        if step.request.method == "GET" and step.request.target in offered:
            found[step] = offered[step.request.target]
        for label, targets in reversed(addresses_in(step.request, step.response, origin).items()):
            offered |= dict.fromkeys(targets, Offer(step, label))
    return found


def place_of(address: str) -> str:
    """Reduce a URL or a request target to its route."""
    try:
        return f"{path_without_ids(urlsplit(address).path or '/')}?{route_query(address)}"
    except ValueError:
        return address


def _addresses(response: Response) -> Iterator[tuple[Label, str]]:
    if location := response.redirect or response.header("location"):
        yield LOCATION, location
    for path, values in members_of(response).items():
        yield from ((("json", *path), value) for value in values if str(value).startswith(("/", "http://", "https://")))
    link = None
    text = ""
    for tag in tags_of(response.html):
        if tag.name == "a":
            link = tag.attributes.get("href")
            text = tag.attributes.get("aria-label", "")
        elif tag.name == "/a" and link and text.strip():
            yield ("link", *text.split()), link
        text += tag.text[:100] if len(text) < 100 else ""
