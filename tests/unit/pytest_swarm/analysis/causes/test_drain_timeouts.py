"""When a drain that timed out is a finding."""

import pytest

from pytest_swarm.analysis.causes.causes import Cause, LossCause
from pytest_swarm.analysis.causes.drain_timeouts import drain_timeouts
from pytest_swarm.analysis.findings import Code
from pytest_swarm.analysis.task_lifetimes import TaskLifetime

TASKS = [
    TaskLifetime(1, 0.0, 9.0, drain_timed_out=True),
    TaskLifetime(1, 9.0, 70.0, drain_timed_out=True),
    TaskLifetime(2, 0.0, 70.0),
]


def test_only_the_timeouts_since_the_warm_up_count():
    (finding,) = drain_timeouts("web", TASKS, {}, [LossCause(Cause.PROXY, 1, ())], since=10.0)

    assert (finding.kind, finding.params) == (Code.DRAIN_TIMED_OUT, {"count": 1, "service": "web"})


@pytest.mark.parametrize(
    ("labels", "causes", "since"),
    [({"swarm.drain-timeout": "5s"}, [], 10.0), ({}, [LossCause(Cause.DRAIN_TIMEOUT, 1, ())], 10.0), ({}, [], 71.0)],
    ids=["its own timeout", "a cause of losses", "before the load"],
)
def test_a_timeout_that_says_nothing_new_is_no_finding(labels, causes, since):
    assert not list(drain_timeouts("web", TASKS, labels, causes, since))
