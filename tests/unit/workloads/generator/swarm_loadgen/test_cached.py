"""A record says whether a cache served the response."""

from __future__ import annotations

import email
import http.client

import pytest

from swarm_loadgen.assessment import assess_head
from swarm_loadgen.masking import Mask
from swarm_loadgen.record import ClientRecord


@pytest.mark.parametrize(
    ("header", "cached"),
    [
        ("Age: 10", True),
        ("Age: 0", None),
        ("Cache-Status: Origin; fwd=miss, Edge; hit; ttl=30", True),
        ("Cache-Status: Edge; fwd=stale", None),
        ("Cache-Status: Edge; hit=?0", None),
        ("X-Cache: Hit from cloudfront", True),
        ("X-Cache: TCP_MEM_HIT", True),
        ("CF-Cache-Status: STALE", True),
        ("X-Proxy-Cache: MISS", None),
        ("Cache-Control: stale-while-revalidate=5", None),
    ],
)
def test_headers_say_that_a_cache_served_the_response(header: str, cached: bool | None) -> None:
    record = ClientRecord("r1", "n1:80", 0.0, 0.0)

    assess_head(record, email.message_from_string(header, http.client.HTTPMessage), Mask())

    assert record.cached is cached
    assert ("cached" in record.to_json()) is bool(cached)
