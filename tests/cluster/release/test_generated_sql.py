"""For generated schemas, suites and migrations, the verdict equals the truth: the old suite on the new schema."""

from __future__ import annotations

import re
from collections.abc import Iterator, Sequence
from pathlib import Path

import pytest

from pytest_swarm.checks.schema.comparison import breaking_changes
from pytest_swarm.checks.statements import capture, replay
from pytest_swarm.checks.statements.recording import SqlRecording
from pytest_swarm.stack.database.container_access import Shells
from pytest_swarm.stack.database.logins import POSTGRES
from pytest_swarm.stack.database.servers import DatabaseServer, log_in, server_processes
from tests.cluster.release.database_images import MARIADB
from tests.cluster.release.local_postgres import PROGRAMS, local_postgres
from tests.cluster.release.sql_generator import SETUP, VALUES, Case
from tests.cluster.release.test_plain_databases import Start, serve
from tests.cluster.release.test_plain_databases import start as start

pytestmark = [pytest.mark.cluster, pytest.mark.timeout(1800)]

_PER_TEST = 25


@pytest.fixture(scope="module")
def postgres() -> Iterator[DatabaseServer]:
    if PROGRAMS is None:
        pytest.skip("needs Debian's package postgresql")
    with local_postgres() as server:
        yield server


@pytest.fixture(autouse=True)
def _logs_local_sessions(monkeypatch: pytest.MonkeyPatch) -> None:
    monkeypatch.setattr(capture, "_LOCAL", ())


def failing_lines(server: DatabaseServer, database: str, lines: Sequence[str], *, is_new: bool = True) -> set[int]:
    """Run a script, in a new database by default."""
    is_postgres = server.dialect == POSTGRES
    first = f"DROP DATABASE IF EXISTS {database}; CREATE DATABASE {database};" if is_new else ""
    connect = f"\\connect {database}" if is_postgres else f"connect {database}"
    command, environment = server.command()
    command += ["-q", "-v", "ON_ERROR_ROLLBACK=on", "-f", "-"] if is_postgres else ["--force"]
    script = "\n".join([first, connect, *lines, "\\q", ""]).encode()
    output = server.container.feed(command, environment | {"PGOPTIONS": ""}, [script], 60)
    return {int(line) - 3 for line in re.findall(r"(?:<stdin>:|at line )(\d+)(?:: ERROR|: (?!NOTICE))", output.errors)}


def is_breaking(server: DatabaseServer, seed: int) -> bool:
    """Return the truth, and check that the verdict equals it."""
    case = Case(seed, is_postgres=server.dialect == POSTGRES)
    assert not failing_lines(server, "app", [f"{statement};" for statement in case.schema])
    old = {"app": server.read_schema(["app"])["app"]}
    recording = SqlRecording(server.dialect, old)
    log = capture.start_logging(server, lambda entries: recording.read(entries, lambda _: False))
    expected = failing_lines(server, "test", suite := case.suite(is_migrated=False))
    log.stop()
    log.read()
    assert not any(suite[line].endswith(SETUP) for line in expected), (seed, expected, suite)

    baseline = replay.on_old_schema(server, "app", old["app"], recording)
    assert not failing_lines(server, "app", [f"{statement};" for statement in case.migration], is_new=False)
    new = server.read_schema(["app"])
    failures = replay.on_new_schema(server, baseline, recording, new["app"], list(breaking_changes("db", old, new)))

    truth = failing_lines(server, "test", case.suite(is_migrated=True)) - expected
    assert bool(failures) == bool(truth), (seed, case.migration, failures, [suite[line] for line in truth])
    assert not any(value[1:5].lower() in str(failures).lower() for value in VALUES[:-1]), (seed, failures)
    return bool(truth)


@pytest.mark.gate
def test_a_sample(postgres: DatabaseServer) -> None:
    assert {is_breaking(postgres, seed) for seed in range(4)} == {True, False}


@pytest.mark.soak
@pytest.mark.parametrize("first", range(0, 300, _PER_TEST))
def test_postgresql(postgres: DatabaseServer, first: int) -> None:
    assert {is_breaking(postgres, seed) for seed in range(first, first + _PER_TEST)} == {True, False}


@pytest.mark.soak
@pytest.mark.parametrize("first", range(0, 100, _PER_TEST))
def test_mariadb(start: Start, tmp_path: Path, first: int) -> None:
    container, _ = serve(start, tmp_path, MARIADB, MARIADB_ROOT_PASSWORD="admin")
    server = log_in(container, server_processes(container.processes()), (), (), Shells())[0]
    assert {is_breaking(server, seed) for seed in range(first, first + _PER_TEST)} == {True, False}
