"""The second stack, in which the migration meets the tests' rows, can fail without ending the check."""

import contextlib
from collections import Counter
from unittest import mock

from pytest_swarm.analysis.audits.collection import Audits
from pytest_swarm.checks.statements import sql_check
from pytest_swarm.checks.statements.judge import SqlBaseline
from pytest_swarm.checks.statements.recording import SqlRecording
from pytest_swarm.checks.statements.shapes import Shape
from pytest_swarm.runtime.progress import Progress
from pytest_swarm.stack.database.logins import POSTGRES
from pytest_swarm.stack.database.schemas import ServerSchema
from pytest_swarm.stack.database.snapshot import Table


def test_a_database_that_cannot_be_read_there_is_reported(monkeypatch):
    inserts = Counter([Shape("INSERT INTO users VALUES (?)")])
    baseline = SqlBaseline("db", "shop", {"users": Table()}, inserts, {})
    monkeypatch.setattr(sql_check.replay, "on_old_schema", lambda *_: baseline)
    monkeypatch.setattr(sql_check.replay, "on_new_schema", lambda *_: [])
    monkeypatch.setattr(sql_check, "StatementLogs", lambda _: mock.Mock(read=dict))
    monkeypatch.setattr(sql_check, "ServerProbe", mock.MagicMock())
    database = ServerSchema(mock.Mock(explain=lambda error, _: str(error)), {"shop": {}})
    first = mock.MagicMock(audits=Audits, schemas=mock.Mock(servers=lambda: {"db": database}))
    first.schemas.server_now.return_value = database
    second = mock.Mock(schemas=mock.Mock(servers=dict, unread=lambda: {"db": "it was not read within 30 s"}))
    sql = mock.Mock(recordings={"db": SqlRecording(POSTGRES, {})}, unreadable={}, run=mock.Mock(cases=[], status=0))
    check = sql_check.SqlCheck(first, sql, Progress(None))

    check.run(lambda: contextlib.nullcontext(second))

    statements = check.audits().statements
    assert statements.judged == 1
    assert statements.unreadable == {"db": "it was not read within 30 s"}
