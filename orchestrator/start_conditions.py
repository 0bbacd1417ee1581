"""Checks the preconditions for starting `swarmd`: root, the required commands, and no other `swarmd`."""

import errno
import fcntl
import os
import shutil
from pathlib import Path

from orchestrator.model.errors import FailedPrecondition

NEEDED = {"nft": "nftables"}
"""Command -> its Debian package."""


def check_machine() -> None:
    """Raise `FailedPrecondition` if this process cannot do its work on this machine."""
    if os.geteuid() != 0:
        raise FailedPrecondition("swarmd must be started with root privileges")
    for command, package in NEEDED.items():
        if shutil.which(command) is None:
            raise FailedPrecondition(f"the command {command} is missing: install the package {package}")


def lock_state(directory: Path) -> int:
    """Lock the state folder until the returned descriptor is closed, at the latest by the end of the process.

    Raises `FailedPrecondition` if another `swarmd` has it, and `OSError`.
    """
    directory.mkdir(mode=0o700, parents=True, exist_ok=True)
    # The folder itself is locked, so that a copy of its content is the whole state and nothing else.
    descriptor = os.open(directory, os.O_RDONLY | os.O_DIRECTORY)
    try:
        fcntl.flock(descriptor, fcntl.LOCK_EX | fcntl.LOCK_NB)
    except OSError as error:
        os.close(descriptor)
        if error.errno != errno.EWOULDBLOCK:
            raise
        raise FailedPrecondition(f"another swarmd is running: it uses {directory}") from None
    return descriptor
