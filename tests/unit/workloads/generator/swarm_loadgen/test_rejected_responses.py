"""What browsers reject is lost, unless they rejected it before the deploy, too."""

from __future__ import annotations

import base64
import gzip
import hashlib

import brotli
import pytest

from swarm_loadgen.browser_rules import integrity_rejection, media_type_rejection
from tests.unit.workloads.generator.swarm_loadgen.deploys import COUNT, Reply, deploy, message_of, page

ALL_REJECTED = {"http-error-rejected": COUNT}
TEXT = b"<title>Shop</title>" + bytes(range(256))
ORIGIN = "Origin: https://app.example"
ALLOWED = "Access-Control-Allow-Origin: https://app.example"
ANY = "Access-Control-Allow-Origin: *"


def redirect(location: str, *headers: str, status: int = 302) -> Reply:
    return page("", f"Location: {location}", *headers, status=status)


def encoded(body: bytes, encoding: str) -> Reply:
    return Reply(body, ("Content-Type: text/html", f"Content-Encoding: {encoding}"))


@pytest.mark.parametrize(
    "broken",
    [
        redirect("https://SHOP.example:443/cart?page=2#top"),
        redirect("?page=2"),
        redirect("https://"),
        redirect("https://shop.example:None/"),
        redirect("https://shop example/"),
        redirect("javascript:go()"),
        redirect("/a", "Location: /b"),
        encoded(TEXT, "gzip"),
        encoded(TEXT, "br"),
        encoded(TEXT, "zstd"),
        encoded(gzip.compress(TEXT)[:-40], "gzip"),
        encoded(brotli.compress(TEXT)[:-40], "br"),
        encoded(gzip.compress(TEXT), "gzip, gzip"),
    ],
)
def test_a_new_rejection_is_a_loss_and_an_old_one_a_note(broken: Reply) -> None:
    assert deploy(Reply(TEXT), broken, path="/cart?page=2").kinds == ALL_REJECTED

    as_before = deploy(broken, broken, path="/cart?page=2")
    assert (as_before.lost, as_before.changed) == (0, 0)
    assert as_before.caveats[0].startswith("browsers reject /cart from the start, so this is not counted: it ")


@pytest.mark.parametrize(
    ("method", "reply"),
    [
        ("GET", redirect("/cart?page=3")),
        ("GET", redirect("http://shop.example/cart")),
        ("GET", redirect("/cart", "Set-Cookie: challenge=1")),
        ("GET", redirect("shopapp://cart")),
        ("GET", redirect("http://[::1]:8080/")),
        ("POST", redirect("/cart", status=303)),
        ("GET", encoded(gzip.compress(TEXT) + b"\n", "x-gzip")),
        ("GET", encoded(TEXT, "utf-8")),
        ("HEAD", encoded(b"", "gzip")),
    ],
)
def test_what_browsers_accept_is_not_rejected(method: str, reply: Reply) -> None:
    assert "http-error-rejected" not in deploy(Reply(TEXT), reply, path="/cart", method=method).kinds


@pytest.mark.parametrize(
    ("sent", "headers", "is_lost"),
    [
        ([ORIGIN], [], True),
        ([ORIGIN], [f"{ALLOWED}/"], True),
        ([ORIGIN], [ALLOWED, ALLOWED], True),
        ([ORIGIN, "Cookie: id=1"], [ANY], True),
        ([ORIGIN, "Cookie: id=1"], [ALLOWED], True),
        ([ORIGIN], [ANY], False),
        (["Origin: https://shop.example"], [], False),
        ([], [], False),
    ],
)
def test_the_cors_check(sent: list[str], headers: list[str], is_lost: bool) -> None:
    old = page("x", ALLOWED, "Access-Control-Allow-Credentials: true")

    assert deploy(old, page("x", *headers), sent=sent).kinds == (ALL_REJECTED if is_lost else {})


@pytest.mark.parametrize(("methods", "names"), [("GET", "x-key"), ("PUT", "Accept")])
def test_a_failed_preflight_is_a_loss(methods: str, names: str) -> None:
    def allowing(methods: str, names: str) -> Reply:
        return page("", ANY, f"Access-Control-Allow-Methods: {methods}", f"Access-Control-Allow-Headers: {names}")

    sent = [ORIGIN, "Access-Control-Request-Method: PUT", "Access-Control-Request-Headers: x-key"]
    ledger = deploy(allowing("GET, PUT", "X-Key"), allowing(methods, names), method="OPTIONS", sent=sent)

    assert ledger.kinds == ALL_REJECTED


@pytest.mark.parametrize(
    ("use", "media_type", "options", "is_rejected"),
    [
        ("script", "text/plain", "", False),
        ("script", "text/plain", "NoSniff", True),
        ("script", "video/mp2t", "", True),
        ("script", "application/x-javascript; charset=utf-8", "nosniff", False),
        ("module", "application/octet-stream", "", True),
        ("module", "text/javascript", "", False),
        ("stylesheet", "text/plain", "", True),
        ("stylesheet", "", "", False),
        ("stylesheet", "", "nosniff", True),
        ("", "text/plain", "nosniff", False),
    ],
)
def test_the_media_type_of_an_asset(use: str, media_type: str, options: str, is_rejected: bool) -> None:
    headers = message_of([f"Content-Type: {media_type}", f"X-Content-Type-Options: {options}"])

    assert bool(media_type_rejection(use, headers, is_quirks_mode=False)) is is_rejected


def test_only_the_strongest_integrity_hash_counts() -> None:
    weak, strong = (
        f"{name}-{base64.b64encode(hashlib.new(name, b'x').digest()).decode()}" for name in ("sha256", "sha512")
    )

    assert not integrity_rejection(f"sha256-wrong sha512-other {strong}?option", b"x")
    assert not integrity_rejection("md5-unknown", b"x")
    assert integrity_rejection(f"{weak} sha384-wrong", b"x")
