"""Only a route's fastest requests are compared, so a busy moment is no warning."""

import pytest

from pytest_swarm.analysis.audits.release.states import State
from pytest_swarm.checks.release.probes.locust.responses import Responses
from swarm_loadgen.record import ClientRecord


@pytest.mark.parametrize(
    ("old", "new", "warnings"),
    [
        ([0.03, 2.0], [2.5, 2.6], ["GET / took at least 2.50 s, and 0.03 s before"]),
        ([0.03], [2.5, 0.04], []),
        ([0.03], [0.5, 0.5], []),
        ([2.0], [3.5, 3.5], []),
        ([0.03], [2.5], []),
        ([], [2.5, 2.5], []),
    ],
)
def test_a_route_is_slower_if_all_its_requests_are(old, new, warnings):
    latencies = Responses()
    for seconds in (old, new):
        records = [ClientRecord("", "", 0, 0, request_class="answered", finished_monotonic=each) for each in seconds]
        latencies.add(State.NEW if seconds is new else State.OLD, records)

    assert list(map(str, latencies.slower())) == warnings
