"""Recognises a database server in a container, and queries it with its own client, or MongoDB from its node."""

from __future__ import annotations

import contextlib
import dataclasses
import re
from collections.abc import Callable, Collection, Iterable, Iterator, Mapping, Sequence
from typing import Any

from pytest_swarm.cluster.confidential import OutputFilter
from pytest_swarm.cluster.services.listening_ports import listening_ports
from pytest_swarm.runtime.one_line import one_line
from pytest_swarm.stack.database import catalog, mongo_client
from pytest_swarm.stack.database.container_access import Container, Output, Shells, TooLarge, Unreadable, read_errors
from pytest_swarm.stack.database.logins import MONGODB, MYSQL, POSTGRES, DatabaseLogin, declared_ports, logins_for
from pytest_swarm.stack.database.snapshot import Snapshot, Table

_DIALECTS = {"postgres": POSTGRES, "postmaster": POSTGRES, "mysqld": MYSQL, "mariadbd": MYSQL, "mongod": MONGODB}
_CLIENTS = {POSTGRES: ("psql",), MYSQL: ("mariadb", "mysql")}
_SECRET_FILE = re.compile(r"(.*(?:USER|USERNAME|PASS|PASSWORD|PASSWD|DB|DATABASE|URL|URI|DSN))_{1,2}FILE")
_MAX_DATABASES = 50
_MAX_PORTS = 2
_READ_ATTEMPTS = 3
_Run = Callable[[Sequence[str], Mapping[str, str]], Output]
"""Runs the client instead of `DatabaseServer.run`."""


@dataclasses.dataclass(frozen=True)
class DatabaseServer:
    """A database server, and a way to log in. Keep it for later reads: another account may see other tables."""

    container: Container
    dialect: str
    client: str
    login: DatabaseLogin
    port: int | None
    shells: Shells = dataclasses.field(default_factory=Shells, compare=False)

    def read_schema(self, databases: Iterable[str] | None = None) -> Snapshot:
        """Read at least these databases, or all. Raises Unreadable."""
        if self.dialect == MONGODB:  # a collection declares no fields
            found = self.container.run_on_node([mongo_client.__name__], self.mongo_plan()).parsed(dict[str, list[str]])
            return {catalog.name_of(each): {catalog.name_of(name): Table() for name in found[each]} for each in found}
        if self.dialect == MYSQL:
            return catalog.snapshot_of(self.rows(catalog.MYSQL_CATALOG))
        if databases is None:
            databases = [name for (name,) in catalog.checked(self.rows(catalog.POSTGRES_DATABASES), list[tuple[str]])]
        if len(names := sorted(databases)) > (limit := _MAX_DATABASES * self.container.limit_factor):
            raise TooLarge(f"it has more than {limit} databases")
        queries = [catalog.POSTGRES_LONG_QUERY, catalog.POSTGRES_CATALOG]
        return catalog.snapshot_of(row for name in names for row in self.rows(queries, name))

    def mongo_plan(self) -> dict[str, object]:
        """Return how a program on the node reaches the server."""
        user, password, database = dataclasses.astuple(self.login)
        account = {"username": user, "password": password, "authSource": database or "admin"} if user else {}
        return {"pid": self.container.details["State"]["Pid"], "port": self.port, "account": account}

    def command(self, database: str = "", *queries: str) -> tuple[list[str], dict[str, str]]:
        """Return the client's arguments and environment."""
        login = dataclasses.replace(self.login, database=database or self.login.database)
        return catalog.client_command(self.dialect, self.client, login, self.port, *queries)

    def run(self, command: Sequence[str], environment: Mapping[str, str]) -> Output:
        return self.shells.run(lambda *program: (self.container, *program), command, environment)

    def query(self, query: str | Sequence[str], database: str = "", run: _Run | None = None) -> str:
        """Return the client's complete output. Several queries share no transaction. Raises Unreadable."""
        command, environment = self.command(database, *([query] if isinstance(query, str) else query))
        # The engine sometimes ends the stream before the output arrives.
        for _ in range(_READ_ATTEMPTS):
            output = (run or self.run)(command, environment)
            if catalog.rows_of(output.text) is not None:
                return output.text
            if output.status:
                lines = (output.errors or output.text).strip().splitlines() or [f"{self.client} failed"]
                raise Unreadable(next((line for line in lines if "error" in line.lower()), lines[0]))
        raise Unreadable(f"the output of {self.client} was incomplete")

    def rows(self, query: str | Sequence[str], database: str = "", run: _Run | None = None) -> list[list[Any]]:
        """As `query`, for statements that return each row as a JSON array."""
        return catalog.rows_of(self.query(query, database, run)) or []

    def explain(self, error: Exception | str, confidential: Collection[str]) -> str:
        """Return an error's message, or a statement, without secrets."""
        config = self.container.details["Config"]
        words = [*(config.get("Entrypoint") or ()), *(config.get("Cmd") or ())]
        container = {"Image": config.get("Image"), "Env": config.get("Env"), "Args": words}
        spec = {"Name": self.container.service, "TaskTemplate": {"ContainerSpec": container}}
        return one_line(OutputFilter(spec, [*confidential, self.login.password])(str(error)))[:200]


def server_processes(processes: Iterable[tuple[str, str]]) -> list[tuple[str, str]]:
    """Identify a server by its processes: an image may have any name, and may start its server from a script."""
    return [(name, title) for name, title in processes if name in _DIALECTS]


def log_in(
    container: Container,
    processes: Sequence[tuple[str, str]],
    neighbours: Iterable[Container],
    confidential: Collection[str],
    shells: Shells,
) -> tuple[DatabaseServer, Snapshot]:
    """Find an account that can read the schema of the server with these `processes`. Raises Unreadable."""
    dialect = _DIALECTS[processes[0][0]]
    titles = [title for _, title in processes]
    if dialect == MONGODB and container.node is None:
        raise Unreadable("MongoDB is read only in a cluster")
    client = "" if dialect == MONGODB else _find_client(container, dialect, titles)
    healthcheck = (container.details["Config"].get("Healthcheck") or {}).get("Test") or ()
    hints = "\n".join([*titles, " ".join(healthcheck)])
    own = _environment(container)
    others = [_environment(neighbour) for neighbour in neighbours if neighbour is not container]
    logins = logins_for(dialect, own, others, hints)
    ports: list[int] = []

    def addresses() -> Iterator[int | None]:
        # The socket may need no password; TCP works wherever the socket is, and for every operating system user.
        yield None
        ports[:] = ports or _listening_ports(container) or declared_ports(dialect, own, others, hints)
        yield from ports[:_MAX_PORTS]

    errors = []
    for login in logins:
        for port in addresses():
            server = DatabaseServer(container, dialect, client, login, port, shells)
            try:
                return server, server.read_schema()
            except TooLarge:
                raise
            except Unreadable as error:
                message = server.explain(error, [*confidential, *(login.password for login in logins)])
                errors.append((login is logins[0], port is not None, message))
    raise Unreadable(f"{max(errors)[2]}; give the service its user and password in the official image's variables")


def _environment(container: Container) -> dict[str, str]:
    """Return the variables, or none if the container is gone. DB_PASSWORD_FILE supplies DB_PASSWORD."""
    try:
        variables = container.variables
    except read_errors():
        return {}
    for name, path in list(variables.items()):
        if (found := _SECRET_FILE.fullmatch(name)) and path.startswith("/") and (text := container.read_text(path)):
            variables[found[1]] = text.rstrip("\n")
    return variables


def _listening_ports(container: Container) -> list[int]:
    """Return no ports if the image has no `cat`."""
    with contextlib.suppress(*read_errors()):
        tables = container.run(["cat", "/proc/net/tcp", "/proc/net/tcp6"]).text
        return sorted(listening_ports(tables)) if "local_address" in tables else []
    return []


def _find_client(container: Container, dialect: str, titles: Iterable[str]) -> str:
    beside = [title.split()[0].rpartition("/")[0] for title in titles if title.startswith("/")]
    folders = [*beside, *container.variables.get("PATH", "").split(":"), "/usr/local/bin", "/usr/bin"]
    # Clients are rarely in sbin, and each look takes a request.
    ordered = sorted(dict.fromkeys(filter(None, folders)), key=lambda folder: folder.endswith("sbin"))
    files = (f"{folder}/{name}" for folder in ordered for name in _CLIENTS[dialect])
    if client := next(filter(container.stat, files), ""):
        return client
    raise Unreadable(f"its image has no {' or '.join(_CLIENTS[dialect])} in its PATH")
