"""Confirms the cases: under `docker stop`, a faulty image loses a request, and a corrected one does not.

As behind an orchestrator, no connection is opened after the stop has begun, but open ones stay in use.
Only /slow is conclusive. On a fast route, a request can race with a correct server's closing of an idle connection, and
a server without keep-alive has no client left when it is stopped.
"""

from __future__ import annotations

import argparse
import contextlib
import http.client
import os
import select
import sys
import time
from collections.abc import Iterator
from concurrent.futures import ThreadPoolExecutor

from tests.benchmarks.releases.programs import ProgramError, run
from tests.benchmarks.shutdown.cases import CASES, PORT, Case

ADDRESS_TEMPLATE = "{{range .NetworkSettings.Networks}}{{.IPAddress}}{{end}}"
CLIENTS = 8
LONGEST_SECONDS = 30
PAUSE_SECONDS = 0.02
"""Between a client's requests, in which it notices that the server has closed the connection."""


def main() -> int:
    parser = argparse.ArgumentParser(prog="python -m tests.benchmarks.shutdown.truth", description=__doc__)
    parser.add_argument("cases", nargs="*", metavar="CASE", help=f"default: all of {', '.join(CASES)}")
    parser.add_argument("--route", default="/slow", help="route to load (default: %(default)s)")
    options = parser.parse_args()
    with _network() as network:
        confirmed = [_confirm(CASES[name], options.route, network) for name in options.cases or CASES]
    return 0 if all(confirmed) else 1


def _confirm(case: Case, route: str, network: str) -> bool:
    faulty = _losses(case.image("faulty"), route, network)
    corrected = _losses(case.image("corrected"), route, network)
    confirmed = bool(faulty) and not corrected
    verdict = "confirmed" if confirmed else "NOT CONFIRMED"
    sys.stdout.write(f"{case.name}: {verdict}; faulty lost {len(faulty)}, corrected lost {len(corrected)}\n")
    return confirmed


def _losses(image: str, route: str, network: str) -> list[str]:
    """Stop a container under load, and return the error of each lost request."""
    with _container(image, network) as container, ThreadPoolExecutor(CLIENTS) as pool:
        address = run("docker", "inspect", f"--format={ADDRESS_TEMPLATE}", container).strip()
        _wait_until_healthy(address)
        clients = [pool.submit(_use_connection, address, route) for _ in range(CLIENTS)]
        time.sleep(1.25)
        run("docker", "stop", container)
        return [error for client in clients if (error := client.result())]


def _use_connection(address: str, route: str) -> str | None:
    """Send requests on one connection until the server closes it. Return the error if a request is lost."""
    deadline = time.monotonic() + LONGEST_SECONDS
    with contextlib.closing(http.client.HTTPConnection(address, PORT, timeout=LONGEST_SECONDS)) as connection:
        while time.monotonic() < deadline:
            if error := _request(connection, route):
                return error
            if _is_closed(connection):
                break
    return None


def _is_closed(connection: http.client.HTTPConnection) -> bool:
    if connection.sock is None:
        return True
    readable, _, _ = select.select([connection.sock], [], [], PAUSE_SECONDS)
    return bool(readable)


def _request(connection: http.client.HTTPConnection, route: str) -> str | None:
    try:
        connection.request("GET", route)
        response = connection.getresponse()
        response.read()
    except (OSError, http.client.HTTPException) as error:
        return repr(error)
    return None if response.status == 200 else f"status {response.status}"


def _wait_until_healthy(address: str) -> None:
    deadline = time.monotonic() + LONGEST_SECONDS
    while time.monotonic() < deadline:
        with contextlib.closing(http.client.HTTPConnection(address, PORT, timeout=5)) as connection:
            error = _request(connection, "/health")
        if error is None:
            return
        time.sleep(0.2)
    raise ProgramError(f"the server did not become healthy: {error}")


@contextlib.contextmanager
def _network() -> Iterator[str]:
    network = f"shutdown-truth-{os.getpid()}"
    run("docker", "network", "create", "--internal", network)
    try:
        yield network
    finally:
        run("docker", "network", "rm", network)


@contextlib.contextmanager
def _container(image: str, network: str) -> Iterator[str]:
    container = f"{network}-server"
    run("docker", "create", "--pull=never", f"--name={container}", f"--network={network}", image)
    try:
        run("docker", "start", container)
        yield container
    finally:
        run("docker", "rm", "--force", container)


if __name__ == "__main__":
    sys.exit(main())
