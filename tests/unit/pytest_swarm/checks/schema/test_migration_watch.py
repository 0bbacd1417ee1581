"""When a migration starts, if the stack runs a long query."""

from __future__ import annotations

import threading
from types import SimpleNamespace

import pytest
from docker.errors import APIError

from pytest_swarm.checks.schema import migration_watch
from pytest_swarm.checks.schema.locks import ServerSession
from pytest_swarm.runtime.waiting import pending_waits


def start_of(monkeypatch: pytest.MonkeyPatch, now: float, seconds: float, cycle: float) -> tuple[float, list[str]]:
    """A report runs for the first `seconds` of each `cycle`."""
    times = [now]
    monkeypatch.setattr(migration_watch, "time", SimpleNamespace(monotonic=lambda: sum(times), sleep=times.append))

    def queries() -> list[ServerSession]:
        age = sum(times) % cycle
        return [ServerSession(1, "report", age, age)] if age < seconds else []

    watch = migration_watch.MigrationWatch("db", SimpleNamespace(queries=queries))
    watch.await_long_query()
    return sum(times), watch.gaps


def test_the_migration_meets_the_beginning_of_a_repeated_query(monkeypatch: pytest.MonkeyPatch) -> None:
    assert all(start_of(monkeypatch, now, 30, 31)[0] % 31 < 5 for now in range(30))


@pytest.mark.parametrize(("now", "seconds", "start"), [(40, 30, 40), (6, 8, 8), (100, 999, 100), (10, 999, 55)])
def test_the_wait_is_bounded(monkeypatch: pytest.MonkeyPatch, now: int, seconds: int, start: int) -> None:
    assert start_of(monkeypatch, now, seconds, 1000) == (start, [])


def test_a_query_that_does_not_return_is_reported(monkeypatch: pytest.MonkeyPatch) -> None:
    assert "a query of 29 s that did not run again" in start_of(monkeypatch, 10, 30, 1000)[1][0]


def test_a_mistake_while_locks_are_sampled_is_not_taken_for_no_locks(monkeypatch: pytest.MonkeyPatch) -> None:
    monkeypatch.setattr(migration_watch, "_POLL_SECONDS", 0.01)
    has_polled = threading.Event()

    def waits(_: float) -> list[object]:
        monkeypatch.setattr(migration_watch, "_POLL_SECONDS", 30.0)  # the end of the block waits that long at most
        has_polled.set()
        raise KeyError("secondss")

    watch = migration_watch.MigrationWatch("db", SimpleNamespace(waits=waits))
    with pytest.raises(KeyError), watch.sampling_locks(lambda: None):
        has_polled.wait(30)


def test_the_wait_says_what_it_is_for(monkeypatch: pytest.MonkeyPatch) -> None:
    shown: list[str] = []
    fake_time = SimpleNamespace(monotonic=lambda: 0.0, sleep=lambda _: shown.extend(pending_waits().values()))
    monkeypatch.setattr(migration_watch, "time", fake_time)
    ages = iter([20, 1])
    probe = SimpleNamespace(queries=lambda: [ServerSession(1, "report", next(ages), 0)])

    migration_watch.MigrationWatch("db", probe).await_long_query()

    assert any("long query in db" in description for description in shown)


def test_the_locks_are_read_in_the_container_that_replaces_the_first(monkeypatch: pytest.MonkeyPatch) -> None:
    monkeypatch.setattr(migration_watch, "_POLL_SECONDS", 0.001)
    monkeypatch.setattr(migration_watch, "LOCK_SECONDS", 0.5)
    has_polled = threading.Event()

    def stopped(_: float) -> None:
        raise APIError("is not running", SimpleNamespace(status_code=409))

    def running(_: float) -> list:
        has_polled.set()
        return []

    containers = iter([None, None, SimpleNamespace(waits=running)])
    watch = migration_watch.MigrationWatch("db", SimpleNamespace(waits=stopped))

    with watch.sampling_locks(lambda: next(containers)):
        assert has_polled.wait(30)

    assert watch.gaps == []
