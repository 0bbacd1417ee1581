"""Runs modules of this package with a node's Python, and exchanges JSON lines."""

from __future__ import annotations

import contextlib
import importlib.resources
import json
import selectors
from collections.abc import Mapping, Sequence
from typing import Any, Protocol

from pytest_swarm.runtime.host.frames import STDOUT, read_frames
from pytest_swarm.runtime.one_line import failure_line

_LOADER = """\
import json, os, sys, types
for name, source in json.loads(os.environ["MODULES"]):
    module = sys.modules[name] = types.ModuleType(name)
    exec(source, vars(module))
module.main()
"""


class NodeContainer(Protocol):
    name: str
    container: Any


def invocation(modules: Sequence[str]) -> tuple[list[str], dict[str, str]]:
    """Return Python's arguments and variables that load the modules in this order, and call `main` of the last."""
    sources = []
    for name in modules:
        package, _, module = name.rpartition(".")
        sources.append((name, importlib.resources.files(package).joinpath(f"{module}.py").read_text("utf-8")))
    return ["-ISc", _LOADER, modules[-1]], {"MODULES": json.dumps(sources)}


class NodeProgram:
    """A running program, which must end with its input. The methods raise RuntimeError and the engine's errors."""

    def __init__(self, node: NodeContainer, pid: int | None, modules: Sequence[str]) -> None:
        """It runs in the network of the process `pid`, or else in that of the node."""
        self._node = node
        arguments, variables = invocation(modules)
        command = [*(() if pid is None else ("nsenter", f"--net=/proc/{pid}/ns/net")), "python3", *arguments]
        api = node.container.client.api
        run = api.exec_create(node.container.id, command, environment=variables, stdin=True)
        stream = api.exec_start(run["Id"], socket=True)
        self._connection = getattr(stream, "_sock", stream)
        self._cleanup = contextlib.ExitStack()
        for each in (self._connection, stream, stream._response):
            self._cleanup.callback(each.close)

    def send(self, request: Mapping[str, object]) -> None:
        """Write one line to its input. Unlike a command line, that is not logged, so it may have passwords."""
        self._connection.sendall(f"{json.dumps(request)}\n".encode())

    def receive(self, timeout: float) -> bytes:
        """Return the next line of its output."""
        self._connection.settimeout(timeout)
        output = b""
        errors = b""
        for stream, data in read_frames(self._read):
            if stream == STDOUT:
                output += data
            else:
                errors += data
            if output.endswith(b"\n"):
                return output
        raise RuntimeError(f"the probe on {self._node.name} ended: {failure_line(errors)}")

    def is_silent(self) -> bool:
        """Whether nothing has arrived since the last line, not even the end of the connection."""
        with selectors.DefaultSelector() as selector:
            selector.register(self._connection, selectors.EVENT_READ)
            return not selector.select(0)

    def close(self) -> None:
        self._cleanup.close()

    def _read(self, size: int) -> bytes:
        data = b""
        while len(data) < size and (chunk := self._connection.recv(size - len(data))):
            data += chunk
        return data
