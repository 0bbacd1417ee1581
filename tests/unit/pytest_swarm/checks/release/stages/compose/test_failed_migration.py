"""With in-process tests, no value from the database reaches a report through the log of a failed migration."""

from __future__ import annotations

from collections import Counter
from collections.abc import Sequence
from unittest import mock

import pytest

from pytest_swarm.analysis.load_settings.settings import parse_settings
from pytest_swarm.checks.release.plan import Layout
from pytest_swarm.checks.release.stages.compose.backend import ComposeBackend
from pytest_swarm.checks.release.stages.compose.containers import Task
from pytest_swarm.checks.release.stages.compose.entrance import NoEntrance
from pytest_swarm.checks.statements.judge import SqlBaseline
from pytest_swarm.checks.statements.sql_check import SqlCheck
from pytest_swarm.cluster.services.conditions import OperationFailed
from pytest_swarm.runtime.progress import Progress
from pytest_swarm.stack.client.versions import CopyFailed, ServiceLine
from pytest_swarm.stack.release_plan import PlannedMigration

COMPOSE = "pytest_swarm.checks.release.stages.compose"
ERROR = 'UniqueViolation: could not create unique index "one_email": Key (email)=(ada@example.org) is duplicated'
MASKED = 'UniqueViolation: could not create unique index "one_email": Key ? is duplicated'


@pytest.fixture(autouse=True)
def failing_container(monkeypatch: pytest.MonkeyPatch) -> None:
    """It sends the statement that creates the index, logs the error, and exits."""
    log = [ServiceLine(0.0, text, str, "web", True) for text in ("migrating ada@example.org", ERROR)]
    monkeypatch.setattr(Task, "log", lambda *_: log)
    monkeypatch.setattr(Task, "exit_code", lambda _: 1)
    recording = mock.Mock(shapes=[mock.Mock(text="CREATE UNIQUE INDEX one_email ON users (email)")])
    monkeypatch.setattr(
        "pytest_swarm.checks.statements.sql_check.StatementLogs", lambda _: mock.Mock(read=lambda: {"db": recording})
    )
    monkeypatch.setattr("pytest_swarm.checks.statements.sql_check.ServerProbe", mock.MagicMock())
    monkeypatch.setattr(
        "pytest_swarm.checks.statements.sql_check.replay.on_old_schema",
        lambda *_: SqlBaseline("db", "shop", {}, Counter(), {}),
    )
    monkeypatch.setattr(SqlBaseline, "judged", {"a statement": {"users"}})
    monkeypatch.setattr(f"{COMPOSE}.backend.wait_until_started", lambda *_: True)
    schemas = mock.MagicMock(servers=lambda: {"db": (mock.Mock(), {"shop": {}})}, unread=dict)
    monkeypatch.setattr(f"{COMPOSE}.backend.Schemas", lambda *_: schemas)
    monkeypatch.setattr(f"{COMPOSE}.backend.DatabaseWatch", mock.MagicMock())


def backend_with(migrations: Sequence[PlannedMigration], no_entrance: NoEntrance | None = None) -> ComposeBackend:
    template = mock.Mock(service="web", image="shop:2", details={"Config": {"Entrypoint": None}})
    template.engine.client.api.inspect_container.return_value = {"State": {}}
    template.launch.return_value = Task(template, "web")
    stack = mock.MagicMock(live={"web": mock.Mock(is_failing=lambda: False)}, dispensable=set(), failing={})
    stack.project.new = {"web": template}
    stack.project.newest.return_value = template
    layout = Layout("old", "new", has_migration=bool(migrations))
    release = mock.MagicMock(migrations=migrations, layout=layout, entrance=None, lasting=["web"], application={"web"})
    return ComposeBackend(stack, release, parse_settings({}), mock.Mock(), no_entrance)


def failure_of(backend: ComposeBackend) -> str:
    check = SqlCheck(backend, mock.Mock(recordings={"db": mock.Mock()}, unreadable={}), Progress(None))
    with pytest.raises(OperationFailed) as failure:
        check.run(mock.Mock())
    backend.close()
    return str(failure.value)


def test_the_message_and_the_log_of_a_migration_step_keep_only_names() -> None:
    backend = backend_with([PlannedMigration("web", (), ("migrate",))])

    assert failure_of(backend) == f"the migration in web failed with shop:2: {MASKED}"
    assert [run.log for run in backend.release_audit().migrations] == [("?", MASKED)]


def test_the_message_of_a_service_that_migrates_as_it_starts_keeps_only_names() -> None:
    assert failure_of(backend_with([], NoEntrance())) == f"the new version of web does not start: {MASKED}"


def test_the_message_of_a_copy_that_migrates_as_it_starts_keeps_only_names() -> None:
    copy = mock.Mock(**{"ready.side_effect": CopyFailed(ERROR, has_exited=True)})

    with mock.patch.object(ComposeBackend, "start", return_value=copy):
        assert failure_of(backend_with([])) == f"the new version does not start: {MASKED}"
