"""Writes the section of docs/benchmarks/results.md on the latency during an update.

python -m tests.benchmarks.latency_page FOLDER
"""

from __future__ import annotations

import os
import sys
import time
from pathlib import Path

from tests.benchmarks.results import PAGE, cost_table, docker_of, read_rows, replace_section, system_named, table_of

TITLE = "Latency during an update"

_EXPLAINED = """\
Three replicas that take 2 s to listen are updated stop-first, at 50 requests per second on new connections. Percentiles
are those of the successful requests. `busy` adds four busy loops to the machine. The engines take turns, each time on a
new cluster.

- Docker's swarm mode does not wait for a task without a healthcheck to listen. Its update is shorter by that time, and
  loses the requests that arrive meanwhile.
- In host mode, the client chooses the node, and notices a stopping task up to 0.2 s late. The orchestrator therefore
  keeps each old task running for 1 s longer than in the mesh, which is the default.
- In the mesh, every node reloads its rules and lists its tracked connections for each replaced task. Here, four nodes
  do that at the same moment on the same CPUs, which delays about one request in a hundred. Most of that time goes to
  the four `swarmd` processes: a build that skipped the conntrack dump had no lower p99 (medians of five, in turns).
- Docker's mesh needs IPVS: see [mesh.md](mesh.md).
"""


def main(folder: Path) -> None:
    rows = read_rows(folder)
    machine = f"{system_named()}, {docker_of(rows)}, {os.cpu_count()} CPUs"
    measured = f"Measured on {time.strftime('%Y-%m-%d')} with {machine}."
    content = f"{measured} Command: `make bench-latency`.\n\n{_EXPLAINED}\n{table_of(cost_table(rows))}\n"
    PAGE.write_text(replace_section(PAGE.read_text(encoding="utf-8"), TITLE, content), encoding="utf-8")


if __name__ == "__main__":
    main(Path(sys.argv[1]))
