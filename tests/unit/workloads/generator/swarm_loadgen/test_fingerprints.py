"""Which differences between responses change their fingerprint."""

from __future__ import annotations

import gzip

import pytest

from swarm_loadgen.fingerprints import fingerprint

PAGE = """<title>Shop</title><script src="/assets/app-{hash}.js"></script><p>At {clock}, {count} orders.</p>
<input name="csrf" value="{token}"><footer>version {version}</footer>"""
FIELDS = {"hash": "3f9a2b7c1d", "clock": "12:01", "count": 37, "token": "Zm9vYmFyMTIzNDU2Nzg5MA", "version": 7}


def page_fingerprint(**fields: object) -> str:
    return fingerprint([("Date", str(fields))], "", PAGE.format(**{**FIELDS, **fields}).encode())


def test_volatile_content_does_not_change_the_fingerprint() -> None:
    assert page_fingerprint(clock="12:02:59", count="1,038", token="YmFyZm9vMDk4NzY1NDMyMQ") == page_fingerprint()


@pytest.mark.parametrize("new", [{"hash": "0e8d7c6b5a"}, {"version": 8}, {"version": "7.0.1"}])
def test_a_new_version_changes_the_fingerprint(new: dict[str, object]) -> None:
    assert page_fingerprint(**new) != page_fingerprint()


def test_a_short_text_counts_as_it_is() -> None:
    assert fingerprint([], "", b"Hello 1") != fingerprint([], "", b"Hello 2")


def test_a_version_is_seen_beside_a_clock_and_whatever_the_text_says() -> None:
    """As with the responses of a health check, and with a page that shows other goods each time."""
    health = '{{"status": "ok", "uptime": {}, "version": "{}"}}'
    old, later, new = (health.format(*each).encode() for each in ((1.5, "1.4.2"), (2.5, "1.4.2"), (3.5, "1.5.0")))
    assert words_of(old) == words_of(later) != words_of(new)

    page = '<p>Buy {}!</p><script src="/app.{}.js"></script>'
    old, later, new = (page.format(*each).encode() for each in (("hats", "a1"), ("socks", "a1"), ("hats", "b2")))
    assert files_of(old) == files_of(later) != files_of(new)


def words_of(body: bytes) -> str:
    return fingerprint([], "", body).split(".")[1]


def files_of(body: bytes) -> str:
    return fingerprint([], "", body).split(".")[2]


def test_a_version_header_changes_the_fingerprint() -> None:
    old, new = (fingerprint([("x-app-revision", each)], "", b"ok") for each in "12")
    assert old.split(".")[0] != new.split(".")[0]
    assert old.split(".")[1] == new.split(".")[1]


def test_a_compressed_page_is_read() -> None:
    old, new = (gzip.compress(PAGE.format(**FIELDS | {"count": count}).encode()) for count in (1, 2))
    assert old != new
    assert fingerprint([], "gzip", old) == fingerprint([], "gzip", new)
