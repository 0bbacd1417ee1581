"""`swarm-rollout worker`: sends a share of the loads of another machine."""

from __future__ import annotations

import argparse
import contextlib
import os
import socket
import subprocess
import sys
import tempfile
import time
from pathlib import Path

import swarm_loadgen
from pytest_swarm.analysis.load_settings.workers import DEFAULT_PORT, split_address
from pytest_swarm.cli.arguments import Commands, add_examples, argument
from pytest_swarm.load.locust_output import exit_reason
from pytest_swarm.runtime.host.entry_point import CommandError, UsageError
from pytest_swarm.runtime.progress import Progress
from swarm_loadgen.distributed.protocol import NO_MASTER, TRY_AGAIN

_DESCRIPTION = (
    "Join the loads that wait for remote workers at an address, one after another. The command ends after five minutes "
    "without a load. Locust's protocol has no authentication or encryption: use a trusted network, or an SSH tunnel."
)
_IDLE_SECONDS = 300.0
_PAUSE_SECONDS = 1.0
_OUTPUT_BYTES = 100_000


def add_worker_command(commands: Commands) -> None:
    worker = commands.add_parser("worker", help="send a share of another machine's load", description=_DESCRIPTION)
    add_examples(worker, "swarm-rollout worker 10.0.0.5", "swarm-rollout worker 10.0.0.5:6000 --locustfile visitors.py")
    text = f"the load's --master-address (default port: {DEFAULT_PORT})"
    worker.add_argument("master", type=argument(_address), metavar="HOST[:PORT]", help=text)
    worker.add_argument("--locustfile", type=Path, metavar="FILE", help="a copy of the load's Locust file, if any")
    worker.set_defaults(run=_run)


def _address(text: str) -> tuple[str, int]:
    with contextlib.suppress(ValueError):
        return split_address(text)
    raise ValueError(f"expected a host with an optional port, such as 10.0.0.5:{DEFAULT_PORT}")


def _run(args: argparse.Namespace, progress: Progress) -> int:
    if args.locustfile is not None and not args.locustfile.is_file():
        raise UsageError(f"there is no locustfile {args.locustfile.absolute()}")
    host, port = args.master
    try:
        socket.getaddrinfo(host, port)
    except (OSError, UnicodeError):
        raise UsageError(f"there is no host {host}: expected the load's --master-address") from None
    user_file = args.locustfile.resolve() if args.locustfile else None
    served = 0
    deadline = time.monotonic() + _IDLE_SECONDS
    reason = ""
    progress(f"serving the loads at {host}:{port}")
    while time.monotonic() < deadline:
        status, reason = _serve(host, port, user_file)
        if status == NO_MASTER:
            reason = "no master listens there"
            break
        if status == 0:
            served += 1
            deadline = time.monotonic() + _IDLE_SECONDS
            progress(f"load {served} has ended; serving the next one")
        elif status != TRY_AGAIN:
            raise CommandError(f"the worker failed: {reason}")
        time.sleep(_PAUSE_SECONDS)
    if not served:
        raise CommandError(f"no load was served at {host}:{port}, because {reason}: check the load's --master-address")
    return 0


def _serve(host: str, port: int, user_file: Path | None) -> tuple[int, str]:
    """Run one worker process, whose every wait is bounded. Return its exit status and its last error."""
    paths = [Path(swarm_loadgen.__file__).parents[1], *([user_file.parent] if user_file else [])]
    with tempfile.TemporaryDirectory(prefix="swarm-worker-") as folder:
        log = Path(folder, "locust.log")
        arguments = [host, str(port), folder, str(user_file or "")]
        with log.open("wb") as output:
            process = subprocess.run(
                [sys.executable, "-m", "swarm_loadgen.distributed.join", *arguments],
                env={**os.environ, "PYTHONPATH": os.pathsep.join(map(str, paths))},
                cwd=folder,
                stdin=subprocess.DEVNULL,
                stdout=output,
                stderr=subprocess.STDOUT,
                check=False,
            )
        printed = log.read_bytes()[-_OUTPUT_BYTES:].decode(errors="replace")
    return process.returncode, exit_reason(printed, str(user_file.parent) if user_file else folder)
