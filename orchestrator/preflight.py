"""Checks the preconditions for starting `swarmd`: root, the required commands, and no other `swarmd`."""

import errno
import fcntl
import os
import shutil
from pathlib import Path

from orchestrator.model.errors import FailedPrecondition

REQUIRED_COMMANDS = {"nft": "nftables"}
"""Command -> its Debian package."""


def check_machine() -> None:
    """Raise `FailedPrecondition` if this process is not root, or a required command is missing."""
    if os.geteuid() != 0:
        raise FailedPrecondition("swarmd must be started with root privileges")
    for command, package in REQUIRED_COMMANDS.items():
        if shutil.which(command) is None:
            raise FailedPrecondition(f"the command {command} is missing: install the package {package}")


def lock_state(directory: Path) -> int:
    """Lock the state directory until the returned descriptor is closed or the process exits.

    Raises `FailedPrecondition` if another `swarmd` holds the lock, and `OSError`.
    """
    directory.mkdir(mode=0o700, parents=True, exist_ok=True)
    # The lock is on the directory itself, so that its content is exactly the state, with no lock file.
    descriptor = os.open(directory, os.O_RDONLY | os.O_DIRECTORY)
    try:
        fcntl.flock(descriptor, fcntl.LOCK_EX | fcntl.LOCK_NB)
    except OSError as error:
        os.close(descriptor)
        if error.errno != errno.EWOULDBLOCK:
            raise
        raise FailedPrecondition(f"another swarmd is running: it uses {directory}") from None
    return descriptor
