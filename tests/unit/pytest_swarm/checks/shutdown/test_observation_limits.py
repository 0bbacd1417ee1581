"""Both sides of each limit in the judgment of one stop."""

import pytest
from msgspec.structs import replace

from pytest_swarm.checks.shutdown.observation import FailedRequest, SuspendedRequest
from tests.unit.pytest_swarm.checks.shutdown.observations import FINISHED, NODE, at_dependency, clean, tree

PAUSE = {"exit_seconds": 7, "last_listening": 7, "last_new": 1}
KILLED = {"was_killed": True, "exit_seconds": 10, "latency": 0}
SLOW = {"latency": 0.1, "exit_seconds": 2, "last_listening": 0.5}


def cut(sent, read, ended=1.0, status=0, previous=None):
    return FailedRequest(sent, read, ended, status, False, previous)


def error(read, ended, status=500):
    return FailedRequest(-1, read, ended, status, True)


def ended(seconds, status=0, kind="head", *, was_released=False):
    return SuspendedRequest(kind, -0.3, seconds, was_released, status)


@pytest.mark.parametrize(
    ("failure", "fields", "counts"),
    [
        # It was in flight at the signal.
        (cut(-1, 0), {}, True),
        (cut(-1, -1, ended=0), {}, False),
        (cut(-1, None, status=200), {}, True),
        (cut(-1, None), {}, False),
        (cut(0, 0, previous=-1), {}, True),
        (cut(0, 0), PAUSE, True),
        (cut(0.5, 0.6), PAUSE | {"latency": 0.1}, False),
        # The server read it after the signal.
        (cut(0.1, 0.2), SLOW, True),
        (cut(0.1, 0.5), SLOW, False),
        (cut(0.1, 0.5, status=200), SLOW, True),
        (cut(0.1, 0.5, status=1), SLOW, True),
        (cut(0.1, 0.2), SLOW | {"latency": 0.09}, False),
        (cut(0.1, 0.2, previous=0), SLOW, False),
        (cut(0.1, 0.2, previous=0, status=200), SLOW, True),
        (cut(0.1, 0.2, previous=0.05), SLOW, True),
        (cut(2, 2, previous=1.6), {"first_closed": 1}, True),
        (cut(2, 2, previous=1.5), {"first_closed": 1}, False),
        (cut(1, 1, previous=0.1), KILLED, True),
        (cut(1, 1), KILLED, False),
        # It was never read.
        (cut(9, None, 10), KILLED | {"last_new": 9.1}, True),
        (cut(9, None, 9.9), KILLED | {"last_new": 9.1}, False),
        (cut(9, None, 10), KILLED | {"last_new": 9}, False),
        (cut(9, None, 10), KILLED | {"last_reused": 9.1}, False),
        (cut(9, None, 10, previous=8), KILLED | {"last_reused": 9.1}, True),
        (cut(9, None, 10), KILLED | {"last_new": 1.5, "last_listening": 9.5}, True),
        (cut(9, None, 10), KILLED | {"last_new": 1.4, "last_listening": 9.5}, False),
        (cut(9, None, 10), KILLED | {"last_new": 1.5, "last_listening": 9.4, "path_reuses_connections": True}, False),
        (cut(9, None, 10), KILLED | {"last_new": 9.1, "was_killed": False}, False),
        # No keep-alive client reaches the task.
        (cut(0.2, 0.3, previous=0.1), SLOW | {"path_lacks_keep_alive": True, "first_closed": 0.2}, True),
        (cut(0.2, 0.3, previous=0.1), SLOW | {"path_lacks_keep_alive": True, "first_closed": 0.1}, False),
        (cut(0.2, 0.3), SLOW | {"path_lacks_keep_alive": True, "first_closed": 0.1}, True),
        (cut(0, 0, previous=-1), {"path_lacks_keep_alive": True, "first_closed": -1}, True),
        # It got an error.
        (error(-0.5, 0.5), {}, True),
        (error(0, 0.5), {}, False),
        (error(-0.5, 0), {}, False),
        (error(None, 0.5), {}, False),
        (error(-0.5, 0.5, 503), {"latency": 0.01}, True),
        (error(-0.5, 0.5, 503), {"latency": 0.009}, False),
    ],
)
def test_which_failed_request_is_abandoned(failure, fields, counts):
    assert clean(failures=(failure,), **fields).abandoned == counts


@pytest.mark.parametrize(("status", "usual", "abandoned"), [(400, 200, 1), (399, 200, 0), (404, 404, 0)])
def test_a_handler_has_failed_if_its_error_status_is_unusual(status, usual, abandoned):
    assert replace(at_dependency(status), status=usual).abandoned == abandoned


def test_the_losses_that_need_keep_alive_are_counted_apart():
    stop = clean(trapped={"a": 500, "b": 500}, failures=(cut(-1, -1),), path_lacks_keep_alive=True)

    assert (stop.abandoned, stop.lost_by_keep_alive) == (1, 2)


@pytest.mark.parametrize(
    ("fields", "has_evidence"),
    [
        ({"latency": 2, "longest_request": 2}, True),
        ({"latency": 2, "longest_request": 3}, False),
        ({"latency": 0.1, "suspensions": (ended(1.0),)}, True),
        ({"latency": 0.1, "suspensions": (ended(1.1),)}, False),
    ],
)
def test_a_slow_route_is_evidence_only_for_requests_of_its_length(fields, has_evidence):
    assert clean(completed=1, **{"suspensions": ()} | fields).has_evidence is has_evidence


@pytest.mark.parametrize(
    ("commands", "exit_code", "before", "after", "expected"),
    [
        ([NODE], 143, True, True, True),
        ([NODE], 143, True, False, False),
        ([NODE], 1, False, True, False),
        ([NODE], 0, True, False, True),
        (["npm start", NODE], 0, True, False, False),
    ],
)
def test_a_handler_must_outlast_the_signal_unless_the_server_exits_cleanly(
    commands, exit_code, before, after, expected
):
    stop = clean(tree(*commands, handles=before), later_processes=tree(*commands, handles=after), exit_code=exit_code)

    assert stop.server_has_handler is expected


@pytest.mark.parametrize(
    ("first", "other", "is_repaired"),
    [
        (KILLED, {}, True),
        (KILLED, {"suspensions": ()}, False),
        (KILLED, {"failures": (cut(-1, -1),)}, False),
        (KILLED, {"suspensions": (FINISHED, ended(0.9), ended(10))}, False),
        (KILLED, {"suspensions": (FINISHED, ended(0.8))}, True),
        (KILLED, {"suspensions": (FINISHED, ended(10))}, True),
        ({}, {"suspensions": (FINISHED, ended(0.9))}, True),
    ],
)
def test_a_repair_must_not_end_a_request_that_survived_until_sigkill(first, other, is_repaired):
    assert clean(failures=(cut(-1, -1, 10),), **first).is_repaired_by(clean(**other)) is is_repaired


@pytest.mark.parametrize(
    ("latency", "suspensions", "failures", "seconds", "is_certain"),
    [
        (0.02, (), (), 0, False),
        (0.02, (ended(5), ended(6, 500), ended(7, 200)), (), 6, False),
        (0.02, (ended(5), FINISHED), (), 0, False),
        (0.1, (ended(5),), (), 0, True),
        (0.1, (ended(5),), (cut(2, 2, 6), cut(2, 2, 7)), 6, True),
        (0.1, (ended(5, kind="dependency"), FINISHED), (cut(2, 2, 6),), 5, True),
        (0.02, (ended(5, kind="dependency"),), (), 5, True),
    ],
)
def test_the_cut_that_a_pause_hides(latency, suspensions, failures, seconds, is_certain):
    stop = clean(latency=latency, suspensions_past_pause=suspensions, failures=failures, **PAUSE)

    assert (stop.hidden_cut_seconds, stop.is_hidden_cut_certain) == (seconds, is_certain)


def test_a_hidden_cut_is_certain_without_a_handler():
    assert clean(tree(NODE, handles=False)).is_hidden_cut_certain


@pytest.mark.parametrize(
    ("fields", "first_loss", "waited"),
    [
        ({"suspensions": (), "last_completed": 0.4}, 0, 0.4),
        ({"suspensions": (ended(2), ended(3))}, 3, 3),
        ({"suspensions": (ended(2),), "failures": (cut(0, 0, 4), error(-1, 0.5))}, 0.5, 4),
        ({"suspensions": (), "failures": (cut(0.1, 0.2, 4),), **SLOW}, 4, 0),
    ],
)
def test_when_the_first_request_was_lost_and_how_long_one_waited(fields, first_loss, waited):
    stop = clean(**fields)

    assert (stop.first_loss, stop.waited_seconds) == (first_loss, waited)


@pytest.mark.parametrize(
    ("latency", "listening", "last_new", "accepting", "has_paused"),
    [(0.25, 7, 0.25, 0.25, False), (0.25, 7, 0.3, 7, True), (0, 0.9, 0.5, 0.9, True), (0, 0.8, 0.5, 0.8, False)],
)
def test_a_pause_needs_a_listener_that_is_in_use(latency, listening, last_new, accepting, has_paused):
    stop = clean(latency=latency, exit_seconds=7, last_listening=listening, last_new=last_new)

    assert (stop.accepting_seconds, stop.has_paused) == (accepting, has_paused)


@pytest.mark.parametrize(
    ("exit_seconds", "moment", "is_near"), [(10, 7, False), (10, 7.1, True), (1, 0, False), (1, 0.1, True)]
)
def test_the_last_requests_are_those_of_one_latency_and_a_second(exit_seconds, moment, is_near):
    assert clean(latency=2, exit_seconds=exit_seconds).is_near_exit(moment) is is_near
