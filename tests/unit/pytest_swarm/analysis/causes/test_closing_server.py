"""A server that closes each connection unannounced, such as uWSGI's `http-socket`, has a cause of its own."""

from dataclasses import replace

import pytest

from pytest_swarm.analysis.causes.advice import Cause
from pytest_swarm.analysis.causes.causes import find_causes
from pytest_swarm.analysis.ledger import balance
from pytest_swarm.analysis.phases import split_into_phases
from tests.unit.pytest_swarm.analysis.causes.scenes import OTHER
from tests.unit.pytest_swarm.analysis.losses import TWO, UPDATE
from tests.unit.pytest_swarm.books import record


def causes_of(second_requests, pause=0.0):
    """Each connection serves one request. The second request on it has the given class."""
    records = []
    for port, fate in enumerate(second_requests, 1):
        first = replace(record(2 * port, at=10.0 * port, seconds=0.1), status=200, nth_on_connection=1)
        second = record(2 * port + 1, fate, at=first.finished + pause, seconds=0.01)
        second = replace(second, status=200 if fate == "answered" else None, nth_on_connection=2)
        records += [replace(each, local_port=port, connected=first.scheduled) for each in (first, second)]
    ledger = balance(records, [], split_into_phases(0.0, 99.0, [UPDATE]), len(records))
    return {found.cause: found.count for found in find_causes(ledger, [OTHER], TWO)}


def test_no_connection_has_served_a_second_request():
    assert causes_of(["reset", "closed-early", "reset", "reset"]) == {Cause.CLOSES_SILENTLY: 4}


@pytest.mark.parametrize(
    ("second_requests", "pause"),
    [(["reset", "reset", "reset", "answered"], 0.0), (["reset"] * 4, 2.0), (["reset"] * 2, 0.0)],
    ids=["one was reused", "after a keep-alive timeout", "too few"],
)
def test_other_cuts_have_other_causes(second_requests, pause):
    assert Cause.CLOSES_SILENTLY not in causes_of(second_requests, pause)
