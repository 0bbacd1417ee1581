"""The control keeps only the links that have worked twice. The site is scripted, so that no socket is needed."""

from collections import Counter
from types import SimpleNamespace

import pytest

from swarm_loadgen.sweep.messages import Order
from tests.unit.pytest_swarm.books import record

ORIGIN = "http://127.0.0.1"
HOME = b'<a href="/about">x</a> <a href="/once">x</a>'


@pytest.fixture
def crawler(monkeypatch):
    """Its user has read the home page, which links to a page that always works, and to one that works once."""
    monkeypatch.setenv("LOCUST_SKIP_MONKEY_PATCH", "1")  # or the import lets gevent patch this whole process
    from swarm_loadgen.crawl.client import CrawlClient, Reply
    from swarm_loadgen.crawl.crawler import Crawler

    sent = Counter()

    def send(client, method, url, *_):
        path = url.removeprefix(ORIGIN)
        sent[path] += 1
        works = path in ("/", "/about") or (path == "/once" and sent[path] == 1)
        result = record(sent.total(), "answered" if works else "http-error")
        result = result.altered(path=path, status=200 if works else 410)
        return Reply(result, url, "text/html", HOME if path == "/" else b"")

    monkeypatch.setattr(CrawlClient, "send", send)
    response = SimpleNamespace(request=SimpleNamespace(method="GET", url=f"{ORIGIN}/", headers={}))
    return Crawler([lambda: (SimpleNamespace(host=ORIGIN), [response])], record=None)


def test_the_baseline_has_both_results_of_a_link_that_works_twice(crawler):
    results, _ = crawler.control(Order())

    assert [each.record.path for each in results] == ["/about", "/about"]


def test_a_later_crawl_does_not_repeat_a_link_that_worked_only_once(crawler):
    crawler.control(Order())

    results, _ = crawler.crawl(Order())

    assert [each.record.path for each in results] == ["/about"]
