"""Runs the team's test command in a new container of a service, through the Engine API alone."""

from __future__ import annotations

import contextlib
import dataclasses
import io
import os
import tarfile
import threading
import time
from collections.abc import Collection, Mapping
from datetime import datetime
from pathlib import Path, PurePosixPath

from pytest_swarm.checks.release.stages.compose.containers import Task, Template
from pytest_swarm.checks.release.stages.compose.gateway import NETWORK_CONFIG, NETWORK_HOST_CONFIG
from pytest_swarm.checks.release.stages.runner.suite import HOOKS, OUTPUT, REPORT, Results, Suite, SuiteRun, variables
from pytest_swarm.cluster.compose.translation import BadStack
from pytest_swarm.measure.process import GRACE_SECONDS
from pytest_swarm.runtime.host.engine_client import engine_errors
from pytest_swarm.runtime.host.folders import scratch_folder
from pytest_swarm.runtime.signals import defer_interrupts
from pytest_swarm.runtime.waiting import DeadlineExceeded
from pytest_swarm.stack.database.container_access import Container, read_errors

_FOLDER = PurePosixPath("/.swarm-rollout-tests/run")
"""The run's folder in the container. Its parent is a volume, because the root file system may be read-only."""
_SHELL = "/bin/sh"
# The command must not be process 1, which ignores signals.
_ONE_LINE = '/bin/sh -c "$1"; exit'
_LINES = '"$(command -v bash || echo /bin/sh)" -ec "$1"; exit'
_POLL_SECONDS = 0.5


@dataclasses.dataclass(frozen=True)
class SuiteContainer:
    """Runs tests like `docker compose exec`, without the entrypoint, which may migrate or ignore its arguments."""

    template: Template
    volumes: Mapping[str, str]
    gateway: str
    routed: Collection[str]
    """The hosts, as URLs name them, that lead to the version router."""

    def run(self, suite: Suite, base_url: str) -> SuiteRun:
        """Run the suite in a new container. Raises BadStack, and the engine's errors."""
        task = Task(self.template, self.template.new_name())
        offset = self.template.engine.clock_offset()
        with scratch_folder() as own:
            results = Results(suite, own)
            try:
                self._start(task, suite, base_url, own)
                status = _follow(task, results, own, suite.timeout)
                _download(task.container, _FOLDER, own)
            finally:
                with defer_interrupts():
                    task.remove()
            run = results.finish(status, base_url)
        cases = [
            dataclasses.replace(case, started=case.started - offset, finished=case.finished - offset)
            for case in run.cases
        ]
        return dataclasses.replace(run, cases=cases)

    def _start(self, task: Task, suite: Suite, base_url: str, own: Path) -> None:
        template = self.template
        details = self.template.details
        engine = self.template.engine
        volume = {"Type": "volume", "Target": str(_FOLDER.parent), "VolumeOptions": {"Labels": engine.labels}}
        config = {key: value for key, value in details["Config"].items() if key not in NETWORK_CONFIG} | {
            "Image": details["Image"],
            "Entrypoint": [_SHELL, "-c", _LINES if "\n" in suite.command.strip() else _ONE_LINE, "sh"],
            "Cmd": [suite.command],
            "Env": list(map("=".join, self._environment(suite, base_url).items())),
            "Healthcheck": {"Test": ["NONE"]},
            "Labels": engine.labels,
            "Tty": False,
            "OpenStdin": False,
        }
        host = {key: value for key, value in details["HostConfig"].items() if key not in NETWORK_HOST_CONFIG} | {
            "NetworkMode": f"container:{self.gateway}",
            "Mounts": [*template.mounts(self.volumes), volume],
            "Init": False,
        }
        api = engine.client.api
        with defer_interrupts():  # an interrupted request would create the container after the cleanup
            api.create_container_from_config({**config, "HostConfig": host}, task.name)
        if task.container.stat(_SHELL) is None:
            raise BadStack(f"the image of {template.service} has no {_SHELL}: name another service with --run-in")
        engine.copy_files(task.name, template.files)
        api.put_archive(task.name, str(_FOLDER.parent), _archive(own))
        api.start(task.name)

    def _environment(self, suite: Suite, base_url: str) -> dict[str, str]:
        pairs = (variable.partition("=") for variable in self.template.details["Config"]["Env"] or ())
        own = {name: value for name, is_set, value in pairs if is_set}
        # A base URL that already names the entrance may have a path.
        kept = {name: url for name, url in own.items() if url.removeprefix("http://").partition("/")[0] in self.routed}
        return own | variables(suite.command, base_url, _FOLDER, suite.folder or Path.cwd(), own) | kept


def _follow(task: Task, results: Results, own: Path, timeout: float) -> int | None:
    """Return the exit status, or None at the time limit."""
    container = task.container
    deadline = time.monotonic() + timeout
    seen = None
    output = threading.Thread(target=_copy_output, args=(container, own / OUTPUT), name="tests", daemon=True)
    output.start()
    while (status := task.exit_code()) is None and time.monotonic() < deadline:
        with contextlib.suppress(*read_errors()):  # a runner may be replacing the report
            if (state := container.stat(str(_FOLDER / REPORT))) != seen:
                _download(container, _FOLDER / REPORT, own)
                seen = state
        results.read()
        output.join(_POLL_SECONDS)
        time.sleep(0 if output.is_alive() else _POLL_SECONDS / 10)
    if status is None:
        with contextlib.suppress(DeadlineExceeded, *read_errors()):
            container.run([_SHELL, "-c", "kill -INT -1"])  # runners then report the tests that have finished
            task.wait_until_exited(GRACE_SECONDS)
        with contextlib.suppress(*engine_errors()):
            container.api.kill(task.name)
    output.join(GRACE_SECONDS)
    return status


def _copy_output(container: Container, file: Path) -> None:
    with contextlib.suppress(*read_errors()), file.open("wb", buffering=0) as output:
        output.writelines(container.api.logs(container.id, stream=True, follow=True))


def _archive(own: Path) -> bytes:
    def for_any_user(entry: tarfile.TarInfo) -> tarfile.TarInfo:
        entry.mode = 0o777
        entry.uid = 0
        entry.gid = 0
        return entry

    buffer = io.BytesIO()
    with tarfile.open(fileobj=buffer, mode="w") as archive:
        archive.add(own, _FOLDER.name, recursive=False, filter=for_any_user)
        archive.add(own / HOOKS, f"{_FOLDER.name}/{HOOKS}", filter=for_any_user)
    return buffer.getvalue()


def _download(container: Container, path: PurePosixPath, own: Path) -> None:
    """Copy the new reports and records at or below `path`."""
    copied = {}
    with container.archive(str(path)) as entries:
        for entry, content in entries:
            source = path.parent / entry.name
            if content and source.suffix in (".xml", ".jsonl") and ".." not in source.parts:
                file = own / source.relative_to(_FOLDER)
                data = content.read()
                if not (file.exists() and file.read_bytes() == data):
                    file.parent.mkdir(parents=True, exist_ok=True)
                    file.write_bytes(data)
                    copied[source] = file
    for source, file in copied.items():  # an archive has only whole seconds
        if state := container.stat(str(source)):
            written = datetime.fromisoformat(state["mtime"]).timestamp()
            os.utime(file, (written, written))
