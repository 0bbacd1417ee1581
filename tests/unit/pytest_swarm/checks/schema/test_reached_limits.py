"""A database that one of the test's own limits leaves out makes the run unproven."""

import threading
from unittest import mock

import msgspec
import pytest

from pytest_swarm.checks.schema.watch import DatabaseWatch
from pytest_swarm.stack.database import schemas
from pytest_swarm.stack.database.container_access import TooLarge, Unreadable


@pytest.mark.parametrize(
    ("error", "reasons"),
    [(None, ["it was not read within 0.2 s"]), (TooLarge("too large"), ["too large"]), (Unreadable("denied"), [])],
)
def test_only_a_read_that_our_limit_has_ended_is_a_doubt(monkeypatch, error, reasons):
    ended = threading.Event()

    def read(_):
        if error:
            raise error
        ended.wait(30)

    monkeypatch.setattr(schemas, "_READ_SECONDS", 0.1)
    monkeypatch.setattr(schemas, "_processes", read)
    databases = schemas.Schemas(lambda: [schemas.Container("db", None, "")], ())
    databases.limit_factor = 2 if error is None else 300
    databases.read_before()
    ended.set()

    audit = DatabaseWatch(databases).compare()

    assert [doubt.params["reason"] for doubt in audit.doubts()] == [f"the data of db: {each}" for each in reasons]
    assert msgspec.json.encode(audit)


def test_rows_that_took_too_long_are_not_read_again(monkeypatch):
    ended = threading.Event()
    slow, quick = mock.Mock(side_effect=lambda: ended.wait(30)), mock.Mock(return_value={})
    monkeypatch.setattr(schemas, "_READ_SECONDS", 0.5)
    watch = DatabaseWatch(schemas.Schemas(list, ()))
    watch._probes = lambda _: ({"large": mock.Mock(counts=slow), "small": mock.Mock(counts=quick)}, {})

    for _ in range(3):
        watch.expire_reading()
        watch.read_rows()
    ended.set()

    assert (slow.call_count, quick.call_count) == (1, 3)
