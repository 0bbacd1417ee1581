"""How a load starts and ends, and what it leaves behind."""

from __future__ import annotations

import contextlib
import dataclasses
import json
import math
import signal
from pathlib import Path
from typing import Any

import pytest

import pytest_swarm.load.generator
from pytest_swarm import BudgetBroken, InvalidRun, LoadFailed
from pytest_swarm.analysis.load_settings.settings import parse_settings
from pytest_swarm.analysis.phases import Operation
from pytest_swarm.analysis.task_lifetimes import Transition
from pytest_swarm.analysis.task_spans import TaskSpan
from pytest_swarm.checks.recorded_run import result_of
from pytest_swarm.load.generator import cooldown_for
from pytest_swarm.load.launcher import CONFIG_FILE
from pytest_swarm.measure.recording_file import RECORDING_FILE, read_recording
from pytest_swarm.measure.service_load import ServiceLoad
from pytest_swarm.measure.service_target import cooldown_after, cooldown_after_checks
from pytest_swarm.runtime.messages import KEYWORDS
from pytest_swarm.runtime.waiting import DeadlineExceeded
from pytest_swarm.verdict.conclusion import verdict_of
from swarm_loadgen.record import ClientRecord
from tests.unit.pytest_swarm.measure.stage import Stage, behind_a_proxy

SUCCESS_LINE = json.dumps(vars(ClientRecord("load1-000001", "n1:8080", 0.0, 0.0, request_class="answered"))) + "\n"
ENDED = ["finished the logs", "stopped the container", "stopped the control target"]
"""The teardown steps. The last two run concurrently, so either may come first."""


def test_the_files_that_a_killed_run_left_are_removed(stage: Stage) -> None:
    leftover = stage.results / "cluster" / "load-files" / "load1" / "stop"
    leftover.parent.mkdir(parents=True)
    leftover.touch()
    stage.end("answered")

    with stage.run:
        assert not leftover.exists()


def test_no_two_loads_share_a_request_id(tmp_path: Path, monkeypatch: pytest.MonkeyPatch) -> None:
    """A service of a wider scope, or one on a reused cluster, logs the requests of all its loads."""
    prefixes = set()
    monkeypatch.setattr("pytest_swarm.load.launcher._write_config", lambda _, config, __: prefixes.add(config.run_id))
    for number in range(3):
        stage = Stage(tmp_path / str(number), monkeypatch)
        stage.results.mkdir()
        (stage.results / "requests.jsonl").write_text(SUCCESS_LINE)
        with contextlib.suppress(KeyboardInterrupt), stage.run:
            raise KeyboardInterrupt

    assert len(prefixes) == 3
    assert all(prefix.startswith("load1-") for prefix in prefixes)


def test_the_configuration_is_deleted_once_the_generator_has_read_it(stage: Stage) -> None:
    """It may hold credentials, and would remain if pytest were killed during the change."""
    stage.end("answered")

    with stage.run:
        assert list(stage.results.rglob(CONFIG_FILE)) == []


def test_a_load_that_cannot_start_leaves_nothing_running(stage: Stage) -> None:
    stage.container.fails = True

    with pytest.raises(RuntimeError, match="no start today"), stage.run:
        pytest.fail("there is no load")

    # These three run concurrently.
    assert sorted(stage.actions[:3]) == ["followed the logs", "started the container", "started the control target"]
    assert sorted(stage.actions[3:]) == ENDED
    assert [path for path in stage.results.rglob("*") if path.is_file()] == []


@pytest.mark.parametrize(
    ("fate", "status", "message"),
    [("http-error", 307, "/ returns 307; use path="), ("refused", None, "connection refused by n1:8080; use port=")],
)
def test_a_load_that_gets_no_response_stops_before_the_change(
    stage: Stage, monkeypatch: pytest.MonkeyPatch, fate: str, status: int | None, message: str
) -> None:
    monkeypatch.setattr(pytest_swarm.load.generator, "warm_up_timeout", lambda lines, has_locustfile: 0.2)
    stage.end(fate, status=status)
    stage.container.status = "running"

    with pytest.raises(InvalidRun) as failure, stage.run:
        pytest.fail("the change has begun")

    assert str(failure.value).startswith(f"no request succeeded before the update: {message}")
    assert sorted(stage.actions[-3:]) == ENDED


@pytest.mark.parametrize("status", ["running", "exited"])
def test_a_locust_file_that_fails_is_reported_with_its_own_line(
    tmp_path: Path, monkeypatch: pytest.MonkeyPatch, status: str
) -> None:
    monkeypatch.setattr("pytest_swarm.load.user_file._FAILING_SECONDS", 0.2)
    file = tmp_path / "visitors.py"
    stage = Stage(tmp_path, monkeypatch, settings=parse_settings({"locustfile": file, "duration": 30}))
    stage.container.status = status
    stage.container.output = (
        f"Traceback (most recent call last):\n  File \"{file}\", line 3, in on_start\nKeyError: 'SHOP'\n".encode()
    )

    with pytest.raises(LoadFailed, match=r": visitors\.py:3: KeyError: 'SHOP'$"), stage.run:
        pytest.fail("there is no load")


def test_a_load_that_never_warms_up_leaves_nothing_running(stage: Stage, monkeypatch: pytest.MonkeyPatch) -> None:
    monkeypatch.setattr(pytest_swarm.load.generator, "START_SECONDS", 0.0)

    with pytest.raises(DeadlineExceeded, match="no requests ended"), stage.run:
        pytest.fail("there is no load")

    assert sorted(stage.actions[-3:]) == ENDED


@pytest.mark.parametrize("error", [ZeroDivisionError("division by zero"), pytest.fail.Exception("wrong page")])
def test_an_exception_drains_the_load_and_keeps_its_result(stage: Stage, error: BaseException) -> None:
    stage.end("answered")

    with pytest.raises(type(error)) as raised, stage.run as run:
        raise error

    assert raised.value is error
    assert not hasattr(error, "__notes__")
    assert run.ledger.sent == 1
    assert run.violations == [
        f"the load ended early, because the test raised {type(error).__name__} inside the with block"
    ]


def lose_a_second_request(stage: Stage) -> None:
    (first,) = stage.target._started.load.generator.reader.records()
    stage.end_with([first, dataclasses.replace(first, request_id="load1-000002", request_class="refused")], {})


def _interrupt(*_: object) -> None:
    raise KeyboardInterrupt


def _signal_once(*_: object) -> list[Any]:
    signal.raise_signal(signal.SIGTERM)
    return []


@pytest.mark.parametrize("phase", ["change", "cooldown", "logs"])
def test_an_interrupted_run_keeps_what_it_has_proved(stage: Stage, phase: str) -> None:
    stage.end("answered")

    def change() -> None:
        lose_a_second_request(stage)
        if phase == "change":
            _interrupt()
        elif phase == "cooldown":
            stage.target._cool_down = _interrupt
        else:
            stage.logs.finish = _signal_once

    with pytest.raises(KeyboardInterrupt), stage.run:
        change()
    stage.target.close()

    conclusion, problems = verdict_of(stage.run.result, KEYWORDS)
    assert (conclusion.result, conclusion.totals) == ("interrupted", "1 of 2 lost so far.")
    assert [problem.lost for problem in problems] == [1]
    assert set(ENDED[1:]) <= set(stage.actions)


def test_the_saved_recording_has_the_problems_of_the_run(stage: Stage) -> None:
    stage.end("answered")

    with pytest.raises(BudgetBroken), stage.run as run:
        lose_a_second_request(stage)

    replayed = result_of(read_recording(run.folder / RECORDING_FILE))
    assert verdict_of(replayed, KEYWORDS)[1] == verdict_of(run.result, KEYWORDS)[1] != []


def test_an_error_of_the_diagnosis_does_not_replace_the_interruption(stage: Stage) -> None:
    stage.end("answered")
    stage.logs.fails = True

    with pytest.raises(KeyboardInterrupt, match=r"The load has no result: RuntimeError\(.no logs today"), stage.run:
        raise KeyboardInterrupt
    stage.target.close()

    assert not stage.run.has_ended
    assert sorted(stage.actions[-3:]) == ENDED


def test_the_load_is_stopped_even_when_the_logs_fail(stage: Stage) -> None:
    stage.end("answered")
    stage.logs.fails = True

    with pytest.raises(ValueError, match=r"own failure\nThe load has no result: .*no logs today"), stage.run:
        raise ValueError("the test's own failure")
    stage.target.close()

    assert sorted(stage.actions[-3:]) == ENDED


def test_the_reports_get_the_tasks_and_the_changes(stage: Stage) -> None:
    stage.end("answered")
    service: Any = stage.run.service
    service.transitions = (Transition(1.0, "abc", 1, "id1", "running", "running"),)
    (stage.results / "locust.html").write_text("<body></body>")

    with stage.run as run:
        run.cluster.operations.append(Operation("n2 paused", 1.5, math.inf, is_fault=True))

    assert run.result.task_spans == (TaskSpan("n1", "shop.1.abc", 1.0, math.inf),)
    assert (run.folder / "locust.html").read_text().count("n2 paused") == 1


def test_locust_s_own_reports_are_not_awaited(stage: Stage) -> None:
    stage.end("answered")
    stage.container.status = "running"

    with stage.run:
        pass

    assert stage.run.lost == 0
    assert "stopped the container" not in stage.actions
    stage.container.status = "exited"
    stage.target.close()
    assert "stopped the container" in stage.actions


@pytest.mark.parametrize(
    ("name", "finished", "changed", "rest"),
    [
        ("update", 100.0, 98.0, 3.0),
        ("update", 100.0, 95.0, 1.0),
        ("update", 100.0, 100.0, 5.0),
        # The test did something else after the update.
        ("update", 90.0, 85.0, 5.0),
        ("scale", 100.0, 95.0, 5.0),
    ],
)
def test_the_seconds_after_an_update_count_from_the_last_change_of_a_task(
    name: str, finished: float, changed: float, rest: float
) -> None:
    assert cooldown_after([Operation(name, 50.0, finished)], [60.0, changed], now=100.0) == rest
    assert cooldown_after([], [60.0, changed], now=100.0) == 5.0


@pytest.mark.parametrize(
    ("begun", "rest"),
    [
        ([], 1.0),
        ([each / 20 for each in range(400)], 1.0),
        # Ten clients that started together, with a latency of five seconds.
        ([5.0 * (each // 10) for each in range(60)], 6.0),
        # A pause that is long past.
        ([0.0, *(30 + each / 20 for each in range(400))], 1.0),
        ([0.0, 600.0], 20.0),
    ],
)
def test_slow_clients_send_something_after_the_change(begun: list[float], rest: float) -> None:
    records = [ClientRecord(str(number), "n1:80", moment, moment) for number, moment in enumerate(begun)]
    assert cooldown_for(records, 1.0) == rest


@pytest.mark.parametrize(("began", "ended", "rest"), [(97, 100, 2), (80, 100, 1), (100, 100, 5), (80, 90, 5)])
def test_a_sweep_that_ends_the_change_counts_as_cooldown(began: float, ended: float, rest: float) -> None:
    assert cooldown_after_checks(began, ended, now=100.0) == rest


def test_server_errors_of_the_old_version_are_announced_before_the_change(stage: Stage) -> None:
    stage.end("http-error", status=500)
    with (stage.results / "requests.jsonl").open("a") as records:
        records.write(SUCCESS_LINE)

    with pytest.raises(KeyboardInterrupt), stage.run:
        raise KeyboardInterrupt

    assert "the old version already returns 500 for GET" in stage.run.cluster.progress.history[0]


def test_a_load_through_a_proxy_is_sent_to_the_proxy_and_counted_by_the_service(stage: Stage, tmp_path: Path) -> None:
    run = behind_a_proxy(stage)

    config = run._measurement.config
    load = ServiceLoad(
        run.cluster, run.service, run.entrance, workload=run.settings, config=config, run_id="", prepared=None
    )
    targets = load.generator._targets
    targets.start(tmp_path)
    assert targets.current == ["10.0.0.1:80"]
    assert run.service is stage.run.service


@pytest.mark.parametrize("fate", ["answered", "refused"])
@pytest.mark.parametrize("error", [None, DeadlineExceeded("the update")], ids=["after the change", "during it"])
def test_a_broken_connection_is_neither_a_pass_nor_a_loss(stage: Stage, fate: str, error: Exception | None) -> None:
    stage.link.interruptions.append("an earlier break")
    stage.end("answered")

    def change() -> None:
        stage.end(fate)
        stage.link.interruptions.append("the connection broke")
        if error is not None:
            raise error

    with pytest.raises(InvalidRun, match="the run is invalid: the connection broke; run it again"), stage.run:
        change()

    assert "stopped the container" in stage.actions
