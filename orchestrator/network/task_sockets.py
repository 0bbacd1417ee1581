"""Closes a connection of a task's process from outside, with pidfd_getfd(2) of Linux 5.6. Blocking."""

import contextlib
import ctypes
import errno
import os
import socket
from pathlib import Path

from msgspec import Struct

_PIDFD_GETFD = 438
"""The number of the system call, on every architecture."""
_ALREADY_CLOSED = (errno.ESRCH, errno.EBADF, errno.ENOTCONN)


class Descriptor(Struct, frozen=True):
    process_id: int
    number: int
    inode: int


def find_descriptors(proc: Path, namespace: Path) -> dict[int, Descriptor]:
    """The sockets of all processes in a network namespace, by inode. Raises `OSError`."""
    found: dict[int, Descriptor] = {}
    name = namespace.readlink()
    for process in proc.glob("[0-9]*"):
        # Processes exit and close files meanwhile, and some are out of reach.
        with contextlib.suppress(FileNotFoundError, ProcessLookupError, PermissionError):
            for link in (process / "fd").iterdir() if (process / "ns" / "net").readlink() == name else ():
                with contextlib.suppress(FileNotFoundError):
                    if link.is_socket():
                        inode = link.stat().st_ino
                        found[inode] = Descriptor(int(process.name), int(link.name), inode)
    return found


def shut_down(descriptor: Descriptor) -> None:
    """Send a FIN behind the data that the process has written. Raises `OSError` if the kernel does not allow it."""
    try:
        with contextlib.ExitStack() as stack:
            process = os.pidfd_open(descriptor.process_id)
            stack.callback(os.close, process)
            copy = ctypes.CDLL(None, use_errno=True).syscall(_PIDFD_GETFD, process, descriptor.number, 0)
            if copy < 0:
                raise OSError(ctypes.get_errno(), f"pidfd_getfd: {os.strerror(ctypes.get_errno())}")
            stack.callback(os.close, copy)
            if os.fstat(copy).st_ino == descriptor.inode:
                # Both directions, or the server would act on a further request to which it cannot respond.
                stack.enter_context(socket.socket(fileno=os.dup(copy))).shutdown(socket.SHUT_RDWR)
    except OSError as error:
        if error.errno not in _ALREADY_CLOSED:
            raise
