"""Starts containers from the templates that Docker Compose has created, and waits for them."""

from __future__ import annotations

import contextlib
import dataclasses
import functools
import itertools
import posixpath
import time
from collections.abc import Callable, Collection, Mapping, Sequence
from typing import Any

from pytest_swarm.analysis.log_errors import relevant_line
from pytest_swarm.checks.release.stages.compose.engine import ComposeEngine
from pytest_swarm.checks.release.stages.compose.files import File
from pytest_swarm.cluster.confidential import OutputFilter
from pytest_swarm.cluster.logs.log_files import LogSource
from pytest_swarm.cluster.logs.task_logs import read_lines
from pytest_swarm.cluster.services.conditions import OperationFailed, parse_timestamp
from pytest_swarm.runtime import clock
from pytest_swarm.runtime.host.engine_client import engine_errors
from pytest_swarm.runtime.one_line import one_line
from pytest_swarm.runtime.signals import defer_interrupts
from pytest_swarm.runtime.waiting import DeadlineExceeded, Done, NotYet, wait_until, waiting_for
from pytest_swarm.stack.client.versions import ServiceLine
from pytest_swarm.stack.database.container_access import Container, read_errors
from pytest_swarm.stack.database.servers import server_processes
from pytest_swarm.stack.migrations import may_migrate

POLL_SECONDS = 0.1
NANOSECONDS = 10**9
MAX_RESTARTS = 8
"""The restart limit. With the engine's backoff, it gives a service half a minute to find its dependencies."""
_RELAPSE_SECONDS = 30.0
_MAX_LOG_LINES = 20_000
_LOG_READ_SECONDS = 10.0
_HEALTHCHECK_SECONDS = 30.0
"""The engine's default for both the interval and the timeout."""
_MAX_OUTPUT_CHARACTERS = 300
_numbers = itertools.count(1)


@dataclasses.dataclass(frozen=True, eq=False)
class Template:
    """One version of a service, as a container that never starts. `is_new` is None if the release keeps the service."""

    engine: ComposeEngine
    service: str
    image: str
    container: str
    is_new: bool | None
    aliases: Sequence[str] = ()
    files: Sequence[File] = ()

    @functools.cached_property
    def details(self) -> Mapping[str, Any]:
        return dict(self.engine.client.api.inspect_container(self.container))

    @property
    def may_migrate(self) -> bool:
        """Whether the service's name or command, which may come from the image, suggests that it migrates."""
        config = self.details["Config"]
        return may_migrate(self.service, {"entrypoint": config["Entrypoint"], "command": config["Cmd"]})

    @property
    def healthcheck(self) -> Mapping[str, Any]:
        return self.details["Config"].get("Healthcheck") or {}

    @property
    def health_command(self) -> list[str]:
        """The command of the healthcheck; empty if there is none."""
        kind, *words = self.healthcheck.get("Test") or ["NONE"]
        shell = self.details["Config"].get("Shell") or ["/bin/sh", "-c"]
        return {"CMD": words, "CMD-SHELL": [*shell, *words]}.get(kind, [])

    @property
    def health_interval(self) -> float:
        """The healthcheck's interval in seconds, capped at the engine's default."""
        seconds: float = self.healthcheck.get("Interval", 0) / NANOSECONDS
        return min(seconds or _HEALTHCHECK_SECONDS, _HEALTHCHECK_SECONDS)

    def new_name(self) -> str:
        return self.engine.owner.name_of(f"{self.service[:30]}-task{next(_numbers)}")

    def launch(
        self,
        name: str = "",
        *,
        volumes: Mapping[str, str],
        is_live: bool = False,
        is_monitored: bool = False,
        links: Mapping[str, str] | None = None,
        command: Sequence[str] = (),
    ) -> Task:
        """Start a container. Raises OperationFailed.

        Only a live container has the service's DNS names, and is restarted. `links` maps names to containers that
        replace the live ones for it. `command` replaces the service's, as in `docker compose run`. `volumes` names the
        anonymous volumes by path. The engine runs the healthcheck only if `is_monitored`.
        """
        api = self.engine.client.api
        config = dict(self.details["Config"])
        name = name or self.new_name()
        config |= {"Cmd": arguments_of(command, config["Entrypoint"] or ())} if command else {}
        # The command stays behind NONE, because it may name the database's user.
        disabled = {"Test": ["NONE", *(self.healthcheck.get("Test") or ())]}
        enabled = {**self.healthcheck, "Interval": round(self.health_interval * NANOSECONDS)}
        config["Healthcheck"] = enabled if is_monitored else disabled
        config |= {"Labels": self.engine.labels, "Image": self.details["Image"]}
        if not is_live or self.container.startswith(config["Hostname"]):  # the engine's DNS resolves host names too
            config["Hostname"] = ""
        policy = {"Name": "on-failure", "MaximumRetryCount": MAX_RESTARTS} if is_live else {"Name": "no"}
        first, *others = self.details["NetworkSettings"]["Networks"]
        host = {**self.details["HostConfig"], "RestartPolicy": policy, "NetworkMode": first}
        host["Mounts"] = self.mounts(volumes)
        aliases = list(self.aliases if is_live else ())
        linked = [(to, alias) for alias, to in (links or {}).items()]
        endpoints = api.create_networking_config({first: api.create_endpoint_config(aliases, linked)})
        try:
            with defer_interrupts():  # an interrupted request would create the container after the cleanup
                api.create_container_from_config({**config, "HostConfig": host, "NetworkingConfig": endpoints}, name)
            for network in others:
                api.connect_container_to_network(name, network, aliases=aliases, links=linked)
            self.engine.copy_files(name, self.files)
            api.start(name)
        except engine_errors() as error:
            raise OperationFailed(f"{self.service} ({self.image}) cannot be started: {one_line(error)}") from None
        task = Task(self, name, tuple(command), is_monitored)
        role = "migration" if links is None else "copy"
        label = f"{self.service}.{name.rpartition('-')[2]}"
        self.engine.started[name] = LogSource(
            self.service, label, f"containers/{name}", task.spec, "" if is_live else role
        )
        return task

    def mounts(self, volumes: Mapping[str, str]) -> list[dict[str, Any]]:
        mounts = {mount["Target"].rstrip("/"): mount for mount in self.details["HostConfig"].get("Mounts") or ()}
        for path, name in volumes.items():
            mount = mounts.get(path, {"Type": "volume", "Target": path})
            options = {**(mount.get("VolumeOptions") or {}), "Labels": self.engine.labels}
            mounts[path] = {**mount, "Source": name, "VolumeOptions": options}
        return list(mounts.values())


def arguments_of(command: Sequence[str], entrypoint: Sequence[str]) -> list[str]:
    """Return the command without the image's entrypoint. A user may write the command in full, as for --run-in."""
    is_in_full = list(command[: len(entrypoint)]) == list(entrypoint)
    return list(command[len(entrypoint) :] if is_in_full else command)


def repeats_program(command: Sequence[str], entrypoint: Sequence[str]) -> bool:
    """Whether a command passes the entrypoint's program to itself, as `./manage.py` behind `python manage.py` does."""
    program = posixpath.basename(entrypoint[-1]) if entrypoint else ""
    count = 2 if "." in program else 1  # a script may follow its interpreter
    words = arguments_of(command, entrypoint)[:count]
    return bool(program) and program in map(posixpath.basename, words)


@dataclasses.dataclass(frozen=True, eq=False)
class Task:
    """A container that has been started."""

    template: Template
    name: str
    command: Sequence[str] = dataclasses.field(default=(), repr=False)
    is_monitored: bool = False
    started: float = dataclasses.field(default_factory=time.monotonic)

    @property
    def spec(self) -> Mapping[str, Any]:
        """The settings that masking needs, in the format of a service's specification."""
        config = self.template.details["Config"]
        words = [*(config["Entrypoint"] or ()), *(config["Cmd"] or ()), *self.command]
        container = {"Image": self.template.image, "Env": config["Env"], "Args": words}
        return {"Name": self.template.service, "TaskTemplate": {"ContainerSpec": container}}

    @property
    def container(self) -> Container:
        return Container(self.template.service, self.template.engine.client.api, self.name)

    @property
    def address(self) -> str:
        """The container's first IP address; empty while it is not running."""
        return self.addresses[0]

    @property
    def addresses(self) -> list[str]:
        return [network["IPAddress"] for network in self.container.details["NetworkSettings"]["Networks"].values()]

    def exit_code(self) -> int | None:
        """Return None while the container runs, or is being restarted."""
        state = self.container.details["State"]
        return None if state["Running"] or state["Restarting"] else int(state["ExitCode"])

    def failures(self) -> int:
        """Return how often the container has failed."""
        return int(self.container.details["RestartCount"]) + bool(self.exit_code())

    def is_failing(self) -> bool:
        """Whether the container keeps failing, rather than running clearly longer than its failed attempts did."""
        if not (failures := self.failures()):
            return False
        offset = self.template.engine.clock_offset()

        def is_decided() -> Done[bool] | NotYet:
            if (code := self.exit_code()) is not None or self.failures() > failures:
                return Done(code != 0)
            details = self.container.details
            created = parse_timestamp(details["Created"])
            started = parse_timestamp(details["State"]["StartedAt"])
            has_outlived = clock.now() + offset - started > 2 * (started - created) / failures + 1
            return Done(False) if has_outlived and not details["State"]["Restarting"] else NotYet("it has restarted")

        with contextlib.suppress(DeadlineExceeded):
            what = f"{self.template.service} to keep running"
            return wait_until(is_decided, what=what, timeout=_RELAPSE_SECONDS, interval=POLL_SECONDS)
        return False

    def runs_database_server(self) -> bool:
        with contextlib.suppress(*read_errors()):  # it may have exited
            return bool(server_processes(self.container.processes()))
        return False

    def log(self, since: float, confidential: Collection[str], offset: float = 0.0) -> list[ServiceLine]:
        """Return the lines since a Unix time. The engine's clock is `offset` seconds ahead."""
        template = self.template
        redact = OutputFilter(self.spec, confidential)
        api = template.engine.client.api
        start = max(0.0, since + offset)
        path = f"containers/{self.name}"
        lines = read_lines(api, path, _MAX_LOG_LINES, _LOG_READ_SECONDS, start)
        template.engine.log_archive.keep_around_errors(path, lines)
        return [
            ServiceLine(at - offset, text, redact, template.service, template.is_new)
            for at, text in lines
            if at >= start
        ]

    def explain_exit(self, confidential: Collection[str], mask: Callable[[str], str] = str) -> str:
        log = self.log(0.0, confidential)
        line = relevant_line([line.text for line in log], log[0].redact) if log else ""
        line = mask(line) if line else f"exit code {self.exit_code()}"
        if repeats_program(self.command, self.template.details["Config"]["Entrypoint"] or ()):
            return f"{line}; the image's entrypoint already runs that program: pass only its arguments"
        return line

    def wait_until_exited(self, timeout: float) -> int:
        """Return the exit code. Raises DeadlineExceeded."""

        def has_exited() -> Done[int] | NotYet:
            return NotYet("it still runs") if (code := self.exit_code()) is None else Done(code)

        return wait_until(
            has_exited, what=f"{self.template.service} to exit", timeout=timeout, interval=POLL_SECONDS / 2
        )

    def health_failure(self, confidential: Collection[str]) -> str:
        """Return why the container is not healthy now, or "" if it is."""
        if self.is_monitored:
            health = self.container.details["State"].get("Health") or {}
            is_healthy = health.get("Status") == "healthy"
            output = health["Log"][-1]["Output"] if health.get("Log") else "it has not run yet"
        else:  # the engine would first wait for the interval, which is fixed once the container runs
            try:
                status, text, errors = self.container.run(self.template.health_command, seconds=_HEALTHCHECK_SECONDS)
                is_healthy = status == 0
                output = f"{text}\n{errors}".strip() or f"exit code {status}"
            except read_errors() as error:  # the container is restarting, or the command hangs
                is_healthy = False
                output = one_line(error)
        if is_healthy:
            return ""
        shown = one_line(OutputFilter(self.spec, confidential)(output))[-_MAX_OUTPUT_CHARACTERS:]
        return f"its healthcheck fails: {shown or 'no output'}"

    def remove(self, *, gracefully: bool = False) -> None:
        """Archive the log, and remove the container. If that fails, it is removed with the project."""
        engine = self.template.engine
        api = engine.client.api
        with contextlib.suppress(*engine_errors()):
            if gracefully:
                with waiting_for(f"{self.template.service} to stop within its grace period"):
                    api.stop(self.name)
            if source := engine.started.get(self.name):
                engine.log_archive.read(api, [source], is_final=True)
                engine.started.pop(self.name, None)
            api.remove_container(self.name, force=True, v=True)
