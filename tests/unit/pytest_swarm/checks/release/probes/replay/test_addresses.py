"""An address that one version issues is sent to the other."""

from __future__ import annotations

import itertools
import re
from collections.abc import Callable

import pytest

from pytest_swarm.analysis.audits.release.replay import Outcome
from pytest_swarm.stack.client.messages import Request, Response
from tests.unit.pytest_swarm.checks.release.probes.replay.visits import ORIGIN, Client, Visit, page, reply, to

Offer = Callable[[str], Response]
OFFERS: list[Offer] = [
    to,
    lambda path: to(ORIGIN + path, 303),
    lambda path: Response(201, headers=(("Location", path),)),
    lambda path: reply({"links": {"self": path}}),
    lambda path: page(f'<a href="/">Home</a><a href="{path}"><b>Your</b> review</a>'),
]


def reviews(offer: Offer, prefix: str, *, is_prepared: bool = False) -> Visit:
    ids, sent = itertools.count(5), []

    def application(version: int, request: Request) -> Response:
        if request.method == "POST":
            sent.append(f"{prefix * (version == 2)}/reviews/{next(ids)}")
            return offer(sent[-1])
        assert re.fullmatch(r"(/-)?/reviews/\d+", request.target)
        return page() if version == 2 or is_prepared or request.path.startswith("/reviews") else reply({}, 404)

    def visit(client: Client) -> None:
        client("/reviews", {})
        client(sent[-1])

    return Visit(application, visit)


@pytest.mark.parametrize("offer", OFFERS)
def test_a_moved_page_fails_on_the_old_version(offer: Offer) -> None:
    visit = reviews(offer, "/-")

    _, read = visit.attempts(2, 1)

    assert read.judgement.detail == "returns 404 at /-/reviews/*, where the other version leads"
    assert (read.judgement.outcome, read.judgement.is_unknown_address) == (Outcome.FAILED, True)
    assert read.receiver is visit.versions[1]
    assert visit.failed(2, 2) == visit.failed(1, 2) == []


@pytest.mark.parametrize("offer", OFFERS)
def test_it_passes_if_the_old_version_knows_the_address(offer: Offer) -> None:
    assert reviews(offer, "/-", is_prepared=True).failed(2, 1) == []


@pytest.mark.parametrize("prefix", ["/delete", "//other.example", "http://["])
def test_only_a_harmless_address_of_the_site_is_requested(prefix: str) -> None:
    assert reviews(OFFERS[3], prefix).failed(2, 1) == []


def test_the_redirect_of_a_moved_page_is_sent_to_the_old_version() -> None:
    def application(version: int, request: Request) -> Response:
        if request.path == "/people":
            return page() if version == 2 else reply({}, 404)
        return to("/people", 301) if version == 2 and request.path == "/team" else page()

    visit = Visit(application, lambda client: (client("/save", {}), client("/team")))

    assert (visit.failed(2, 2), visit.failed(1, 2)) == ([], ["GET /team"])
