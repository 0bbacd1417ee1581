"""An update's duration and losses with busy keep-alive connections, as from `ab -k`.

The clients use a published port, and send the next request immediately after each response.
"""

from __future__ import annotations

import contextlib
import re
import shutil
import signal
import subprocess
import time
from collections.abc import Callable, Iterator, Mapping
from pathlib import Path

import pytest

from pytest_swarm.cluster.local import Cluster
from pytest_swarm.cluster.services.service import Service

pytestmark = [pytest.mark.benchmark, pytest.mark.timeout(600)]

UPDATE_TIMEOUT_SECONDS = 400.0
NO_GRACEFUL_SHUTDOWN = {"BLOCK_SECONDS": "0.05"}
"""The service exits immediately on SIGTERM, dropping in-flight requests."""
GRACEFUL_SHUTDOWN = {**NO_GRACEFUL_SHUTDOWN, "GRACEFUL": "1"}
VARIANTS: Mapping[str, tuple[Mapping[str, str], Mapping[str, str]]] = {
    "drain-idle=0s": (NO_GRACEFUL_SHUTDOWN, {"swarm.drain-idle": "0s"}),
    "drain=off, finishes its requests": (GRACEFUL_SHUTDOWN, {"swarm.drain": "off"}),
    "HTTP ingress": (NO_GRACEFUL_SHUTDOWN, {"swarm.ingress": "http"}),
    "no label": (NO_GRACEFUL_SHUTDOWN, {}),
}
"""The service's environment and labels."""


@contextlib.contextmanager
def ab(url: str, connections: int, output: Path) -> Iterator[None]:
    """Run `ab` during the block, and write its results to `output`."""
    program = shutil.which("ab")
    if program is None:
        pytest.skip("ab is missing: apt-get install apache2-utils")
    # `-l`: the responses contain timestamps, so their lengths differ. `-r`: continue after an error.
    command = [program, "-k", "-l", "-r", "-q", "-c", str(connections), "-n", "1000000", url]
    with output.open("w") as file, subprocess.Popen(command, stdout=file, stderr=subprocess.STDOUT) as process:
        try:
            yield
        finally:
            process.send_signal(signal.SIGINT)


@pytest.mark.parametrize("connections", [8, 50])
@pytest.mark.parametrize("variant", VARIANTS)
def test_an_update_with_keep_alive_connections(
    swarm: Cluster,
    deploy: Callable[..., Service],
    record_cost: Callable[..., None],
    tmp_path: Path,
    variant: str,
    connections: int,
) -> None:
    environment, labels = VARIANTS[variant]
    web = deploy(env=environment, labels=labels)
    with ab(f"http://{swarm.nodes[0].address}:8080/", connections, tmp_path / "ab"):
        time.sleep(2)
        began = time.monotonic()
        web.update(force=True, timeout=UPDATE_TIMEOUT_SECONDS)
        took = time.monotonic() - began
        time.sleep(2)
    text = (tmp_path / "ab").read_text()
    print(text)  # noqa: T201
    complete, failed = (int(re.findall(rf"{kind} requests: +(\d+)", text)[0]) for kind in ("Complete", "Failed"))
    record_cost(f"update under ab -k -c {connections}, {variant}", "s", [took], f"{failed} of {complete} lost")
