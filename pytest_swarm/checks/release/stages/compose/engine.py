"""Connects to the engine of the user's `docker` command, wherever it runs, and removes what a run leaves there."""

from __future__ import annotations

import contextlib
import dataclasses
import json
import os
import subprocess
import threading
from collections.abc import Iterator, Mapping, Sequence
from typing import TYPE_CHECKING

from pytest_swarm.checks.release.stages.compose.files import File, archive_of, place_in_volume
from pytest_swarm.cluster.compose.compose_program import compose_command
from pytest_swarm.cluster.compose.translation import BadStack, Body
from pytest_swarm.cluster.endpoints import NoSwarm, endpoint_of_context, endpoint_of_host, open_client
from pytest_swarm.cluster.lifecycle.cleanup import remove_owned
from pytest_swarm.cluster.lifecycle.leftovers import repeat_removal
from pytest_swarm.cluster.logs.log_archive import LogArchive
from pytest_swarm.cluster.logs.log_files import LogSource
from pytest_swarm.cluster.services.conditions import parse_timestamp
from pytest_swarm.runtime import clock
from pytest_swarm.runtime.engine_variables import pinned_environment
from pytest_swarm.runtime.errors import ExpectedError
from pytest_swarm.runtime.host.engine_address import EngineAddress, current_context, engine_address
from pytest_swarm.runtime.host.engine_client import allow_slow_transfers, engine_errors, remote_swarm_problem
from pytest_swarm.runtime.host.ownership import LABEL, Owner, OwnerState, owner_state
from pytest_swarm.runtime.one_line import failure_line
from pytest_swarm.runtime.progress import Progress
from pytest_swarm.runtime.signals import defer_interrupts

if TYPE_CHECKING:
    import docker

PROJECT_LABEL = f"{LABEL}.skew"
_CREATE_SECONDS = 300
_REMOVAL_SECONDS = 30.0
_SAME_CLOCK_SECONDS = 0.02


@dataclasses.dataclass(frozen=True)
class ComposeEngine:
    """One run's connection to a Docker Engine. `environment` makes Docker's own programs use the same engine."""

    client: docker.DockerClient
    environment: Mapping[str, str] = dataclasses.field(repr=False)
    owner: Owner = dataclasses.field(default_factory=Owner.current)
    log_archive: LogArchive = dataclasses.field(default_factory=LogArchive)
    started: dict[str, LogSource] = dataclasses.field(default_factory=dict)
    """The containers that have started and are not removed yet, by name."""
    _in_volumes: dict[tuple[str, str], File] = dataclasses.field(default_factory=dict, repr=False)
    _copying: threading.Lock = dataclasses.field(default_factory=threading.Lock)

    @property
    def labels(self) -> dict[str, str]:
        return {**self.owner.labels, PROJECT_LABEL: ""}

    def for_another_stack(self) -> ComposeEngine:
        return ComposeEngine(self.client, self.environment)

    def copy_files(self, container: str, files: Sequence[File]) -> None:
        """Copy files into a container. A file in a shared volume is copied only once, because it may be in use."""
        if not files:
            return
        mounts = self.client.api.inspect_container(container)["Mounts"]
        places = {file: place_in_volume(file, mounts) for file in files}
        with self._copying:
            if missing := [file for file, place in places.items() if not place or self._in_volumes.get(place) != file]:
                self.client.api.put_archive(container, "/", archive_of(missing))
            self._in_volumes.update({place: file for file, place in places.items() if place})

    def clock_offset(self) -> float:
        """Return how many seconds the engine's clock is ahead, or 0 if latency explains the difference."""
        sent = clock.now()
        engine = parse_timestamp(self.client.info()["SystemTime"])
        received = clock.now()
        is_same = sent - _SAME_CLOCK_SECONDS <= engine <= received + _SAME_CLOCK_SECONDS
        return 0.0 if is_same else engine - (sent + received) / 2

    def create(self, model: Body, progress: Progress) -> dict[str, str]:
        """Let Docker Compose create the project, and return each service's container. Raises BadStack."""
        options = ["--env-file", os.devnull, "--project-name", self.owner.name, "--file", "-", "--progress", "plain"]
        command = [*compose_command(progress), *options, "create", "--no-build"]
        environment = {name: value for name, value in self.environment.items() if not name.startswith("COMPOSE_")}
        text = json.dumps(model, ensure_ascii=False).replace("$", "$$").encode()
        try:
            # An interrupted Compose may create containers after the cleanup.
            with defer_interrupts():
                result = subprocess.run(
                    command,
                    input=text,
                    env=environment,
                    capture_output=True,
                    timeout=_CREATE_SECONDS,
                    check=False,
                    start_new_session=True,
                )
        except subprocess.TimeoutExpired:
            raise BadStack(f"docker compose create did not end within {_CREATE_SECONDS} s: check the engine") from None
        if result.returncode:
            raise BadStack(f"docker compose create: {failure_line(result.stderr)}")
        found = self.client.api.containers(all=True, filters={"label": f"{LABEL}={self.owner.label}"})
        return {container["Labels"]["com.docker.compose.service"]: container["Id"] for container in found}


@contextlib.contextmanager
def connected() -> Iterator[ComposeEngine]:
    """Connect as the Docker CLI does. Raises an ExpectedError."""
    environment = pinned_environment()
    context = (
        "" if environment.get("DOCKER_HOST") else environment.get("DOCKER_CONTEXT") or current_context(environment)
    )
    if context == "default":  # the socket of rootless Docker may be the only one
        environment["DOCKER_HOST"] = engine_address().url
        context = ""
        environment.pop("DOCKER_CONTEXT", None)
    endpoint = endpoint_of_context(context) if context else endpoint_of_host(environment["DOCKER_HOST"], environment)
    try:
        client = open_client(endpoint)
    except NoSwarm as error:
        raise NoSwarm(f"{error}; start the Docker Engine, or correct DOCKER_HOST or the Docker context") from None
    with contextlib.closing(client):
        if problem := remote_swarm_problem(client, EngineAddress(endpoint.url, context)):
            raise ExpectedError(problem)
        allow_slow_transfers(client.api)
        yield ComposeEngine(client, environment)


@contextlib.contextmanager
def owning(engine: ComposeEngine, progress: Progress) -> Iterator[None]:
    """Remove the projects of killed runs now, and this run's at the end."""
    networks = engine.client.api.networks(filters={"label": PROJECT_LABEL})
    labels = (network["Labels"].get(LABEL, "") for network in networks)
    for owner in filter(None, set(map(Owner.parse, labels))):
        if owner_state(owner) is OwnerState.DEAD:
            progress(f"removing what the killed run {owner.run} has left")
            with contextlib.suppress(*engine_errors()):  # another run is removing it
                remove_owned(engine.client, owner)
    try:
        yield
    finally:
        with defer_interrupts(), progress.durations.of("removing the stack"):
            # After Compose has failed, the engine may still be creating its containers.
            repeat_removal("stack", lambda: remove_owned(engine.client, engine.owner), _REMOVAL_SECONDS)
