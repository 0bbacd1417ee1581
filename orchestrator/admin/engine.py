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

from orchestrator.admin.commands import run
from orchestrator.durable_files import remove, write_atomically
from orchestrator.executor.engine_client import EngineClient
from orchestrator.model.docker import LABEL_TASK_ID

TIMEOUT_S = 10.0
SETTINGS = Path("/etc/docker/daemon.json")
_KEY = "live-restore"


def info(sockets: Sequence[Path]) -> dict[str, Any]:
    """The `docker info` of the first socket that responds; {} if none does."""
    return asyncio.run(_info(sockets))


async def _info(sockets: Sequence[Path]) -> dict[str, Any]:
    for path in sockets:
        client = EngineClient(str(path))
        try:
            with contextlib.suppress(OSError):
                response: dict[str, Any] = await client.call("GET", "info", timeout_s=TIMEOUT_S)
                return response
        finally:
            await client.close()
    return {}


def uses_socket_activation() -> bool:
    """Whether docker.service gets its socket from docker.socket, as in Debian's and Docker's packages."""
    exec_start = run(["systemctl", "show", "--property=ExecStart", "--value", "docker.service"])
    return "fd://" in shlex.split(exec_start.replace(";", " "))


def remove_task_containers(sockets: Sequence[Path]) -> None:
    """Remove the containers of the swarm's tasks. Raises `OSError`."""
    asyncio.run(_remove_task_containers(next((path for path in sockets if path.is_socket()), sockets[0])))


async def _remove_task_containers(path: Path) -> None:
    client = EngineClient(str(path))
    try:
        labelled = {"all": "true", "filters": json.dumps({"label": [LABEL_TASK_ID]})}
        for container in await client.call("GET", "containers/json", labelled):
            await client.call("DELETE", f"containers/{container['Id']}", {"force": "true", "v": "true"})
    finally:
        await client.close()


def add_live_restore(file: Path = SETTINGS) -> None:
    """Add the setting, unless it is on. Raises `OSError`, also for a file that is not JSON."""
    original = file.read_bytes() if file.exists() else b""
    settings = _parse(file, original)
    if settings.get(_KEY) is True:
        return
    file.parent.mkdir(parents=True, exist_ok=True)
    # The file may contain tokens and proxy passwords.
    write_atomically(_backup_path(file), original, 0o600)
    _write(file, {**settings, _KEY: True})


def restore_settings(reload: Callable[[], None], file: Path = SETTINGS) -> None:
    """Restore the original `live-restore` setting, and keep other changes. `reload` makes the engine read the file."""
    backup = _backup_path(file)
    if not backup.exists():
        return
    text = backup.read_bytes()
    original = _parse(backup, text)
    current = _parse(file, file.read_bytes()) if file.exists() else {}
    restored = {key: value for key, value in current.items() if key != _KEY}
    if _KEY in original:
        restored[_KEY] = original[_KEY]
    else:
        # On reload, the engine keeps a setting that is absent from the file.
        _write(file, {**restored, _KEY: False})
        reload()
    if restored != original:
        _write(file, restored)
    elif text:
        _replace(file, text)
    else:
        remove(file)
    reload()
    remove(backup)


def _backup_path(file: Path) -> Path:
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
    """Replace the file, following symlinks and keeping its mode and owner."""
    write_atomically(file.resolve(), text, 0o644, like=file.stat() if file.exists() else None)
