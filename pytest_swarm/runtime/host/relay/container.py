"""Starts a relay, and opens connections through its standard streams, so that no port is published."""

from __future__ import annotations

import contextlib
import json
import select
import socket
import ssl
import threading
import time
from http import HTTPStatus
from pathlib import Path
from typing import TYPE_CHECKING, Any

from pytest_swarm.runtime.errors import ExpectedError
from pytest_swarm.runtime.host import frames
from pytest_swarm.runtime.host.engine_client import API_TIMEOUT_SECONDS, engine_errors, using_stream
from pytest_swarm.runtime.host.relay import mirror, multiplexer, program
from pytest_swarm.runtime.host.relay.multiplexer import CHUNK_BYTES, Multiplexer
from pytest_swarm.runtime.one_line import failure_line, one_line
from pytest_swarm.runtime.signals import defer_interrupts

if TYPE_CHECKING:
    import docker

Target = tuple[str | int, ...]
"""See `program`."""

# The program arrives on standard input, so it always matches the plugin, even in a cluster of another version.
_LOADER = """
import json, sys, types
for name, source in json.loads(sys.stdin.buffer.readline()):
    module = sys.modules[name] = types.ModuleType(name)
    exec(compile(source, name, "exec"), vars(module))
module.main()
"""
_MAX_ERROR_BYTES = 4096
_WOULD_BLOCK = (BlockingIOError, ssl.SSLWantReadError, ssl.SSLWantWriteError)


class RelayFailed(ExpectedError):
    """The relay did not start. The message is one line."""


class Relay:
    """A running relay. `options` go to `containers.create`, and the shell runs `prelude` before the program.

    Its container removes itself when the connection closes, even if this process is killed. Raises RelayFailed, and
    the engine's errors.
    """

    def __init__(self, host: docker.DockerClient, image: str, *, prelude: str = "", **options: Any) -> None:
        self.has_ended = threading.Event()
        self._container: Any = None
        # With a log driver, the engine would store all traffic, including secrets.
        options |= {"log_config": {"type": "none"}, "stdin_open": True, "auto_remove": True, "detach": False}
        entrypoint = ["sh", "-c", f'{prelude}\nexec python3 -ISc "$0"', _LOADER]
        with contextlib.ExitStack() as on_failure:
            on_failure.callback(self._remove)
            # An interrupted request would still create the container, and leak it.
            with defer_interrupts():
                self._container = host.containers.create(image, entrypoint=entrypoint, **options)
            self._stream = _AttachedStream(self._container)
            on_failure.callback(self._stream.close)
            self._container.start()
            self._stream.start_program()
            on_failure.pop_all()
        self._multiplexer = Multiplexer(self._stream)
        self._thread = threading.Thread(target=self._serve, name="relay", daemon=True)
        self._thread.start()

    def carry(self, connection: socket.socket, target: Target) -> None:
        """Take over a socket, and connect it to the target. It is closed if the target or the relay is gone."""
        self._multiplexer.open(connection, json.dumps(target).encode())

    def connect(self, target: Target) -> socket.socket:
        ours, theirs = socket.socketpair()
        self.carry(theirs, target)
        return ours

    def read(self, target: Target, timeout: float = API_TIMEOUT_SECONDS) -> str:
        """Return all that the target sends. Raises OSError."""
        with self.connect(target) as connection, connection.makefile("r") as response:
            connection.settimeout(timeout)
            if not (text := response.read()):
                raise ConnectionError("the connection to the Docker Engine broke")
        return text

    def disconnect(self) -> None:
        """Close all connections, without a request to the engine."""
        self._multiplexer.stop()
        self._thread.join()

    def close(self) -> None:
        """Remove the container, if the engine can be reached. Its label lets the cleanup find it otherwise."""
        try:
            self._remove()
        finally:
            self.disconnect()

    def _serve(self) -> None:
        with contextlib.closing(self._stream), contextlib.closing(self._multiplexer):
            try:
                with contextlib.suppress(EOFError, OSError):
                    self._multiplexer.run()
            finally:
                # Before the connections close, so that their users can tell why.
                self.has_ended.set()

    def _remove(self) -> None:
        from docker.errors import APIError

        if self._container is None:
            return
        with contextlib.suppress(*engine_errors()):
            try:
                self._container.remove(force=True, v=True)
            except APIError as error:
                if error.status_code == HTTPStatus.CONFLICT:  # it is removing itself
                    self._container.wait(condition="removed", timeout=API_TIMEOUT_SECONDS)


class _AttachedStream:
    """A container's standard input and output. The engine sends the output in frames."""

    def __init__(self, container: Any) -> None:
        self._attachment = container.attach_socket(params={"stdin": 1, "stdout": 1, "stderr": 1, "stream": 1})
        self._socket: socket.socket = getattr(self._attachment, "_sock", self._attachment)
        self.reader = self.writer = self._socket.fileno()
        self._received = bytearray()
        self._errors = b""

    def start_program(self) -> None:
        """Send the program, and wait until it is ready. Raises RelayFailed."""
        modules = (multiplexer, mirror, program)
        sources = [(module.__name__, Path(str(module.__file__)).read_text("utf-8")) for module in modules]
        deadline = time.monotonic() + API_TIMEOUT_SECONDS
        poll = select.poll()
        poll.register(self.reader, select.POLLIN)
        output = b""
        try:
            self._socket.settimeout(API_TIMEOUT_SECONDS)
            self._socket.sendall(json.dumps(sources).encode() + b"\n")
            self._socket.setblocking(False)
            while not output.endswith(program.READY):
                if not poll.poll(max(deadline - time.monotonic(), 0) * 1000):
                    raise TimeoutError(f"no response within {API_TIMEOUT_SECONDS} s")
                output += self.receive()
        except (EOFError, OSError) as error:
            reason = failure_line(self._errors) if self._errors else one_line(error)
            advice = "check that the engine is running, and that no proxy before it blocks `docker attach`"
            raise RelayFailed(f"the container that relays the connections failed: {reason}; {advice}") from None

    def receive(self) -> bytes:
        try:
            data = self._socket.recv(CHUNK_BYTES)
        except _WOULD_BLOCK:
            return b""
        if not data:
            raise EOFError("the connection was closed")
        self._received += data
        output = bytearray()
        while len(self._received) >= frames.HEADER.size:
            source, length = frames.HEADER.unpack_from(self._received)
            end = frames.HEADER.size + length
            if len(self._received) < end:
                break
            if source == frames.STDOUT:
                output += self._received[frames.HEADER.size : end]
            else:
                self._errors = (self._errors + self._received[frames.HEADER.size : end])[-_MAX_ERROR_BYTES:]
            del self._received[:end]
        return bytes(output)

    def send(self, data: bytes) -> int:
        try:
            return self._socket.send(data)
        except _WOULD_BLOCK:
            return 0

    def close(self) -> None:
        with contextlib.suppress(*engine_errors()), using_stream():
            self._attachment._response.close()
        self._socket.close()
