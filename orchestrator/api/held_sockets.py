"""Socket activation for a node's Docker API, so that its Unix sockets outlive the daemon that serves them.

The supervisor of `swarmd` may create the sockets and keep them open while `swarmd` restarts. The socket files then keep
their inodes, so a socket that is mounted into a container keeps working, and clients queue for the next `swarmd`. The
sockets are passed with systemd's socket activation protocol (sd_listen_fds(3)).

    python3 -m orchestrator.api.held_sockets COMMAND ...

creates the sockets and executes the command, which inherits them. This module has few imports, because it is on the
critical path of node startup.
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

from orchestrator.config import SD_LISTEN_FDS_START, from_environment
from orchestrator.model.errors import InvalidArgument

BACKLOG = 1024
"""The listen backlog. The kernel may cap it (net.core.somaxconn)."""
REJECT_TIMEOUT_S = 0.5
_SOCKET_MODE = 0o660
_SOCKET_GROUP = "docker"
_MIN_TEMP_FD = 64


def make_socket(path: str) -> socket.socket:
    """Create a listening socket, replacing a stale one. Its group is `docker`, if that group exists.

    Raises `OSError`, also if another process is listening on the path.
    """
    _remove_stale(path)
    listener = socket.socket(socket.AF_UNIX, socket.SOCK_STREAM)
    try:
        listener.bind(path)
        # Without permission to chown, the group is unchanged, which grants no additional access.
        with contextlib.suppress(KeyError, OSError):
            os.chown(path, -1, grp.getgrnam(_SOCKET_GROUP).gr_gid)
        os.chmod(path, _SOCKET_MODE)
        listener.listen(BACKLOG)
    except OSError:
        listener.close()
        raise
    return listener


def _remove_stale(path: str) -> None:
    """Unlink a socket left by a dead daemon. Raises `OSError` if the path is in use or is not a socket."""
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
        # A full backlog also means that the socket is in use.
        raise OSError(f"{path} is in use: {error.strerror}") from error
    else:
        raise OSError(
            f"{path} is in use: another daemon is listening on it. Stop that daemon, or configure another socket for it"
        )


def inherit_or_create_sockets(paths: Sequence[Path], inherited: int) -> list[socket.socket]:
    """Return all inherited sockets, and a new socket for each path that none of them is bound to.

    Raises `InvalidArgument` for an unusable inherited socket, and `OSError`.
    """
    listeners = _inherited_sockets(inherited)
    try:
        for listener in listeners:
            _check_inherited(listener)
        inherited_paths = [listener.getsockname() for listener in listeners]
        for path in paths:
            if not any(_is_same_file(name, path) for name in inherited_paths):
                listeners.append(make_socket(str(path)))
    except (InvalidArgument, OSError) as error:
        for listener in listeners:
            with listener, contextlib.suppress(OSError):
                reject_queued_clients(listener, f"swarmd failed to start: {error}")
        raise
    return listeners


def _check_inherited(listener: socket.socket) -> None:
    is_stream = (listener.family, listener.type) == (socket.AF_UNIX, socket.SOCK_STREAM)
    if not is_stream or not listener.getsockopt(socket.SOL_SOCKET, socket.SO_ACCEPTCONN):
        raise InvalidArgument(
            f"the service manager passed the socket {listener.getsockname()}: only listening Unix sockets can be "
            "used, such as ListenStream=/run/docker.sock"
        )


def _is_same_file(name: str, path: Path) -> bool:
    """Whether both paths resolve to the same file: /var/run is a symlink to /run."""
    try:
        return os.path.samefile(name, path)
    except OSError:
        return False


def reject_all_queued_clients(inherited: int, reason: str) -> None:
    """Send an error to the clients queued on the inherited sockets. Unusable descriptors are left untouched."""
    with contextlib.suppress(OSError, InvalidArgument):
        for listener in _inherited_sockets(inherited):
            _check_inherited(listener)
            reject_queued_clients(listener, reason)


def reject_queued_clients(listener: socket.socket, reason: str) -> int:
    """Send an error in Docker's format to all queued clients, and return their number."""
    response = error_response("503 Service Unavailable", reason)
    listener.setblocking(False)
    rejected = 0
    while rejected < BACKLOG:
        try:
            client, _ = listener.accept()
        except BlockingIOError:
            break
        rejected += 1
        with client, contextlib.suppress(OSError):
            client.settimeout(REJECT_TIMEOUT_S)
            # Closing a connection with unread data discards the response.
            client.recv(65536)
            client.sendall(response)
    return rejected


def error_response(status: str, message: str) -> bytes:
    """An HTTP error response in Docker's format, with `Connection: close`."""
    body = json.dumps({"message": message}) + "\n"
    head = f"HTTP/1.1 {status}\r\nContent-Type: application/json\r\nContent-Length: {len(body)}\r\nConnection: close"
    return f"{head}\r\n\r\n{body}".encode()


def _inherited_sockets(count: int) -> list[socket.socket]:
    return [socket.socket(fileno=SD_LISTEN_FDS_START + number) for number in range(count)]


def exec_with_sockets(paths: Sequence[Path], command: list[str]) -> None:
    """Create the sockets and execute the command, which inherits them from descriptor 3 upwards. Raises `OSError`."""
    # Move all sockets to high descriptors first, because one may occupy the descriptor that another needs.
    temp_fds = [fcntl.fcntl(make_socket(str(path)).detach(), fcntl.F_DUPFD_CLOEXEC, _MIN_TEMP_FD) for path in paths]
    for number, fd in enumerate(temp_fds):
        os.dup2(fd, SD_LISTEN_FDS_START + number)
    os.execvpe(command[0], command, os.environ | {"LISTEN_FDS": str(len(paths))})


def main(command: list[str]) -> int:
    """Execute the command, or return an exit status if that fails."""
    try:
        if not command:
            raise InvalidArgument("a command is missing")
        exec_with_sockets(from_environment().api_sockets, command)
    except (InvalidArgument, OSError) as error:
        sys.stderr.write(f"cannot hold the Docker API sockets: {error}\n")
    return 1


if __name__ == "__main__":
    sys.exit(main(sys.argv[1:]))
