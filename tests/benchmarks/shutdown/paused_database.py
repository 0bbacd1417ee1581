"""Establishes what `docker stop` does to a request that waits for a paused database, without the shutdown check.

`python -m tests.benchmarks.shutdown.paused_database [NAME...]` confirms the truths in `applications.toml`.
"""

from __future__ import annotations

import contextlib
import http.client
import sys
import time
from collections.abc import Iterator, Sequence
from concurrent.futures import ThreadPoolExecutor

import docker
from docker.models.containers import Container

from tests.benchmarks.releases.programs import ProgramError, run
from tests.benchmarks.shutdown import program_images
from tests.benchmarks.shutdown.programs import APPLICATIONS, DATABASE_ENV, DATABASE_IS_READY, DATABASES, Program, Truth
from tests.benchmarks.shutdown.slow_request import KILLED
from tests.benchmarks.shutdown.truth import _network

STARTUP_SECONDS = 120
BLOCKED_SECONDS = 1.0
PAUSED_SECONDS = 2.0
"""After the start of the stop."""


def truth_of(engine: docker.DockerClient, program: Program) -> Truth:
    variables = [f"--env={name}={value}" for name, value in DATABASE_ENV.items()]
    with contextlib.ExitStack() as cleanup:
        network = cleanup.enter_context(_network())
        arguments = ["--network-alias=db", *variables, DATABASES[program.database]]
        database = cleanup.enter_context(_container(engine, network, arguments))
        database.exec_run(["timeout", str(STARTUP_SECONDS), "sh", "-c", f"until {DATABASE_IS_READY}; do sleep 1; done"])
        web = cleanup.enter_context(_container(engine, network, [program.image]))
        address = web.attrs["NetworkSettings"]["Networks"][network]["IPAddress"]
        deadline = time.monotonic() + STARTUP_SECONDS
        while not (address and _succeeds(address, program)):
            web.reload()
            if web.status != "running" or time.monotonic() > deadline:
                raise ProgramError(f"{program.name} does not serve:\n{web.logs(tail=20).decode()}")
            time.sleep(0.5)
        return _stop_during_query(web, database, address, program)


def _stop_during_query(web: Container, database: Container, address: str, program: Program) -> Truth:
    with ThreadPoolExecutor() as threads:
        database.pause()
        request = threads.submit(_succeeds, address, program)
        time.sleep(BLOCKED_SECONDS)
        if request.done():
            raise ProgramError(f"{program.name}: {program.path} does not wait for the database")
        stop = threads.submit(web.stop)
        time.sleep(PAUSED_SECONDS)
        database.unpause()
        if not request.result():
            return "cuts"
        is_still_serving = _succeeds(address, program)
        stop.result()
    return "ignores" if is_still_serving and web.wait()["StatusCode"] == KILLED else "finishes"


def _succeeds(address: str, program: Program) -> bool:
    with contextlib.closing(http.client.HTTPConnection(address, program.port, timeout=8)) as connection:
        try:
            connection.request("GET", program.path)
            response = connection.getresponse()
            response.read()
        except (OSError, http.client.HTTPException):
            return False
    return response.status == 200


@contextlib.contextmanager
def _container(engine: docker.DockerClient, network: str, arguments: Sequence[str]) -> Iterator[Container]:
    container = engine.containers.get(run("docker", "create", f"--network={network}", *arguments).split()[0])
    try:
        container.start()
        container.reload()
        yield container
    finally:
        container.remove(force=True, v=True)


def main(names: Sequence[str]) -> None:
    program_images.build(names)
    unconfirmed = []
    with contextlib.closing(docker.from_env()) as engine:
        for name in names:
            truth = truth_of(engine, APPLICATIONS[name])
            sys.stdout.write(f"{name}: {truth}\n")
            if truth != APPLICATIONS[name].truth:
                unconfirmed.append(name)
    if unconfirmed:
        sys.exit(f"The recorded truth was not confirmed for: {', '.join(unconfirmed)}")


if __name__ == "__main__":
    main(sys.argv[1:] or list(APPLICATIONS))
