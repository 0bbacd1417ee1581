"""Finds the PostgreSQL, MySQL and MariaDB servers of a stack, and reads their schemas with their own clients."""

from __future__ import annotations

import contextlib
import dataclasses
import re
from collections.abc import Iterable, Iterator, Mapping, Sequence
from typing import TYPE_CHECKING, Any

from pytest_swarm.audits.schema_comparison import Snapshot
from pytest_swarm.cluster.conditions import ApiObject, is_running
from pytest_swarm.cluster.confidential import OutputFilter
from pytest_swarm.cluster.node import Node
from pytest_swarm.observers import database_catalog as catalog
from pytest_swarm.observers.database_logins import MYSQL, POSTGRES, Login, logins_for
from pytest_swarm.observers.service_inspection import listening_ports
from pytest_swarm.runtime.errors import SwarmError
from pytest_swarm.runtime.one_line import one_line

if TYPE_CHECKING:
    from pytest_swarm.providers.local import Cluster

_DIALECTS = {"postgres": POSTGRES, "postmaster": POSTGRES, "mysqld": MYSQL, "mariadbd": MYSQL}
_CLIENTS = {POSTGRES: ("psql",), MYSQL: ("mariadb", "mysql")}
# A line for each server process on a node: its PID, name, program, cgroups (which name its container) and title.
_LIST_SERVERS = rf"""
for file in $(grep -lxE '{"|".join(_DIALECTS)}' /proc/[0-9]*/comm 2>/dev/null); do
  d=${{file%/comm}}
  echo "${{d#/proc/}}|$(cat $file)|$(readlink $d/exe)|$(tr '\n' ' ' <$d/cgroup)|$(tr '\0\n' '  ' <$d/cmdline)"
done 2>/dev/null
echo end
"""
_FIRST_EXECUTABLE = """
root=$1; shift
for f; do if [ -x "$root$f" ] || [ -L "$root$f" ]; then echo "$f"; break; fi; done
echo
"""
_SECRET_FILE = re.compile(r"(.*(?:USER|USERNAME|PASS|PASSWORD|PASSWD|DB|DATABASE|URL|URI|DSN))_{1,2}FILE")
_MAX_DATABASES = 20
_MAX_PORTS = 2
_READ_ATTEMPTS = 3


class Unreadable(SwarmError):
    """A database's schema could not be read."""


@dataclasses.dataclass(frozen=True)
class Container:
    """A running task's container."""

    service: ApiObject
    node: Node
    id: str
    pid: int

    def config(self) -> Mapping[str, Any]:
        return dict(self.node.client.api.inspect_container(self.id)["Config"])

    def environment(self) -> dict[str, str]:
        """Return the variables. As in the official images, DB_PASSWORD_FILE supplies DB_PASSWORD."""
        variables = dict(each.partition("=")[::2] for each in self.config().get("Env") or ())
        for name, path in list(variables.items()):
            if (found := _SECRET_FILE.fullmatch(name)) and path.startswith("/"):
                with contextlib.suppress(RuntimeError):
                    content = self.node.read_command(["head", "-c", "4096", f"/proc/{self.pid}/root{path}"])
                    variables[found[1]] = content.rstrip("\n")
        return variables


@dataclasses.dataclass(frozen=True)
class Server:
    """A database server. `titles` are the command lines of its processes."""

    container: Container
    dialect: str
    program: str
    titles: str


def running_containers(cluster: Cluster, services: Sequence[ApiObject]) -> list[Container]:
    """Return one container of each service that has a running task on a reachable node."""
    by_id = {each["ID"]: each for each in services}
    nodes = {node_id: cluster.node(name) for name, node_id in cluster.node_ids().items()}
    found = {}
    for task in cluster.api.tasks(filters={"service": list(by_id)}) if by_id else ():
        if is_running(task) and not (node := nodes[task["NodeID"]]).is_down:
            status = task["Status"]["ContainerStatus"]
            found[task["ServiceID"]] = Container(by_id[task["ServiceID"]], node, status["ContainerID"], status["PID"])
    return list(found.values())


def find_servers(containers: Sequence[Container]) -> Iterator[Server]:
    """Identify servers by their processes: an image may have any name, and may start its server from a script."""
    for node in dict.fromkeys(each.node for each in containers):
        rows = [line.split("|", 4) for line in node.read_command(["sh", "-c", _LIST_SERVERS]).splitlines()[:-1]]
        for container in containers:
            if own := [row for row in rows if len(row) == 5 and container.id in row[3] and row[1] in _DIALECTS]:
                yield Server(container, _DIALECTS[own[0][1]], own[0][2], "\n".join(row[4] for row in own))


def read_schema(
    server: Server, neighbours: Iterable[Container], confidential: Iterable[str], login: Login | None = None
) -> tuple[Snapshot, Login]:
    """Return the schema, and the account that could read it. Pass that `login` later: another may see other tables.

    Raises Unreadable.
    """
    container, config = server.container, server.container.config()
    client = _find_client(server, config)
    if login is None:
        hints = f"{server.titles}\n{' '.join((config.get('Healthcheck') or {}).get('Test') or ())}"
        others = [each.environment() for each in neighbours if each is not container]
        logins = logins_for(server.dialect, container.environment(), others, hints)
    else:
        logins = [login]
    tables = container.node.read_command(["sh", "-c", f"cat /proc/{container.pid}/net/tcp*"])
    errors = []
    for each in logins:
        # The socket may need no password; TCP works wherever the socket is, and for every operating system user.
        for port in (None, *sorted(listening_ports(tables))[:_MAX_PORTS]):
            try:
                return catalog.snapshot_of(_read_catalog(server, client, each, port)), each
            except Unreadable as error:
                errors.append((each is logins[0], port is not None, str(error)))
    redact = OutputFilter(container.service["Spec"], [*confidential, *(each.password for each in logins)])
    advice = "" if login else "; give the service its user and password in the official image's variables"
    raise Unreadable(f"{one_line(redact(max(errors)[2]))[:200]}{advice}")


def _find_client(server: Server, config: Mapping[str, Any]) -> str:
    path = next((each[5:] for each in config.get("Env") or () if each.startswith("PATH=")), "")
    folders = [server.program.rpartition("/")[0], *path.split(":"), "/usr/local/bin", "/usr/bin"]
    names = _CLIENTS[server.dialect]
    files = [f"{folder}/{name}" for name in names for folder in folders]
    root = f"/proc/{server.container.pid}/root"
    if client := server.container.node.read_command(["sh", "-c", _FIRST_EXECUTABLE, "sh", root, *files]).strip():
        return client
    raise Unreadable(f"its image has no {' or '.join(names)}")


def _read_catalog(server: Server, client: str, login: Login, port: int | None) -> list[list[Any]]:
    if server.dialect == MYSQL:
        return _query(server, client, login, port, catalog.MYSQL_CATALOG)
    names = sorted(name for (name,) in _query(server, client, login, port, catalog.POSTGRES_DATABASES))
    if len(names) > _MAX_DATABASES:
        raise Unreadable(f"it has more than {_MAX_DATABASES} databases")
    logins = [dataclasses.replace(login, database=name) for name in names]
    return [row for each in logins for row in _query(server, client, each, port, catalog.POSTGRES_CATALOG)]


def _query(server: Server, client: str, login: Login, port: int | None, query: str) -> list[list[Any]]:
    api = server.container.node.client.api
    command, environment = catalog.client_command(server.dialect, client, login, port, query)
    # The engine sometimes ends the stream before the output arrives.
    for _ in range(_READ_ATTEMPTS):
        run = api.exec_create(server.container.id, command, environment=environment)["Id"]
        output, errors = (bytes(each or b"").decode(errors="replace") for each in api.exec_start(run, demux=True))
        if (rows := catalog.rows_of(output)) is not None:
            return rows
        if api.exec_inspect(run)["ExitCode"]:
            lines = (errors or output).strip().splitlines() or [f"{client} failed"]
            raise Unreadable(next((line for line in lines if "error" in line.lower()), lines[0]))
    raise Unreadable(f"the output of {client} was incomplete")
