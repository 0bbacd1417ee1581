"""Records which containers behind a local port start and stop during an update, from `docker events`.

Without Docker, or for a port on another machine, nothing is recorded. The `docker` command is only ever pointed at a
local socket, because the current context may be production.
"""

from __future__ import annotations

import contextlib
import json
import os
import re
import shutil
import socket
import subprocess
from collections.abc import Iterable, Mapping, Sequence, Set
from pathlib import Path
from typing import Any

from pytest_swarm.analysis.phases import Replacement
from pytest_swarm.runtime.program import terminate_all

_SOCKETS = ("/var/run/docker.sock", "~/.docker/run/docker.sock")
_FILTERS = ("--filter", "type=container", "--filter", "event=start", "--filter", "event=die")
_TIMEOUT = 5.0
_REPLACEMENTS_MAX = 50
_EVENT_KEYS = {"Action", "Actor", "timeNano"}
_PUBLISHED = re.compile(r":(\d+)(?:-(\d+))?->")
_SWARM_SERVICE = re.compile(r"(?:^|,)com\.docker\.swarm\.service\.name=([^,]*)")
_DEFAULT_NETWORKS = frozenset({"", "bridge", "host", "none", "ingress"})
"""Networks that unrelated containers share."""


class ContainerEvents:
    """Writes Docker's events to a file between `start` and `stop`."""

    def __init__(self, file: Path, host: str, port: int) -> None:
        self._file = file
        self._host = host
        self._port = port
        self._docker: list[str] = []
        self._before: Set[str] = frozenset()
        self._process: subprocess.Popen[bytes] | None = None

    def start(self) -> None:
        address = _local_engine()
        if address is None or shutil.which("docker") is None or not _is_local(self._host):
            return
        self._docker = ["docker", "--host", address]
        self._before = self._container_ids()
        with contextlib.suppress(OSError), self._file.open("wb") as output:
            self._process = subprocess.Popen(
                [*self._docker, "events", *_FILTERS, "--format", "{{json .}}"],
                stdin=subprocess.DEVNULL,
                stdout=output,
                stderr=subprocess.DEVNULL,
                start_new_session=True,  # Ctrl-C is meant for the deploy command
            )

    def stop(self) -> list[Replacement]:
        """Stop recording and return the replacements. A second call returns none."""
        process = self._process
        self._process = None
        if process is None:
            return []
        terminate_all([process])
        # A container that both started and stopped during the update was not a server.
        relevant = self._before | self._container_ids()
        events = _json_lines(self._file.read_text(encoding="utf-8", errors="replace"))
        return pair_replacements(
            event for event in events if set(event) >= _EVENT_KEYS and event["Actor"]["ID"] in relevant
        )

    def _container_ids(self) -> Set[str]:
        containers = self._list(["ps", "--no-trunc"], "ID", "Ports", "Networks", "Labels")
        ids = containers_behind(self._port, containers)
        return ids or containers_behind(self._port, containers, self._list(["service", "ls"], "Name", "Ports"))

    def _list(self, arguments: Sequence[str], *fields: str) -> list[dict[str, Any]]:
        # With all fields, Docker computes the size of each container, which takes seconds.
        template = ",".join(f'"{field}":{{{{json .{field}}}}}' for field in fields)
        command = [*self._docker, *arguments, "--format", f"{{{template}}}"]
        with contextlib.suppress(OSError, subprocess.TimeoutExpired):
            return _json_lines(subprocess.run(command, capture_output=True, text=True, timeout=_TIMEOUT).stdout)
        return []


def pair_replacements(events: Iterable[Mapping[str, Any]]) -> list[Replacement]:
    """Pair each stop with the next start of a container of the same name. An unpaired event has no duration."""
    replacements: list[Replacement] = []
    stopped: dict[str, float] = {}
    for event in events:
        name = event["Actor"]["Attributes"].get("name", event["Actor"]["ID"])
        moment = event["timeNano"] / 1e9
        if event["Action"] == "die":
            stopped[name] = moment
        else:
            replacements.append(Replacement(name, stopped.pop(name, moment), moment))
    replacements += [Replacement(name, moment, moment) for name, moment in stopped.items()]
    return sorted(replacements, key=lambda replacement: replacement.started)[:_REPLACEMENTS_MAX]


def containers_behind(
    port: int, containers: Sequence[Mapping[str, Any]], services: Iterable[Mapping[str, Any]] = ()
) -> Set[str]:
    """Return the ids of the containers that publish the port or, like a proxy's backends, share a network with one.

    This excludes unrelated containers. `services` are swarm services, whose containers publish nothing themselves.
    """
    names = {service["Name"] for service in services if _publishes(service, port)}
    entrances = [container for container in containers if _publishes(container, port)]
    entrances += [
        container for container in containers if names.intersection(_SWARM_SERVICE.findall(container.get("Labels", "")))
    ]
    shared = {network for entrance in entrances for network in _networks(entrance)} - _DEFAULT_NETWORKS
    return {entrance["ID"] for entrance in entrances} | {
        container["ID"] for container in containers if shared & _networks(container)
    }


def _json_lines(output: str) -> list[dict[str, Any]]:
    objects = []
    for line in output.splitlines():
        with contextlib.suppress(ValueError):  # the last line may be truncated
            objects.append(json.loads(line))
    return objects


def _is_local(host: str) -> bool:
    """Whether the address belongs to this machine: only then can a socket bind to it."""
    with contextlib.suppress(OSError), socket.socket(socket.AF_INET6 if ":" in host else socket.AF_INET) as probe:
        probe.bind((host, 0))
        return True
    return False


def _local_engine() -> str | None:
    """Return the socket of a local engine, if one can be found without connecting to it."""
    if address := os.environ.get("DOCKER_HOST"):
        return address if address.startswith("unix://") else None
    sockets = (Path(location).expanduser() for location in _SOCKETS)
    return next((f"unix://{socket}" for socket in sockets if socket.exists()), None)


def _publishes(listed: Mapping[str, Any], port: int) -> bool:
    return any(int(first) <= port <= int(last or first) for first, last in _PUBLISHED.findall(listed.get("Ports", "")))


def _networks(container: Mapping[str, Any]) -> set[str]:
    return set(container.get("Networks", "").split(","))
