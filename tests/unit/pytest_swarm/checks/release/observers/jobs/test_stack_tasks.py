"""Finding the task behind a client, and reading the jobs from its log."""

from __future__ import annotations

from types import SimpleNamespace
from typing import Any

import pytest

from pytest_swarm.analysis.connection_tracking import origins_in
from pytest_swarm.checks.release.observers.jobs import stack_tasks
from pytest_swarm.checks.release.observers.jobs.brokers.probe.job import Fate, fingerprint
from pytest_swarm.cluster.logs.log_lines import LogLine, with_timestamp
from tests.unit.pytest_swarm.log_engine import frame

JOB = "0b1f6c1e-6a55-4d0c-9a3e-2f4f0c8d7b11"
RECEIVED = f"Task mail[{JOB}] received"
SUCCEEDED = f"Task mail[{JOB}] succeeded in 0.1s"
BEGAN = 1_800_000_000.25
TASK = {
    "ID": "task",
    "ServiceID": "service",
    "Spec": {},
    "NetworksAttachments": [{"Addresses": ["10.0.1.11/24"]}],
    "CreatedAt": "2027-01-01T00:00:00Z",
    "Status": {
        "State": "running",
        "Timestamp": "2027-01-01T00:00:00Z",
        "ContainerStatus": {"ContainerID": "container"},
    },
}


class Engine:
    """An engine with one task, whose log it serves."""

    base_url = "http://engine"
    api_version = "1.41"
    timeout = 60

    def __init__(self) -> None:
        self.log: list[LogLine] = []
        self.open_responses = 0

    def tasks(self) -> list[dict[str, Any]]:
        return [TASK]

    def get(self, url: str, params: dict[str, int], **_: object) -> SimpleNamespace:
        assert url.endswith("/containers/container/logs")
        lines = [line for line in self.log if line.time >= params["since"]][-params["tail"] :]
        chunks = [frame(f"{with_timestamp(line)}\n".encode()) for line in lines]
        self.open_responses += 1
        return SimpleNamespace(iter_content=lambda _: chunks, close=self._close, raw=SimpleNamespace(closed=True))

    def _close(self) -> None:
        self.open_responses -= 1

    def _raise_for_status(self, response: object) -> None:
        pass


class Worker:
    def __init__(self) -> None:
        self.engine = Engine()
        node = SimpleNamespace(is_down=False, client=SimpleNamespace(api=self.engine))
        swarm = SimpleNamespace(api=self.engine, node_of=lambda _: node)
        services = {"worker": SimpleNamespace(id="service")}
        release: Any = SimpleNamespace(swarm=swarm, services=services, added={}, changes={})
        self._tasks = stack_tasks.ReleaseTasks(release)
        self._tasks.refresh()

    def service_at(self, port: int, *, is_consumer: bool = True) -> str:
        """Return the service of a client whose address a balancer has replaced."""
        clients = {f"10.0.1.4:{port}": BEGAN}
        self._tasks.identify(clients if is_consumer else {}, clients, {"worker"})
        task = self._tasks.clients[f"10.0.1.4:{port}"]
        return task.service if task else ""

    def fates_after(self, *lines: tuple[float, str]) -> list[Fate]:
        """Log lines at these offsets from the start of the release, and return all mentions of the job so far."""
        self.engine.log += [LogLine(BEGAN + seconds, text) for seconds, text in lines]
        self._tasks.read_logs(["worker"])
        return [mention.fate for mention in self._tasks.mentions[fingerprint(JOB)]]


@pytest.fixture
def worker(monkeypatch: pytest.MonkeyPatch) -> Worker:
    monkeypatch.setattr(stack_tasks, "clock", SimpleNamespace(now=lambda: BEGAN))
    return Worker()


def test_each_line_since_the_release_began_is_read_once(worker: Worker) -> None:
    assert worker.fates_after((-0.125, SUCCEEDED), (0.125, RECEIVED)) == [Fate.RUNNING]
    assert worker.fates_after() == [Fate.RUNNING]
    assert worker.fates_after((0.25, SUCCEEDED)) == [Fate.RUNNING, Fate.FINISHED]
    assert worker.engine.open_responses == 0


def test_only_new_lines_count_towards_the_limit(worker: Worker, monkeypatch: pytest.MonkeyPatch) -> None:
    monkeypatch.setattr(stack_tasks, "_MAX_LINES", 2)

    assert worker.fates_after((-0.125, "ready"), (0.125, RECEIVED)) == [Fate.RUNNING]
    # The job's last line may be among the missing ones, so it no longer counts as running.
    assert worker.fates_after((1, SUCCEEDED), (2, "idle"), (3, "idle")) == []


def test_a_read_that_times_out_leaves_no_job_running(worker: Worker, monkeypatch: pytest.MonkeyPatch) -> None:
    assert worker.fates_after((1, RECEIVED)) == [Fate.RUNNING]

    with monkeypatch.context() as patch:
        patch.setattr(stack_tasks, "API_TIMEOUT_SECONDS", 0)
        assert worker.fates_after((2, SUCCEEDED)) == []

    assert worker.fates_after() == [Fate.FINISHED]
    assert worker.engine.open_responses == 0


def entry(port: int, seen_port: int, client: str = "10.0.1.11", server: str = "10.0.1.3") -> str:
    """Return a line of the balancer at 10.0.1.4."""
    return (
        f"tcp      6 113 TIME_WAIT src={client} dst=10.0.1.2 sport={port} dport=6379 "
        f"src={server} dst=10.0.1.4 sport=6379 dport={seen_port} [ASSURED] mark=0 use=1\n"
    )


def translated(port: int, seen_port: int, client: str = "10.0.1.11") -> dict[str, str]:
    return origins_in(entry(port, seen_port, client), {"10.0.1.3"})


def test_a_client_of_another_server_with_the_same_port_is_not_taken_for_the_worker() -> None:
    table = entry(40000, 40000) + entry(40000, 40000, client="10.0.1.16", server="10.0.1.10")

    assert origins_in(table, {"10.0.1.3"}) == {"10.0.1.4:40000": "10.0.1.11:40000"}
    assert origins_in(table, {"10.0.1.3", "10.0.1.10"}) == {}


def test_a_worker_is_found_although_the_balancer_has_changed_its_port(
    worker: Worker, monkeypatch: pytest.MonkeyPatch
) -> None:
    origins = translated(40000, 40000, client="10.0.1.99") | translated(40000, 8144)
    monkeypatch.setattr(stack_tasks, "balanced_clients", lambda *_: origins)

    assert [worker.service_at(8144), worker.service_at(40000)] == ["worker", ""]


def test_a_worker_that_the_first_read_misses_is_found_later(worker: Worker, monkeypatch: pytest.MonkeyPatch) -> None:
    tables = iter([{}, translated(40000, 40000)])
    monkeypatch.setattr(stack_tasks, "balanced_clients", lambda *_: next(tables))
    monkeypatch.setattr(stack_tasks, "_LOOKUP_SECONDS", -1)

    assert [worker.service_at(40000) for _ in range(3)] == ["", "worker", "worker"]


def test_a_stranger_is_looked_up_only_a_few_times(worker: Worker, monkeypatch: pytest.MonkeyPatch) -> None:
    reads = []
    monkeypatch.setattr(stack_tasks, "balanced_clients", lambda *_: reads.append(1) or {})
    monkeypatch.setattr(stack_tasks, "_LOOKUP_SECONDS", -1)

    assert {worker.service_at(40000) for _ in range(20)} == {""}
    assert worker.service_at(40001, is_consumer=False) == ""
    assert len(reads) == 5


def test_a_connection_that_the_broker_names_late_keeps_its_task(
    worker: Worker, monkeypatch: pytest.MonkeyPatch
) -> None:
    tables = iter([translated(40000, 40000) | translated(40001, 40001), {}])
    monkeypatch.setattr(stack_tasks, "balanced_clients", lambda *_: next(tables))

    assert [worker.service_at(40000), worker.service_at(40001)] == ["worker", "worker"]
