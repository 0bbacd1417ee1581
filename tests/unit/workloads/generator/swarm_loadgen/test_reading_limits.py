"""Huge responses are read only in part: the service is not blamed, and a note names the limit."""

from __future__ import annotations

import gzip
import sys
import tracemalloc

import brotli
import pytest

from swarm_loadgen.content import ReadQuota, decompress
from swarm_loadgen.reading_limits import MAX_DECODED_BYTES, MAX_JSON_BYTES, MAX_PAGE_BYTES
from swarm_loadgen.record import ANSWERED
from tests.unit.workloads.generator.swarm_loadgen.deploys import Reply, deploy, document, page, record_of


@pytest.fixture(autouse=True)
def unlimited_quota(monkeypatch: pytest.MonkeyPatch) -> None:
    """The read quota depends on the clock, and on what other tests have read."""
    monkeypatch.setattr(ReadQuota, "spend", lambda *_: None)
    monkeypatch.setattr(ReadQuota, "has_tokens", lambda _: True)


@pytest.mark.parametrize("encoding", ["gzip", "br"])
def test_decompression_stops_at_the_limit(encoding: str) -> None:
    zeros = bytes(20_000_000)
    bomb = gzip.compress(zeros, 1) if encoding == "gzip" else brotli.compress(zeros, quality=1)
    tracemalloc.start()
    try:
        content = decompress(bomb, encoding, 100_000)
        _, peak = tracemalloc.get_traced_memory()
    finally:
        tracemalloc.stop()

    assert (len(content.data), content.is_whole, content.is_corrupt) == (100_000, False, False)
    assert peak < 2_000_000


def test_a_body_beyond_the_limit_is_no_loss() -> None:
    body = gzip.compress(b"<html><title>Shop</title>" + bytes(MAX_DECODED_BYTES) + b"end</html>", 1)
    bomb = Reply(body, ["Content-Type: text/html", "Content-Encoding: gzip"])

    ledger = deploy(bomb, bomb)

    assert (ledger.lost, ledger.changed) == (0, 0)
    assert "the limit of 32 MiB" in ledger.caveats[0]
    assert record_of(bomb, until="</html>").request_class == ANSWERED


def test_json_beyond_the_limit_is_not_compared() -> None:
    ledger = deploy(document({"text": "x"}), document({"text": "x" * MAX_JSON_BYTES}))

    assert (ledger.lost, ledger.changed) == (0, 0)
    assert "the limit of 4 MiB for JSON" in ledger.caveats[0]


def test_only_the_start_and_the_end_of_a_huge_page_are_read() -> None:
    ledger = deploy(page("x"), page(f"{' ' * MAX_PAGE_BYTES}<b>Fatal error</b>: x"))

    assert list(ledger.kinds) == ["http-error-error-page"]
    assert "the limit of 8 MiB" in ledger.caveats[0]


def test_the_end_of_a_page_is_read_when_large_pages_are_sampled(monkeypatch: pytest.MonkeyPatch) -> None:
    monkeypatch.setattr(ReadQuota, "has_tokens", lambda _: False)
    long = "<p>Sampled</p>" * 50_000

    ledger = deploy(page(long), page(f"{long}<b>Fatal error</b>: x"))

    assert list(ledger.kinds) == ["http-error-error-page"]
    assert "over 256 KiB" in ledger.caveats[0]


def test_no_cache_keeps_a_body() -> None:
    reply = page("<title>Not kept</title>")
    references = sys.getrefcount(reply.body)

    record_of(reply, contains="absent")
    record_of(reply)

    afterwards = sys.getrefcount(reply.body)
    assert afterwards == references
