"""Which assets a browser loads for a page, and which of them belong to its origin."""

from __future__ import annotations

import gzip
import zlib
from collections.abc import Callable

import brotli
import pytest

from swarm_loadgen.assets import find_assets
from swarm_loadgen.config import READABLE_ENCODINGS
from swarm_loadgen.content import decompress
from swarm_loadgen.reading_limits import MAX_ASSETS

PAGE = """
<!doctype html><html><head>
<link rel="stylesheet" href="/site.css?v=2"><link rel="canonical" href="/canonical"><link rel=icon href=icon.png>
<script type="module" src="assets/app.3f2a.js"></script><script src="assets/app.3f2a.js"></script>
<script src="https://cdn.example/lib.js"></script><script src="//cdn.example/lib.js"></script>
<script>document.write('<script src="/written.js">')</script>
</head><body><a href="/next">x</a><img src="https://SHOP.example:443/a b.png"><img src="data:image/png;base64,AA==">
<img src="http://shop.example/plain.png"><img src="http://[bad"><img></body></html>
"""


def assets_of(page: str, address: str) -> list[str]:
    return [each.path for each in find_assets(page, address).assets]


def test_only_same_origin_assets_that_a_browser_loads() -> None:
    assert assets_of(PAGE, "https://shop.example/orders/") == [
        "/site.css?v=2",
        "/orders/icon.png",
        "/orders/assets/app.3f2a.js",
        "/a%20b.png",
    ]


def test_a_base_element_resolves_asset_urls() -> None:
    assert assets_of('<base href="/v2/"><img src=a.png>', "http://shop.example:8080/x") == ["/v2/a.png"]
    assert assets_of('<base href="https://cdn.example/"><img src=a.png>', "http://shop.example/") == []


def test_a_long_page_is_not_a_load_test() -> None:
    found = find_assets("".join(f"<img src={n}.png>" for n in range(50_000)), "http://shop.example/")

    assert (len(found.assets), found.has_more) == (MAX_ASSETS, True)


def test_a_long_page_is_parsed_with_pauses() -> None:
    pauses = []

    found = find_assets(f"{'<p>' * 100_000}<img src=a.png>", "http://shop.example/", pause=lambda: pauses.append(None))

    assert [each.path for each in found.assets] == ["/a.png"]
    assert len(pauses) > 1


def test_tags_are_read_as_a_browser_reads_them() -> None:
    page = f"""<!-- <img src=comment.png> --><textarea><img src=text.png></textarea><iframe src=frame.html></iframe>
    <img src="data:{"A" * 100_000}"><IMG alt="a > b" title=it's SRC='a.png?x=1&amp;y=2' src=second.png>
    <link rel=preload href=b.css><link rel=stylesheet href=b.css integrity=sha256-x><script type=module src=c.js>"""

    assert [(each.path, each.use, each.integrity) for each in find_assets(page, "http://shop.example/").assets] == [
        ("/a.png?x=1&y=2", "", ""),
        ("/b.css", "stylesheet", "sha256-x"),
        ("/c.js", "module", ""),
    ]


@pytest.mark.parametrize(
    ("page", "policy", "blocked"),
    [
        ("<script src=http://cdn.example/a.js></script>", "", "script"),
        ("<base href=http://shop.example/><link rel=stylesheet href=a.css>", "", "stylesheet"),
        ("<iframe src=http://shop.example/>", "", "frame"),
        ("<img src=http://cdn.example/a.png>", "", ""),
        ("<script src=http://127.0.0.1:3000/a.js></script>", "", ""),
        ("<script src=http://cdn.example/a.js></script>", "upgrade-insecure-requests", ""),
    ],
)
def test_mixed_content_is_found(page: str, policy: str, blocked: str) -> None:
    assert find_assets(page, "https://shop.example/", policy).mixed_content == blocked
    assert find_assets(page, "http://shop.example/", policy).mixed_content == ""


def without_frame(page: bytes) -> bytes:
    return zlib.compress(page, wbits=-zlib.MAX_WBITS)


@pytest.mark.parametrize(
    ("encoding", "pack"),
    [
        ("gzip", gzip.compress),
        ("deflate", zlib.compress),
        ("Deflate", without_frame),
        ("br", brotli.compress),
        ("identity", bytes),
        ("", bytes),
        ("br, gzip", lambda page: gzip.compress(brotli.compress(page))),
        # The header declares an encoding that the body does not have.
        ("gzip", bytes),
    ],
)
def test_a_page_is_read_in_any_content_encoding(encoding: str, pack: Callable[[bytes], bytes]) -> None:
    assert decompress(pack(PAGE.encode()), encoding, 10_000).data.decode() == PAGE
    assert {each.strip() for each in encoding.lower().split(",")} <= {*READABLE_ENCODINGS, ""}
