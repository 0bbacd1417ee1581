"""The host's PostgreSQL behind the interface of a container: it starts in seconds, and needs no image."""

from __future__ import annotations

import contextlib
import os
import shutil
import subprocess
import tempfile
import time
from collections.abc import Generator, Iterable, Iterator, Mapping, Sequence
from pathlib import Path
from typing import cast

from pytest_swarm.stack.database.container_access import Container, Output
from pytest_swarm.stack.database.logins import POSTGRES, DatabaseLogin
from pytest_swarm.stack.database.servers import DatabaseServer

PROGRAMS = max(Path("/usr/lib/postgresql").glob("*/bin/initdb"), default=None)


class _Host:
    service = "db"
    node = None
    limit_factor = 1

    def __init__(self, folder: Path) -> None:
        self._folder = folder
        self.address = {"PGHOST": str(folder)}

    def run(self, command: Sequence[str], environment: Mapping[str, str], seconds: float = 30) -> Output:
        return self.feed(command, environment, (), seconds)

    def feed(
        self, command: Sequence[str], environment: Mapping[str, str], data: Iterable[bytes], seconds: float
    ) -> Output:
        variables = {**environment, "PATH": os.defpath, **self.address}
        done = subprocess.run(
            command, input=b"".join(data), env=variables, capture_output=True, timeout=seconds, check=False
        )
        return Output(done.returncode, done.stdout.decode(), done.stderr.decode())

    def follow(self) -> Generator[bytes]:
        log = (self._folder / "log").open("rb")
        log.seek(0, os.SEEK_END)

        def chunks() -> Generator[bytes]:
            deadline = time.monotonic() + 60
            with log:
                while time.monotonic() < deadline:
                    yield log.read()
                    time.sleep(0.02)

        return chunks()


@contextlib.contextmanager
def local_postgres() -> Iterator[DatabaseServer]:
    """It listens only on a socket in its own folder."""
    assert PROGRAMS is not None
    user = "nobody" if os.geteuid() == 0 else None  # the server refuses root
    with tempfile.TemporaryDirectory() as name:
        folder = Path(name)
        if user:
            shutil.chown(folder, user)

        def run(program: str, *arguments: str) -> None:
            command = [PROGRAMS.with_name(program), "-D", folder / "data", *arguments]
            subprocess.run(command, user=user, cwd=folder, check=True, stdout=subprocess.DEVNULL, timeout=120)

        run("initdb", "-U", "postgres", "-A", "trust", "-E", "UTF8", "--locale=C", "--no-sync")
        run("pg_ctl", "start", "-l", f"{folder}/log", "-o", f"-k {folder} -c listen_addresses= -c fsync=off")
        try:
            host = cast("Container", _Host(folder))
            yield DatabaseServer(host, POSTGRES, str(PROGRAMS.with_name("psql")), DatabaseLogin("postgres"), None)
        finally:
            run("pg_ctl", "stop", "-m", "immediate")
