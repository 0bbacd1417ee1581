"""A link that fails only sometimes is excused only if it does so on the old version too."""

import pytest

from pytest_swarm.analysis.audits.release.states import State
from pytest_swarm.checks.release.steps.crawl.crawls import Crawl, Crawls
from swarm_loadgen.sweep.messages import Generated, Offer, Result
from tests.unit.pytest_swarm.checks.release.scripted_locust import record


def crawled(*statuses):
    offer = Offer(0, 0, "GET /about", "/about", works=True, repetitions=len(statuses) - 1)
    records = [record("/about", status) for status in statuses]
    return Result(0, [], generated=[Generated(offer, records, has_worked=statuses[0] == 200)])


@pytest.mark.parametrize(("old_again", "is_excused"), [([200] * 8, False), ([200, 500, 200, 500], True)])
def test_the_control_decides(old_again, is_excused):
    crawls = Crawls(crawled(200), status_only=True)
    crawl = Crawl(State.NEW, 0, crawled(500, 200, 500, 500))
    crawls.add(crawl)
    list(crawls.rows_again(0, crawled(*old_again)))

    assert bool(list(crawls.excuses(crawl, ""))) == is_excused
