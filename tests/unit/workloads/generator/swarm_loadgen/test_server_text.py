"""Text from a server is masked and printable in every record, and masking hides no loss."""

from __future__ import annotations

import json

import pytest

from tests.unit.workloads.generator.swarm_loadgen.deploys import (
    COUNT,
    Reply,
    deploy,
    document,
    page,
    record_of,
    shape_of,
)

SECRET = "OpenSesameQuietly"
SHOP = page("<title>Shop</title>")


def replies_with(text: str) -> list[Reply]:
    return [
        page(f"<title>{'x ' * 46}{text}</title>"),
        page(f"<p>invalid key {text}</p>", status=401),
        document({"error": f"invalid key {text}"}, status=401),
        document({text: 1, "key": text}),
        page("", f"Location: /keys/{text}", status=302),
        page("", f"Location: /keys/{text}", status=401),
        Reply(b"x", [f"Content-Type: text/{text}"]),
        Reply(b"x", replaced_cookies=(text,)),
    ]


def written(reply: Reply, *sent: str) -> str:
    record = record_of(reply, sent=sent)
    return f"{record.detail} {json.dumps(record.to_json())}"


@pytest.mark.parametrize("reply", replies_with(SECRET))
def test_an_echoed_credential_is_masked_before_it_is_shortened(reply: Reply) -> None:
    assert "opens" not in written(reply, f"X-Key: {SECRET}").lower()


def test_a_credential_that_looks_like_a_tag_is_masked() -> None:
    assert "horse" not in written(page("bad key horse<b>staple", status=401), "X-Key: horse<b>staple")


@pytest.mark.parametrize("reply", [*replies_with("a\x1b[2J\x07\x00b"), document({"error": "cut \ud83d"}, status=500)])
def test_control_characters_and_lone_surrogates_are_replaced(reply: Reply) -> None:
    assert not any(each in written(reply) for each in (r"\u001b", r"\u0007", r"\u0000", r"\ud83d"))


def test_the_shapes_for_a_locust_file_are_printable_too() -> None:
    assert shape_of("text/plain", "", "", b"\x1b[31mfailed\x1b[0m\x07", is_good=False).first_words == "failed\ufffd"


@pytest.mark.parametrize(
    ("location", "shown"),
    [
        ("/reset/c3k2x1-9f8e7d6c5b4a3210/jane@example.com;jsessionid=A1", "/reset/*/*"),
        ("https://shop1.example.com/cart;jsessionid=ABC/x?a=b", "https://shop1.example.com/cart/x"),
        ("/confirm/jane%40example.com/eyJhbGciOiJub25lIn0.e30.x/aBcDeFgHiJkLmNoP", "/confirm/*/*/*"),
        ("/docs/v1.2.3/GettingStarted.html", "/docs/v1.2.3/GettingStarted.html"),
    ],
)
def test_an_unexpected_redirect_is_shown_without_tokens(location: str, shown: str) -> None:
    assert record_of(page("", f"Location: {location}", status=401)).detail == f"status 401 to {shown}"


@pytest.mark.parametrize(
    ("query", "before", "after", "kind"),
    [
        ("q=error", SHOP, page("<title>Database error</title>"), "error-page"),
        ("q=error", page("<title>Results for error</title>"), page("<title>502 Bad Gateway</title>"), "error-page"),
        ("next=/login", SHOP, page("", "Location: /login", status=302), "signed-out"),
        ("tab=maintenance", SHOP, page("", "Location: /maintenance", status=302), "error-page"),
        ("by=session", SHOP, Reply(SHOP.body, replaced_cookies=("session",)), "signed-out"),
        ("q=error&fields=name", document({"name": "x"}), document({"error": "x"}), "error-page"),
        ("state=failed", document({"status": "ok"}), document({"status": "failed"}), "error-page"),
        ("format=json&not=html", document({"id": 1}), SHOP, "error-page"),
    ],
)
def test_masking_hides_no_loss(query: str, before: Reply, after: Reply, kind: str) -> None:
    assert deploy(before, after, path=f"/?{query}").kinds == {f"http-error-{kind}": COUNT}
    assert deploy(before, before, path=f"/?{query}").lost == 0
