"""The change waits for the users of a Locust file, but not forever."""

import json
from pathlib import Path

import pytest

from pytest_swarm import InvalidRun
from pytest_swarm.analysis.load_settings.settings import parse_settings
from pytest_swarm.load import user_file
from tests.unit.pytest_swarm.measure.stage import Stage


def running(folder: Path, monkeypatch: pytest.MonkeyPatch, **counts) -> Stage:
    monkeypatch.setattr(user_file, "USERS_START_SECONDS", 0.1)
    stage = Stage(
        folder, monkeypatch, settings=parse_settings({"locustfile": folder / "f.py", "duration": 30, "before": 0})
    )
    stage.end("answered")
    (folder / "end.json").unlink()
    (folder / "users.json").write_text(json.dumps(counts))
    stage.container.status = "running"
    return stage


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
    assert not (run.results / "reads.json").exists()
