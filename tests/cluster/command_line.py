"""Runs the stock `docker` CLI inside a node, as a user of the cluster would."""

from __future__ import annotations

import dataclasses
import json
import re
import shlex
import time
from collections.abc import Iterator, Sequence
from contextlib import contextmanager
from typing import Any

from pytest_swarm.analysis.phases import Operation
from pytest_swarm.cluster.local import Cluster
from pytest_swarm.cluster.node import Node
from pytest_swarm.cluster.services.service import Service
from pytest_swarm.runtime.waiting import Done, NotYet, wait_until

IMAGE = "docker-swarm-test:1"
COMMAND_SECONDS = "60"
_READ_ONLY = frozenset(("inspect", "ls", "ps", "info", "services"))
# The CLI prints this warning for every image that is in no registry; it is stripped from the result.
_NO_REGISTRY = re.compile(r"image \S+ could not be accessed on a registry.*?versions of the image\.\n*", re.DOTALL)


@dataclasses.dataclass(frozen=True)
class CommandResult:
    """A command's exit status and output."""

    status: int
    output: str
    error: str

    @property
    def lines(self) -> list[str]:
        return self.output.splitlines()


_EMPTY_RESULT = CommandResult(0, "", "")


def docker(node: Node, *arguments: str) -> CommandResult:
    """Run `docker` with the arguments, without a terminal and without a shell."""
    return command(node, "docker", *arguments)


def command(node: Node, *argv: str) -> CommandResult:
    """Run a command in the node. A command that times out is killed, with status 124."""
    status, (output, error) = node.container.exec_run(["timeout", COMMAND_SECONDS, *argv], demux=True)
    return CommandResult(status, (output or b"").decode(), _NO_REGISTRY.sub("", (error or b"").decode()))


def read(node: Node, *argv: str) -> str:
    """Return the output of a read-only command. Raises AssertionError with the command's error if it fails."""
    result = command(node, *argv)
    if result == _EMPTY_RESULT:
        # The host's engine occasionally ends an exec before its output arrives; a read is safe to retry.
        result = command(node, *argv)
    return _output(result, argv)


def succeed(node: Node, *arguments: str) -> str:
    """Run `docker` and return its output. Raises AssertionError with the CLI's error if it fails."""
    argv = ("docker", *arguments)
    text = read(node, *argv) if _READ_ONLY.intersection(arguments[:2]) else _output(command(node, *argv), argv)
    return text.strip()


def rows(node: Node, *arguments: str) -> list[dict[str, Any]]:
    """The rows of a CLI listing command."""
    return [json.loads(line) for line in succeed(node, *arguments, "--format", "{{json .}}").splitlines()]


def _output(result: CommandResult, argv: Sequence[str]) -> str:
    assert result.status == 0, f"{shlex.join(argv)}: {result.error or result.output}"
    return result.output


def request(node: Node, method: str, path: str, body: str | None = None) -> tuple[int, str]:
    """Send a raw request to the node's API, bypassing client validation; return (HTTP status, body)."""
    sent = [] if body is None else ["-H", "Content-Type: application/json", "--data-raw", body]
    address = f"http://localhost/v1.45{path}"
    socket = ["--unix-socket", "/var/run/docker.sock", "--max-time", "30"]
    result = command(node, "curl", "-sg", *socket, "-w", "%{http_code}", "-X", method, *sent, address)
    return int(result.output[-3:]), result.output[:-3]


def remove_services(node: Node) -> None:
    if names := succeed(node, "service", "ls", "--quiet").split():
        succeed(node, "service", "rm", *names)


def begin_update(node: Node, service: str, *arguments: str) -> None:
    """Run `docker service update` without waiting for the update to finish."""
    succeed(node, "service", "update", "--detach", "--no-resolve-image", *arguments, service)


@contextmanager
def recorded_operation(cluster: Cluster, name: str) -> Iterator[None]:
    """Record the block as a named operation, which a load must then overlap."""
    started = time.time()
    yield
    cluster.operations.append(Operation(name, started, time.time()))


def update_and_wait(service: Service, *options: str) -> None:
    """Run `docker service update` as a recorded operation, and wait for convergence."""
    superseded = [task["ID"] for task in service.tasks()]
    with recorded_operation(service.cluster, " ".join(options)):
        succeed(service.cluster.nodes[0], "service", "update", "--detach", "--quiet", *options, service.name)
        service.wait_converged(superseded=superseded)


def wait_for_update(node: Node, service: str, state: str) -> str:
    """Wait until the service's latest update reaches the state, and return its status message."""

    def reached() -> Done[str] | NotYet:
        text = succeed(node, "service", "inspect", "--format", "{{json .UpdateStatus}}", service)
        status = json.loads(text) or {}
        return Done(str(status["Message"])) if status.get("State") == state else NotYet(text)

    return wait_until(reached, what=f"update status {state} of {service}", timeout=60.0)


def tasks_of(node: Node, service: str) -> list[dict[str, str]]:
    """The rows of `docker service ps`, newest first."""
    columns = ("Name", "Image", "Node", "DesiredState", "CurrentState", "Error")
    row = "|".join(f"{{{{.{column}}}}}" for column in columns)
    text = succeed(node, "service", "ps", "--no-trunc", "--format", row, service)
    return [dict(zip(columns, line.split("|"), strict=True)) for line in text.splitlines()]


def containers_of(nodes: Sequence[Node], service: str) -> list[Any]:
    """The running containers of a service, as their engines describe them."""
    filters = {"label": f"com.docker.swarm.service.name={service}", "status": "running"}
    return [each for node in nodes for each in node.client.containers.list(filters=filters, ignore_removed=True)]
