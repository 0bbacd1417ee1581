"""Where Locust runs: in a container on the cluster's network, or as a process of this machine.

A container is as near to the service as a client can be, and its network is the cluster's alone. A swarm that exists is
reached from here, as its users reach it.
"""

from __future__ import annotations

import contextlib
import json
import os
import shutil
import socket
import subprocess
import sys
from collections.abc import Mapping, Sequence
from concurrent.futures import Future, ThreadPoolExecutor, wait
from pathlib import Path
from typing import TYPE_CHECKING, Any, TypeGuard

import swarm_loadgen
from pytest_swarm.host.engine_client import engine_errors, new_container, start_container
from pytest_swarm.host.writable import write_atomically
from pytest_swarm.images.locust import LOCUST_MOUNT, ensure_locust
from pytest_swarm.load.settings import COMMAND_FILE
from pytest_swarm.runtime.waiting import DeadlineExceeded, Done, NotYet, wait_until

if TYPE_CHECKING:
    from pytest_swarm.cluster.swarm import Swarm
    from pytest_swarm.providers.local import Cluster

PREPARED_MODULE = "swarm_loadgen.launch"
CONTROL_MODULE = "swarm_loadgen.control_target"
_CONTROL_PORT = 8080
_OUTPUT_LINES = 5000
_OUTPUT_BYTES = 1_000_000
_STOP_SECONDS = 5.0
_LOOPBACK = "127.0.0.1"


def has_local_network(cluster: Swarm) -> TypeGuard[Cluster]:
    """Whether containers of ours can be beside its nodes."""
    return cluster.network is not None


class ContainerLauncher:
    """A container on the cluster's network, and another one for the control target.

    `files`, `results` and `user` are the load's folders as Locust sees them.

    Both are started by `prepare`. Locust's container then imports Locust and waits for its command: that goes on while
    others load images and deploy services.
    """

    files = "/opt/load"
    results = "/results"
    user = "/opt/user"

    def __init__(self, cluster: Cluster, name: str, files: Path, results: Path) -> None:
        self._cluster = cluster
        self._name = name
        self._files = files
        self._results = results
        self._control = ControlTarget(cluster, name)
        self._container: Any = None
        self._threads = ThreadPoolExecutor(2, name)
        self._control_start: Future[None] | None = None
        self._locust_start: Future[None] | None = None
        self._has_stopped = False

    def prepare(self, *, is_own_file: bool = False) -> None:
        """Begin with what takes a while and needs to know nothing of the service; a user's own file comes later."""
        self._control_start = self._threads.submit(self._control.start, self._files, self.files)
        if not is_own_file:
            # What a user's file imports, and its environment, may have to be there before Locust.
            command = ["-m", PREPARED_MODULE, f"{self.files}/{COMMAND_FILE}"]
            self._locust_start = self._threads.submit(self._run, command, {}, None)

    def start_control(self) -> str:
        """Start the control target beside the load, and return its HOST:PORT."""
        assert self._control_start is not None
        self._control_start.result()
        return self._control.address

    def start(self, command: Sequence[str], environment: Mapping[str, str], user: Path | None) -> None:
        """Run Locust; `user` is the folder of the user's own file."""
        if self._locust_start is None:
            self._run(["-m", "locust", *command], environment, user)
            return
        _tell_prepared(self._files, command)
        self._locust_start.result()

    def is_running(self) -> bool:
        self._container.reload()
        return bool(self._container.status == "running")

    def exit_code(self) -> int:
        return int(self._container.get_wrapped_container().attrs["State"]["ExitCode"])

    def output(self) -> str:
        printed: bytes = self._container.get_wrapped_container().logs(tail=_OUTPUT_LINES)
        return printed.decode(errors="replace")

    def stop(self, patience: float = 0.0) -> None:
        """End both, Locust not before it has had so many seconds to end by itself. A second time it does nothing."""
        if self._has_stopped:
            return
        self._has_stopped = True
        # What is just being started would stay.
        wait([each for each in (self._control_start, self._locust_start) if each is not None])
        control = self._threads.submit(self._control.stop)
        try:
            self._stop_locust(patience)
        finally:
            self._threads.shutdown()
            control.result()

    def _stop_locust(self, patience: float) -> None:
        container, self._container = self._container, None
        if container is None:
            return
        if patience:
            with contextlib.suppress(DeadlineExceeded, *engine_errors()):
                wait_until(lambda: _has_ended(container), what="the end of Locust", timeout=patience)
        container.stop()

    def _run(self, command: Sequence[str], environment: Mapping[str, str], user: Path | None) -> None:
        cluster = self._cluster
        locust = ensure_locust(cluster.host, cluster.image, cluster.owner, progress=cluster.progress)
        path = ":".join([LOCUST_MOUNT, self.files, *([self.user] if user is not None else [])])
        container = (
            new_container(cluster.image)
            .with_name(cluster.owner.name_of(self._name))
            .with_network(cluster.network)
            .with_envs(**environment, PYTHONDONTWRITEBYTECODE="1", HOME="/tmp", PYTHONPATH=path)
            .with_volume_mapping(locust, LOCUST_MOUNT, "ro")
            .with_volume_mapping(self._files, self.files, "ro")
            .with_volume_mapping(self._results, self.results, "rw")
            .with_command(list(command))
            .with_kwargs(
                entrypoint=["python3"],
                labels=cluster.owner.labels,
                # The results belong to whoever runs pytest, not to root.
                user=f"{os.getuid()}:{os.getgid()}",
                working_dir="/tmp",
            )
        )
        if user is not None:
            container = container.with_volume_mapping(user, self.user, "ro")
        self._container = container
        start_container(self._container)


def _tell_prepared(files: Path, command: Sequence[str]) -> None:
    # As a whole: Locust may look at any time.
    write_atomically(files / COMMAND_FILE, json.dumps(command))


def _has_ended(container: Any) -> Done[None] | NotYet:
    container.reload()
    return NotYet("it runs") if container.status == "running" else Done(None)


class ProcessLauncher:
    """Processes of this machine, with the Locust that the plugin is installed with. It can do the same."""

    def __init__(self, files: Path, results: Path, user: Path | None) -> None:
        self.files = str(files)
        self.results = str(results)
        self.user = str(user or files)
        # Not among the results, which are passed on: it has whatever a user's own file prints.
        self._log = files / "locust.log"
        self._locust: subprocess.Popen[bytes] | None = None
        self._control: subprocess.Popen[bytes] | None = None

    def prepare(self, *, is_own_file: bool = False) -> None:
        if not is_own_file:
            self._run_locust(["-m", PREPARED_MODULE, f"{self.files}/{COMMAND_FILE}"], {})

    def start_control(self) -> str:
        with socket.create_server((_LOOPBACK, 0)) as free:
            port = free.getsockname()[1]
        self._control = self._run(["-m", CONTROL_MODULE, str(port), _LOOPBACK], {}, subprocess.DEVNULL)
        return f"{_LOOPBACK}:{port}"

    def start(self, command: Sequence[str], environment: Mapping[str, str], user: Path | None) -> None:
        if self._locust is None:
            self._run_locust(["-m", "locust", *command], environment)
        else:
            _tell_prepared(Path(self.files), command)

    def is_running(self) -> bool:
        return self._locust is not None and self._locust.poll() is None

    def exit_code(self) -> int:
        return (self._locust.returncode if self._locust is not None else None) or 0

    def output(self) -> str:
        return self._log.read_bytes()[-_OUTPUT_BYTES:].decode(errors="replace")

    def stop(self, patience: float = 0.0) -> None:
        if patience and self._locust is not None:
            with contextlib.suppress(subprocess.TimeoutExpired):
                self._locust.wait(patience)
        processes = [each for each in (self._locust, self._control) if each is not None]
        for process in processes:
            process.terminate()
        for process in processes:
            with contextlib.suppress(subprocess.TimeoutExpired):
                process.wait(_STOP_SECONDS)
                continue
            process.kill()
            process.wait()
        self._locust = self._control = None

    def _run_locust(self, arguments: Sequence[str], environment: Mapping[str, str]) -> None:
        with self._log.open("wb") as log:
            self._locust = self._run(arguments, environment, log)

    def _run(self, arguments: Sequence[str], environment: Mapping[str, str], output: Any) -> subprocess.Popen[bytes]:
        # Python may keep what it compiles here: to compile Locust anew takes longer than to import it.
        return subprocess.Popen(
            [sys.executable, *arguments],
            env={**os.environ, **environment, "PYTHONPATH": os.pathsep.join([self.files, self.user])},
            cwd=self.results,
            stdin=subprocess.DEVNULL,
            stdout=output,
            stderr=subprocess.STDOUT,
            # Ctrl-C is for the one who waits: it ends them in order.
            start_new_session=True,
        )


Launcher = ContainerLauncher | ProcessLauncher


def launcher_for(cluster: Swarm, name: str, files: Path, results: Path, user: Path | None) -> Launcher:
    """Where a load on a service of this swarm runs."""
    return (
        ContainerLauncher(cluster, name, files, results)
        if has_local_network(cluster)
        else ProcessLauncher(files, results, user)
    )


class ControlTarget:
    """A container of its own beside the load's, between `start` and `stop`; `address` is HOST:PORT on their network."""

    def __init__(self, cluster: Cluster, name: str) -> None:
        self._cluster = cluster
        self._name = cluster.owner.name_of(f"{name}-control")
        self._container: Any = None
        self.address = ""

    def start(self, files: Path, mount: str) -> None:
        """Start it from the load's own files; it may take a moment to listen."""
        cluster = self._cluster
        self._container = (
            new_container(cluster.image)
            .with_name(self._name)
            .with_network(cluster.network)
            .with_envs(PYTHONPATH=mount, PYTHONDONTWRITEBYTECODE="1")
            .with_volume_mapping(files, mount, "ro")
            .with_command(["-m", CONTROL_MODULE, str(_CONTROL_PORT)])
            .with_kwargs(entrypoint=["python3"], labels=cluster.owner.labels)
        )
        start_container(self._container)
        wrapped = self._container.get_wrapped_container()
        wrapped.reload()
        address = wrapped.attrs["NetworkSettings"]["Networks"][cluster.network.name]["IPAddress"]
        self.address = f"{address}:{_CONTROL_PORT}"

    def stop(self) -> None:
        """Remove it; without a start that does nothing."""
        if self._container is not None:
            self._container.stop()
            self._container = None


def files_of(cluster: Swarm, load: str) -> Path:
    """The folder of the load of this name. It goes with the cluster if this process is killed."""
    return cluster.directory / "load-files" / load


def copy_generator(target: Path) -> None:
    """Copy the load generator to a folder that the Docker Engine can mount."""
    # A pytest that was killed left its copy in a cluster that is used again, perhaps of other files.
    if target.exists():
        shutil.rmtree(target)
    source = Path(swarm_loadgen.__file__).parent
    shutil.copytree(source, target / source.name, ignore=shutil.ignore_patterns("__pycache__"))
