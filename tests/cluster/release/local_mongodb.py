"""The host's MongoDB behind the interface of a container. This machine stands for its node."""

import contextlib
import shutil
import socket
import subprocess
import tempfile

import pymongo

from pytest_swarm.stack.database.logins import MONGODB, DatabaseLogin
from pytest_swarm.stack.database.servers import DatabaseServer
from tests.unit.pytest_swarm.checks.schema.local_node import LocalContainer

SERVER = shutil.which("mongod")


@contextlib.contextmanager
def local_mongodb(*options):
    """Yield the server, and a client."""
    with socket.create_server(("127.0.0.1", 0)) as listener:
        port = listener.getsockname()[1]
    with tempfile.TemporaryDirectory() as folder:
        command = [SERVER, "--dbpath", folder, "--bind_ip=127.0.0.1", f"--port={port}", "--nounixsocket", *options]
        with subprocess.Popen(command, stdout=subprocess.DEVNULL) as process:
            try:
                with pymongo.MongoClient("127.0.0.1", port, serverSelectionTimeoutMS=90_000) as client:
                    client.admin.command("ping")
                    yield DatabaseServer(LocalContainer(pid=0), MONGODB, "", DatabaseLogin(""), port), client
            finally:
                process.kill()
