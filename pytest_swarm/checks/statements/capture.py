"""Switches a disposable server's statement log on and off, and streams it to a reader."""

from __future__ import annotations

import contextlib
from collections.abc import Callable, Iterable, Mapping
from concurrent.futures import wait

from pytest_swarm.checks.statements.log_formats import (
    END,
    MYSQL_ENTRIES,
    LoggedQuery,
    mysql_entries,
    postgres_entries,
)
from pytest_swarm.cluster.logs.log_lines import PREFIX
from pytest_swarm.runtime.background import in_background, raise_if_failed
from pytest_swarm.stack.database import catalog
from pytest_swarm.stack.database.container_access import Unreadable, read_errors
from pytest_swarm.stack.database.logins import POSTGRES
from pytest_swarm.stack.database.servers import DatabaseServer

Reader = Callable[[Iterable[LoggedQuery]], None]

_READ_SECONDS = 600.0
_DRAIN_SECONDS = 60.0
_LOCAL = ("", "[local]", "127.0.0.1", "::1")
_INCOMPLETE = "its log ended early: check that the tests neither restart the server nor change its logging"
_SETTINGS = {
    "log_line_prefix": PREFIX,
    "log_destination": "stderr",
    "log_error_verbosity": "default",
    "log_hostname": "off",
    "log_min_messages": "warning",
    "log_parameter_max_length": "-1",
    "log_statement": "all",
}
_CURRENT = """
SELECT json_build_array(name, setting, source = 'command line') FROM pg_settings
WHERE name LIKE 'log%' OR name = 'lc_messages'
"""
_ENGLISH = ("C", "POSIX", "en")


class PostgresLog:
    """Streams PostgreSQL's log from its container: the engine's log may be rotated. Methods raise `read_errors`."""

    def __init__(self, server: DatabaseServer, reader: Reader) -> None:
        rows = catalog.checked(server.rows(_CURRENT), list[tuple[str, str, bool]])
        current = {name: value for name, value, _ in rows}
        wanted = {name: value for name, value in _SETTINGS.items() if current.get(name, value) != value}
        wanted |= {} if (current.get("lc_messages") or "C").startswith(_ENGLISH) else {"lc_messages": "C"}
        fixed = [name for name, _, is_fixed in rows if is_fixed and name in wanted]
        if current.get("logging_collector") == "on":
            fixed.append("logging_collector")
        if fixed:
            raise Unreadable(f"it starts with its own {' and '.join(fixed)}: remove that in a second Compose file")
        self._server = server
        self._before = {name: current[name] for name in wanted}
        self._is_complete = False
        self._set(wanted)
        output = server.container.follow()

        def read() -> None:
            with contextlib.suppress(EOFError, *read_errors()), contextlib.closing(output):
                reader(_remote(postgres_entries(output)))
                self._is_complete = True

        self._reading = in_background(read, "statement-log")

    def stop(self) -> None:
        self._set(self._before, f"SELECT '{END}'")

    def read(self) -> None:
        wait([self._reading], _DRAIN_SECONDS)
        raise_if_failed(self._reading)
        if not self._is_complete:
            raise Unreadable(_INCOMPLETE)

    def _set(self, settings: Mapping[str, str], *first: str) -> None:
        changes = ("ALTER SYSTEM SET {} = '{}'".format(name, to.replace("'", "''")) for name, to in settings.items())
        _administer(
            self._server, *first, "SET default_transaction_read_only = off", *changes, "SELECT pg_reload_conf()"
        )


class MysqlLog:
    """Logs MySQL's statements to a table, which is read only on demand. Methods raise `read_errors`."""

    def __init__(self, server: DatabaseServer, reader: Reader) -> None:
        self._server = server
        self._reader = reader
        start = "SET GLOBAL log_output = 'TABLE'", "SET GLOBAL general_log = 1"
        _administer(server, "SET GLOBAL general_log = 0", "TRUNCATE mysql.general_log", *start)

    def stop(self) -> None:
        """Switch the log off. Raises Unreadable if a restart has already switched it off, or back to a file."""
        state = "SELECT JSON_ARRAY(@@general_log + 0, @@log_output)"
        if catalog.rows_of(_administer(self._server, state, "SET GLOBAL general_log = 0")) != [[1, "TABLE"]]:
            raise Unreadable(_INCOMPLETE)

    def read(self) -> None:
        command, environment = self._server.command()
        command += ["--quick", "--max-allowed-packet=1G", "-e", MYSQL_ENTRIES]
        with contextlib.closing(self._server.container.stream(command, environment, _READ_SECONDS)) as output:
            try:
                self._reader(_remote(mysql_entries(output)))
            except EOFError:
                raise Unreadable(_INCOMPLETE) from None


def start_logging(server: DatabaseServer, reader: Reader) -> PostgresLog | MysqlLog:
    """Log all other containers' statements, which `reader` has after `stop` and `read`. Raises `read_errors`."""
    return PostgresLog(server, reader) if server.dialect == POSTGRES else MysqlLog(server, reader)


def _remote(entries: Iterable[LoggedQuery]) -> Iterable[LoggedQuery]:
    return (entry for entry in entries if entry.host not in _LOCAL)


def _administer(server: DatabaseServer, *statements: str) -> str:
    try:
        return server.query(statements)
    except Unreadable as error:
        if not any(word in str(error) for word in ("denied", "superuser")):
            raise
        variable = "POSTGRES_PASSWORD" if server.dialect == POSTGRES else "MYSQL_ROOT_PASSWORD"
        raise Unreadable(f"that needs its administrator: give the service a fixed {variable}") from None
