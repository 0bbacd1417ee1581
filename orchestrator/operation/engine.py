"""Queries the machine's engine on whichever socket it uses, and manages its `live-restore` setting.

With `live-restore`, containers survive an engine restart. The engine reloads daemon.json without restarting. The
original file is saved next to it.
"""

import asyncio
import contextlib
import json
import shlex
from collections.abc import Callable, Mapping, Sequence
from pathlib import Path
from typing import Any

from orchestrator.durable_files import remove, write_atomically
from orchestrator.executor.engine_client import EngineClient
from orchestrator.model.docker import LABEL_TASK_ID
from orchestrator.operation.commands import run

DEADLINE_S = 10.0
SETTINGS = Path("/etc/docker/daemon.json")
_KEY = "live-restore"


def info(sockets: Sequence[Path]) -> dict[str, Any]:
    """The answer to `docker info` at the first socket where one comes; {} if there is none."""
    return asyncio.run(_info(sockets))


async def _info(sockets: Sequence[Path]) -> dict[str, Any]:
    for path in sockets:
        client = EngineClient(str(path))
        try:
            with contextlib.suppress(OSError):
                answer: dict[str, Any] = await client.call("GET", "info", deadline_s=DEADLINE_S)
                return answer
        finally:
            await client.close()
    return {}


def takes_passed_socket() -> bool:
    """Whether docker.service listens where docker.socket says, as it does in the packages of Debian and Docker."""
    started = run(["systemctl", "show", "--property=ExecStart", "--value", "docker.service"])
    return "fd://" in shlex.split(started.replace(";", " "))


def end_tasks(sockets: Sequence[Path]) -> None:
    """Remove the containers of the swarm's tasks. Raises `OSError`."""
    asyncio.run(_end_tasks(next((path for path in sockets if path.is_socket()), sockets[0])))


async def _end_tasks(path: Path) -> None:
    client = EngineClient(str(path))
    try:
        labelled = {"all": "true", "filters": json.dumps({"label": [LABEL_TASK_ID]})}
        for container in await client.call("GET", "containers/json", labelled):
            await client.call("DELETE", f"containers/{container['Id']}", {"force": "true", "v": "true"})
    finally:
        await client.close()


def add_live_restore(file: Path = SETTINGS) -> None:
    """Add the setting, unless it is on. Raises `OSError`, also for a file that is not JSON."""
    before = file.read_bytes() if file.exists() else b""
    settings = _parse(file, before)
    if settings.get(_KEY) is True:
        return
    file.parent.mkdir(parents=True, exist_ok=True)
    # It may have tokens and proxies' passwords.
    write_atomically(_kept(file), before, 0o600)
    _write(file, {**settings, _KEY: True})


def restore_settings(reload: Callable[[], None], file: Path = SETTINGS) -> None:
    """Make the file what it was, with all that others have changed since. `reload` lets the engine read it."""
    kept = _kept(file)
    if not kept.exists():
        return
    text = kept.read_bytes()
    before = _parse(kept, text)
    now = _parse(file, file.read_bytes()) if file.exists() else {}
    wanted = {key: value for key, value in now.items() if key != _KEY}
    if _KEY in before:
        wanted[_KEY] = before[_KEY]
    else:
        # The engine keeps a setting that is gone from the file.
        _write(file, {**wanted, _KEY: False})
        reload()
    if wanted != before:
        _write(file, wanted)
    elif text:
        _replace(file, text)
    else:
        remove(file)
    reload()
    remove(kept)


def _kept(file: Path) -> Path:
    return file.with_name(f"{file.name}.before-swarmd")


def _parse(file: Path, text: bytes) -> dict[str, Any]:
    try:
        found = json.loads(text) if text.strip() else {}
    except ValueError as error:
        raise OSError(f"{file} is not JSON: {error}") from error
    if not isinstance(found, dict):
        raise OSError(f"{file} must be a JSON object")
    return found


def _write(file: Path, settings: Mapping[str, Any]) -> None:
    _replace(file, json.dumps(settings, indent=2).encode() + b"\n")


def _replace(file: Path, text: bytes) -> None:
    """Write it where a link leads, with the mode and the owner that the file has."""
    write_atomically(file.resolve(), text, 0o644, like=file.stat() if file.exists() else None)
