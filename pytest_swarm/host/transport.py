"""Replacements for docker-py's Unix socket, TLS and SSH transports.

docker-py leaks a socket that fails to connect, and Python warns about each one. A node under a fault refuses
connections constantly.

Of docker-py's two SSH transports, one needs paramiko and ignores most of ~/.ssh/config, and the other logs in again for
every request. Here each connection is one process of the user's `ssh`, and is reused.
"""

from __future__ import annotations

import shlex
import socket
import subprocess
import tempfile
from collections.abc import Sequence
from typing import Any
from urllib.parse import SplitResult, urlsplit

from docker.transport.unixconn import UnixHTTPAdapter, UnixHTTPConnection, UnixHTTPConnectionPool
from requests import RequestException, Response
from requests.adapters import HTTPAdapter
from urllib3.connection import HTTPConnection

_LOGIN_SECONDS = 30
_EXIT_SECONDS = 5.0


class ClosingConnection(UnixHTTPConnection):  # type: ignore[misc]  # docker-py has no types
    """Closes its socket if connecting fails."""

    def connect(self) -> None:
        sock = socket.socket(socket.AF_UNIX, socket.SOCK_STREAM)
        sock.settimeout(self.timeout)
        try:
            sock.connect(self.unix_socket)
        except BaseException:
            sock.close()
            raise
        self.sock = sock


class ClosingPool(UnixHTTPConnectionPool):  # type: ignore[misc]  # docker-py has no types
    def _new_conn(self) -> ClosingConnection:
        return ClosingConnection(self.base_url, self.socket_path, self.timeout)


class ClosingAdapter(UnixHTTPAdapter):  # type: ignore[misc]  # docker-py has no types
    def get_connection(self, url: str, proxies: Any = None) -> UnixHTTPConnectionPool:
        with self.pools.lock:
            pool = self.pools.get(url)
            if pool is None:
                pool = self.pools[url] = self.make_pool(url)
        return pool

    def make_pool(self, url: str) -> UnixHTTPConnectionPool:
        return ClosingPool(url, self.socket_path, self.timeout, maxsize=self.max_pool_size)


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
        super().__init__()
        self._verify = verify

    def send(self, *arguments: Any, **options: Any) -> Response:
        return super().send(*arguments, **{**options, "verify": self._verify})


class SshProcesses:
    """The `ssh` processes of one client, one per connection."""

    def __init__(self, command: Sequence[str]) -> None:
        self._command = command
        self._processes: list[subprocess.Popen[bytes]] = []
        self._stderr = tempfile.TemporaryFile()  # noqa: SIM115 - `close` closes it

    def open(self) -> socket.socket:
        """Start another process, and return a socket that is connected to the engine."""
        # Polling also reaps the processes that have exited.
        self._processes = [process for process in self._processes if process.poll() is None]
        local, remote = socket.socketpair()
        with remote:
            fd = remote.fileno()
            # A new session keeps Ctrl-C from killing ssh: a rollback may still need the connection.
            process = subprocess.Popen(self._command, stdin=fd, stdout=fd, stderr=self._stderr, start_new_session=True)
        self._processes.append(process)
        return local

    def last_error(self) -> str:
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
        for process in self._processes:
            process.terminate()
        for process in self._processes:
            try:
                process.wait(_EXIT_SECONDS)
            except subprocess.TimeoutExpired:
                process.kill()
                process.wait()
        self._processes = []
        self._stderr.close()


class SshConnection(HTTPConnection):
    def __init__(self, ssh: SshProcesses, timeout: float) -> None:
        super().__init__("localhost", timeout=timeout)
        self._ssh = ssh

    def connect(self) -> None:
        self.sock = self._ssh.open()
        self.sock.settimeout(self.timeout)


class SshPool(UnixHTTPConnectionPool):  # type: ignore[misc]  # docker-py has no types
    def __init__(self, ssh: SshProcesses, timeout: float, maxsize: int) -> None:
        super().__init__("", "", timeout, maxsize=maxsize)
        self._ssh = ssh

    def _new_conn(self) -> SshConnection:
        return SshConnection(self._ssh, self.timeout)


class SshAdapter(ClosingAdapter):
    """Connects through `ssh`. Raises ValueError for an invalid URL."""

    def __init__(self, url: str, timeout: float) -> None:
        self._ssh = SshProcesses(ssh_command(url))
        super().__init__("", timeout)

    def get_connection(self, url: str, proxies: Any = None) -> UnixHTTPConnectionPool:
        """Share one pool among all URLs, because each new connection costs a login."""
        return super().get_connection("", proxies)

    def make_pool(self, url: str) -> SshPool:
        return SshPool(self._ssh, self.timeout, self.max_pool_size)

    def send(self, *arguments: Any, **options: Any) -> Response:
        try:
            response: Response = super().send(*arguments, **options)
        except RequestException:
            if message := self._ssh.last_error():
                raise RequestException(message) from None
            raise
        return response

    def close(self) -> None:
        super().close()
        self._ssh.close()
