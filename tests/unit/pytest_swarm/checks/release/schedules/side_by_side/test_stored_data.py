"""Data from before the release, and data that the tests delete, meets both versions."""

from collections.abc import Callable

import pytest

from pytest_swarm.analysis.audits.release.skew import Method
from pytest_swarm.checks.release.probes.replay.stable_reads import Read, may_have_expired, sample
from pytest_swarm.stack.client.messages import Request, Response
from pytest_swarm.verdict.problems import problems_of
from tests.unit.pytest_swarm.checks.release.schedules.side_by_side.notebook import home_is_requested, send
from tests.unit.pytest_swarm.verdicts import audited, evidence


@pytest.mark.integration
@pytest.mark.parametrize(
    ("fault", "method", "code", "affects"),
    [
        ("deleted rows", Method.RERUN, "data-lost", ("rollout", "rollback")),
        ("deleted rows", Method.REPLAY, "data-lost", ("rollout", "rollback")),
        ("old rows", Method.RERUN, "old-data", ("rollout",)),
        ("converted rows", Method.RERUN, "new-data", ("rollback",)),
    ],
)
def test_old_rows_are_read_although_tests_create_their_own(check: Callable, fault, method, code, affects) -> None:
    (problem,) = problems_of(audited(check(fault, method=method)))

    assert (problem.code, problem.affects, evidence(problem, "test")) == (code, affects, [])
    assert evidence(problem, "fails")[0].startswith("GET /notes/* returns")
    assert evidence(problem, "when")[0].startswith("with data and sessions from before the release")


def test_an_old_row_that_a_later_run_deletes_raises_no_alarm(check: Callable) -> None:
    notes = []

    def replaces_its_note(base_url: str) -> bool:
        if notes:
            send(base_url, "DELETE", notes.pop())
        notes.append(send(base_url, "POST", "/notes")[0])
        return bool(send(base_url, "GET", notes[0]))

    skew = check("", replaces_its_note).skew

    assert (skew.problems, skew.old_reads.count) == ((), 2)


def test_the_other_version_reads_a_row_before_a_test_deletes_it(check: Callable) -> None:
    def cleans_up(base_url: str) -> bool:
        return bool(send(base_url, "DELETE", send(base_url, "POST", "/notes")[0]))

    (problem,) = problems_of(audited(check("new kind", cleans_up, home_is_requested)))

    assert (problem.code, evidence(problem, "fails")) == ("new-data", ["GET / returns 500 instead of 200"])
    assert evidence(problem, "log")[0].endswith("LookupError: new kind for *")


def read(target: str, first_sent: float, method: str = "GET", status: int = 200) -> Read:
    return Read(target.rstrip("0123456789"), Request(method, target), Response(status, started=1000), first_sent)


def test_the_sample_covers_each_route_first_and_changes_nothing() -> None:
    reads = [*(read(f"/notes/{each}", each) for each in range(5)), read("/", 9)]
    reads += [read("/notes", 1, "POST"), read("/logout", 1), read("/gone", 1, status=404)]

    assert [each.request.target for each in sample(reads)] == ["/notes/4", "/", "/notes/0", "/notes/1"]


def test_a_session_may_have_expired_unless_an_older_one_lasted_longer() -> None:
    oldest, newest = stable = [read("/notes/1", 700), read("/notes/2", 900)]

    assert [may_have_expired(each, 1010, stable) for each in (oldest, newest)] == [True, False]
    assert may_have_expired(newest, 1300, stable)


def test_a_young_read_may_have_expired_only_if_others_of_its_route_have() -> None:
    young = read("/downloads/1", 990)

    assert [may_have_expired(young, 1010, [young], is_short_lived=each) for each in (True, False)] == [True, False]


def test_the_route_of_an_old_row_lacks_the_name_that_its_test_made_up(check: Callable) -> None:
    def reads(base_url: str) -> bool:
        number = int(send(base_url, "POST", "/notes")[0].rpartition("/")[2])
        return bool(send(base_url, "GET", f"/users/ann{'e' * number}/{number}"))

    assert [each.routes for each in check("old rows", reads).skew.problems] == [("GET /users/*/*",)]
