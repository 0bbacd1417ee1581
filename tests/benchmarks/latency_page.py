"""Writes the section of orchestrators.md on the latency during an update.

python -m tests.benchmarks.latency_page FOLDER
"""

from __future__ import annotations

import os
import sys
import time
from collections.abc import Mapping, Sequence
from pathlib import Path

from pytest_swarm.options import ENGINE_NAMES
from tests.benchmarks.markdown import replace_section, table_of
from tests.benchmarks.results import PAGE, cost_table, docker_of, read_rows, system_named

TITLE = "Latency during an update"

_EXPLAINED = """\
Three replicas that take 2 s to listen are updated stop-first, at 50 requests per second on new connections. Percentiles
are those of the successful requests. `busy` adds four busy loops to the machine. Each run has a new cluster.

- Docker's swarm mode does not wait for a task without a healthcheck to listen. Its update is shorter by that time, and
  loses the requests that arrive meanwhile.
- In host mode, the client notices a stopping task up to 0.2 s late, so `swarmd` keeps each old task 1 s longer.
- In the mesh, every node reloads its rules for each replaced task. Here, four `swarmd` processes do that at once on the
  same CPUs, which delays about one request in a hundred.
"""
_HEADS = {
    "p50 during an update": "p50 ms",
    "p99 during an update": "p99 ms",
    "that update": "update s",
    "its losses": "lost",
}


def latency_table(costs: Sequence[Mapping[str, str]]) -> list[dict[str, str]]:
    """One line per setup and engine, from the cost table's measures, such as "mesh, quiet: that update"."""
    lines: dict[tuple[str, str], dict[str, str]] = {}
    for cost in costs:
        setup, _, measure = cost["measure"].partition(": ")
        for engine, name in ENGINE_NAMES.items():
            if cost[name] != "-":
                line = lines.setdefault((setup, engine), {"setup": setup, "engine": engine})
                line[_HEADS[measure]] = cost[name]
    return list(lines.values())


def main(folder: Path) -> None:
    rows = read_rows(folder)
    machine = f"{system_named()}, {docker_of(rows)}, {os.cpu_count()} CPUs"
    measured = f"Measured on {time.strftime('%Y-%m-%d')} with {machine}."
    table = table_of(latency_table(cost_table(rows)))
    content = f"{measured} Command: `make bench-latency`.\n\n{_EXPLAINED}\n{table}\n"
    PAGE.write_text(replace_section(PAGE.read_text(encoding="utf-8"), TITLE, content), encoding="utf-8")


if __name__ == "__main__":
    main(Path(sys.argv[1]))
