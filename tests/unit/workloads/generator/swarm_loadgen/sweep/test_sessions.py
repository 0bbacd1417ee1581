"""A real Locust process sweeps with no more accounts than its load has, and within a rate limit."""

import pytest

from swarm_loadgen.sweep.messages import lacks_account
from tests.support.until import wait_until
from tests.unit.workloads.generator.swarm_loadgen.sweep.swept_site import HEAD, running, serving

pytestmark = pytest.mark.integration

ONE_ACCOUNT = HEAD.replace("itertools.count()", "[7]").replace("next(ACCOUNTS)", "self.take()")
TAKES_IT = """
    def take(self):
        self.orders = []
        return ACCOUNTS.pop()
    @task
    def order(self):
        self.orders.append(1)
        self.client.get("/order")
"""
LIMITED = """
    @task
    def report(self):
        self.client.get("/limited" if current_sweep() and {is_limited} else "/report")
from swarm_loadgen.sweep import visitor
visitor._RATE_LIMIT_WAITS = (0.01, 0.01)
TRIES = itertools.count()
"""


@pytest.mark.parametrize("user", ["HttpUser", "FastHttpUser"])
def test_a_user_without_an_account_shares_a_session_of_the_load(tmp_path, user):
    head = ONE_ACCOUNT.replace("(HttpUser)", f"({user})")
    with serving() as server, running(tmp_path, TAKES_IT, server, head=head) as order:
        wait_until(lambda: "/order" in server.paths)
        start, *tasks = order(cohorts=["a"]).steps

    assert lacks_account(start)
    assert [(step.error, len(step.records), lacks_account(step)) for step in tasks] == [(None, 1, False)] * 2
    assert [path for path in server.paths if "login" in path] == ["/login/7"]
    assert {cookie for path, cookie in server.seen if "login" not in path} == {"session=account-7"}


@pytest.mark.parametrize(
    ("is_limited", "starts"), [("next(TRIES) < 2", 1), ("next(TRIES) < 3", 2)], ids=["waits", "takes another user"]
)
def test_a_task_that_meets_a_rate_limit_is_run_again(tmp_path, is_limited, starts):
    with serving() as server, running(tmp_path, LIMITED.format(is_limited=is_limited), server) as order:
        steps = order(cohorts=["a"]).steps

    assert [record.status for step in steps if step.task == "Loader.report" for record in step.records] == [200]
    assert sum(step.is_start for step in steps) == starts
