"""Looks into a running container through the Engine API alone: the engine may be remote, and the image has no shell."""

from __future__ import annotations

import base64
import contextlib
import dataclasses
import functools
import json
import math
import select
import shlex
import tarfile
import time
from collections.abc import Callable, Generator, Iterable, Iterator, Mapping, Sequence
from typing import IO, TYPE_CHECKING, Any, NamedTuple, TypeVar

import msgspec

from pytest_swarm.cluster.node_program import KeptPrograms, Program, invocation
from pytest_swarm.runtime.errors import LimitReached, SwarmError
from pytest_swarm.runtime.host.engine_client import engine_errors
from pytest_swarm.runtime.host.frames import STDOUT, read_frames
from pytest_swarm.runtime.one_line import failure_line

if TYPE_CHECKING:
    import docker

_MAX_OUTPUT_BYTES = 64 << 20
_MAX_TEXT_BYTES = 4096
_SEND_BYTES = 16 << 10
_RUN_SECONDS = 60.0  # no less than a whole reading may take, so that its limit is the one reported
_NOT_FOUND = 404
_CONFLICT = 409
_LIST_PROCESSES = 'for each in /proc/[0-9]*/comm; do read -r name <"$each" && echo "$name"; done; exit 0'
_END = "\nend of the command\n"
_Value = TypeVar("_Value")
Launch = tuple["Container", Sequence[str], Mapping[str, str]]
_Launcher = Callable[[Sequence[str], Mapping[str, str]], Launch]
"""Given a program and its variables, returns where to run which command to start it, and with which variables."""


class Unreadable(SwarmError):
    """A database could not be read."""


class TooLarge(Unreadable, LimitReached):
    """One of our own limits has ended the read."""


def read_errors() -> tuple[type[Exception], ...]:
    """Return what reading from a container may raise. The parsers of its output raise ValueError."""
    return (*engine_errors(), Unreadable, tarfile.TarError, RuntimeError, ValueError)


def is_gone(error: Exception) -> bool:
    """Whether the engine has responded that the container was removed, or has stopped."""
    return getattr(error, "status_code", None) in (_NOT_FOUND, _CONFLICT)


class Output(NamedTuple):
    status: int | None
    """None if the command was still running."""
    text: str
    errors: str

    def parsed(self, shape: type[_Value]) -> _Value:
        """Return the JSON that a program has printed. Raises Unreadable with its error, or ValueError."""
        if self.status:
            raise Unreadable(failure_line(self.errors.encode()))
        return msgspec.json.decode(self.text, type=shape)


@dataclasses.dataclass(frozen=True)
class Container:
    """A running container of a service, and the client of the engine that runs it."""

    service: str
    api: docker.APIClient
    id: str
    node: Container | None = None
    """The container of the cluster's node that runs it, which has Python. None on a plain engine."""
    limit_factor: int = 1

    @functools.cached_property
    def details(self) -> Mapping[str, Any]:
        return dict(self.api.inspect_container(self.id))

    @property
    def variables(self) -> dict[str, str]:
        return dict(variable.partition("=")[::2] for variable in self.details["Config"].get("Env") or ())

    def processes(self) -> list[tuple[str, str]]:
        """Return the name and the command line of each process."""
        from docker.errors import APIError

        try:
            # The engine runs its own host's `ps`, which may be BusyBox's.
            rows = self.api.top(self.id, "-e -o pid,comm,args")["Processes"] or ()
        except APIError as error:
            # Without cgroups, a rootless engine cannot list them.
            if not error.is_server_error() or (output := self.run(["sh", "-c", _LIST_PROCESSES])).status:
                raise
            return [(name, name) for name in output.text.splitlines()]
        return [(row[1], row[-1]) for row in rows]

    def run(
        self, command: Sequence[str], environment: Mapping[str, str] | None = None, seconds: float = _RUN_SECONDS
    ) -> Output:
        """Run a program. Its output is cut off if it is too long, or still arrives after `seconds`."""
        run = self.api.exec_create(self.id, list(command), environment=environment)["Id"]
        with self._start(run) as response:
            return self._output(run, _frames(response.raw.read, seconds * self.limit_factor))

    def run_on_node(self, modules: Sequence[str], plan: Mapping[str, object]) -> Output:
        node, command, variables = self.on_node(modules, plan)
        return node.run(command, variables)

    def on_node(self, modules: Sequence[str], plan: Mapping[str, object]) -> Launch:
        """Return how its node's Python runs modules of this package. The `main` of the last reads `PLAN`."""
        assert self.node is not None
        arguments, variables = invocation(modules)
        return self.node, ["python3", *arguments], variables | {"PLAN": json.dumps(plan)}

    def exec_command(self, command: Sequence[str], variables: Iterable[str]) -> list[str]:
        """Return how its node runs a program in it, and passes on these of its own variables."""
        return ["docker", "exec", "--interactive", *(f"--env={name}" for name in variables), self.id, *command]

    def stream(self, command: Sequence[str], environment: Mapping[str, str], seconds: float) -> Generator[bytes]:
        """Run a program, and yield its standard output for at most `seconds`."""
        with self._start(self.api.exec_create(self.id, list(command), environment=environment)["Id"]) as response:
            yield from (data for stream, data in _frames(response.raw.read, seconds) if stream == STDOUT)

    def feed(
        self, command: Sequence[str], environment: Mapping[str, str], data: Iterable[bytes], seconds: float
    ) -> Output:
        """As `run`, with `data` as the input. That must make the program exit: TLS cannot close half a connection."""
        run = self.api.exec_create(self.id, list(command), environment=environment, stdin=True)["Id"]
        stream = self.api.exec_start(run, socket=True)
        connection = getattr(stream, "_sock", stream)
        chunks = iter(data)
        unsent = next(chunks, b"")

        def read(size: int) -> bytes:
            """Send while there is nothing to read: a program whose output is not read stops reading."""
            nonlocal unsent
            received = b""
            while len(received) < size:
                while unsent and select.select([connection], [connection], [], seconds)[:2] == ([], [connection]):
                    unsent = unsent[connection.send(unsent[:_SEND_BYTES]) :] or next(chunks, b"")
                if not (chunk := connection.recv(size - len(received))):
                    break
                received += chunk
            return received

        with contextlib.closing(connection), contextlib.closing(stream._response):
            connection.settimeout(seconds)
            return self._output(run, _frames(read, seconds))

    def follow(self) -> Generator[bytes]:
        """Return the container's output from now until it stops. Unlike its log, this is never rotated."""
        url = self._url(f"containers/{self.id}/attach")
        options = {"stream": 1, "stdout": 1, "stderr": 1}
        response = self.api.post(url, params=options, stream=True, timeout=_RUN_SECONDS)
        response.raise_for_status()
        self.api._disable_socket_timeout(self.api._get_raw_response_socket(response))

        def chunks() -> Generator[bytes]:
            with response:
                if self.details["Config"].get("Tty"):
                    yield from (line.replace(b"\r\n", b"\n") for line in iter(response.raw._fp.readline, b""))
                else:
                    yield from (data for _, data in _frames(response.raw.read, math.inf))

        return chunks()

    def stat(self, path: str) -> Mapping[str, Any] | None:
        """Return a file's `size`, `mtime`, `mode` and `linkTarget`, or None if it does not exist."""
        response = self.api.head(self._archive_url, params={"path": path}, timeout=_RUN_SECONDS)
        header = response.headers.get("X-Docker-Container-Path-Stat")
        return dict(json.loads(base64.b64decode(header))) if header else None

    @contextlib.contextmanager
    def archive(self, path: str) -> Iterator[Iterator[tuple[tarfile.TarInfo, IO[bytes] | None]]]:
        """Stream the entries at and below `path`, if it exists. Leaving the block ends the download."""
        # Compressing would take the engine longer than sending.
        options = {"params": {"path": path}, "headers": {"Accept-Encoding": "identity"}, "timeout": _RUN_SECONDS}
        with self.api.get(self._archive_url, stream=True, **options) as response:
            if response.status_code == _NOT_FOUND:
                yield iter(())
                return
            response.raise_for_status()
            with tarfile.open(fileobj=response.raw, mode="r|", bufsize=1 << 16) as entries:
                yield ((entry, entries.extractfile(entry) if entry.isfile() else None) for entry in entries)

    def read_text(self, path: str, limit: int = _MAX_TEXT_BYTES) -> str:
        """Return the beginning of a file, or "" if it cannot be read."""
        with contextlib.suppress(*read_errors()), self.archive(path) as entries:
            _, file = next(entries, (None, None))
            if file and (content := file.read(limit)):
                return content.decode(errors="replace")
        # An archive does not follow a link, and lacks what is in memory, such as the secrets of Docker's swarm mode.
        with contextlib.suppress(*read_errors()):
            output = self.run(["head", "-c", str(limit), path])
            return "" if output.status else output.text
        return ""

    @contextlib.contextmanager
    def _start(self, run: str) -> Iterator[Any]:
        # docker-py reads the bare socket, and so loses output that arrives together with the headers.
        url = self._url(f"exec/{run}/start")
        body = {"Detach": False, "Tty": False}
        with self.api.post(url, json=body, stream=True, timeout=_RUN_SECONDS * self.limit_factor) as response:
            response.raise_for_status()
            yield response

    def _output(self, run: str, frames: Iterator[tuple[int, bytes]]) -> Output:
        text, errors = _streams(frames)
        return Output(self.api.exec_inspect(run)["ExitCode"], text, errors)

    def _url(self, path: str) -> str:
        return f"{self.api.base_url}/v{self.api.api_version}/{path}"

    @property
    def _archive_url(self) -> str:
        return self._url(f"containers/{self.id}/archive")


class Shells:
    """Starts database clients from shells that stay in their containers, which is quicker than an exec for each.

    No client stays: an idle connection would block DROP DATABASE and a smart shutdown, and publish its statistics late.
    """

    def __init__(self) -> None:
        self._programs = KeptPrograms[Program]()
        self._blocks: list[None] = []  # unlike a counter, a list needs no lock

    @contextlib.contextmanager
    def kept(self) -> Iterator[None]:
        """Use shells during the block. The last block that ends closes them."""
        self._blocks.append(None)
        try:
            yield
        finally:
            self._blocks.pop()
            if not self._blocks:
                self._programs.close()

    def run(self, launcher: _Launcher, command: Sequence[str], environment: Mapping[str, str]) -> Output:
        """As `Container.run`. A command that its shell does not complete runs again, without one."""
        if self._blocks:
            # The image may have no shell. If the container has stopped, the engine says so below.
            with self.kept(), contextlib.suppress(EOFError, ConnectionError):
                variables = (f"{name}={shlex.quote(value)}" for name, value in environment.items())
                return self._run(" ".join([*variables, shlex.join(command)]), *launcher(["sh"], {}))
        container, command, environment = launcher(command, environment)
        return container.run(command, environment)

    def _run(self, line: str, container: Container, command: Sequence[str], variables: Mapping[str, str]) -> Output:
        start = functools.partial(Program, container.api, container.id, command, variables)
        seconds = _RUN_SECONDS * container.limit_factor
        with self._programs.lend(container.api, container.id, start, kind=(command, variables)) as shell:
            shell.write(f"{line} </dev/null; printf ' %s{_END}' $? >&2; printf '{_END}'")
            text, errors = _streams(_frames(functools.partial(shell.read, seconds), seconds), _END.encode())
            if not (text.endswith(_END) and errors.endswith(_END)):
                raise EOFError
        errors, _, status = errors.removesuffix(_END).rpartition(" ")
        return Output(int(status), text.removesuffix(_END), errors)


def _streams(frames: Iterable[tuple[int, bytes]], end: bytes = b"") -> tuple[str, str]:
    """Return a program's output and its errors, until they are too long, or both have this `end`."""
    text = bytearray()
    errors = bytearray()
    for stream, data in frames:
        (text if stream == STDOUT else errors).extend(data)
        if len(text) + len(errors) > _MAX_OUTPUT_BYTES or (end and text.endswith(end) and errors.endswith(end)):
            break
    return text.decode(errors="replace"), errors.decode(errors="replace")


def _frames(read: Callable[[int], bytes], seconds: float) -> Iterator[tuple[int, bytes]]:
    deadline = time.monotonic() + seconds
    for frame in read_frames(read):
        yield frame
        if time.monotonic() > deadline:
            return
