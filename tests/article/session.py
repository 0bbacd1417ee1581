"""Runs the article's commands verbatim on a node, and parses the tables that they print."""

from __future__ import annotations

import datetime
import io
import re
import shlex
import tarfile
from collections.abc import Iterator, Sequence
from concurrent.futures import Future, ThreadPoolExecutor
from contextlib import contextmanager

from pytest_swarm.cluster.node import Node
from pytest_swarm.runtime.waiting import Done, NotYet, wait_until
from tests.cluster.command_line import CommandResult, command

Row = dict[str, str]

SETTLE_SECONDS = 30.0
# A column's title may hold single spaces; the CLI puts at least two between columns.
_TITLE = re.compile(r"\S+(?: \S+)*")
CURL = "curl -s --max-time 20 -H 'Connection: close'"


def run_command(node: Node, line: str) -> CommandResult:
    """Run a command line without a shell."""
    return command(node, *shlex.split(line))


def check_output(node: Node, line: str) -> str:
    """Run a command line and return its output. Raises AssertionError with the command's error if it fails."""
    result = run_command(node, line)
    assert result.status == 0, f"{line}: {result.error or result.output}"
    return result.output.strip()


def put_file(node: Node, path: str, content: bytes) -> None:
    """Write a file into an existing directory on the node."""
    directory, _, name = path.rpartition("/")
    archive = io.BytesIO()
    with tarfile.open(fileobj=archive, mode="w") as target:
        member = tarfile.TarInfo(name)
        member.size, member.mode = len(content), 0o644
        target.addfile(member, io.BytesIO(content))
    node.container.put_archive(directory, archive.getvalue())


def table(text: str) -> list[Row]:
    """The rows of a listing, each as {title: cell}."""
    header, *lines = text.splitlines()
    titles = list(_TITLE.finditer(header))
    begins = [title.start() for title in titles]
    ends = [*begins[1:], None]
    return [
        {title.group(): line[begin:end].strip() for title, begin, end in zip(titles, begins, ends, strict=True)}
        for line in lines
    ]


def tasks(node: Node, service: str) -> list[Row]:
    """The service's tasks whose desired and current states are both Running."""
    rows = table(check_output(node, f"docker service ps --no-trunc {service}"))
    return [row for row in rows if row["DESIRED STATE"] == "Running" and row["CURRENT STATE"].startswith("Running")]


def wait_for_replicas(node: Node, service: str, replicas: str) -> Row:
    """Wait until `docker service ls` shows this replica count for the service."""

    def attempt() -> Done[Row] | NotYet:
        rows = {row["NAME"]: row for row in table(check_output(node, "docker service ls"))}
        row = rows.get(service, {})
        return Done(row) if row.get("REPLICAS") == replicas else NotYet(str(row))

    return wait_until(attempt, what=f"{replicas} replicas of {service}", timeout=SETTLE_SECONDS)


def wait_for_manager_status(node: Node, name: str, *expected_statuses: str) -> None:
    """Wait until `docker node ls` shows one of the statuses for the node of this name."""

    def attempt() -> Done[None] | NotYet:
        rows = table(check_output(node, "docker node ls"))
        status = next(row["MANAGER STATUS"] for row in rows if row["HOSTNAME"] == name)
        return Done(None) if status in expected_statuses else NotYet(repr(status))

    wait_until(attempt, what=f"{name} to be one of {expected_statuses}", timeout=SETTLE_SECONDS)


def blocked_seconds(result: str) -> float:
    """How long the sample service blocked. Its response is two RFC 3339 times: `received,replied`."""
    received, replied = map(datetime.datetime.fromisoformat, result.split(","))
    return (replied - received).total_seconds()


@contextmanager
def apache_bench(node: Node, address: str, users: int, requests: int) -> Iterator[Future[list[str]]]:
    """Emulate `ab -id -c users -n requests` with curl, which every node has: HEAD requests without keep-alive.

    The result is each request's HTTP status, or "000" without a response. It is available when the block exits.
    """
    line = (
        f"{CURL} --head --output /dev/null --write-out '%{{http_code}}\\n' "
        f"--parallel --parallel-immediate --parallel-max {users} http://{address}:8080/?[1-{requests}]"
    )
    with ThreadPoolExecutor(1) as pool:
        yield pool.submit(lambda: run_command(node, line).output.split())


def wait_for_connections(node: Node, requests: int) -> None:
    """Wait until the node's published port has this many established connections."""

    def attempt() -> Done[None] | NotYet:
        line = f"conntrack -L -p tcp --orig-dst {node.address} --dport 8080 --state ESTABLISHED"
        connections = run_command(node, line).output.splitlines()
        return Done(None) if len(connections) >= requests else NotYet(f"{len(connections)} connections")

    wait_until(attempt, what=f"{requests} requests", timeout=SETTLE_SECONDS, interval=0.02)


def only_running_on(node: Node, service: str, names: Sequence[str]) -> Done[None] | NotYet:
    """Whether all tasks of the service run on nodes of these names."""
    strays = [row for row in tasks(node, service) if row["NODE"] not in names]
    return NotYet(str(strays)) if strays else Done(None)
