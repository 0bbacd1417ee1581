"""When the content of a response makes it lost: titles, redirects, and the option that turns these rules off."""

from __future__ import annotations

import argparse
import dataclasses

import pytest

from pytest_swarm.analysis.budget import Budget
from pytest_swarm.analysis.load_settings.settings import parse_settings
from pytest_swarm.analysis.phases import Operation
from pytest_swarm.analysis.responses.classification import classify
from pytest_swarm.cli.request_options import add_request_options, request_keywords
from pytest_swarm.watch.undo import BudgetMonitor
from swarm_loadgen.record import ANSWERED, Instant
from tests.unit.workloads.generator.swarm_loadgen.deploys import COUNT, Reply, deploy, document, page, record_of

CONTENT = '<script src="/app.js"></script><nav><a href="/tea">Tea</a></nav><form><input><button>Go</button></form>'
SHOP = page(f"<title>Shop</title>{CONTENT}")
SUSPICIOUS = ["500 new products", "Error handling guide", "Be back in style", "Maintenance | Acme", "Lost & not found"]
SUSPICIOUS += ["Car maintenance tips", "Scheduled maintenance for your car", "Issue 7 - Payment required"]
SUSPICIOUS += ["Status", "HTTP", "Locked", "Conflict", "Gone"]
NOTICES = ["502 Bad Gateway", "Error 503", "Service Unavailable", "Maintenance", "Acme - Page not found", "Error"]
NOTICES += ["Acme is down for maintenance", "Scheduled Maintenance", "We're down for maintenance", "Maintenance page"]
NOTICES += ["Acme: Down for maintenance", "Sorry, we'll be right back", "503 Service Temporarily Unavailable"]
NOTICES += ["Error establishing a database connection", "410 Gone", "403 - Forbidden", "Bad Request (400)"]


@pytest.mark.parametrize("title", SUSPICIOUS)
def test_a_word_in_the_title_of_the_same_page_is_only_a_change(title: str) -> None:
    ledger = deploy(SHOP, page(f"<title>{title}</title>{CONTENT}"))

    assert (ledger.lost, ledger.changed) == (0, COUNT)


@pytest.mark.parametrize("body", ["<p>Please come back later.</p>", CONTENT + "<style>p {}</style>" * 100])
def test_it_is_a_loss_if_the_structure_or_the_size_changed_too(body: str) -> None:
    assert deploy(SHOP, page(f"<title>Maintenance | Acme</title>{body}")).kinds == {"http-error-error-page": COUNT}


@pytest.mark.parametrize("title", NOTICES)
def test_a_title_that_is_only_a_notice_is_a_loss_even_in_the_layout_of_the_site(title: str) -> None:
    assert deploy(SHOP, page(f"<title>{title}</title>{CONTENT}")).lost == COUNT


@pytest.mark.parametrize(("path", "lost"), [("/error-handling", 0), ("/maintenance-plans", 0), ("/error-500", COUNT)])
def test_a_word_in_a_redirect_counts_only_as_a_whole_segment(path: str, lost: int) -> None:
    assert deploy(SHOP, page("", f"Location: {path}", status=302)).lost == lost


@pytest.mark.parametrize("path", ["/maintenance_en.html", "/maintenance-notice", "/error_occurred"])
def test_a_redirect_to_a_notice_is_a_loss(path: str) -> None:
    assert deploy(SHOP, page("", f"Location: {path}", status=302)).lost == COUNT


@pytest.mark.parametrize("instead", [page("<title>Maintenance</title>"), page("", "Location: /login", status=302)])
def test_with_status_only_content_is_a_change_and_triggers_no_undo(instead: Reply) -> None:
    add_request_options(parser := argparse.ArgumentParser())
    rules = parse_settings(request_keywords(parser.parse_args(["--status-only"]))).rules
    replies = enumerate([*[SHOP] * 20, *[instead] * 20, page("", status=500)])
    records = [dataclasses.replace(record_of(each), scheduled=at, finished=at) for at, each in replies]
    monitor = BudgetMonitor(Budget.parse("lost=0"), 19.5, rules)
    monitor.add(records)

    counted, changes, _ = classify(records, 19.5, 20.0, rules)

    assert [each.status for each in counted if each.request_class != ANSWERED] == [500]
    assert [each.count for each in changes] == [20]
    assert [each.seen for each in monitor.broken(Operation("update", 19.5, 20.0), Instant(41.0))] == [1]


def test_the_body_of_a_redirect_is_ignored() -> None:
    ledger = deploy(page("<title>Moved</title>", "Location: /a", status=302), Reply(b"", ["Location: /a"], 302))

    assert (ledger.lost, ledger.changes) == (0, ())


@pytest.mark.parametrize(
    ("reply", "kinds"),
    [
        (page("", "X-Inertia-Location: /orders", status=409), set()),
        (page("", "HX-Redirect: /orders"), set()),
        (page("", "X-Inertia-Location: /login", status=409), {"http-error-signed-out"}),
        (page("", status=409), {"http-error-409"}),
    ],
)
def test_a_redirect_that_a_script_follows_is_a_redirect(reply: Reply, kinds: set[str]) -> None:
    assert set(deploy(document({"props": 1}), reply).kinds) == kinds
