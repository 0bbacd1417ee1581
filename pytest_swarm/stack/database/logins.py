"""Derives the accounts of a stack's database from what the stack itself declares. Pure."""

from __future__ import annotations

import dataclasses
import re
from collections.abc import Iterable, Iterator, Mapping
from urllib.parse import unquote

POSTGRES = "postgres"
MYSQL = "mysql"
MONGODB = "mongodb"

_MAX_LOGINS = 8
_SCHEMES = {POSTGRES: r"postgres\w*|postgis|pgsql|psql", MYSQL: r"mysql\w*|mariadb", MONGODB: "mongodb"}
_USER_VARIABLE = re.compile(
    r"(.*(?:POSTGRES|PG|MYSQL|MARIADB|MONGO|DB|DATABASE|DATASOURCE).*?)USER(?:NAME)?", re.IGNORECASE
)
_ROOT_PASSWORDS = {
    POSTGRES: ("POSTGRESQL_POSTGRES_PASSWORD", "POSTGRES_PASSWORD", "POSTGRESQL_PASSWORD", "PGPASSWORD"),
    MYSQL: ("MARIADB_ROOT_PASSWORD", "MYSQL_ROOT_PASSWORD"),
    MONGODB: ("MONGO_INITDB_ROOT_PASSWORD", "MONGODB_ROOT_PASSWORD"),
}
# PostgreSQL shows each client's user and database in the title of a process, and healthchecks name a user.
_SESSION_TITLE = re.compile(r"postgres: (?:\S+: )?(\S+) (\S+) (?:\[local\]|\S+\(\d+\))")
_USER_OPTION = re.compile(r"(?:\s-U ?|--username[= ])[\"']?(\w[\w.-]*)")
_PORT_OPTION = re.compile(r"(?:\s-[pP] ?|\bport[= ])(\d{2,5})\b")
_PORT_VARIABLE = re.compile(r".*(?:POSTGRES|PG|MYSQL|MARIADB|DB|DATABASE).*PORT(?:_NUMBER)?")
_DEFAULT_PORTS = {POSTGRES: 5432, MYSQL: 3306, MONGODB: 27017}

Environment = Mapping[str, str]


@dataclasses.dataclass(frozen=True)
class DatabaseLogin:
    user: str
    password: str = dataclasses.field(default="", repr=False)
    database: str = ""


def logins_for(dialect: str, own: Environment, others: Iterable[Environment], hints: str = "") -> list[DatabaseLogin]:
    """Return the accounts to try, the administrator first: in MySQL, others see only their own tables.

    `own` is the environment of the database's container. `hints` has its process titles and its healthcheck.
    """
    password = next(filter(None, map(own.get, _ROOT_PASSWORDS[dialect])), "")
    administrator = {
        POSTGRES: own.get("POSTGRES_USER") or "postgres",
        MYSQL: "root",
        MONGODB: own.get("MONGO_INITDB_ROOT_USERNAME", "root") if password else "",
    }
    found = [DatabaseLogin(administrator[dialect], password)]
    for environment in (own, *others):
        found += [*_in_urls(dialect, environment), *_in_variables(environment)]
    if dialect == POSTGRES:
        found += [DatabaseLogin(user, password, database) for user, database in _SESSION_TITLE.findall(hints)]
        found += [DatabaseLogin(user, password) for user in _USER_OPTION.findall(hints)]
    if dialect == MONGODB:  # an account belongs to the database that it uses, or to `admin`
        found = [each for login in found for each in (login, dataclasses.replace(login, database=""))]
    return list(dict.fromkeys(found))[:_MAX_LOGINS]


def declared_ports(dialect: str, own: Environment, others: Iterable[Environment], hints: str = "") -> list[int]:
    """Return the ports on which the server may listen, the most likely first."""
    url = re.compile(rf"\b(?:{_SCHEMES[dialect]})(?:\+\w+)?://(?:\S*@)?[^\s/@:]+:(\d+)(?![^\s/?])")
    found = _PORT_OPTION.findall(hints)
    for environment in (own, *others):
        for name, value in environment.items():
            found += [value] if _PORT_VARIABLE.fullmatch(name) and value.isdecimal() else url.findall(value)
    return list(dict.fromkeys([*map(int, found), _DEFAULT_PORTS[dialect]]))


def _in_urls(dialect: str, environment: Environment) -> Iterator[DatabaseLogin]:
    url = re.compile(rf"\b(?:{_SCHEMES[dialect]})(?:\+\w+)?://([^\s:/@]+)(?::(\S*))?@[^\s/@]*(?:/([^\s?]*))?")
    for value in environment.values():
        if found := url.search(value):
            yield DatabaseLogin(*(unquote(part or "") for part in found.groups()))


def _in_variables(environment: Environment) -> Iterator[DatabaseLogin]:
    """Yield the accounts in variables with a common prefix, such as DB_USER, DB_PASSWORD and DB_NAME."""
    upper = {name.upper(): value for name, value in environment.items()}
    for name, user in upper.items():
        if user and (found := _USER_VARIABLE.fullmatch(name)):
            password, database = (
                next(filter(None, (upper.get(found[1] + suffix) for suffix in suffixes)), "")
                for suffixes in (("PASSWORD", "PASS", "PASSWD", "PWD"), ("DB", "DATABASE", "NAME"))
            )
            yield DatabaseLogin(user, password, database)
