"""Which failures of tasks a change has started, and which logged line belongs to a failed request."""

from __future__ import annotations

import dataclasses
from collections.abc import Sequence
from typing import Any

import pytest

from pytest_swarm.analysis.audits.collection import Audits
from pytest_swarm.analysis.audits.release.quotes import LogLine, TaskLog, quote_exceptions
from pytest_swarm.analysis.audits.release.release import ReleaseAudit, ReleasedService
from pytest_swarm.analysis.audits.release.services import ServicesAudit
from pytest_swarm.analysis.audits.release.task_failures import FailedTask, judge_failures
from pytest_swarm.analysis.ledger import balance
from pytest_swarm.analysis.phases import Operation, split_into_phases
from pytest_swarm.cluster.logs.log_lines import LogTail, split_lines
from pytest_swarm.verdict.problems import problems_of
from tests.unit.pytest_swarm.books import record
from tests.unit.pytest_swarm.verdicts import audited, evidence, figures

BEGAN = 10.0
RELEASE = [Operation("migration", 10, 12), Operation("update", 15, 20), Operation("rollback", 25, 30)]


def crash(time: float, line: str | None = "KeyError: 1", version: str = "shop:1", how: Any = "crashed") -> FailedTask:
    return FailedTask("worker", version, time, how, "task: non-zero exit (1)", line)


def test_failures_are_grouped_by_version_and_by_the_rollback() -> None:
    crashes = [crash(13), crash(14), crash(16, "OSError: full", version="shop:2"), crash(31)]
    failures, _ = judge_failures(crashes, BEGAN, RELEASE)
    audit = ServicesAudit(watched=("worker",), failures=failures)
    release = ReleaseAudit(services=(ReleasedService("worker", "shop:1", "shop:2"),))

    old, new = problems_of(audited(Audits(services=audit, release=release)))

    assert evidence(old, "service") + evidence(new, "service") == [
        "old worker crashed 2 times after the migration: task: non-zero exit (1)",
        "old worker crashed after the rollback: task: non-zero exit (1)",
        "new worker crashed during the update: task: non-zero exit (1)",
    ]
    assert evidence(old, "log") + evidence(new, "log") == ["old worker: KeyError: 1", "new worker: OSError: full"]
    assert figures(Audits(services=audit)) == {"services_failed": 1}
    assert [failure.is_of_rollback for failure in failures] == [False, False, True]


@pytest.mark.parametrize(
    ("tasks", "state", "started", "continued"),
    [
        ([crash(5), crash(13, "KeyError: 2"), crash(14, None)], {}, 0, 1),
        ([crash(5, "connection refused"), crash(13)], {}, 1, 0),
        ([crash(5, "connection refused")], {}, 0, 0),
        ([crash(5), dataclasses.replace(crash(13), status="task: non-zero exit (137)")], {}, 1, 0),
        ([crash(5, ""), crash(13, "", "shop:2")], {}, 1, 0),
        ([crash(5, ""), crash(13, "")], {}, 0, 1),
        ([crash(5), crash(13, version="shop:2")], {}, 0, 1),
        ([crash(5)], {"down": ["worker"]}, 0, 1),
        ([crash(-100), crash(13)], {"stable": ["worker"]}, 1, 0),
        ([crash(13, how="rejected")], {}, 0, 0),
        ([crash(13, how="rejected"), crash(14, how="rejected")], {}, 1, 0),
    ],
)
def test_an_earlier_failure_excuses_only_its_repetition(
    tasks: Sequence[FailedTask], state: dict[str, list[str]], started: int, continued: int
) -> None:
    assert tuple(map(len, judge_failures(tasks, BEGAN, RELEASE, **state))) == (started, continued)


def test_an_injected_fault_excuses_failures_for_a_while() -> None:
    (failure,), _ = judge_failures([crash(12), crash(20), crash(60)], BEGAN, [Operation("f", 11, 13, is_fault=True)])

    assert failure.tasks == 1


def quotes(requests: Sequence[tuple[str, float]], logs: dict[str, list[tuple[float, str]]]) -> set[tuple[str, ...]]:
    records = [
        dataclasses.replace(record(number, "http-error", at=at, seconds=0.05), path=path, status=500, stage="done")
        for number, (path, at) in enumerate(requests)
    ]
    ledger = balance(records, [], split_into_phases(0, 40, RELEASE), len(records))
    tasks = {name: TaskLog(name, name, [LogLine(*each) for each in lines]) for name, lines in logs.items()}
    found = quote_exceptions(ledger.losses, BEGAN, tasks, lambda text: text.replace("hunter2", "*"))
    return {(each.requests.partition(":")[0], each.version, each.line) for each, *_ in found}


def test_each_route_gets_its_own_exception_without_request_ids() -> None:
    requests = [(path, second + delay) for second in range(11, 15) for path, delay in (("/a", 0), ("/b", 0.1))]
    old = [(at + 0.04, "KeyError: hunter2" if path == "/a" else "OSError: b") for path, at in requests]

    assert quotes(requests, {"shop:1": old, "shop:2": [(30, "TypeError: later")]}) == {
        ("/a", "shop:1", "KeyError: *"),
        ("/b", "shop:1", "OSError: b"),
    }


def test_a_quote_says_where_in_the_log_it_is() -> None:
    failed = dataclasses.replace(record(0, "http-error", at=12, seconds=0.05), status=500, stage="done")
    ledger = balance([failed], [], split_into_phases(0, 40, RELEASE), 1)
    lines = [LogLine(11, "up"), LogLine(12.01, "GET /"), LogLine(12.04, "KeyError: a"), LogLine(13, "GET /")]

    (quote,) = quote_exceptions(ledger.losses, BEGAN, {"id": TaskLog("web.1", "shop:1", lines)}, str)

    assert (quote.exception.line, quote.task_id, quote.since, quote.until) == ("KeyError: a", "id", 12.01, 12.04)


def test_a_late_line_is_found_but_background_noise_is_not_quoted() -> None:
    noise = [(second + 0.01, f"TimeoutError: metrics push {second}") for second in range(8, 13)]

    assert quotes([("/", 12)], {"shop:1": noise}) == set()
    assert quotes([("/", 12)], {"shop:1": [*noise, (12.6, "ERROR late")]}) == {("/", "shop:1", "ERROR late")}


def test_the_log_of_a_terminal_has_no_carriage_returns() -> None:
    (tail := LogTail()).extend(split_lines("2026-12-28T23:26:28.340139496Z Unknown command\r\n"))

    assert [each.text for each in tail.lines()] == ["Unknown command"]


def test_only_the_end_of_a_long_log_is_kept() -> None:
    tail = LogTail()
    tail.extend(f"1970-01-01T00:00:{second:02d}.500000000Z {'x' * 1_000_000}" for second in range(10))

    assert [each.time for each in tail.lines()] == [6.5, 7.5, 8.5, 9.5]
