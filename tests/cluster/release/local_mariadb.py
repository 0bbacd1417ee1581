"""The host's MariaDB behind the interface of a container."""

import contextlib
import os
import shutil
import subprocess
import tempfile
from pathlib import Path

from pytest_swarm.runtime.waiting import Done, NotYet, wait_until
from pytest_swarm.stack.database.container_access import Output
from pytest_swarm.stack.database.logins import MYSQL, DatabaseLogin
from pytest_swarm.stack.database.servers import DatabaseServer

SERVER = shutil.which("mariadbd", path=f"{os.defpath}:/usr/sbin")


class _Host:
    service = "db"
    node = None
    details = {"Config": {}}  # noqa: RUF012

    def __init__(self, socket):
        self.address = {"MYSQL_UNIX_PORT": str(socket)}

    def run(self, command, environment, seconds=60):
        variables = {**environment, "PATH": os.defpath, **self.address}
        arguments = [command[0], "--no-defaults", *command[1:]]
        done = subprocess.run(arguments, env=variables, capture_output=True, text=True, timeout=seconds, check=False)
        return Output(done.returncode, done.stdout, done.stderr)


@contextlib.contextmanager
def local_mariadb():
    """It listens only on a socket in its own folder, and has the database `app`."""
    with tempfile.TemporaryDirectory() as name:
        socket = Path(name, "socket")
        user = ["--user=root"] if os.geteuid() == 0 else []
        options = ["--no-defaults", f"--datadir={name}/data", *user, "--innodb-flush-log-at-trx-commit=0"]
        install = ["mariadb-install-db", *options, "--force", "--auth-root-authentication-method=normal"]
        subprocess.run(install, check=True, capture_output=True, timeout=120)
        start = [SERVER, *options, f"--socket={socket}", "--skip-networking"]
        with subprocess.Popen(start, stderr=subprocess.DEVNULL) as process:
            try:
                wait_until(lambda: Done(None) if socket.exists() else NotYet("no socket"), what="MariaDB", timeout=60)
                server = DatabaseServer(_Host(socket), MYSQL, "mariadb", DatabaseLogin("root"), None)
                server.query("CREATE DATABASE app")
                yield server
            finally:
                process.kill()
