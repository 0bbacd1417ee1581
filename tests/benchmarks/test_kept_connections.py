"""How long an update takes, and what it loses, when clients keep their connections busy, as `ab -k` does.

They ask for a published port without the HTTP ingress. The next request comes right after each answer.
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

from pytest_swarm.cluster.service import Service
from pytest_swarm.providers.local import Cluster

pytestmark = [pytest.mark.benchmark, pytest.mark.timeout(600)]

LONGEST_SECONDS = 400.0
ENDS_AT_ONCE = {"BLOCK_SECONDS": "0.05"}
"""At SIGTERM, with all requests that it has."""
FINISHES = {**ENDS_AT_ONCE, "GRACEFUL": "1"}
WAYS: Mapping[str, tuple[Mapping[str, str], Mapping[str, str]]] = {
    "drain-idle=0s": (ENDS_AT_ONCE, {"swarm.drain-idle": "0s"}),
    "drain=off, finishes its requests": (FINISHES, {"swarm.drain": "off"}),
    "HTTP ingress": (ENDS_AT_ONCE, {"swarm.ingress": "http"}),
    "no label": (ENDS_AT_ONCE, {}),
}
"""The service's environment and labels."""


@contextlib.contextmanager
def ab(url: str, connections: int, output: Path) -> Iterator[None]:
    """Runs it meanwhile; the file then has its figures."""
    program = shutil.which("ab")
    if program is None:
        pytest.skip("ab is missing: apt-get install apache2-utils")
    # `-l`: the answers have times in them, so their lengths differ. `-r`: go on after an error.
    command = [program, "-k", "-l", "-r", "-q", "-c", str(connections), "-n", "1000000", url]
    with output.open("w") as file, subprocess.Popen(command, stdout=file, stderr=subprocess.STDOUT) as process:
        try:
            yield
        finally:
            process.send_signal(signal.SIGINT)


@pytest.mark.parametrize("connections", [8, 50])
@pytest.mark.parametrize("way", WAYS)
def test_an_update_under_kept_connections(
    swarm: Cluster,
    deploy: Callable[..., Service],
    note: Callable[..., None],
    tmp_path: Path,
    way: str,
    connections: int,
) -> None:
    environment, labels = WAYS[way]
    web = deploy(env=environment, labels=labels)
    with ab(f"http://{swarm.nodes[0].address}:8080/", connections, tmp_path / "ab"):
        time.sleep(2)
        began = time.monotonic()
        web.update(force=True, timeout=LONGEST_SECONDS)
        took = time.monotonic() - began
        time.sleep(2)
    text = (tmp_path / "ab").read_text()
    print(text)  # noqa: T201
    complete, failed = (int(re.findall(rf"{kind} requests: +(\d+)", text)[0]) for kind in ("Complete", "Failed"))
    note(f"update under ab -k -c {connections}, {way}", "s", [took], f"{failed} of {complete} lost")
