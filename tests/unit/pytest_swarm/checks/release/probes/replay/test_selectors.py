"""Which part of a query belongs to the route."""

from __future__ import annotations

import pytest

from swarm_loadgen.crawl.addresses import route_query


@pytest.mark.parametrize(
    ("target", "selectors"),
    [
        ("/index.php?title=Tea&action=edit&oldid=7", "action=edit"),
        ("/?view=list&option=com_users", "option=com_users&view=list"),
        ("http://127.0.0.1/?page=cart#top", "page=cart"),
        ("/?rest_route=%2Fwp%2Fv2%2Fposts%2F17", "rest_route=/wp/v2/posts/*"),
        ("/orders", ""),
        ("/orders?page=2&action=-1&view=", ""),
        ("/search?q=edit&password=otter&token=word", ""),
        ("/?page=k9Xf2LmQ7vTz4RbN&view=ann@shop.example&tab=two+words&section=zqxabcdef", ""),
    ],
)
def test_only_selectors_remain(target: str, selectors: str) -> None:
    assert route_query(target) == selectors
