"""Runs the keep-alive clients, with one process for each user, so that no user borrows another's connection.

A client's program gets `URL BURST PAUSE`. It sends BURST requests in a row, pauses for up to PAUSE seconds, and begins
again. It prints one line for each request: the status, or the error. All are POSTs, because libraries repeat a GET.
"""

from __future__ import annotations

import contextlib
import importlib.util
import os
import re
import shutil
import signal
import socket
import subprocess
import sys
from collections.abc import Iterator, Sequence
from pathlib import Path
from typing import NamedTuple

import pytest

from tests.support.until import wait_until

HERE = Path(__file__).parent
PORT = 8080
OK = "200"
PATTERNS = {"pairs": ("2", "2"), "pauses": ("1", "2"), "no pauses": ("1", "0")}
"""The arguments BURST and PAUSE."""
PACKAGES = {
    "ab": "apache2-utils",
    "go": "golang-go",
    "javac": "default-jdk-headless",
    "nginx": "nginx",
    "node": "nodejs",
    "nsenter": "util-linux",
}


class Route(NamedTuple):
    """The service's address on one path, and the command prefix that runs a program where it is reachable."""

    address: str
    prefix: Sequence[str] = ()

    @property
    def url(self) -> str:
        return f"http://{self.address}:{PORT}/"


def require(*programs: str) -> None:
    if missing := [PACKAGES[program] for program in programs if shutil.which(program) is None]:
        pytest.skip(f"a program is missing: apt-get install {' '.join(missing)}")


def build_programs(folder: Path) -> dict[str, list[str | Path]]:
    """Compile the clients that need it, and return the command of each that is a program of this folder."""
    require(*PACKAGES)
    if importlib.util.find_spec("aiohttp") is None:
        pytest.skip("aiohttp is missing: pip install aiohttp")
    subprocess.run(["go", "build", "-o", folder / "go_client", HERE / "go_client.go"], check=True)
    subprocess.run(["javac", "-d", folder, HERE / "JavaClient.java"], check=True)
    python = [sys.executable, HERE / "python_client.py"]
    return {
        **{library: [*python, library] for library in ("HttpUser", "FastHttpUser", "http.client", "aiohttp")},
        **{f"Node.js {library}": ["node", HERE / "node_client.mjs", library] for library in ("http", "fetch")},
        "Go": [folder / "go_client"],
        "Java": ["java", "-XX:TieredStopAtLevel=1", "-XX:+UseSerialGC", "-cp", folder, "JavaClient"],  # less CPU
    }


class User:
    """A client's process, which writes to the file `outcomes` in its folder."""

    def __init__(self, process: subprocess.Popen[bytes], folder: Path) -> None:
        self._process = process
        self._output = folder / "outcomes"

    def progress(self) -> int:
        """The number of requests that have ended so far."""
        assert self._process.poll() is None, f"{self._process.args} has exited: see {self._output.parent}"
        return len(self._reported())

    def outcomes(self) -> list[str]:
        """The status or the error of each request, once the process has stopped."""
        return self._reported()

    def connections(self) -> set[str]:
        """The inodes of the process's open connections to the service."""
        process = Path(f"/proc/{self._process.pid}")
        files = {os.path.basename(os.path.realpath(descriptor)) for descriptor in (process / "fd").iterdir()}
        sockets = [line.split() for table in process.glob("net/tcp*") for line in table.read_text().splitlines()[1:]]
        inodes = {fields[9] for fields in sockets if fields[2].endswith(f":{PORT:04X}")}
        return {inode for inode in inodes if f"socket:[{inode}]" in files}

    def _reported(self) -> list[str]:
        return self._output.read_text().splitlines()


class AbUser(User):
    """With `-k`, `ab` counts no failure if a reused connection closes without a response. The bytes sent reveal it."""

    def outcomes(self) -> list[str]:
        output = self._output.read_bytes().decode()
        head = re.search(r"POST / .*?\r\n\r\n", output, re.DOTALL)[0]
        sent = int(re.search(r"Total body sent: +(\d+)", output)[1]) // len(head + "x")  # the total includes the heads
        statuses = self._reported()
        unanswered = sent - len(statuses) - 1  # the last one was in flight at the stop
        refused = sum(map(int, re.findall(r"\(Connect: (\d+)", output)))
        return statuses + ["no response"] * unanswered + ["no connection"] * refused

    def _reported(self) -> list[str]:
        return re.findall(r"^HTTP/1\.1 (\d+)", self._output.read_text(), re.MULTILINE)


@contextlib.contextmanager
def program_user(command: Sequence[str | Path], pattern: str, route: Route, folder: Path) -> Iterator[User]:
    with _running([*route.prefix, *command, route.url, *PATTERNS[pattern]], folder / "outcomes") as process:
        yield User(process, folder)


@contextlib.contextmanager
def ab_user(route: Route, folder: Path) -> Iterator[User]:
    (folder / "body").write_text("x")
    # `-v 2` prints each response, `-r` continues after an error, and `-l` accepts bodies of any length.
    ab = ["ab", "-k", "-v", "2", "-r", "-l", "-q", "-n", "1000000", "-p", folder / "body", route.url]
    with _running([*route.prefix, "stdbuf", "-oL", *ab], folder / "outcomes", signal.SIGINT) as process:
        yield AbUser(process, folder)


@contextlib.contextmanager
def nginx_user(client: Sequence[str | Path], pattern: str, route: Route, folder: Path) -> Iterator[User]:
    """nginx forwards the requests of the client, and its access log has their outcomes."""
    listen = f"127.0.0.1:{_free_port()}"
    template = (HERE / "nginx.conf").read_text()
    (folder / "nginx.conf").write_text(
        template.replace("UPSTREAM", f"{route.address}:{PORT}").replace("LISTEN", listen)
    )
    nginx = ["nginx", "-p", folder, "-c", "nginx.conf", "-e", "stderr"]
    with _running([*route.prefix, *nginx], folder / "nginx.out") as process:
        wait_until((folder / "nginx.pid").exists)  # it listens by then
        with _running([*route.prefix, *client, f"http://{listen}/", *PATTERNS[pattern]], folder / "client.out"):
            yield User(process, folder)
            process.kill()  # first, or it would log the client's last request as failed


def _free_port() -> int:
    with socket.create_server(("127.0.0.1", 0)) as listener:
        return listener.getsockname()[1]


@contextlib.contextmanager
def _running(
    command: Sequence[str | Path], output: Path, stop: signal.Signals = signal.SIGKILL
) -> Iterator[subprocess.Popen[bytes]]:
    environment = os.environ | {"no_proxy": "*", "NO_PROXY": "*"}
    with (
        output.open("wb") as stdout,
        output.with_suffix(".err").open("wb") as stderr,
        subprocess.Popen(command, stdout=stdout, stderr=stderr, env=environment) as process,
    ):
        try:
            yield process
        finally:
            process.send_signal(stop)
