"""Parses PostgreSQL's statement log and the general log of MySQL and MariaDB, as they stream in. Pure."""

from __future__ import annotations

import re
from collections.abc import Iterable, Iterator, Mapping
from typing import NamedTuple

from pytest_swarm.cluster.logs.log_lines import MARK

END = "swarm-rollout: end of the statements"
"""The text that marks the end of a log. A log without it is incomplete."""
# The two kinds of server format their files differently, and there a statement's lines can look like entries.
MYSQL_ENTRIES = f"""
SELECT thread_id, user_host, command_type, argument FROM mysql.general_log
WHERE command_type IN ('Query', 'Execute', 'Connect', 'Init DB', 'Quit'); SELECT '{END}'
"""
_MAX_ENTRY_BYTES = 1 << 20
_POSTGRES_ENTRY = re.compile(
    rf"[^\[\n]*\[(\d+)\] {re.escape(MARK)}([^,]*),(.*?)\}} "
    r"(?:LOG:  (?:00000: )?(?:statement|(execute) .*?)|DETAIL:  ([pP])arameters): "
)
_PARAMETER = re.compile(r"(\$\d+) = (NULL|'(?:[^']++|'')*')")
_POSTGRES_BREAK = re.compile(rb"\n(?=[^\t])")
_MYSQL_BREAK = re.compile(rb"\n")
_CLIENT_ESCAPE = re.compile(rb"\\(.)")
_CLIENT_ESCAPES = {b"n": b"\n", b"t": b"\t", b"0": b"\0"}
_BYTE_ESCAPE = re.compile(rb"\\x([89A-F][0-9A-F])")
_MYSQL_FIELDS = 4
_CONNECTED = re.compile(r" on (.*?)(?: using [\w/ ]+)?$")
_USE = re.compile(r"\s*USE\s+`?([^`;\s]+)", re.IGNORECASE)


class LoggedQuery(NamedTuple):
    """A query, which is empty if it was too long."""

    session: str
    host: str
    database: str
    query: str
    parameters: Mapping[str, str] | None = None


def postgres_entries(chunks: Iterable[bytes]) -> Iterator[LoggedQuery]:
    """Parse PostgreSQL's log, and attach the parameters to each query. Raises EOFError if the log is incomplete."""
    unbound: dict[str, LoggedQuery] = {}
    for record in _records(chunks, _POSTGRES_BREAK):
        if not (found := _POSTGRES_ENTRY.match(text := record.decode(errors="surrogateescape"))):
            continue
        session, host, database, is_prepared, is_parameters = found.groups()
        body = text[found.end() :].replace("\n\t", "\n") if len(record) < _MAX_ENTRY_BYTES else ""
        if earlier := unbound.pop(session, None):
            if is_parameters:
                earlier = LoggedQuery(session, host, database, body and earlier.query, dict(_PARAMETER.findall(body)))
            yield earlier
        if END in body:
            yield from unbound.values()
            return
        if is_prepared and "$" in body:
            unbound[session] = LoggedQuery(session, host, database, body)
        elif not is_parameters:
            yield LoggedQuery(session, host, database, body)
    raise EOFError


def mysql_entries(chunks: Iterable[bytes]) -> Iterator[LoggedQuery]:
    """Parse the client's output for MYSQL_ENTRIES, in which parameters are already in place. Raises EOFError."""
    databases: dict[str, str] = {}
    for record in _records(chunks, _MYSQL_BREAK):
        row = _CLIENT_ESCAPE.sub(lambda found: _CLIENT_ESCAPES.get(found[1], found[1]), record)
        if b"\\x" in row:  # MariaDB's table holds neither binary values nor emoji
            row = _BYTE_ESCAPE.sub(lambda found: bytes([int(found[1], 16)]), row)
        fields = row.decode(errors="surrogateescape").split("\t", _MYSQL_FIELDS - 1)
        if fields == [END]:
            return
        if len(fields) < _MYSQL_FIELDS:
            continue
        session, client, command, text = fields
        if command == "Quit":
            databases.pop(session, None)
        elif command == "Init DB":
            databases[session] = text
        elif named := _CONNECTED.search(text) if command == "Connect" else _USE.match(text):
            databases[session] = named[1]
        elif command != "Connect" and text:
            host = client.rpartition("[")[2].rstrip("]")
            yield LoggedQuery(session, host, databases.get(session, ""), text if len(record) < _MAX_ENTRY_BYTES else "")
    raise EOFError


def _records(chunks: Iterable[bytes], separator: re.Pattern[bytes]) -> Iterator[bytes]:
    rest = b""
    for chunk in chunks:
        *records, rest = separator.split(rest + chunk)
        yield from records
        if len(rest) > _MAX_ENTRY_BYTES:
            rest = rest[:_MAX_ENTRY_BYTES] + rest[-1:]
    yield rest
