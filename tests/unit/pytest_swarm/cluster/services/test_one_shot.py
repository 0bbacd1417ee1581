"""A migration survives transient errors of a swarm, and every wait for it is bounded."""

from __future__ import annotations

from collections.abc import Iterator
from typing import Any

import pytest
from docker.errors import APIError

from pytest_swarm.cluster.logs import task_logs
from pytest_swarm.cluster.services import one_shot
from pytest_swarm.cluster.services.one_shot import TaskExit, is_command_ignored, run_once
from tests.unit.pytest_swarm.memory_swarm import MemorySwarm


def test_a_lost_reply_to_the_creation_does_not_end_the_migration() -> None:
    with MemorySwarm() as swarm:

        def post(url: str, json: Any, **_: object) -> None:
            if json["Name"] in swarm.api.by_name:
                raise APIError("409", explanation="name conflicts with an existing object")
            swarm.api.create(json, "complete")
            raise ConnectionResetError

        swarm.api.post = post

        assert run_once(swarm, swarm.add("web").inspect()["Spec"], 5) == TaskExit()
        assert list(swarm.api.by_name) == ["web"]


def test_a_log_that_stalls_is_quoted_as_far_as_it_arrived(monkeypatch: pytest.MonkeyPatch) -> None:
    def stalling(*_: object) -> Iterator[bytes]:
        yield b"com.docker.swarm.task.id=t1 no such table\n"
        raise TimeoutError

    monkeypatch.setattr(task_logs, "LogReader", stalling)
    with MemorySwarm() as swarm:
        swarm.api.next_states = ["failed"]

        assert run_once(swarm, swarm.add("web").inspect()["Spec"], 5).log == ("no such table",)


@pytest.mark.parametrize(
    ("states", "has_failed", "unused"),
    [(["rejected", "complete"], False, 0), (["rejected"] * 3, True, 1), (["failed", "complete"], True, 1)],
)
def test_only_a_rejected_task_is_retried_and_only_once(states: list[str], has_failed: bool, unused: int) -> None:
    with MemorySwarm() as swarm:
        swarm.api.next_states = list(states)

        ended = run_once(swarm, swarm.add("web").inspect()["Spec"], 5)

        assert (bool(ended.failure), len(swarm.api.next_states)) == (has_failed, unused)
        assert list(swarm.api.by_name) == ["web"]


@pytest.mark.parametrize(
    ("entrypoint", "processes", "is_ignored"),
    [
        ("/start", ["python /bin/uvicorn app:app --proxy-headers"], True),
        ("/start", ["sh /start alembic upgrade head", "gunicorn app"], True),
        ("python app.py", ["python app.py alembic upgrade head"], True),
        ("/start", ["sh /start alembic upgrade head", "python /bin/alembic upgrade head"], False),
        ("/start", ["python /bin/alembic upgrade head"], False),
    ],
)
def test_a_command_is_ignored_if_no_process_runs_it(entrypoint, processes, is_ignored) -> None:
    assert is_command_ignored(entrypoint.split(), ["alembic", "upgrade", "head"], processes) is is_ignored


def test_a_started_server_is_recognised_although_a_secret_masks_the_message(monkeypatch: pytest.MonkeyPatch) -> None:
    monkeypatch.setattr(one_shot, "_SERVER_SECONDS", -1.0)
    monkeypatch.setattr(one_shot, "_runs_server", lambda *_: True)
    with MemorySwarm() as swarm:
        spec = swarm.add("web").inspect()["Spec"]
        swarm.network = "network"
        swarm.confidential.add("entrypoint")
        swarm.api.next_states = ["running"]

        ended = run_once(swarm, spec, 5, stops_server=True)

    assert ended.is_server
    assert "entrypoint" not in ended.failure
