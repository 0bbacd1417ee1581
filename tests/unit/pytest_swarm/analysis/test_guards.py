"""A run that proves nothing is detected, even if it lost no request."""

from __future__ import annotations

import dataclasses
from collections.abc import Sequence

import pytest

from pytest_swarm.analysis.connection_tracking import TaskPlace
from pytest_swarm.analysis.findings import Code
from pytest_swarm.analysis.guards import Control, Expectations, LoadOutput, blind_spots, not_judged, verdict, violations
from pytest_swarm.analysis.kinds import NOT_JUDGED
from pytest_swarm.analysis.ledger import ClientRecord, Ledger, ServerEvent, balance
from pytest_swarm.analysis.phases import Operation, split_into_phases
from tests.unit.pytest_swarm.books import finished, received, record

UPDATE = Operation("update", 2.0, 8.0)
PHASES = split_into_phases(0.0, 12.0, [UPDATE])
GOOD = [record(1, at=0.0), record(2, at=3.0), record(3, at=9.0, version="2")]


CLEAN = Control(asked=40, failed=0, slowest=0.01)
TOO_SHORT = "the load was too light or too short; with requests=None it lasts as long as the change"


def expectations(
    minimum: int,
    versions: int,
    in_flight: int,
    control: Control,
    rate: float = 0.0,
    problems: tuple[str, ...] = (),
    clients: tuple[str, ...] = (),
) -> Expectations:
    return Expectations(minimum, versions, LoadOutput([], 0, in_flight, control, clients), rate, problems)


def violated(ledger: Ledger, expected: Expectations) -> list[str]:
    return [str(each) for each in violations(ledger, expected)]


def noted(ledger: Ledger, expected: Expectations) -> list[str]:
    return [str(each) for each in blind_spots(ledger, expected)]


def _violations(
    records: list[ClientRecord],
    log: Sequence[ServerEvent] = (),
    *,
    minimum: int = 3,
    rate: float = 0.0,
    versions: int = 2,
    in_flight: int = 0,
    control: Control = CLEAN,
    problems: tuple[str, ...] = (),
) -> list[str]:
    ledger = balance(records, log, PHASES, len(records))
    return violated(ledger, expectations(minimum, versions, in_flight, control, rate, problems))


def test_a_good_run_is_valid() -> None:
    assert _violations(GOOD) == []


def test_requests_in_flight_at_the_end() -> None:
    assert _violations(GOOD, in_flight=2) == ["2 requests were still in flight when the load ended"]


def test_requests_that_were_never_sent() -> None:
    (message,) = _violations([*GOOD, record(4, "unsent", at=9.0)])
    assert message == "1 of 4 requests were never sent (first: unsent): use a lower rate="


def test_a_worker_that_died() -> None:
    output = LoadOutput(GOOD, len(GOOD), 0, CLEAN, lost_workers=("worker 2 of 3 was stopped",))

    (finding,) = violations(balance(GOOD, [], PHASES, len(GOOD)), Expectations(3, 2, output))

    assert finding.severity == "invalid"
    assert str(finding) == "worker 2 of 3 was stopped, so its last requests are unknown"


def test_too_few_requests() -> None:
    assert _violations(GOOD, minimum=500) == ["only 3 requests were sent, at least 500 are needed"]


@pytest.mark.parametrize(
    ("images", "reasons"), [("aaa", ["expected responses from 2 versions, saw: 1"]), ("aab", []), ("", [])]
)
def test_the_tasks_that_responded_decide_if_the_version_is_constant(images: str, reasons: list[str]) -> None:
    records = [record(1, at=0.0), record(2, at=3.0), record(3, at=9.0)]
    places = (TaskPlace("web.1", "n1", image, frozenset(), 0.0) for image in images)
    ledger = balance(records, [], PHASES, 3, dict(zip((each.request_id for each in records), places, strict=False)))
    expected = expectations(3, 2, 0, CLEAN)

    assert violated(ledger, expected) == reasons
    assert any("X-Version was always 1" in note for note in noted(ledger, expected)) is (not images)


def test_a_version_whose_requests_were_all_lost_is_a_loss_not_a_gap() -> None:
    """For example, behind a proxy that keeps routing to the old tasks."""
    records = [record(1, at=0.0), record(2, at=3.0, version="2"), record(3, "timed-out", at=9.0)]

    assert _violations(records, versions=3) == []


def test_some_losses_do_not_excuse_a_version_that_never_responded() -> None:
    records = [*GOOD, record(4, "refused", at=10.0)]

    assert _violations(records, versions=3) == ["expected responses from 3 versions, saw: 1, 2"]


def test_one_of_three_versions_that_never_responded() -> None:
    assert _violations(GOOD, versions=3) == ["expected responses from 3 versions, saw: 1, 2"]


def test_no_request_in_a_pause_between_two_operations() -> None:
    phases = split_into_phases(0.0, 12.0, [UPDATE, Operation("scale 3 to 6", 10.5, 11.0)])
    pause = next(phase for phase in phases if phase.name == "between update and scale 3 to 6")
    records = [record(1, at=0.0), record(2, at=3.0), record(3, at=10.6), record(4, at=11.5, version="2")]

    def empty(records: list[ClientRecord]) -> list[str]:
        log = [finished(number) for number in range(1, 6)]
        return violated(balance(records, log, phases, len(records)), expectations(3, 2, 0, CLEAN))

    assert empty(records) == [f"no request in phase {pause.name!r}: {TOO_SHORT}"]
    assert empty([*records, record(5, at=pause.started + 0.1)]) == []


def test_a_service_that_names_no_version_need_not_show_two() -> None:
    assert _violations([record(n, at=n * 3.0, version=None) for n in range(4)]) == []


def test_no_request_after_the_update() -> None:
    assert _violations(GOOD[:2], minimum=2, versions=0) == [f"no request in phase 'after': {TOO_SHORT}"]


def test_a_request_that_spans_the_update_covers_it() -> None:
    records = [record(1, at=1.0, seconds=9.0), record(2, at=9.0, version="2")]
    assert _violations(records, minimum=2) == []


def test_successful_requests_that_are_missing_from_the_log() -> None:
    log = [received(1), finished(1), received(2)]

    assert _violations(GOOD, log) == ["2 of 3 successful requests are missing from the service's log"]


def test_a_gap_in_the_log_comes_with_its_reason() -> None:
    assert _violations(GOOD, [finished(1), finished(2)], problems=("the log of task web.1 on n1: reset",)) == [
        "1 of 3 successful requests are missing from the service's log (the log of task web.1 on n1: reset)"
    ]


def test_a_log_that_could_not_be_read_at_all() -> None:
    assert _violations(GOOD, problems=("the containers of n1: refused",)) == [
        "the service's log could not be read (the containers of n1: refused)"
    ]


def test_a_log_problem_that_left_no_gap_is_ignored() -> None:
    assert _violations(GOOD, [finished(n) for n in (1, 2, 3)], problems=("the containers of n1: refused",)) == []


def test_the_last_lines_of_a_dead_node_need_not_be_in_the_log() -> None:
    phases = split_into_phases(0.0, 12.0, [UPDATE, Operation("n1 killed", 3.5, 8.5, is_fault=True, killed=("n1",))])
    log = [finished(1), finished(3)]

    def gaps(records: list[ClientRecord]) -> list[str]:
        return violated(balance(records, log, phases, 3), expectations(3, 0, 0, CLEAN))

    assert gaps(GOOD) == []  # the second ended half a second after the node did
    assert gaps([GOOD[0], record(2, at=6.0), GOOD[2]]) == [
        "1 of 3 successful requests are missing from the service's log"
    ]


def test_a_fault_that_kills_no_node_loses_no_log_lines() -> None:
    phases = split_into_phases(0.0, 12.0, [UPDATE, Operation("n1 paused", 3.5, 8.5, is_fault=True)])

    assert violated(balance(GOOD, [finished(1), finished(3)], phases, 3), expectations(3, 0, 0, CLEAN)) == [
        "1 of 3 successful requests are missing from the service's log"
    ]


def test_lost_requests_need_not_be_in_the_log() -> None:
    records = [*GOOD, record(4, "refused", at=9.0)]

    assert _violations(records, [finished(n) for n in (1, 2, 3)]) == []


def test_a_service_may_keep_no_log_of_requests() -> None:
    assert _violations(GOOD, []) == []


def test_a_short_overlap_of_operations_needs_no_request() -> None:
    fault = Operation("n1 killed", 7.9, 12.0, is_fault=True)
    ledger = balance(GOOD, (), split_into_phases(0.0, 12.0, [UPDATE, fault]), 3)

    assert [phase.name for phase in ledger.phases] == ["before", "update", "update + n1 killed", "n1 killed"]
    assert violated(ledger, expectations(3, 0, 0, CLEAN)) == []


def test_a_fault_without_any_request() -> None:
    fault = Operation("n1 killed", 5.0, 6.0, is_fault=True)
    ledger = balance(GOOD, (), split_into_phases(0.0, 12.0, [fault]), 3)

    assert violated(ledger, expectations(3, 0, 0, CLEAN)) == [f"no request in phase 'n1 killed': {TOO_SHORT}"]


def test_a_load_whose_rate_was_too_low() -> None:
    # Three requests within nine seconds.
    assert _violations(GOOD, rate=0.2) == []
    assert _violations(GOOD, rate=0.5) == ["only 0.222 requests per second were sent, at least 0.5 are needed"]
    assert (
        _violations(GOOD[:1], minimum=1, rate=0.5)[0]
        == "only 0.000 requests per second were sent, at least 0.5 are needed"
    )


def test_requests_that_were_never_sent_add_nothing_to_the_rate() -> None:
    assert "only 0.222 requests per second were sent, at least 0.3 are needed" in _violations(
        [*GOOD, *(record(n, "unsent", at=1.0) for n in range(4, 90))], rate=0.3
    )


def test_an_overloaded_host() -> None:
    control = Control.of([record(1), record(2, "timed-out", seconds=5.0), record(3, "reset")])

    assert _violations(GOOD, control=control) == [
        "the control target on the same network failed 2 of 3 times (first: timed-out after 5.000 s): "
        "the host was overloaded, so losses cannot be attributed to the service"
    ]
    assert str(control) == "control target: 1 of 3 requests succeeded, maximum latency 5.000 s"


def test_a_control_target_that_was_never_probed() -> None:
    assert _violations(GOOD, control=Control.of([])) == ["the control target on the same network received no request"]


def _unproven(records: list[ClientRecord], log: Sequence[ServerEvent] = (), *, versions: int = 2) -> list[str]:
    ledger = balance(records, log, PHASES, len(records))
    return noted(ledger, expectations(0, versions, 0, CLEAN))


def test_the_blind_spots_of_a_service_are_reported() -> None:
    nameless = [record(n, version=None) for n in range(3)]

    assert _unproven(nameless) == [
        "the service does not log request ids: duplicates cannot be detected",
        "no response names a version: the run does not show that both versions responded",
    ]
    assert _unproven(nameless, [finished(1)], versions=0) == []
    assert _unproven(GOOD, [finished(1)]) == []


def test_failures_that_a_locust_client_hides_are_reported() -> None:
    ledger = balance(GOOD, [], PHASES, len(GOOD))
    notes = list(blind_spots(ledger, expectations(0, True, 0, CLEAN, clients=("FastHttpUser", "HttpUser", "MqttUser"))))

    assert [each.code for each in notes] == [
        "client-retries",
        "client-unknown",
        "no-request-ids",
    ]
    assert str(notes[1]) == "it is unknown which failures the client of MqttUser hides from Locust"


def test_a_run_that_is_not_valid_proves_nothing() -> None:
    ledger = balance(GOOD, [], PHASES, len(GOOD))
    findings = [Code.NO_CHANGE_SEEN(), Code.CUT_SHORT(reason="too {short}"), Code.NO_REQUEST_LOG()]

    assert str(verdict(ledger)) == "0 of 3 lost in 1 update"
    assert str(verdict(ledger, findings)) == "invalid run: too {short}; no change was detected"


def test_an_open_ended_load_that_misses_a_phase_needs_a_higher_rate() -> None:
    expected = dataclasses.replace(expectations(2, 0, 0, CLEAN), is_open_ended=True)

    assert violated(balance(GOOD[:2], [], PHASES, 2), expected) == [
        "no request in phase 'after': raise the request rate"
    ]


@pytest.mark.parametrize(("statuses", "counted"), [((200, 404, 503), "1 response"), ((200, 500, 503), "2 responses")])
def test_errors_that_a_locust_file_counts_as_successes_are_reported(statuses: tuple[int, ...], counted: str) -> None:
    records = [dataclasses.replace(each, status=status) for each, status in zip(GOOD, statuses, strict=True)]
    ledger = balance(records, [], PHASES, len(records))

    def is_reported(*clients: str) -> bool:
        messages = noted(ledger, expectations(0, 2, 0, CLEAN, clients=clients))
        return f"the locustfile counts {counted} with a 5xx status as successful" in messages

    assert is_reported("HttpUser")
    # Without a Locust file, the test itself chose the accepted statuses.
    assert not is_reported()


def release(migration_seconds: float, *, lost: range = range(0), gap: range = range(0)) -> Ledger:
    """A migration at second 2.6, an update from 5 to 8, and a rollback from 12 to 15. One request each second."""
    operations = [
        Operation("migration", 2.6, 2.6 + migration_seconds),
        Operation("update", 5.0, 8.0, images=("1", "2")),
        Operation("rollback", 12.0, 15.0, images=("2", "1")),
    ]
    records = [
        record(n, "http-error" if n in lost else "answered", at=n, seconds=0.1) for n in range(18) if n not in gap
    ]
    led_to = {records[0].request_id: TaskPlace("web.1", "n1", "1", frozenset(), 0.0)}
    return balance(records, [], split_into_phases(0.0, 18.0, operations), len(records), led_to)


def test_only_a_long_migration_must_contain_a_request() -> None:
    assert violated(release(0.2), expectations(1, 1, 0, CLEAN)) == []
    (missed,) = violated(release(2.0, gap=range(3, 5)), expectations(1, 1, 0, CLEAN))
    assert "migration" in missed


@pytest.mark.parametrize(
    ("had_no_tasks", "seconds", "is_missed"), [(True, 0.05, False), (False, 0.05, True), (True, 1.0, True)]
)
def test_a_short_drain_of_an_empty_node_needs_no_request(had_no_tasks: bool, seconds: float, is_missed: bool) -> None:
    drain = Operation("drain n1", 5.0, 5.0 + seconds, had_no_tasks=had_no_tasks)
    ledger = balance(GOOD, [], split_into_phases(0.0, 12.0, [drain]), len(GOOD))

    messages = violated(ledger, expectations(1, 0, 0, CLEAN))

    assert messages == ([f"no request in phase 'drain n1': {TOO_SHORT}"] if is_missed else [])


def test_a_release_with_its_rollback_is_two_updates() -> None:
    assert release(0.2).verdict() == "0 of 18 lost in 2 updates"


def test_a_new_version_that_lost_everything_until_its_rollback_is_not_missing() -> None:
    assert violated(release(0.2, lost=range(7, 13)), expectations(1, 2, 0, CLEAN)) == []
    (missing,) = violations(release(0.2, lost=range(10, 13)), expectations(1, 2, 0, CLEAN))
    assert missing.kind is Code.VERSION_MISSING


@pytest.mark.parametrize(("ended_early", "code"), [(True, Code.USERS_ENDED_EARLY), (False, Code.USERS_MISSED_PHASE)])
def test_a_locust_file_that_misses_a_phase_and_fails(ended_early: bool, code: Code) -> None:
    output = LoadOutput([], 0, 0, CLEAN, ("HttpUser",), exit_code=3, errors=("f.py:4",), ended_early=ended_early)
    ledger = balance(GOOD[:2], [], PHASES, 2)

    failure, missed = violations(ledger, Expectations(2, 0, output))

    assert "ended with exit code 3" in str(failure)
    assert missed.kind is code
    assert noted(ledger, Expectations(2, 0, output))[0].endswith("f.py:4")


@pytest.mark.parametrize(
    ("fate", "seconds", "is_evidence"), [("timed-out", 3.0, True), ("timed-out", 1.0, False), ("reset", 3.0, False)]
)
def test_only_a_request_that_hangs_into_a_phase_is_evidence_of_it(fate: str, seconds: float, is_evidence: bool) -> None:
    records = [*GOOD[:2], record(3, fate, at=6.0, seconds=seconds)]

    assert _violations(records, versions=0) == ([] if is_evidence else [f"no request in phase 'after': {TOO_SHORT}"])


@pytest.mark.parametrize(
    ("operations", "name"),
    [
        ([Operation("migration", 2.0, 3.0)], "migration"),
        ([Operation("update", 1.5, 2.0), Operation("rollback", 3.0, 3.5)], "between update and rollback"),
    ],
)
def test_a_request_that_only_touches_a_span_of_one_second_does_not_cover_it(operations: list, name: str) -> None:
    records = [record(number, at=at) for number, at in enumerate((1.0, 3.0, 9.0))]

    ledger = balance(records, [], split_into_phases(0.0, 12.0, operations), 3)

    assert violated(ledger, expectations(3, 0, 0, CLEAN)) == [f"no request in phase {name!r}: {TOO_SHORT}"]


@pytest.mark.parametrize(
    ("status", "denied", "reasons"),
    [
        (429, range(1, 6), []),
        (429, range(1, 7), [Code.MOSTLY_NOT_JUDGED]),
        (429, [9], []),
        (429, [8, 9], [Code.MOSTLY_NOT_JUDGED]),
        (400, [4], [Code.ROUTE_NOT_JUDGED]),
        (400, [0, 4], []),
        (302, [0, 4], [Code.ROUTE_NOT_JUDGED]),
    ],
    ids=["half", "most", "half of the end", "the end", "new", "rejected before too", "redirected before too"],
)
def test_which_denials_leave_a_run_unproven(status: int, denied: Sequence[int], reasons: list[Code]) -> None:
    records = [
        dataclasses.replace(
            record(n, at=n, seconds=0.1), **{"error": NOT_JUDGED, "status": status} if n in denied else {}
        )
        for n in range(10)
    ]

    caveat, *others = not_judged(balance(records, [], PHASES, 10))

    assert f"denied (first: GET /, {status})" in str(caveat)
    assert [each.kind for each in others] == reasons
