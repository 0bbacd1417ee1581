"""Which routes worked before the faults, and which failures have lasted since."""

import dataclasses

import pytest

from pytest_swarm.analysis.entry import Entry
from pytest_swarm.analysis.phases import BEFORE, Phase
from pytest_swarm.checks.faults.lasting_failures import describe_failures, failures_of_earlier_users, working_routes
from tests.unit.pytest_swarm.books import record

ROUTES = {"GET /"}


def request(at, status=200, path="/", *, phase="update", fails_anyway=False, **fields):
    fate = "answered" if status == 200 else "http-error" if status else "reset"
    sent = dataclasses.replace(record(0, fate, at=at), status=status, path=path, **fields)
    return Entry(sent, fate, Phase(phase, 0, 99), Phase(phase, 0, 99), (), (), fails_anyway=fails_anyway)


@pytest.mark.parametrize(
    ("others", "routes"),
    [
        ([request(12, 500)], ROUTES),
        ([request(9, path="/late")], ROUTES),
        ([request(2, 500, "/never")], ROUTES),
        ([request(2, 500, phase=BEFORE)], set()),
        ([request(12, 500, fails_anyway=True)], set()),
        ([request(12, 500, fails_anyway=True), request(2, 500, "/never", phase=BEFORE)], set()),
    ],
)
def test_a_route_has_worked_if_it_had_only_successes_before_the_fault(others, routes):
    assert working_routes([request(1), *others], disturbed=10) == routes


def test_the_most_frequent_failure_of_the_working_routes_is_quoted():
    entries = [request(1), request(2, 404), request(3, 500), request(4, 500), request(5, 503, "/never")]

    records = [entry.record for entry in entries]

    assert describe_failures(records, ROUTES) == "3 of 4 requests failed, such as GET /: status 500"
    assert describe_failures(records[:1], ROUTES) == ""


@pytest.mark.parametrize(
    ("failures", "has_lasted"),
    [
        ([request(at, 403) for at in (24, 30, 35)], True),
        ([request(at, 403) for at in (9, 24, 30, 35)], True),
        ([request(at, 403) for at in (8, 24, 30, 35)], False),
        ([request(at, 403) for at in (23, 30, 35)], False),
        ([request(at, 403) for at in (24, 30, 34)], False),
        ([request(at, 403, "/never") for at in (24, 30, 35)], False),
        ([request(at, 403, follows="a loss") for at in (24, 30, 35)], False),
        ([request(at, 500) for at in (24, 30, 35)], False),
        ([request(at, None) for at in (24, 30, 35)], False),
    ],
)
def test_three_rejections_must_begin_with_the_restart_and_last_until_the_end(failures, has_lasted):
    entries = [request(1), request(23), *failures, request(40)]

    description = failures_of_earlier_users(entries, ROUTES, since=10, served=20)

    assert description == "3 of 4 requests failed, such as GET /: status 403" * has_lasted
