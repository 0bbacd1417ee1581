"""Runs the gate, or some of its parts."""

from __future__ import annotations

import argparse
import signal
import sys
import time
from pathlib import Path

from pytest_swarm.runtime.host.engine_client import DockerUnavailable, connect_host
from pytest_swarm.runtime.host.folders import cache_directory
from tests.gate.parts import BYTECODE, CHECKS, CLUSTERS, IMAGES, INTEGRATION, QUICK, check_parts, cluster_parts
from tests.gate.results import closing_line
from tests.gate.runner import Runner, say

GROUPS = {"checks": [name for name in CHECKS if name != "lint"], "clusters": [*CLUSTERS]}
SIGNALS = (signal.SIGINT, signal.SIGTERM, signal.SIGHUP)


def parse_options() -> argparse.Namespace:
    parser = argparse.ArgumentParser(prog="python -m tests.gate", description=__doc__)
    parser.add_argument("parts", nargs="+", choices=[*GROUPS, *CHECKS, *CLUSTERS])
    parser.add_argument("--tier", choices=[QUICK, INTEGRATION], help="run only the tests of this tier")
    parser.add_argument("--jobs", type=int, default=7, help="parts that run at once; one on clusters counts twice")
    parser.add_argument("--nodes", type=int, default=3, help="nodes of the shared cluster; a failover needs three")
    parser.add_argument("--report", type=Path, default=Path("swarm-report"), help="folder for the logs and reports")
    parser.add_argument("--timeout", type=float, default=7200.0, help="seconds for all parts")
    return parser.parse_args()


def interrupt_once(*_: object) -> None:
    """Raise KeyboardInterrupt. make passes on a signal that we got too, which must not abort the clean-up."""
    for number in SIGNALS:
        signal.signal(number, signal.SIG_IGN)
    raise KeyboardInterrupt


def main() -> int:
    options = parse_options()
    names = {name for word in options.parts for name in GROUPS.get(word, [word])}
    # Each tier keeps its own logs and reports.
    report = options.report / INTEGRATION if options.tier == INTEGRATION else options.report
    every_part = [*cluster_parts(options.nodes, report, options.tier), *check_parts(options.tier)]
    parts = [part for part in every_part if part.name in names]
    if any(part.needs_docker for part in parts):
        try:
            connect_host().close()
        except DockerUnavailable as error:
            say(f"{error}; `make checks` runs the tests that need no Docker")
            return 2
        parts.insert(0, IMAGES)
    for number in SIGNALS:
        signal.signal(number, interrupt_once)
    logs = report / "logs"
    say(f"Running {', '.join(part.name for part in parts)}.\nTheir output, with the slowest tests, goes to {logs}.")
    began = time.monotonic()
    results = Runner([BYTECODE, *parts], logs, cache_directory() / "gate", options.jobs).run(options.timeout)
    say(closing_line(results, time.monotonic() - began))
    return int(any(result.failure for result in results))


if __name__ == "__main__":
    sys.exit(main())
