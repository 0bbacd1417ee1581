"""Establishes what `docker stop` does to a slow request to each third-party program, without the shutdown check.

`python -m tests.benchmarks.shutdown.slow_request [NAME...]` confirms the truths in `programs.toml`. It needs root: a
container has no network, and the client runs in a thread that has joined the container's network namespace.
"""

from __future__ import annotations

import contextlib
import ctypes
import http.client
import os
import socket
import ssl
import sys
import threading
import time
from collections.abc import Iterator, Mapping, Sequence
from concurrent.futures import ThreadPoolExecutor
from dataclasses import dataclass
from pathlib import Path

import docker

from tests.benchmarks.releases.programs import ProgramError, run
from tests.benchmarks.shutdown import program_images
from tests.benchmarks.shutdown.programs import PROGRAMS, Program, SlowRequest, Truth

STEPS = 40
STEP_SECONDS = 0.1
STEPS_BEFORE_STOP = 10
"""A request transfers its body in equal steps. Those that follow the start of the stop take 3 s."""
LONG_STEPS = 130
"""For a request that outlasts the grace period."""
UPLOAD_STEP_BYTES = 1024
DOWNLOAD_STEP_BYTES = 1024 * 1024
"""Linux's default send buffer holds at most four steps, so it cannot complete a download for the program."""
RECEIVE_BUFFER_BYTES = 128 * 1024
STARTUP_SECONDS = 60
SOCKET_TIMEOUT_SECONDS = 15
KILLED = 137
RUNS = 2
BUSY_CLIENTS = 8
BUSY_RUNS = 4
GRACE_SECONDS = 10
_CONNECTION_ERRORS = (OSError, http.client.HTTPException)


@dataclass(frozen=True)
class Outcome:
    completed: bool
    """Whether the slow request got a whole response with the expected status."""
    stop_seconds: float
    exit_code: int
    still_serving: bool
    """Whether a new request succeeded once the slow request had ended."""
    detail: str
    survived_seconds: float
    """How long the slow request went on after the start of the stop."""

    @property
    def truth(self) -> Truth:
        if not self.completed:
            return "cuts"
        if self.still_serving and self.exit_code == KILLED:
            return "ignores"
        return "finishes"


class _Client:
    """Sends requests to a program from inside its container's network namespace."""

    def __init__(self, program: Program, steps: int = STEPS) -> None:
        self.program = program
        self.steps = steps
        self.last_step = 0.0
        self.stop_is_due = threading.Event()

    def wait_until_serving(self) -> bool:
        deadline = time.monotonic() + STARTUP_SECONDS
        while time.monotonic() < deadline:
            if self.is_serving():
                return True
            time.sleep(0.2)
        return False

    def is_serving(self) -> bool:
        try:
            with self._connect(timeout=2) as connection:
                connection.request("GET", self.program.path)
                response = connection.getresponse()
                response.read()
        except _CONNECTION_ERRORS:
            return False
        return response.status == 200

    def last_failure_of_busy_clients(self) -> float:
        """Send requests without a pause until the program refuses connections. Return when the last one failed."""
        self.stop_is_due.set()
        with ThreadPoolExecutor(BUSY_CLIENTS) as clients:
            return max(clients.map(self._stay_busy, [True, False] * (BUSY_CLIENTS // 2)))

    def _stay_busy(self, keeps_alive: bool) -> float:
        deadline = time.monotonic() + 2 * GRACE_SECONDS
        last_failure = 0.0
        while time.monotonic() < deadline:
            try:
                with self._connect(SOCKET_TIMEOUT_SECONDS) as connection:
                    while connection.sock is not None and time.monotonic() < deadline:
                        connection.request("GET", self.program.path)
                        connection.getresponse().read()
                        if not keeps_alive:
                            break
            except ConnectionRefusedError:
                break
            except _CONNECTION_ERRORS:
                last_failure = time.monotonic()
        return last_failure

    def send_slowly(self, request: SlowRequest) -> str | None:
        """Return why the request failed, or None if it completed."""
        transfer = self._upload if request.body else self._download
        try:
            with self._connect(SOCKET_TIMEOUT_SECONDS) as connection:
                status = transfer(connection, request)
        except _CONNECTION_ERRORS as error:
            return f"{type(error).__name__}: {error}"
        return None if status == request.status else f"status {status}"

    def _upload(self, connection: http.client.HTTPConnection, request: SlowRequest) -> int:
        body = request.body.rjust(self.steps * UPLOAD_STEP_BYTES, request.padding).encode()
        connection.putrequest(request.method, request.path)
        connection.putheader("Content-Type", request.content_type)
        connection.putheader("Content-Length", str(len(body)))
        connection.endheaders()
        for step in self._paced_steps():
            _reject_early_response(connection.sock)
            connection.send(body[step * UPLOAD_STEP_BYTES : (step + 1) * UPLOAD_STEP_BYTES])
        response = connection.getresponse()
        response.read()
        return response.status

    def _download(self, connection: http.client.HTTPConnection, request: SlowRequest) -> int:
        connection.request(request.method, request.path)
        with connection.getresponse() as response:
            if response.status != request.status:
                return response.status
            for step in self._paced_steps():
                if len(response.read(DOWNLOAD_STEP_BYTES)) < DOWNLOAD_STEP_BYTES:
                    raise http.client.HTTPException(f"the response ended after {step} of {self.steps} steps")
            return response.status

    def _paced_steps(self) -> Iterator[int]:
        started = time.monotonic()
        for step in range(self.steps):
            if step == STEPS_BEFORE_STOP:
                self.stop_is_due.set()
            time.sleep(max(0, started + (step + 1) * STEP_SECONDS - time.monotonic()))
            yield step
            self.last_step = time.monotonic()

    @contextlib.contextmanager
    def _connect(self, timeout: float) -> Iterator[http.client.HTTPConnection]:
        address = ("127.0.0.1", self.program.port)
        with socket.socket() as plain, contextlib.closing(http.client.HTTPConnection(*address)) as connection:
            plain.setsockopt(socket.SOL_SOCKET, socket.SO_RCVBUF, RECEIVE_BUFFER_BYTES)
            plain.settimeout(timeout)
            plain.connect(address)
            connection.sock = _start_tls(plain) if self.program.scheme == "https" else plain
            yield connection


def stop_during_slow_request(
    program: Program,
    *,
    image: str | None = None,
    entrypoint: Sequence[str] | None = None,
    arguments: Sequence[str] | None = None,
    stop_signal: str | None = None,
    grace: int | None = None,
    env: Mapping[str, str] | None = None,
    request: SlowRequest | None = None,
    steps: int = STEPS,
) -> Outcome:
    """Stop a new container while a request, by default the program's first slow request, is in flight.

    `entrypoint` replaces ENTRYPOINT and, as in Docker, discards CMD. `arguments` replaces CMD. `grace` is in seconds.
    """
    options = [f"--env={name}={value}" for name, value in (env or {}).items()]
    if entrypoint:
        options.append(f"--entrypoint={entrypoint[0]}")
    if stop_signal:
        options.append(f"--stop-signal={stop_signal}")
    if grace is not None:
        options.append(f"--stop-timeout={grace}")
    command = [*(entrypoint or ())[1:], *(arguments or ())]
    client = _Client(program, steps)
    with (
        contextlib.closing(docker.from_env()) as engine,
        _serving_container(client, [*options, image or program.image, *command]) as (container, namespace),
    ):
        slow_request = namespace.submit(client.send_slowly, request or program.slow_requests[0])
        later_request = namespace.submit(client.is_serving)
        if not client.stop_is_due.wait(SOCKET_TIMEOUT_SECONDS):
            raise ProgramError(f"{program.name}: the slow request failed before the stop: {slow_request.result()}")
        # On busy cores, the CLI would take a second to start.
        started = time.monotonic()
        engine.api.stop(container)
        stop_seconds = time.monotonic() - started
        failure = slow_request.result()
        return Outcome(
            completed=failure is None,
            stop_seconds=stop_seconds,
            exit_code=int(_inspect(container, "ExitCode")),
            still_serving=later_request.result(),
            detail=failure or "completed",
            survived_seconds=max(0.0, client.last_step - started),
        )


def loses_busy_clients(program: Program) -> bool:
    """Whether a stop under busy clients lasts for its whole grace period, and then ends with a failed request."""
    client = _Client(program)
    with _serving_container(client, [program.image]) as (container, namespace):
        last_failure = namespace.submit(client.last_failure_of_busy_clients)
        client.stop_is_due.wait(SOCKET_TIMEOUT_SECONDS)
        time.sleep(STEPS_BEFORE_STOP * STEP_SECONDS)
        started = time.monotonic()
        run("docker", "stop", container)
        return last_failure.result() > started + GRACE_SECONDS - 1


def run_control(program: Program, request: SlowRequest) -> None:
    """Raise ProgramError unless the request completes when the container is not stopped."""
    client = _Client(program)
    with _serving_container(client, [program.image]) as (_, namespace):
        if failure := namespace.submit(client.send_slowly, request).result():
            raise ProgramError(f"{program.name}: the {request.kind} failed without a stop: {failure}")


@contextlib.contextmanager
def _serving_container(client: _Client, create_arguments: Sequence[str]) -> Iterator[tuple[str, ThreadPoolExecutor]]:
    """Yield a container that serves, and an executor with one thread in its network namespace."""
    container = run("docker", "create", "--network=none", *create_arguments).split()[0]
    try:
        run("docker", "start", container)
        pid = _inspect(container, "Pid")
        with ThreadPoolExecutor(1, initializer=_join_network_namespace, initargs=(pid,)) as namespace:
            if pid == "0" or not namespace.submit(client.wait_until_serving).result():
                log = run("docker", "logs", "--tail=20", container)
                raise ProgramError(f"{client.program.name} does not serve:\n{log}")
            size = str(client.steps * DOWNLOAD_STEP_BYTES)
            run("docker", "exec", "--user=root", container, "truncate", "-s", size, "/data/large.bin")
            yield container, namespace
    finally:
        run("docker", "rm", "--force", "--volumes", container)


def _inspect(container: str, field: str) -> str:
    return run("docker", "inspect", "--format={{.State." + field + "}}", container).strip()


def _join_network_namespace(pid: str) -> None:
    libc = ctypes.CDLL(None, use_errno=True)
    with Path(f"/proc/{pid}/ns/net").open("rb") as namespace:
        if libc.setns(namespace.fileno(), 0) != 0:
            raise OSError(ctypes.get_errno(), os.strerror(ctypes.get_errno()))


def _start_tls(plain: socket.socket) -> ssl.SSLSocket:
    """Start TLS without verification, since the certificates are self-signed."""
    context = ssl.SSLContext(ssl.PROTOCOL_TLS_CLIENT)
    context.check_hostname = False
    context.verify_mode = ssl.CERT_NONE
    return context.wrap_socket(plain)


def _reject_early_response(connection: socket.socket) -> None:
    """Raise if the program has responded or disconnected, because it is then no longer reading the upload."""
    connection.setblocking(False)
    try:
        received = connection.recv(64)
    except (BlockingIOError, ssl.SSLWantReadError):
        return
    finally:
        connection.settimeout(SOCKET_TIMEOUT_SECONDS)
    raise http.client.HTTPException(f"early response {received!r}" if received else "closed during the upload")


def _confirm(program: Program) -> bool:
    """Print each run's outcome. Return whether all runs of the first slow request agree with the recorded truth."""
    confirmed = True
    for request in program.slow_requests:
        run_control(program, request)
        for _ in range(RUNS):
            outcome = stop_during_slow_request(program, request=request)
            differs = outcome.truth != program.truth
            if differs and request is program.slow_requests[0]:
                confirmed = False
            verdict = f"{outcome.truth} (recorded: {program.truth})" if differs else outcome.truth
            stop = f"stop took {outcome.stop_seconds:.1f} s, exit code {outcome.exit_code}"
            sys.stdout.write(f"{program.name} {request.kind}: {verdict}; {stop}; {outcome.detail}\n")
            sys.stdout.flush()
    if program.truth == "finishes":
        losing_stops = sum(loses_busy_clients(program) for _ in range(BUSY_RUNS))
        sys.stdout.write(f"{program.name}: busy clients lost requests in {losing_stops} of {BUSY_RUNS} stops\n")
        confirmed &= bool(losing_stops) == program.loses_busy_clients
    return confirmed


def main(names: Sequence[str]) -> None:
    program_images.build(names)
    if unconfirmed := [name for name in names if not _confirm(PROGRAMS[name])]:
        sys.exit(f"The recorded truth was not confirmed for: {', '.join(unconfirmed)}")


if __name__ == "__main__":
    main(sys.argv[1:] or list(PROGRAMS))
