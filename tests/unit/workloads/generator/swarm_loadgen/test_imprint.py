"""What an imprint tells apart, and what it does not."""

from __future__ import annotations

import gzip

import pytest

from swarm_loadgen.fingerprints import imprint_of

PAGE = """<title>Shop</title><script src="/assets/app-{hash}.js"></script><p>At {clock}, {count} orders.</p>
<input name="csrf" value="{token}"><footer>version {version}</footer>"""
SAID = {"hash": "3f9a2b7c1d", "clock": "12:01", "count": 37, "token": "Zm9vYmFyMTIzNDU2Nzg5MA", "version": 7}


def imprint(**said: object) -> str:
    return imprint_of([("Date", str(said))], "", PAGE.format(**{**SAID, **said}).encode())


def test_what_changes_by_itself_leaves_it_as_it_is() -> None:
    assert imprint(clock="12:02:59", count="1,038", token="YmFyZm9vMDk4NzY1NDMyMQ") == imprint()


@pytest.mark.parametrize("new", [{"hash": "0e8d7c6b5a"}, {"version": 8}, {"version": "7.0.1"}])
def test_a_new_version_changes_it(new: dict[str, object]) -> None:
    assert imprint(**new) != imprint()


def test_a_short_text_counts_as_it_is() -> None:
    assert imprint_of([], "", b"Hello 1") != imprint_of([], "", b"Hello 2")


def test_a_version_is_seen_beside_a_clock_and_whatever_the_text_says() -> None:
    """As with the answers of a health check, and with a page that shows other goods each time."""
    health = '{{"status": "ok", "uptime": {}, "version": "{}"}}'
    old, later, new = (health.format(*each).encode() for each in ((1.5, "1.4.2"), (2.5, "1.4.2"), (3.5, "1.5.0")))
    assert words_of(old) == words_of(later) != words_of(new)

    page = '<p>Buy {}!</p><script src="/app.{}.js"></script>'
    old, later, new = (page.format(*each).encode() for each in (("hats", "a1"), ("socks", "a1"), ("hats", "b2")))
    assert files_of(old) == files_of(later) != files_of(new)


def words_of(body: bytes) -> str:
    return imprint_of([], "", body).split(".")[1]


def files_of(body: bytes) -> str:
    return imprint_of([], "", body).split(".")[2]


def test_so_does_a_header_that_names_a_version() -> None:
    old, new = (imprint_of([("x-app-revision", each)], "", b"ok") for each in "12")
    assert old.split(".")[0] != new.split(".")[0]
    assert old.split(".")[1] == new.split(".")[1]


def test_a_compressed_page_is_read() -> None:
    old, new = (gzip.compress(PAGE.format(**SAID | {"count": count}).encode()) for count in (1, 2))
    assert old != new
    assert imprint_of([], "gzip", old) == imprint_of([], "gzip", new)
