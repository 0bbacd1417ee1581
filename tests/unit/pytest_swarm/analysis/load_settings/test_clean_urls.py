"""A report shows URLs without credentials and queries."""

import time

import pytest

from swarm_loadgen.placeholders import redact_url, redact_urls


@pytest.mark.parametrize(
    ("text", "expected"),
    [
        ("401 for url: https://me:pw@shop:8443/pay?card=1#top, sorry", "401 for url: https://shop:8443/pay sorry"),
        ("to /login?next=/pay&token=abc", "to /login"),
        ("'http://shop/a?b=c' is wrong", "'http://shop/a' is wrong"),
        ("Invalid URL 'pay?card=1&to=me'", "Invalid URL 'pay'"),
        ("404 for /Orders?$filter=Name%20eq%20'x'&sig=secret now", "404 for /Orders now"),
        ("404 for /staff?name=O'Brien&sig=secret now", "404 for /staff now"),
        ("404 for /staff?name=Jo Ann&sig=secret now", "404 for /staff now"),
        ("get('/Orders(7)?secret', 1)", "get('/Orders(7)', 1)"),
        ('get("/a?in={"b":["c"]}|d<5>4&sig=secret", 1)', 'get("/a", 1)'),
        ("<http://shop/a?-._~!$&'()*+,;=:@/?%27secret> is wrong", "<http://shop/a> is wrong"),
        ("to app#access_token='secret'&for=me now", "to app now"),
        ("Order #7 is Jo's", "Order #7 is Jo's"),
        ("is that so? yes, 1/2 of it", "is that so? yes, 1/2 of it"),
        ("mail me@example.org", "mail me@example.org"),
    ],
)
def test_logins_and_queries_are_cut(text: str, expected: str) -> None:
    assert redact_urls(text) == expected


@pytest.mark.parametrize(
    ("url", "expected"),
    [
        ("/odata/Orders?$filter=Name eq 'x y' or \"z\"&sig=a secret", "/odata/Orders"),
        ("http://me:pw@shop/Orders('x')?a secret", "http://shop/Orders('x')"),
        ("/#/reset a secret?", "/"),
        ("/orders #2", "/orders #2"),
        ("Order #7", "Order #7"),
    ],
)
def test_a_query_is_cut_to_its_end_where_that_is_known(url: str, expected: str) -> None:
    assert redact_url(url) == expected
    assert redact_urls(f"URL {url}: code=404", url) == f"URL {expected}: code=404"


@pytest.mark.integration
@pytest.mark.parametrize("text", ["/", "/a?b ", "'", "?", "/a?b='", "a"])
def test_a_long_text_is_cleaned_quickly(text: str) -> None:
    """An error may contain a whole page. A quadratic algorithm would take half a minute here."""
    began = time.process_time()

    redact_urls(text * 40_000)

    assert time.process_time() - began < 10.0
