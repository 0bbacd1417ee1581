"""Which requests of a stop count as abandoned, and what counts as evidence of a correct shutdown."""

from __future__ import annotations

import pytest

from pytest_swarm.checks.shutdown.observation import FailedRequest, SuspendedRequest
from tests.unit.pytest_swarm.checks.shutdown.observations import FINISHED, at_dependency, clean, cutting_suspensions

CUT = SuspendedRequest("response", -0.3, 0.01, False, 0)
PAUSE = {"exit_seconds": 7.0, "last_listening": 7.0, "last_new": 1.0}


@pytest.mark.parametrize(
    ("other", "abandoned", "has_evidence"),
    [
        (FINISHED, 0, True),
        (SuspendedRequest("head", -0.3, 1.5, True, 503), 0, True),
        (SuspendedRequest("head", -0.3, 1.5, True, 500), 2, False),
        (SuspendedRequest("body", -0.3, 1.5, True, 500), 0, True),
        (SuspendedRequest("body", -0.3, 1.5, True, 502), 2, False),
        (SuspendedRequest("body", -0.3, 0.005, False, 200), 1, False),
        (SuspendedRequest("head", -0.3, 1.5, True, 0), 2, False),
    ],
    ids=["finished", "rejected", "failed", "refused upload", "backend gone", "answered early", "cut after release"],
)
def test_a_cut_suspension_counts_unless_another_was_finished(
    other: SuspendedRequest, abandoned: int, has_evidence: bool
) -> None:
    stop = clean(suspensions=(CUT, other))

    assert (stop.abandoned, stop.has_evidence) == (abandoned, has_evidence)


@pytest.mark.parametrize(
    ("fields", "overrules"),
    [
        ({"latency": 0.1, "completed": 1}, True),
        ({"latency": 0.1}, False),
        ({"latency": 0.1, "completed": 1, "is_close_delimited": True}, False),
        ({"latency": 0.1, "completed": 1, "after": 3.0}, False),
        ({"latency": 0.02, "completed": 1}, False),
        ({"latency": 0.02, "completed": 1, "rejected": 1}, True),
        ({"latency": 0.001, "completed": 1, "rejected": 1}, False),
    ],
)
def test_a_route_that_shows_waiting_overrules_the_suspensions(fields: dict, overrules: bool) -> None:
    stop = cutting_suspensions(**fields)

    assert (not stop.abandoned, stop.has_evidence) == (overrules, overrules)


def test_requests_of_a_fast_route_that_end_by_luck_are_no_evidence() -> None:
    assert not clean(suspensions=(), completed=16).has_evidence


def test_suspensions_prove_no_fault_if_the_kernel_allowed_only_some_kinds() -> None:
    stop = cutting_suspensions(suspension_obstacle="pidfd_getfd: Operation not permitted")

    assert (stop.abandoned, stop.has_evidence) == (0, False)


@pytest.mark.parametrize(("reuses", "abandoned"), [(False, 0), (True, 1)])
def test_the_end_of_a_pause_counts_only_if_the_tested_clients_would_meet_it(reuses: bool, abandoned: int) -> None:
    at_the_end = FailedRequest(6.98, 6.99, 7.0, 0, False, previous=6.96)

    stop = clean(failures=(at_the_end,), path_reuses_connections=reuses, **PAUSE)

    assert (stop.abandoned, len(stop.cut_after_pause)) == (abandoned, 1 - abandoned)


@pytest.mark.parametrize(("accepted_until", "abandoned"), [(5.0, 0), (10.0, 1)])
def test_serving_until_sigkill_is_no_pause(accepted_until: float, abandoned: int) -> None:
    times = {"exit_seconds": 10.0, "last_listening": accepted_until, "last_new": accepted_until}

    assert clean(was_killed=True, failures=(FailedRequest(4.9, 5.0, 10.0, 0, False),), **times).abandoned == abandoned


def test_a_killed_task_that_had_stopped_serving_abandons_only_what_it_had_read() -> None:
    in_backlog = FailedRequest(9.5, None, 10.01, 0, False)

    assert clean(was_killed=True, exit_seconds=10.0, failures=(in_backlog,)).abandoned == 0


@pytest.mark.parametrize(
    ("read", "previous", "suspensions", "abandoned"),
    [(0.002, None, (), 1), (0.002, None, (FINISHED,), 0), (0.004, -0.02, (), 0), (0.9, 0.8, (FINISHED,), 1)],
    ids=[
        "while listening",
        "beside a finished suspension",
        "after the listener closed",
        "on a connection that is served",
    ],
)
def test_a_server_may_discard_what_arrives_as_it_closes(
    read: float, previous, suspensions: tuple, abandoned: int
) -> None:
    failure = FailedRequest(read - 0.001, read, 1.0, 0, False, previous)

    assert (
        clean(exit_seconds=1.0, last_listening=0.003, failures=(failure,), suspensions=suspensions).abandoned
        == abandoned
    )


@pytest.mark.parametrize(
    ("status", "latency", "is_only_route", "abandoned"),
    [(503, 0.001, True, 0), (503, 0.001, False, 1), (500, 0.001, True, 2), (503, 0.02, True, 2)],
)
def test_only_a_health_route_may_fail_during_the_stop(status, latency, is_only_route: bool, abandoned: int) -> None:
    in_flight = FailedRequest(-0.01, -0.005, 0.01, status, True)

    stop = clean(latency=latency, failures=(in_flight,), trapped={"a": status}, rejects_only_route=is_only_route)

    assert stop.abandoned == abandoned


def test_a_listener_that_stays_open_without_accepting_is_no_pause() -> None:
    assert clean(**PAUSE).accepting_seconds == 7.0
    assert clean(**PAUSE | {"last_new": 0.01}).accepting_seconds == 0.01


def test_requests_that_a_slow_route_loses_after_the_signal_keep_it_from_overruling_the_suspensions() -> None:
    read_while_listening = FailedRequest(0.3, 0.31, 0.4, 0, False)

    stop = cutting_suspensions(
        after=0.4, latency=0.15, completed=16, last_listening=0.4, failures=(read_while_listening,)
    )

    assert (stop.abandoned, stop.has_evidence) == (3, False)


def test_on_a_slow_route_an_open_listener_alone_is_no_pause() -> None:
    assert clean(latency=6.0, exit_seconds=3.1, last_listening=3.1).accepting_seconds == 0


def test_a_server_need_not_wait_for_the_request_that_follows_a_promise_of_keep_alive() -> None:
    follow_up = FailedRequest(7.8, 7.81, 9.0, 0, False, previous=-0.2)

    assert (
        clean(latency=8.0, exit_seconds=9.0, last_listening=9.0, suspensions=(), failures=(follow_up,)).abandoned == 0
    )


def test_a_late_sample_does_not_make_a_pause_look_like_a_closed_listener() -> None:
    at_the_end = FailedRequest(1.48, 1.49, 1.5, 0, False, previous=1.47)

    assert clean(exit_seconds=1.5, last_listening=0.6, first_closed=1.5, failures=(at_the_end,)).abandoned == 0


@pytest.mark.parametrize(("is_early", "abandoned"), [(True, 1), (False, 0)])
def test_a_hanging_request_counts_only_on_a_connection_from_before_the_signal(is_early: bool, abandoned: int) -> None:
    hanging = FailedRequest(0.01, 0.02, 10.0, 0, False, was_connected_early=is_early)

    assert clean(was_killed=True, exit_seconds=10.0, failures=(hanging,)).abandoned == abandoned


@pytest.mark.parametrize(
    ("status", "after", "abandoned", "has_evidence"),
    [
        (200, 1.5, 0, True),
        (0, 0.1, 1, False),
        (500, 1.5, 1, False),
        (404, 0.1, 1, False),
        (503, 0.1, 1, False),
        (503, 1.5, 0, True),
        (200, 0.5, 0, False),
    ],
)
@pytest.mark.parametrize("slow_client", [CUT, FINISHED])
def test_a_handler_in_flight_overrules_a_slow_client(slow_client, status, after, abandoned, has_evidence) -> None:
    stop = at_dependency(status, suspensions=(*at_dependency(status, after).suspensions, slow_client))

    assert (stop.abandoned, stop.has_evidence) == (abandoned, has_evidence)


def test_requests_that_queue_for_a_server_that_never_stopped_accepting_are_abandoned() -> None:
    queued = FailedRequest(9.0, None, 10.01, 0, False)

    assert clean(was_killed=True, exit_seconds=10.0, last_listening=10.0, last_new=1.6, failures=(queued,)).abandoned
