"""Runs the load generator in a container on the cluster's network, or as a local process.

A local cluster gets a container, which has the shortest path to the service and no unrelated traffic. An existing
swarm gets a process, which reaches it from outside, as its users do.
"""

from __future__ import annotations

import contextlib
import dataclasses
import json
import os
import secrets
import shutil
import socket
import subprocess
import sys
import threading
import time
from collections.abc import Callable, Collection, Mapping, Sequence
from concurrent.futures import Future, ThreadPoolExecutor, wait
from pathlib import Path
from typing import TYPE_CHECKING, Any, TypeGuard

from pytest_swarm.analysis.load_settings.settings import LoadSettings
from pytest_swarm.cluster.host_firewall import host_firewall
from pytest_swarm.cluster.images.locust import GENERATOR, GENERATOR_MOUNT, LOCUST_MOUNT, generator_files
from pytest_swarm.cluster.images.shared_programs import program_mounts
from pytest_swarm.cluster.lifecycle.link import BROKEN, LOADS_MOUNT, LinkStall, loads_mount
from pytest_swarm.load.container_files import FILES_LINK, HOME, RESULTS_LINK, archive_of
from pytest_swarm.load.project.container_copy import CERTIFI_FILES, CERTIFI_LINKS, ContainerCopy, install_packages
from pytest_swarm.load.project.distributions import installed_in
from pytest_swarm.load.project.remedies import Gaps, remedy_for
from pytest_swarm.load.project.scan import LocustProject, scan_project
from pytest_swarm.load.project.search_path import python_path, site_folders
from pytest_swarm.load.project.site_packages import SitePackages
from pytest_swarm.runtime.env_values import values_in_env_files
from pytest_swarm.runtime.host.engine_client import API_TIMEOUT_SECONDS, engine_errors
from pytest_swarm.runtime.host.relay.mirror import Mirror
from pytest_swarm.runtime.host.relay.program import FILES, RESULTS
from pytest_swarm.runtime.host.writable import write_atomically
from pytest_swarm.runtime.one_line import one_line
from pytest_swarm.runtime.program import terminate_all
from pytest_swarm.runtime.secret_values import secret_values
from pytest_swarm.runtime.signals import defer_interrupts
from pytest_swarm.runtime.waiting import DeadlineExceeded, Done, NotYet, wait_until
from swarm_loadgen.config import PROJECT_FILE, Config, UserLocustfile
from swarm_loadgen.masking import Mask, environment_values

if TYPE_CHECKING:
    from pytest_swarm.cluster.local import Cluster
    from pytest_swarm.cluster.swarm import Swarm

CONFIG_FILE = "config.json"
_CONTROL_MODULE = "swarm_loadgen.control_target"
_CONTROL_PORT = 8080
_OUTPUT_LINES = 5000
_OUTPUT_BYTES = 1_000_000
_LOOPBACK = "127.0.0.1"


def has_local_network(cluster: Swarm) -> TypeGuard[Cluster]:
    """Whether the plugin can attach containers to the network of the nodes."""
    return cluster.network is not None


class ContainerLauncher:
    """Runs one container for the generator and one for the control target.

    `files` (input), `results`, `user` (the user's own files) and `locustfile` are paths as the generator sees them. The
    first two are links into a volume, which is mirrored to and from this machine.
    """

    files = FILES_LINK
    results = RESULTS_LINK

    def __init__(
        self, cluster: Cluster, name: str, files: Path, results: Path, project: LocustProject | None = None
    ) -> None:
        self._copy = ContainerCopy(project) if project else None
        self._cluster = cluster
        # Unique, because a broken connection may have left the containers of an earlier load.
        self._name = f"{name}-{secrets.token_hex(2)}"
        self._files = files
        self._results = results
        self._control = ControlTarget(cluster, self._name)
        self._folder = f"{LOADS_MOUNT}/{self._name}"
        self._mirror: Mirror | None = None
        self._fetching = threading.Lock()
        self._has_fetched = False
        self._earlier_interruptions = 0
        self._container: Any = None
        self._threads = ThreadPoolExecutor(2, name)
        self._control_start: Future[None] | None = None
        self._locust_start: Future[None] | None = None
        self._has_stopped = False

    @property
    def confidential(self) -> set[str]:
        return self._cluster.confidential

    @property
    def user(self) -> str:
        return self._copy.place(self._copy.project.folder) if self._copy else self.files

    @property
    def locustfile(self) -> str:
        return self._copy.place(self._copy.project.file) if self._copy else ""

    def prepare(self, environment: Mapping[str, str], *, has_control: bool = True) -> None:
        """Start the containers, so that Locust is imported while the caller deploys services, or waits for them.

        `environment` is for a user's file, which runs only after `start`.
        """
        _create_empty(self._files)
        if has_control:
            self._control_start = self._threads.submit(self._control.start)
        if self._copy is None:
            self._locust_start = self._threads.submit(self._run_builtin)
        else:
            # These steps may take long, so they must not delay an interruption.
            packages = self._packages_of(self._copy)
            self._locust_start = self._threads.submit(self._run_project, environment, packages, self._copy.files())

    def adopt(self, project: LocustProject, environment: Mapping[str, str]) -> bool:
        """After `prepare` without a project, give it one, unless that could have changed how Locust is imported."""
        copy = ContainerCopy(project)
        if environment or project.variables or _own_python_path(project) or self._packages_of(copy).files:
            return False
        assert self._locust_start is not None
        self._locust_start.result()
        self._copy = copy
        self._send_project(copy.files(), {})
        return True

    def start_control(self) -> str:
        """Return HOST:PORT of the control target, once it has started."""
        assert self._control_start is not None
        self._control_start.result()
        return self._control.address

    def start(self, config: Config) -> None:
        link = self._cluster._link
        link.check()
        self._earlier_interruptions = len(link.interruptions)
        _write_config(self._files, config, self.confidential)
        self._mirror = Mirror(link.connect(("load", self._folder)), self._files, self._results)
        if self._locust_start is not None:
            self._locust_start.result()

    def now(self) -> float:
        """Return the time on the generator's clock."""
        return self._cluster._link.clock.now()

    def interruption(self, *, is_final: bool = False) -> str:
        """Return what has made the load's evidence unreliable, or "". `is_final` spends a round trip to be sure."""
        link = self._cluster._link
        if self._mirror is None:
            return ""
        failure = self._mirror.failure
        if is_final or failure is not None:
            link.check()
        if interruptions := link.interruptions[self._earlier_interruptions :]:
            return interruptions[0]
        if failure is None:
            return ""
        if isinstance(failure, EOFError | ConnectionError):
            return BROKEN
        return f"the load's files could not be copied: {one_line(failure)}"

    def stalls(self) -> Sequence[LinkStall]:
        """Return the periods in which changes of the input files did not reach the generator."""
        return tuple(self._cluster._link.stalls)

    def is_running(self) -> bool:
        """Whether Locust is running and can be observed. Once it has exited, all its results are here."""
        if self.interruption():
            return False
        self._container.reload()
        if self._container.status == "running":
            return True
        self._fetch_results()
        return False

    def exit_code(self) -> int:
        return int(self._container.attrs["State"]["ExitCode"])

    def output(self) -> str:
        printed: bytes = self._container.logs(tail=_OUTPUT_LINES)
        return printed.decode(errors="replace")

    def with_remedy(self, error: str) -> str:
        """Append the remedy to an error (`Type: message`) that is about a missing module, file or variable."""
        return _joined(error, self._copy.remedy(error) if self._copy else "")

    def stop(self, timeout: float = 0.0) -> None:
        """Remove both containers, after waiting up to `timeout` for Locust to exit. Idempotent."""
        if self._has_stopped:
            return
        self._has_stopped = True
        # A container that is still starting would be left behind.
        wait([start for start in (self._control_start, self._locust_start) if start is not None])
        control = self._threads.submit(self._control.stop)
        with contextlib.ExitStack() as steps:
            steps.callback(control.result)
            steps.callback(self._threads.shutdown)
            if self._mirror is not None:
                steps.callback(self._mirror.close)
                steps.callback(self._fetch_results)
            if self._container is not None and timeout:
                with contextlib.suppress(DeadlineExceeded, *engine_errors()):
                    wait_until(self._exited, what="the end of Locust", timeout=timeout)
            _remove(self._container)

    def _fetch_results(self) -> None:
        with self._fetching:
            if self._mirror is not None and not self._has_fetched:
                self._mirror.fetch_all(API_TIMEOUT_SECONDS)
                self._has_fetched = True

    def _exited(self) -> Done[None] | NotYet:
        return NotYet("Locust is running") if self.is_running() else Done(None)

    def _packages_of(self, copy: ContainerCopy) -> SitePackages:
        return copy.packages(self._cluster.host.version()["Arch"], self._cluster.progress)

    def _run_builtin(self) -> None:
        self._create({}, [])
        self._fill_and_start()
        installed_in(site_folders())  # cached for a Locust file

    def _run_project(self, environment: Mapping[str, str], packages: SitePackages, files: dict[str, Path]) -> None:
        copy = self._copy
        assert copy is not None
        self._create({**copy.variables, **environment}, list(map(copy.place, _own_python_path(copy.project))))
        self._send_project(files, install_packages(packages, self._container))
        self._fill_and_start()

    def _send_project(self, files: dict[str, Path], links: dict[str, str]) -> None:
        assert self._copy is not None
        with archive_of(files, links) as archive:
            self._container.put_archive("/", archive)
        _write_project(self._files, self._copy.project, self._copy.place)

    def _create(self, environment: Mapping[str, str], path: list[str]) -> None:
        variables = {**environment, "HOME": HOME, "PYTHONPATH": ":".join([GENERATOR_MOUNT, LOCUST_MOUNT, *path])}
        options = {"environment": variables, "working_dir": HOME, "mounts": [loads_mount(self._cluster.owner)]}
        self._container = _python_container(self._cluster, self._name, _command(self.files), **options)

    def _fill_and_start(self) -> None:
        mirrored = {self.files: f"{self._folder}/{FILES}", self.results: f"{self._folder}/{RESULTS}"}
        with archive_of(generator_files() | CERTIFI_FILES, mirrored | CERTIFI_LINKS) as archive:
            self._container.put_archive("/", archive)
        self._container.start()


class ProcessLauncher:
    """Runs local processes, with the Locust that is installed with the plugin. It has ContainerLauncher's interface."""

    def __init__(
        self, files: Path, results: Path, project: LocustProject | None, confidential: set[str] | None = None
    ) -> None:
        self.confidential = set() if confidential is None else confidential
        self.files = str(files)
        self.results = str(results)
        self.user = str(project.folder if project else files)
        self.locustfile = str(project.file) if project else ""
        self._project = project
        # The log contains whatever a user's file prints, so it stays out of the results, which get shared.
        self._log = files / "locust.log"
        self._locust: subprocess.Popen[bytes] | None = None
        self._control: subprocess.Popen[bytes] | None = None

    def prepare(self, environment: Mapping[str, str]) -> None:
        _create_empty(Path(self.files))
        Path(self.files, GENERATOR.name).symlink_to(GENERATOR)
        if self._project is None:
            self._run_locust(_command(self.files, "--preload"), {})
        else:
            _write_project(Path(self.files), self._project, str)
            self._run_locust(_command(self.files), environment)

    def start_control(self) -> str:
        # The process inherits the socket: another one could take a port that is free while Python starts.
        with socket.socket() as bound:
            bound.bind((_LOOPBACK, 0))
            self._control = self._run(["-P", "-m", _CONTROL_MODULE], {}, subprocess.DEVNULL, stdin=bound.fileno())
            return f"{_LOOPBACK}:{bound.getsockname()[1]}"

    def start(self, config: Config) -> None:
        _write_config(Path(self.files), config, self.confidential)

    def now(self) -> float:
        return time.time()

    def interruption(self, *, is_final: bool = False) -> str:
        return ""

    def stalls(self) -> Sequence[LinkStall]:
        return ()

    def is_running(self) -> bool:
        return self._locust is not None and self._locust.poll() is None

    def exit_code(self) -> int:
        return (self._locust.returncode if self._locust is not None else None) or 0

    def output(self) -> str:
        return self._log.read_bytes()[-_OUTPUT_BYTES:].decode(errors="replace")

    def with_remedy(self, error: str) -> str:
        return _joined(error, remedy_for(error, Gaps()))

    def stop(self, timeout: float = 0.0) -> None:
        if timeout and self._locust is not None:
            with contextlib.suppress(subprocess.TimeoutExpired):
                self._locust.wait(timeout)
        terminate_all([process for process in (self._locust, self._control) if process is not None])
        self._locust = self._control = None

    def _run_locust(self, arguments: Sequence[str], environment: Mapping[str, str]) -> None:
        with self._log.open("wb") as log:
            self._locust = self._run(arguments, environment, log)

    def _run(
        self, arguments: Sequence[str], environment: Mapping[str, str], output: Any, stdin: int = subprocess.DEVNULL
    ) -> subprocess.Popen[bytes]:
        inherited = python_path() if self._project else []
        # Bytecode caching stays on: compiling Locust takes longer than importing it.
        return subprocess.Popen(
            [sys.executable, *arguments],
            env={**os.environ, **environment, "PYTHONPATH": os.pathsep.join([self.files, *map(str, inherited)])},
            cwd=self._project.working_directory if self._project else self.results,
            stdin=stdin,
            stdout=output,
            stderr=subprocess.STDOUT,
            # Ctrl-C must reach only the plugin, which stops these processes in order.
            start_new_session=True,
        )


Launcher = ContainerLauncher | ProcessLauncher


def project_of(cluster: Swarm, settings: LoadSettings) -> LocustProject:
    """Scan a load's Locust file, and have the cluster mask the secrets that it inherits."""
    assert settings.locustfile is not None
    project = scan_project(settings.locustfile, settings.options, settings.env)
    cluster.confidential.update(secret_values(project.variables.items()), values_in_env_files(project.named_paths))
    return project


def launcher_for(cluster: Swarm, name: str, files: Path, results: Path, settings: LoadSettings) -> Launcher:
    project = None if settings.locustfile is None else project_of(cluster, settings)
    if has_local_network(cluster):
        return ContainerLauncher(cluster, name, files, results, project)
    return ProcessLauncher(files, results, project, cluster.confidential)


def output_mask(launcher: Launcher, environment: Mapping[str, str]) -> Mask:
    """Return the mask for what Locust prints. `environment` has the load's own variables."""
    return Mask.of([*environment_values({**os.environ, **environment}), *launcher.confidential])


class ControlTarget:
    """The container of the control target. `address` is its HOST:PORT on the cluster's network."""

    def __init__(self, cluster: Cluster, name: str) -> None:
        self._cluster = cluster
        self._name = f"{name}-control"
        self._container: Any = None
        self.address = ""

    def start(self) -> None:
        """Start the container. The server may take a moment to listen."""
        source = (GENERATOR / "control_target.py").read_text(encoding="utf-8")
        self._container = _python_container(self._cluster, self._name, ["-c", source, str(_CONTROL_PORT)])
        self._container.start()
        self._container.reload()
        address = self._container.attrs["NetworkSettings"]["Networks"][self._cluster.network.name]["IPAddress"]
        self.address = f"{address}:{_CONTROL_PORT}"

    def stop(self) -> None:
        _remove(self._container)
        self._container = None


def files_of(cluster: Swarm, load: str) -> Path:
    """Return a load's input folder. If this process is killed, the folder is removed with the cluster."""
    return cluster.directory / "load-files" / load


def _create_empty(folder: Path) -> None:
    # A reused cluster may hold the files of a pytest process that was killed.
    if folder.exists():
        shutil.rmtree(folder)
    folder.mkdir(parents=True)


def _command(files: str, *options: str) -> list[str]:
    # The project must not shadow Locust's imports: -P omits the working directory.
    return ["-P", "-m", "swarm_loadgen.launch", *options, f"{files}/{CONFIG_FILE}"]


def _own_python_path(project: LocustProject) -> list[Path]:
    return [folder for folder in python_path() if folder in project.search_path]


def _write_project(files: Path, project: LocustProject, place: Callable[[Path], str]) -> None:
    folders = [project.working_directory, *project.search_path]
    write_atomically(files / PROJECT_FILE, json.dumps(list(map(place, folders))))


def _joined(error: str, remedy: str) -> str:
    return f"{error.rstrip(':. ')}; {remedy}" if remedy else error


def _write_config(files: Path, config: Config, confidential: Collection[str]) -> None:
    # The load of a Locust file has its own values, which stay the same when it restarts.
    if not isinstance(config.workload, UserLocustfile) or config.workload.only_sweeps:
        config = dataclasses.replace(config, confidential=sorted(confidential))
    # Written atomically, because the generator reads the file as soon as it exists.
    write_atomically(files / CONFIG_FILE, config.to_json())


def _python_container(cluster: Cluster, name: str, command: Sequence[str], **options: Any) -> Any:
    options |= {"name": cluster.owner.name_of(name), "labels": cluster.owner.labels, "network": cluster.network.name}
    options["mounts"] = [*options.get("mounts", ()), *program_mounts(cluster.host, cluster.image)]
    # A Locust file may name a database too. Bash keeps the variables whose names other shells would drop.
    firewall = host_firewall(cluster.network.attrs, cluster._host_ports)
    options["entrypoint"] = ["bash", "-c", '/usr/sbin/nft "$1" && exec python3 "${@:2}"', "bash", firewall]
    # An interrupted request would still create the container, and leak it.
    with defer_interrupts():
        return cluster.host.containers.create(cluster.image, list(command), cap_add=["NET_ADMIN"], **options)


def _remove(container: Any) -> None:
    """If the engine cannot be reached, the container is removed later, with the cluster."""
    if container is not None:
        with contextlib.suppress(*engine_errors()):
            container.remove(force=True, v=True)
