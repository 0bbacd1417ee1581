"""A response with a good status may report a failure, another value, or a sign-out in its body."""

from __future__ import annotations

import gzip
import json

import pytest

from swarm_loadgen.json_shape import json_shape
from swarm_loadgen.masking import Mask
from swarm_loadgen.record import ANSWERED
from tests.unit.workloads.generator.swarm_loadgen.deploys import COUNT, Reply, deploy, document, page, record_of

LONG = "<html><title>Shop</title>" + "<p>A product</p>" * 10_000
SIGNED_IN = '<title>Shop</title><a href data-url="/user/logout"><svg/></a>'
SIGN_IN = '<a href="/user/login?to=%2f"><svg/></a>'


@pytest.mark.parametrize(
    ("before", "after"),
    [
        (document({"status": "UP"}), document({"status": "DOWN"})),
        (document({"Healthy": True}), document({"Healthy": False})),
        (page("OK"), page("ERROR: no database")),
        (document({"data": {"a": 1, "b": 2}}), document({"data": {"a": 1, "b": None}, "errors": [{"message": "x"}]})),
        (document([{"id": 1, "result": 5}]), document([{"id": 1, "error": {"code": -1}}])),
        (page(f"{LONG}</html>"), page(f"{LONG}<b>Fatal error</b>: out of memory")),
        (page(f"{LONG}</html>"), page(f"{LONG}<pre>Traceback (most recent call last):</pre></html>")),
        (page(f"{LONG}</html>"), page(f"{LONG}java.io.IOException\n\tat shop.Cart.show(Cart.java:12)")),
        (page(f"{LONG * 3}</html>"), page(f"{LONG * 3}<h1>Internal Server Error</h1>")),
    ],
)
def test_a_new_failure_is_a_loss(before: Reply, after: Reply) -> None:
    assert deploy(before, after).kinds == {"http-error-error-page": COUNT}
    assert deploy(after, after).lost == 0


@pytest.mark.parametrize(
    ("before", "after", "what"),
    [
        ({"db": {"state": "up"}}, {"db": {"state": "degraded"}}, 'has "degraded" instead of "up" in "db.state"'),
        (
            {"checks": [{"passed": True}]},
            {"checks": [{"passed": False}]},
            'has false instead of true in "checks[].passed"',
        ),
        ({"owner": "Jane Roe", "price": 12}, {"owner": "Ann Poe", "price": 0}, 'has another value in "owner", "price"'),
        ({"owner": "Jane Roe"}, {"owner": None}, 'has null in "owner"'),
        ({"roles": ["admin"]}, {"roles": ["guest"]}, 'has another value in "roles"'),
    ],
)
def test_a_constant_value_that_differs_is_a_change(before: object, after: object, what: str) -> None:
    ledger = deploy(document(before), document(after))

    assert [(each.what, each.count, each.is_deploy_evidence) for each in ledger.changes] == [(what, COUNT, False)]
    assert ledger.lost == 0
    assert "Jane Roe" not in json.dumps([each.record.to_json() for each in ledger.entries])


@pytest.mark.parametrize(
    ("name", "before", "after"),
    [
        ("appVersion", ["a"], ["b"]),
        ("app", ["1.4.2"], ["1.5.0"]),
        ("hostname", ["web-a"], ["web-b"]),
        ("color", ["blue"], ["green"]),
        ("slot", ["green"], ["red"]),
        ("uptime_minutes", [41], [0]),
        ("t", [1_800_000_000], [1_800_000_060]),
        ("generated", ["12:59"], ["13:00"]),
        ("order_count", [7], [8]),
        ("n", [1, 2], [3]),
        ("n", [1], [2, 3]),
    ],
)
def test_a_value_that_is_expected_to_change_is_no_change(name: str, before: list[object], after: list[object]) -> None:
    old, new = ([document({"status": "ok", name: value}) for value in values] for values in (before, after))

    assert deploy(old, new).changes == ()


@pytest.mark.parametrize(
    ("before", "after", "what"),
    [
        (document({"id": 1, "errors": []}), document({"id": 1, "errors": ["old"]}), 'has "errors" in its JSON'),
        (page(f"{LONG}</html>"), page(f"{LONG}Oups"), "ends without </html>"),
        (page(SIGNED_IN + SIGN_IN), page(f"<title>Shop</title>{SIGN_IN}"), "no longer offers to sign out"),
    ],
)
def test_what_may_be_harmless_is_only_a_change(before: Reply, after: Reply, what: str) -> None:
    ledger = deploy(before, after)

    assert ([each.what for each in ledger.changes], ledger.lost) == ([what], 0)


@pytest.mark.parametrize(
    ("before", "after", "lost"),
    [
        (page(SIGNED_IN), page(f"<title>Shop</title>{SIGN_IN}"), COUNT),
        (page("<button>Sign out</button>"), page("<button> Log in </button>"), COUNT),
        (page('<form method=post action="/users/sign_out">'), page("<a href=/users/sign_in>"), COUNT),
        (document({"isAuthenticated": True}), document({"isAuthenticated": False}), COUNT),
        (page(SIGNED_IN), page("<title>Shop</title><div id=menu></div>"), 0),
        (page("<p>Hello</p>"), page(f"<p>Hello</p>{SIGN_IN}"), 0),
        (page("<p>How to log out</p>"), page("<p>How to log in</p><a href=/blog-in-brief>"), 0),
    ],
)
def test_a_sign_out_is_seen_without_a_new_cookie_or_a_password_field(before: Reply, after: Reply, lost: int) -> None:
    assert deploy(before, after).kinds == ({"http-error-signed-out": lost} if lost else {})


@pytest.mark.parametrize("is_compressed", [False, True])
@pytest.mark.parametrize(
    ("header", "codec", "text"),
    [("", "utf-8", "Grüße"), ("; charset=euc-kr", "euc-kr", "환영"), ("; charset=zlib", "utf-8", "Grüße")],
)
def test_text_is_read_in_its_declared_charset(header: str, codec: str, text: str, is_compressed: bool) -> None:
    body = f"<title>{text}</title>{text}.\n".encode(codec)
    headers = [f"Content-Type: text/html{header}"]
    reply = Reply(gzip.compress(body), [*headers, "Content-Encoding: gzip"]) if is_compressed else Reply(body, headers)

    record = record_of(reply, contains=text, until=f"{text}.")

    assert record.request_class == ANSWERED
    assert record_of(reply, contains=f"{text}!").error == "without-text"


def test_a_text_that_is_missing_from_a_body_in_another_encoding_gets_the_cause() -> None:
    reply = Reply("<meta charset=latin1>Grüße.".encode("latin-1"), ["Content-Type: text/html"])

    assert "the body is not UTF-8, so Content-Type must name its charset" in record_of(reply, contains="Grüße").detail


def test_different_values_get_different_hashes(monkeypatch: pytest.MonkeyPatch) -> None:
    """A collision hides a change. With two bytes, about 30 pairs of these would collide."""
    monkeypatch.setattr("swarm_loadgen.server_text.HASH_KEY", bytes(16))

    assert len({json_shape({"price": price}, Mask())[1] for price in range(2000)}) == 2000
