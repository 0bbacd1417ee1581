"""The unix sockets of a node's Docker API, which outlive the daemon that serves them.

The program that starts `swarmd` may create the sockets, and hold them while `swarmd` restarts. Then their files stay
the same, so a socket that is mounted into a container keeps working, and clients wait for the next `swarmd`. The
sockets are passed as systemd passes them to its services (sd_listen_fds(3)).

    python3 -m orchestrator.api.held_sockets COMMAND ...

creates the sockets and executes the command, which then holds them. It imports very little, because the node's start
waits for it.
"""

import contextlib
import fcntl
import grp
import json
import os
import socket
import stat
import sys
from collections.abc import Sequence
from pathlib import Path

from orchestrator.config import FIRST_HANDED, from_environment
from orchestrator.model.errors import InvalidArgument

BACKLOG = 1024
"""How many clients may wait. The kernel may allow fewer (net.core.somaxconn)."""
REFUSAL_DEADLINE_S = 0.5
_SOCKET_MODE = 0o660
_SOCKET_GROUP = "docker"
_SPARE_DESCRIPTOR = 64


def make_socket(path: str) -> socket.socket:
    """A new listening socket, which replaces a stale one. It belongs to the group `docker`, if there is one.

    Raises `OSError`, also if somebody answers there.
    """
    _remove_stale(path)
    listener = socket.socket(socket.AF_UNIX, socket.SOCK_STREAM)
    try:
        listener.bind(path)
        # Without the right to change it, the group stays, and nobody gets more access.
        with contextlib.suppress(KeyError, OSError):
            os.chown(path, -1, grp.getgrnam(_SOCKET_GROUP).gr_gid)
        os.chmod(path, _SOCKET_MODE)
        listener.listen(BACKLOG)
    except OSError:
        listener.close()
        raise
    return listener


def _remove_stale(path: str) -> None:
    """Remove the socket that an ended daemon has left. Raises `OSError` if somebody answers, or if it is no socket."""
    if not os.path.lexists(path):
        return
    if os.path.exists(path) and not stat.S_ISSOCK(os.stat(path).st_mode):
        raise OSError(f"{path} is not a socket: remove it, or set another path")
    try:
        with socket.socket(socket.AF_UNIX, socket.SOCK_STREAM) as client:
            client.setblocking(False)
            client.connect(path)
    except (ConnectionRefusedError, FileNotFoundError):
        with contextlib.suppress(FileNotFoundError):
            os.unlink(path)
    except OSError as error:
        # If many clients wait there already, it is in use, too.
        raise OSError(f"{path} is in use: {error.strerror}") from error
    else:
        raise OSError(
            f"{path} is in use: another daemon is listening on it. Stop that daemon, or configure another socket for it"
        )


def take_sockets(paths: Sequence[Path], handed: int) -> list[socket.socket]:
    """All passed sockets, and a new one for each path that none of them has.

    Raises `InvalidArgument` for a passed one that cannot be used, and `OSError`.
    """
    listeners = _handed_sockets(handed)
    try:
        for listener in listeners:
            _check_passed(listener)
        passed = [listener.getsockname() for listener in listeners]
        for path in paths:
            if not any(_is_same_file(name, path) for name in passed):
                listeners.append(make_socket(str(path)))
    except (InvalidArgument, OSError) as error:
        for listener in listeners:
            with listener, contextlib.suppress(OSError):
                refuse_waiting(listener, f"swarmd failed to start: {error}")
        raise
    return listeners


def _check_passed(listener: socket.socket) -> None:
    is_stream = (listener.family, listener.type) == (socket.AF_UNIX, socket.SOCK_STREAM)
    if not is_stream or not listener.getsockopt(socket.SOL_SOCKET, socket.SO_ACCEPTCONN):
        raise InvalidArgument(
            f"the service manager passed the socket {listener.getsockname()}: only listening Unix sockets can be "
            "used, such as ListenStream=/run/docker.sock"
        )


def _is_same_file(name: str, path: Path) -> bool:
    """Whether both lead to one file: /var/run is a link to /run."""
    try:
        return os.path.samefile(name, path)
    except OSError:
        return False


def refuse_all_waiting(handed: int, reason: str) -> None:
    """Answer the clients that wait at the passed sockets with an error. What is no such socket is left alone."""
    with contextlib.suppress(OSError, InvalidArgument):
        for listener in _handed_sockets(handed):
            _check_passed(listener)
            refuse_waiting(listener, reason)


def refuse_waiting(listener: socket.socket, reason: str) -> int:
    """Answer all waiting clients with an error in Docker's format. Returns how many there were."""
    answer = error_answer("503 Service Unavailable", reason)
    listener.setblocking(False)
    refused = 0
    while refused < BACKLOG:
        try:
            client, _ = listener.accept()
        except BlockingIOError:
            break
        refused += 1
        with client, contextlib.suppress(OSError):
            client.settimeout(REFUSAL_DEADLINE_S)
            # If unread data is left when the connection is closed, the answer is lost.
            client.recv(65536)
            client.sendall(answer)
    return refused


def error_answer(status: str, message: str) -> bytes:
    """An error in Docker's format, with which a connection ends."""
    body = json.dumps({"message": message}) + "\n"
    head = f"HTTP/1.1 {status}\r\nContent-Type: application/json\r\nContent-Length: {len(body)}\r\nConnection: close"
    return f"{head}\r\n\r\n{body}".encode()


def _handed_sockets(count: int) -> list[socket.socket]:
    return [socket.socket(fileno=FIRST_HANDED + number) for number in range(count)]


def hold(paths: Sequence[Path], command: list[str]) -> None:
    """Create the sockets and execute the command, which gets them as descriptors from 3 on. Raises `OSError`."""
    # Move all to higher numbers first: one socket may have the number that another one needs.
    spares = [fcntl.fcntl(make_socket(str(path)).detach(), fcntl.F_DUPFD_CLOEXEC, _SPARE_DESCRIPTOR) for path in paths]
    for number, spare in enumerate(spares):
        os.dup2(spare, FIRST_HANDED + number)
    os.execvpe(command[0], command, os.environ | {"LISTEN_FDS": str(len(paths))})


def main(command: list[str]) -> int:
    """Execute the command. Returns the exit code if that fails."""
    try:
        if not command:
            raise InvalidArgument("a command is missing")
        hold(from_environment().api_sockets, command)
    except (InvalidArgument, OSError) as error:
        sys.stderr.write(f"cannot hold the Docker API sockets: {error}\n")
    return 1


if __name__ == "__main__":
    sys.exit(main(sys.argv[1:]))
