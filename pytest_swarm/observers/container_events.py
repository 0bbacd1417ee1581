"""Which containers behind a port of this machine came and went during an update, by Docker's events.

Where there is no Docker, or the port is another machine's, there are none.

It is asked with Docker's own command, and only at a socket of this machine: a context may lead to production.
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

CAME, WENT = "start", "die"
_SOCKETS = ("/var/run/docker.sock", "~/.docker/run/docker.sock")
_FILTERS = ("type=container", f"event={CAME}", f"event={WENT}")
_END_SECONDS = 5.0
_NANOSECONDS = 1e9
_LISTED = 50
_EVENT = {"Action", "Actor", "timeNano"}
_PUBLISHED = re.compile(r":(\d+)(?:-(\d+))?->")
_SWARM_SERVICE = re.compile(r"(?:^|,)com\.docker\.swarm\.service\.name=([^,]*)")
_OPEN_TO_ALL = frozenset({"", "bridge", "host", "none", "ingress"})
"""Networks whose containers need have nothing to do with each other."""


class ContainerEvents:
    """Follows them from `start` to `stop`, and keeps them in a file."""

    def __init__(self, file: Path, host: str, port: int) -> None:
        self._file = file
        self._host = host
        self._port = port
        self._docker: list[str] = []
        self._before: Set[str] = frozenset()
        self._process: subprocess.Popen[bytes] | None = None

    def start(self) -> None:
        """Begin, if there is a Docker here."""
        address = _local_address(os.environ)
        if address is None or shutil.which("docker") is None or not _is_own(self._host):
            return
        self._docker = ["docker", "--host", address]
        self._before = self._behind()
        filters = [word for each in _FILTERS for word in ("--filter", each)]
        with contextlib.suppress(OSError), self._file.open("wb") as output:
            self._process = subprocess.Popen(
                [*self._docker, "events", *filters, "--format", "{{json .}}"],
                stdin=subprocess.DEVNULL,
                stdout=output,
                stderr=subprocess.DEVNULL,
                # Ctrl-C is for the command.
                start_new_session=True,
            )

    def stop(self) -> list[Replacement]:
        """End, and return what happened. A second time there is nothing more."""
        process, self._process = self._process, None
        if process is None:
            return []
        process.terminate()
        try:
            process.wait(_END_SECONDS)
        except subprocess.TimeoutExpired:
            process.kill()
            process.wait()
        # One that came and went meanwhile was no server.
        ours = self._before | self._behind()
        events = _read(self._file.read_text(encoding="utf-8", errors="replace"))
        return replaced(each for each in events if set(each) >= _EVENT and each["Actor"]["ID"] in ours)

    def _behind(self) -> Set[str]:
        """The ids of the containers behind the port, as they are now."""
        containers = self._list(["ps", "--no-trunc"], "ID", "Ports", "Networks", "Labels")
        return behind(self._port, containers) or behind(
            self._port, containers, self._list(["service", "ls"], "Name", "Ports")
        )

    def _list(self, words: Sequence[str], *fields: str) -> list[dict[str, Any]]:
        # Asked for all fields, Docker measures the size of each container, which takes seconds.
        wanted = ",".join(f'"{field}":{{{{json .{field}}}}}' for field in fields)
        with contextlib.suppress(OSError, subprocess.TimeoutExpired):
            command = [*self._docker, *words, "--format", f"{{{wanted}}}"]
            done = subprocess.run(command, capture_output=True, text=True, timeout=_END_SECONDS, check=False)
            return _read(done.stdout)
        return []


def replaced(events: Iterable[Mapping[str, Any]]) -> list[Replacement]:
    """Join the end of a container with the start of the next of the same name. Others came or went for good."""
    found: list[Replacement] = []
    gone: dict[str, float] = {}
    for event in events:
        container = event["Actor"]
        name, moment = container["Attributes"].get("name", container["ID"]), event["timeNano"] / _NANOSECONDS
        if event["Action"] == WENT:
            gone[name] = moment
        else:
            found.append(Replacement(name, gone.pop(name, moment), moment))
    found += [Replacement(name, moment, moment) for name, moment in gone.items()]
    return sorted(found, key=lambda each: each.started)[:_LISTED]


def _read(output: str) -> list[dict[str, Any]]:
    """The objects that Docker has written, one a line."""
    found = []
    for line in output.splitlines():
        # The last one may be cut off.
        with contextlib.suppress(ValueError):
            found.append(json.loads(line))
    return found


def _is_own(host: str) -> bool:
    """Whether this is an address of this machine: only then can one be bound to it."""
    with contextlib.suppress(OSError), socket.socket(socket.AF_INET6 if ":" in host else socket.AF_INET) as found:
        found.bind((host, 0))
        return True
    return False


def _local_address(environment: Mapping[str, str]) -> str | None:
    """The socket of an engine on this machine, as far as that can be told without asking anybody."""
    if address := environment.get("DOCKER_HOST"):
        return address if address.startswith("unix://") else None
    sockets = (Path(each).expanduser() for each in _SOCKETS)
    return next((f"unix://{each}" for each in sockets if each.exists()), None)


def behind(port: int, containers: Iterable[Mapping[str, Any]], services: Iterable[Mapping[str, Any]] = ()) -> Set[str]:
    """Return the ids of the containers that publish the port, and of all that share a network with one of them.

    Other people's containers come and go, too. A proxy reaches what is behind it through a network that they share.
    `services` are those of swarm mode, whose containers publish nothing themselves.
    """
    known = list(containers)
    names = {each["Name"] for each in services if _publishes(each, port)}
    entrances = [each for each in known if _publishes(each, port) or _service_of(each) in names]
    shared = {network for each in entrances for network in _networks(each)} - _OPEN_TO_ALL
    return {each["ID"] for each in entrances} | {each["ID"] for each in known if shared & _networks(each)}


def _publishes(listed: Mapping[str, Any], port: int) -> bool:
    ranges = _PUBLISHED.findall(listed.get("Ports", ""))
    return any(int(first) <= port <= int(last or first) for first, last in ranges)


def _service_of(container: Mapping[str, Any]) -> str | None:
    found = _SWARM_SERVICE.search(container.get("Labels", ""))
    return found[1] if found else None


def _networks(container: Mapping[str, Any]) -> set[str]:
    return set(container.get("Networks", "").split(","))
