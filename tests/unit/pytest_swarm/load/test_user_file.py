"""The change waits for the users of a Locust file, but not forever."""

import contextlib
import dataclasses
import json
import time
from pathlib import Path

import pytest

from pytest_swarm import InvalidRun
from pytest_swarm.analysis.budget import Budget
from pytest_swarm.analysis.load_settings.settings import parse_settings
from pytest_swarm.cluster.access import complete_baselines
from pytest_swarm.load import user_file
from swarm_loadgen.user_file.reports import TaskError
from tests.unit.pytest_swarm.books import record
from tests.unit.pytest_swarm.measure.stage import Stage


def running(folder: Path, monkeypatch: pytest.MonkeyPatch, budget: Budget | None = None, **counts) -> Stage:
    monkeypatch.setattr(user_file, "USERS_START_SECONDS", 0.1)
    stage = Stage(
        folder, monkeypatch, budget, parse_settings({"locustfile": folder / "f.py", "duration": 30, "before": 0})
    )
    stage.end("answered")
    (folder / "end.json").unlink()
    (folder / "users.json").write_text(json.dumps(counts))
    stage.container.status = "running"
    return stage


@pytest.mark.integration
@pytest.mark.parametrize(
    ("counts", "state"),
    [
        ({"running": 3, "is_spawning": False}, ""),
        ({"running": 1, "starting": 2, "has_shape": True}, ""),
        ({"running": 3}, "Locust has spawned only 3 of its users"),
        ({"running": 1, "starting": 2, "is_spawning": False}, "2 of 3 users are still in on_start"),
    ],
)
def test_a_start_that_takes_too_long_is_a_caveat(tmp_path, monkeypatch, counts: dict, state: str) -> None:
    stage = running(tmp_path, monkeypatch, **counts)

    with stage.run as run:
        stage.end("answered")

    assert run.doubt.partition("although ")[2].partition(":")[0] == state
    assert run.result.settings.users == 3


def test_the_change_does_not_begin_without_users(tmp_path, monkeypatch) -> None:
    stage = running(tmp_path, monkeypatch, is_spawning=False)
    traceback = f'Traceback (most recent call last):\n  File "{tmp_path}/f.py", line 3, in on_start\nIndexError\n'
    stage.container.output = traceback.encode()

    with pytest.raises(InvalidRun, match=r"ended before the change: f\.py:3: IndexError"), stage.run:
        pytest.fail("the change began")


def test_the_credentials_for_the_shutdown_check_leave_the_results(tmp_path, monkeypatch) -> None:
    stage = running(tmp_path, monkeypatch, running=1, is_spawning=False)
    read = {"name": "/", "scheme": "http", "port": 80, "path": "/", "headers": {"Cookie": "id=otter"}, "seconds": 1}

    with stage.run as run:
        (tmp_path / "reads.json").write_text(json.dumps([read]))
        stage.end("answered")

    assert run.result.reads[0].headers == read["headers"]
    assert "otter" in run.cluster.confidential
    assert not (run.folder / "reads.json").exists()


def test_printed_errors_lose_the_values_of_dotenv_and_of_requests(tmp_path, monkeypatch) -> None:
    monkeypatch.chdir(tmp_path)
    (tmp_path / ".env").write_text("TENANT=otter-17")
    stage = running(tmp_path, monkeypatch, running=1, is_spawning=False)
    head = f'Traceback (most recent call last):\n  File "{tmp_path}/f.py", line'
    stage.container.output = f"{head} 3\nOSError: no otter-17, token=abc\n{head} 4\nOSError: sent wombat\n".encode()
    error = TaskError(0.0, "f.py:4", "", "OSError", "sent *", "", False)

    with stage.run as run:
        (tmp_path / "task-errors.jsonl").write_text(json.dumps(vars(error)) + "\n")
        stage.end("answered")

    shown = " ".join(map(str, run.result.findings))
    assert "f.py:3: OSError: no *, token=*" in shown
    assert "f.py:4: OSError: sent *" in shown


@pytest.mark.parametrize("allowed", [0, 1])
def test_the_exit_code_of_a_file_is_no_finding_if_losses_exceed_the_budget(tmp_path, monkeypatch, allowed) -> None:
    stage = running(tmp_path, monkeypatch, Budget.parse(f"lost={allowed}"), running=1, is_spawning=False)
    stage.container.exit_code = 1

    with contextlib.suppress(InvalidRun, AssertionError), stage.run:
        requests = (tmp_path / "requests.jsonl").read_text()
        stage.end("answered")
        loss = record(2, "reset", at=time.time())
        (tmp_path / "requests.jsonl").write_text(requests + json.dumps(dataclasses.asdict(loss)) + "\n")
        (tmp_path / "end.json").write_text(json.dumps({"requested": 2, "in_flight": 0}))

    codes = [finding.code for finding in stage.run.result.findings]
    assert ("locustfile-exit-code" in codes) is bool(allowed)


@pytest.mark.integration
@pytest.mark.parametrize(
    ("has_from_ref", "keywords", "waits_first"),
    [(True, {}, False), (False, {}, True), (True, {"before": 5}, True), (True, {"sweep": False}, True)],
)
def test_a_baseline_that_a_control_may_share_still_precedes_any_change(
    tmp_path, monkeypatch, has_from_ref, keywords, waits_first
) -> None:
    stage = Stage(tmp_path, monkeypatch, None, parse_settings({"locustfile": tmp_path / "f.py", **keywords}))
    stage.end("answered")
    (tmp_path / "end.json").unlink()
    (tmp_path / "users.json").write_text(json.dumps({"running": 1, "is_spawning": False}))
    stage.container.status = "running"
    waits = []
    monkeypatch.setattr(user_file.UserFileGenerator, "await_baseline", lambda _: waits.append("baseline"))
    stage.run.cluster.stack_facts[""].old_tree = Path if has_from_ref else None

    with stage.run as run:
        waits.append("block")
        complete_baselines(run.cluster)
        complete_baselines(run.cluster)
        stage.end("answered")

    assert waits == (["baseline", "block"] if waits_first else ["block", "baseline"])
