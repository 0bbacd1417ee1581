"""The systemd units that `swarmd install` writes and `swarmd uninstall` removes. Their text is in `systemd/`."""

import os
from pathlib import Path

from orchestrator.admin.commands import run
from orchestrator.durable_files import remove, write_atomically

DIRECTORY = Path("/etc/systemd/system")
SWARMD = ("swarmd.socket", "swarmd.service")
ENGINE = ("docker.socket", "docker.service")
ENGINE_SOCKET = Path("/run/engine/docker.sock")
"""The engine's socket while the units are installed."""
_SOURCE = Path(__file__).parents[1] / "systemd"
_FILES = (*SWARMD, "docker.socket.d/swarmd.conf")


def are_installed(directory: Path = DIRECTORY) -> bool:
    """Whether any of the unit files is installed."""
    return any((directory / name).exists() for name in _FILES)


def write(directory: Path = DIRECTORY) -> None:
    """Write or overwrite the unit files, and reload systemd. Raises `OSError`."""
    for name in _FILES:
        target = directory / name
        target.parent.mkdir(exist_ok=True)
        write_atomically(target, (_SOURCE / name).read_bytes())
        os.chmod(target, 0o644)
    run(["systemctl", "daemon-reload"])


def delete(directory: Path = DIRECTORY) -> None:
    """Remove the files, and reload systemd. Raises `OSError`."""
    for name in _FILES:
        remove(directory / name)
    drop_in_directory = directory / "docker.socket.d"
    if drop_in_directory.exists() and not any(drop_in_directory.iterdir()):
        drop_in_directory.rmdir()
    run(["systemctl", "daemon-reload"])
