"""A large class is divided among users who run at once, unless the application or the tasks would notice."""

from __future__ import annotations

import contextlib
from collections import Counter

import pytest

from tests.unit.workloads.generator.swarm_loadgen.sweep.swept_site import HEAD, running, serving

pytestmark = pytest.mark.integration

IMPORTS = HEAD.partition("class Loader")[0]
FILE = """
from swarm_loadgen.sweep import shares, sweeper
shares._MIN_SECONDS = 0.001
sweeper._REFILL_SECONDS = 0
USERS = itertools.count()
active = set()
def page(number):
    def view(self):
        user = getattr(self, "user", self)
        if not hasattr(user, "number"):
            user.number = next(USERS)
        active.add(user)
        time.sleep(0.01)
        self.client.get(f"/item?task={number}&user={user.number}&with={len(active)}", name=f"/item{number}")
        active.discard(user)
        special(self, number)
    view.__name__ = f"view{number}"
    return view
def special(self, number):
    pass
class Steps(SequentialTaskSet):
    tasks = [page(number) for number in range(10, 20)]
class Clerk(HttpUser):
    tasks = [*map(page, range(10)), Steps, *map(page, range(20, 30))]
"""


@contextlib.contextmanager
def after_control(folder, more="", users=10):
    """Yield the second sweep of the control, and a function that returns the requests of a further sweep."""
    with (
        serving() as server,
        running(folder, FILE + more, server, only_sweeps=True, head=IMPORTS, users=users) as order,
    ):
        order(cohorts=["a"], is_control=True)
        control = order(cohorts=["a", "b"], teacher="b", is_control=True)

        def sweep(**fields):
            server.seen.clear()
            order(**fields)
            queries = [path.partition("?")[2] for path in server.paths if path.startswith("/item")]
            return [tuple(int(pair.partition("=")[2]) for pair in query.split("&")) for query in queries]

        yield control, sweep


def users_of(requests):
    return {user for _, user, _ in requests}


def test_each_task_runs_once_for_each_cohort_and_a_sequence_in_order_for_one_user(tmp_path):
    with after_control(tmp_path) as (control, sweep):
        returning = sweep(cohorts=["a"])
        assert users_of(sweep(cohorts=["a"])) == users_of(returning)
        three = sweep(cohorts=["a", "b", "c"])
        revisits = sweep(revisits=True)

    assert sorted(task for task, _, _ in returning) == list(range(30))
    assert 3 <= len(users_of(returning)) <= 4
    sequence = [request for request in returning if 10 <= request[0] < 20]
    assert [task for task, _, _ in sequence] == list(range(10, 20))
    assert len(users_of(sequence)) == 1
    assert set(Counter(step.task for step in control.steps if not step.is_start).values()) == {2}
    assert len(three) == 90
    assert 3 < max(at_once for _, _, at_once in three) <= 8
    assert sorted(task for task, _, _ in revisits) == list(range(30))


NEEDS_EARLIER_TASK = """
def special(self, number):
    if number == 0:
        self.order = 1
    if number == 29:
        self.order
"""
REJECTS_A_THIRD_CLIENT = """
from swarm_loadgen.sweep import visitor
visitor._RATE_LIMIT_WAITS = (0.01,)
def special(self, number):
    if len(active) >= 2:
        self.client.get("/limited")
"""
LOGS_IN = """
Clerk.on_start = lambda self: self.client.post(f"/login/{next(ACCOUNTS)}")
"""


@pytest.mark.parametrize(
    ("more", "users"),
    [(NEEDS_EARLIER_TASK, 10), (REJECTS_A_THIRD_CLIENT, 10), (LOGS_IN, 10), ("Clerk.fixed_count = 1", 10), ("", 3)],
    ids=["precondition", "rejection", "accounts", "fixed-count", "few-users"],
)
def test_a_class_stays_whole_and_its_control_clean(tmp_path, more, users):
    with after_control(tmp_path, more, users) as (control, sweep):
        requests = sweep(cohorts=["c"])

    assert (len(requests), len(users_of(requests))) == (30, 1)
    assert len([step for step in control.steps if not step.is_start]) == 60
    assert not any(step.error or record.status != 200 for step in control.steps for record in step.records)


def test_a_class_that_logs_in_gets_only_one_more_user_however_slow_it_is(tmp_path):
    with after_control(tmp_path, f"{LOGS_IN}shares._MIN_SECONDS_WITH_SESSION = 0.001") as (_, sweep):
        assert len(users_of(sweep(cohorts=["c"]))) == 2
