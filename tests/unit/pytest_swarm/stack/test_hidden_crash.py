"""A crash under a reloader ends the first deploy, and a slow start does not."""

from unittest.mock import Mock

import pytest

from pytest_swarm.cluster.services.conditions import OperationFailed
from pytest_swarm.stack import hidden_crash

CRASH = '  File "/usr/lib/python3/dist-packages/uvicorn/_subprocess.py", line 80, in subprocess_started'


@pytest.fixture
def poll(monkeypatch):
    """Let the watch see a starting task with this log, and return how many containers it has killed."""
    monkeypatch.setattr(hidden_crash, "_POLL_SECONDS", 0.0)
    swarm, service = Mock(), Mock()
    api = swarm.node_of.return_value.client.api
    api.containers.return_value = [{"Id": "container"}]
    watch = hidden_crash.HiddenCrashWatch(swarm, service)

    def look(task, *log, listens=False):
        service.tasks.return_value = [{"ID": task, "Slot": 1, "Status": {"State": "starting"}}]
        monkeypatch.setattr(hidden_crash, "read_task_log", lambda *_: list(enumerate(log)))
        monkeypatch.setattr(hidden_crash, "listens", lambda *_: listens)
        watch.check()
        return api.kill.call_count

    return look


def test_the_first_crash_gets_another_attempt_and_the_second_is_final(poll):
    assert [poll("first", CRASH), poll("first", CRASH), poll("second", CRASH)] == [0, 1, 1]
    with pytest.raises(OperationFailed, match="crashed twice"):
        poll("second", CRASH)


def test_a_task_that_may_still_start_is_left_alone(poll):
    for attempt in range(3):
        assert poll("slow", "ConnectionError: the cache is not ready") == 0
        assert poll("retrying", CRASH, f"attempt {attempt}") == 0
        assert poll("recovered", CRASH, listens=True) == 0
