"""Replays samples in a database of a disposable server, with the server's own client. All raise `read_errors`."""

from __future__ import annotations

import dataclasses
from collections.abc import Iterator, Mapping, Sequence

from pytest_swarm.audits.statements import FailedStatement
from pytest_swarm.database import catalog
from pytest_swarm.database.audit import SchemaChange
from pytest_swarm.database.comparison import Table
from pytest_swarm.database.logins import POSTGRES
from pytest_swarm.database.servers import Server
from pytest_swarm.database.sql.judge import Baseline, is_transient
from pytest_swarm.database.sql.log_formats import END
from pytest_swarm.database.sql.samples import Trial, updates_of_a_row
from pytest_swarm.database.sql.scripts import WITHOUT_ROLLBACK, Error, Place, Script, query_for_lookups
from pytest_swarm.observers.container_access import Unreadable

_BATCH_BYTES = 2 << 20
_BATCH_SECONDS = 300.0
_MAX_TIMEOUTS = 3
_MYSQL_OPTIONS = ("--force", "--skip-reconnect", "--loose-commands")  # MySQL 9 would ignore the command to quit


def on_old_schema(server: Server, database: str, tables: Mapping[str, Table], trials: Sequence[Trial]) -> Baseline:
    plain = Baseline(server.container.service, database, server.dialect, tables, trials, {})
    plain = dataclasses.replace(plain, errors=_errors(server, plain))
    whole = dataclasses.replace(
        plain, trials=[*trials, *updates_of_a_row(plain.working(with_context=True), server.dialect)]
    )
    return dataclasses.replace(whole, errors={**plain.errors, **_errors(server, whole, len(trials))})


def on_new_schema(
    server: Server, baseline: Baseline, tables: Mapping[str, Table], changes: Sequence[SchemaChange]
) -> list[FailedStatement]:
    errors = _errors(server, baseline)
    if sum(is_transient(each) for place, each in errors.items() if place not in baseline.errors) > _MAX_TIMEOUTS:
        raise Unreadable("several statements timed out: leave out the service that holds locks")
    query = query_for_lookups(server.dialect, baseline.database)
    with_lookups = catalog.rows_of(server.query(query, baseline.database)) if errors else ()
    return baseline.failures(errors, tables, changes, {name: bool(is_before) for name, is_before in with_lookups or ()})


def only_planned(server: Server) -> set[str]:
    """Return the tables whose writes the replay does not execute."""
    return {name for name, can_be_copied in _without_rollback(server).items() if not can_be_copied}


def _without_rollback(server: Server) -> dict[str, bool]:
    rows = () if server.dialect == POSTGRES else catalog.rows_of(server.query(WITHOUT_ROLLBACK))
    return {name: bool(can_be_copied) for name, can_be_copied in rows or ()}


def _errors(server: Server, baseline: Baseline, start: int = 0) -> dict[Place, Error]:
    database, is_postgres = baseline.database, server.dialect == POSTGRES
    command, environment = server.command(database)
    command += ["-q", "-f", "-"] if is_postgres else [*_MYSQL_OPTIONS, f"--database={database}"]
    schemas = sorted({name.rpartition(".")[0] for name in baseline.tables} - {""})
    without_rollback = _without_rollback(server)
    errors: dict[Place, Error] = {}
    for batch in _batches(baseline.trials[start:]):
        script = Script(server.dialect, batch, schemas, without_rollback)
        output = server.container.feed(command, environment, bytes(script), _BATCH_SECONDS)
        try:
            errors |= {(start + number, at): each for (number, at), each in script.errors_in(output.errors).items()}
        except ValueError as error:
            raise Unreadable(str(error)) from None
        if not output.text.rstrip().endswith(END):  # its errors may quote values
            raise Unreadable(f"the replay in {database} ended early: see the server's log")
        start += len(batch)
    return errors


def _batches(trials: Sequence[Trial]) -> Iterator[Sequence[Trial]]:
    start = size = 0
    for end, trial in enumerate(trials, 1):
        size += sum(len(each.text) for each in trial)
        if size > _BATCH_BYTES or end == len(trials):
            yield trials[start:end]
            start, size = end, 0
