"""Replacements for docker-py's Unix socket, TLS and SSH transports.

docker-py leaks a socket that fails to connect, and Python warns about each one. A node under a fault refuses
connections constantly.

Of docker-py's two SSH transports, one needs paramiko and ignores most of ~/.ssh/config, and the other logs in again for
every request. Here each connection is one process of the user's `ssh`, and is reused.
"""

from __future__ import annotations

import shlex
import socket
import ssl
import subprocess
import tempfile
import threading
from collections.abc import Callable
from typing import Any
from urllib.parse import SplitResult, urlsplit

from docker.transport.unixconn import UnixHTTPAdapter, UnixHTTPConnectionPool
from requests import RequestException, Response
from requests.adapters import HTTPAdapter
from urllib3.connection import HTTPConnection
from urllib3.util import create_urllib3_context

from pytest_swarm.runtime.program import terminate_all

_LOGIN_SECONDS = 30
_EXIT_SECONDS = 5.0
_OpenSocket = Callable[[Any], socket.socket]


class ClosingConnection(HTTPConnection):
    """A connection over the socket that `open_socket` returns for a timeout."""

    def __init__(self, open_socket: _OpenSocket, timeout: float) -> None:
        super().__init__("localhost", timeout=timeout)
        self._open_socket = open_socket

    def connect(self) -> None:
        self.sock = self._open_socket(self.timeout)


class ClosingPool(UnixHTTPConnectionPool):  # type: ignore[misc]  # docker-py has no types
    def __init__(self, open_socket: _OpenSocket, timeout: float, maxsize: int) -> None:
        super().__init__("", "", timeout, maxsize=maxsize)
        self._returning = threading.RLock()
        self._open_socket = open_socket

    def _new_conn(self) -> ClosingConnection:
        return ClosingConnection(self._open_socket, self.timeout)

    def _put_conn(self, conn: ClosingConnection | None) -> None:
        """Close a surplus connection without urllib3's warning: each followed log has one, so they are normal."""
        with self._returning:
            pool = self.pool
            if pool is None or not pool.full():
                super()._put_conn(conn)
                return
        if conn is not None:
            conn.close()


class ClosingAdapter(UnixHTTPAdapter):  # type: ignore[misc]  # docker-py has no types
    def get_connection(self, url: str, proxies: Any = None) -> UnixHTTPConnectionPool:
        """Share one pool among all URLs: idle connections use up open files, and over SSH each costs a login."""
        with self.pools.lock:
            pool = self.pools.get("")
            if pool is None:
                pool = self.pools[""] = ClosingPool(self.open_socket, self.timeout, self.max_pool_size)
        return pool

    def open_socket(self, timeout: float | None) -> socket.socket:
        """Connect to the engine. The socket is closed if that fails."""
        sock = socket.socket(socket.AF_UNIX, socket.SOCK_STREAM)
        sock.settimeout(timeout)
        try:
            sock.connect(self.socket_path)
        except BaseException:
            sock.close()
            raise
        return sock


def ssh_command(url: str) -> list[str]:
    """Return the command whose stdio is the engine at ssh://[USER@]HOST[:PORT][/SOCKET]. Raises ValueError."""
    parts = urlsplit(url)
    if not parts.hostname or parts.password:
        raise ValueError("expected ssh://USER@HOST:PORT, without a password")
    # A password prompt would hang: there may be no user, and a test may have captured the terminal.
    command = ["ssh", "-T", "-o", "BatchMode=yes", "-o", f"ConnectTimeout={_LOGIN_SECONDS}"]
    command += ["-l", parts.username] if parts.username else []
    command += ["-p", str(parts.port)] if parts.port else []
    engine = f"--host=unix://{shlex.quote(parts.path)} " if parts.path.strip("/") else ""
    return [*command, "--", _case_sensitive_host(parts), f"docker {engine}system dial-stdio"]


def _case_sensitive_host(parts: SplitResult) -> str:
    """`SplitResult.hostname` is lowercased, but the patterns in ~/.ssh/config are case-sensitive."""
    host = parts.netloc.rpartition("@")[2]
    return host[1:].partition("]")[0] if host.startswith("[") else host.partition(":")[0]


class TlsAdapter(HTTPAdapter):
    """Verifies with the engine's CA (`verify`, as in requests), which REQUESTS_CA_BUNDLE would otherwise override."""

    def __init__(self, verify: bool | str) -> None:
        self._verify = verify
        super().__init__()

    def init_poolmanager(self, *arguments: Any, **options: Any) -> None:
        super().init_poolmanager(*arguments, **options, ssl_context=self._context())

    def proxy_manager_for(self, proxy: str, **options: Any) -> Any:
        return super().proxy_manager_for(proxy, **options, ssl_context=self._context())

    def _context(self) -> ssl.SSLContext:
        """Verify as the Docker CLI does. Python 3.13's strict mode rejects the certificates of Docker's own guide."""
        context = create_urllib3_context(cert_reqs=ssl.CERT_REQUIRED if self._verify else ssl.CERT_NONE)
        context.verify_flags &= ~ssl.VERIFY_X509_STRICT
        return context

    def send(self, *arguments: Any, **options: Any) -> Response:
        return super().send(*arguments, **{**options, "verify": self._verify})


class SshAdapter(ClosingAdapter):
    """Connects through `ssh`, with one process per connection. Raises ValueError for an invalid URL."""

    def __init__(self, url: str, timeout: float) -> None:
        self._command = ssh_command(url)
        self._processes: list[subprocess.Popen[bytes]] = []
        self._lock = threading.Lock()
        self._stderr = tempfile.TemporaryFile()  # noqa: SIM115 - `close` closes it
        super().__init__("", timeout)

    def open_socket(self, timeout: float | None) -> socket.socket:
        """Start another process, and return a socket that is connected to the engine."""
        # Polling also reaps the processes that have exited.
        with self._lock:
            self._processes = [process for process in self._processes if process.poll() is None]
        local, remote = socket.socketpair()
        with remote:
            fd = remote.fileno()
            # A new session keeps Ctrl-C from killing ssh: a rollback may still need the connection.
            process = subprocess.Popen(self._command, stdin=fd, stdout=fd, stderr=self._stderr, start_new_session=True)
        with self._lock:
            self._processes.append(process)
        local.settimeout(timeout)
        return local

    def send(self, *arguments: Any, **options: Any) -> Response:
        try:
            response: Response = super().send(*arguments, **options)
        except RequestException:
            if message := self._last_error():
                raise RequestException(message) from None
            raise
        return response

    def _last_error(self) -> str:
        """Return ssh's error message if the latest process failed, otherwise an empty string."""
        try:
            if not self._processes or self._processes[-1].wait(_EXIT_SECONDS) == 0:
                return ""
        except subprocess.TimeoutExpired:
            return ""
        self._stderr.seek(0)
        lines = self._stderr.read().decode(errors="replace").strip().splitlines()
        return lines[-1].strip() if lines else ""

    def close(self) -> None:
        super().close()
        terminate_all(self._processes)
        self._processes = []
        self._stderr.close()
