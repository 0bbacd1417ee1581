"""Runs programs that stay in a container, because each `docker exec` takes 50 to 100 ms of CPU time."""

from __future__ import annotations

import contextlib
import functools
import importlib.resources
import json
import selectors
import threading
import time
from collections.abc import Callable, Iterator, Mapping, Sequence
from typing import Any, Generic, Protocol, TypeVar

from pytest_swarm.runtime.host.frames import STDOUT, read_frames
from pytest_swarm.runtime.one_line import failure_line

_LOADER = """\
import json, os, sys, types
for name, source in json.loads(os.environ["MODULES"]):
    module = sys.modules[name] = types.ModuleType(name)
    exec(source, vars(module))
module.main()
"""
_MAX_IDLE_PROGRAMS = 8
_MAX_IDLE_SECONDS = 30.0
"""On the way to a remote engine, a firewall may drop an idle connection silently."""
_Program = TypeVar("_Program", bound="Program")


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


class Program:
    """A running program in a container, which must end with its input. The methods raise the engine's errors."""

    def __init__(self, api: Any, container_id: str, command: Sequence[str], variables: Mapping[str, str]) -> None:
        run = api.exec_create(container_id, list(command), environment=variables, stdin=True)
        stream = api.exec_start(run["Id"], socket=True)
        self._connection = getattr(stream, "_sock", stream)
        self._cleanup = contextlib.ExitStack()
        for each in (self._connection, stream, stream._response):
            self._cleanup.callback(each.close)

    def write(self, line: str) -> None:
        """Write one line to its input. Unlike a command line, that is not logged, so it may have passwords."""
        self._connection.sendall(f"{line}\n".encode())

    def read(self, timeout: float, size: int) -> bytes:
        self._connection.settimeout(timeout)
        data = b""
        while len(data) < size and (chunk := self._connection.recv(size - len(data))):
            data += chunk
        return data

    def is_silent(self) -> bool:
        """Whether nothing has arrived since the last frame, not even the end of the connection."""
        with selectors.DefaultSelector() as selector:
            selector.register(self._connection, selectors.EVENT_READ)
            return not selector.select(0)

    def close(self) -> None:
        self._cleanup.close()


class NodeProgram(Program):
    """Modules of this package in a node's Python, which exchange JSON lines. The methods also raise RuntimeError."""

    def __init__(self, node: NodeContainer, pid: int | None, modules: Sequence[str]) -> None:
        """It runs in the network of the process `pid`, or else in that of the node."""
        self._node = node
        arguments, variables = invocation(modules)
        command = [*(() if pid is None else ("nsenter", f"--net=/proc/{pid}/ns/net")), "python3", *arguments]
        super().__init__(node.container.client.api, node.container.id, command, variables)

    def send(self, request: Mapping[str, object]) -> None:
        self.write(json.dumps(request))

    def receive(self, timeout: float) -> bytes:
        """Return the next line of its output."""
        output = b""
        errors = b""
        for stream, data in read_frames(functools.partial(self.read, timeout)):
            if stream == STDOUT:
                output += data
            else:
                errors += data
            if output.endswith(b"\n"):
                return output
        raise RuntimeError(f"the probe on {self._node.name} ended: {failure_line(errors)}")


class KeptPrograms(Generic[_Program]):
    """Each concurrent user has a program of its own. The caller closes them."""

    def __init__(self) -> None:
        self._idle: dict[_Program, tuple[object, float]] = {}
        """What each one was started for, and since when it is idle."""
        self._lock = threading.Lock()

    @contextlib.contextmanager
    def lend(self, api: Any, container_id: str, start: Callable[[], _Program], kind: object = "") -> Iterator[_Program]:
        """Yield an idle program of this kind in the container, or else a new one. An error closes it."""
        state = api.inspect_container(container_id)["State"]
        # A paused program would not respond, whereas the engine refuses to start one.
        purpose = (container_id, state["StartedAt"], kind) if state["Status"] == "running" else None
        program = self._take(purpose) or start()
        with contextlib.ExitStack() as unless_kept:
            unless_kept.callback(program.close)
            yield program
            with self._lock:
                if purpose and len(self._idle) < _MAX_IDLE_PROGRAMS:
                    self._idle[program] = purpose, time.monotonic()
                    unless_kept.pop_all()

    def close(self) -> None:
        with self._lock:
            while self._idle:
                self._idle.popitem()[0].close()

    def _take(self, wanted: object) -> _Program | None:
        with self._lock:
            for program, (purpose, since) in reversed([*self._idle.items()]):
                if time.monotonic() - since >= _MAX_IDLE_SECONDS or not program.is_silent():
                    del self._idle[program]
                    program.close()
                elif purpose == wanted:
                    del self._idle[program]
                    return program
        return None
