"""Writes this folder's README.md: both engines' losses on a kernel with IPVS, from each part's latest measurement.

python -m tests.benchmarks.mesh.page FOLDER
"""

from __future__ import annotations

import statistics
import sys
import time
from collections import Counter
from collections.abc import Callable, Mapping, Sequence
from pathlib import Path

from pytest_swarm.options import ENGINE_NAMES
from tests.benchmarks.latency_page import latency_table
from tests.benchmarks.markdown import narrow_table_of, replace_section, spread, table_of
from tests.benchmarks.mesh.guest import KERNEL
from tests.benchmarks.result_log import FILE_NAME, Row
from tests.benchmarks.results import cost_table, docker_of, matrix_table, names_table, read_rows, reasons
from tests.cluster.proxies.page import all_rows, changes_table
from tests.cluster.proxies.page import read_rows as read_proxies

PAGE = Path(__file__).with_name("README.md")


def article(rows: Sequence[Row]) -> str:
    """Render each run's losses, their causes, and the reasons for invalid runs."""
    lines, notes = [], []
    for engine, name in ENGINE_NAMES.items():
        whole = [row for row in rows if row["engine"] == engine]
        if not whole:
            continue
        # Losses before the update have no cause and do not count against it.
        runs = [{**row, "lost": sum(row["causes"].values())} for row in whole]
        early = [count for row in whole if (count := row["lost"] - sum(row["causes"].values()))]
        if early:
            counts = ", ".join(map(str, early))
            notes.append(
                f"- {name}, {len(early)} of {len(runs)} runs: more were lost between the first deploy and the update "
                f"({counts}), and are not in the table"
            )
        valid = [run for run in runs if run["valid"]]
        causes: Counter[str] = Counter()
        for run in runs:
            causes.update(run["causes"])
        reasons = Counter(run["note"] for run in runs if not run["valid"])
        notes += [f"- {name}, {count} of {len(runs)} runs: {reason}" for reason, count in reasons.items()]
        lines.append(
            {
                "engine": engine,
                "lost in each valid run": ", ".join(str(run["lost"]) for run in valid),
                "sent": spread([run["sent"] for run in valid], "{:.0f}"),
                "median": f"{statistics.median(run['lost'] for run in valid):g}" if valid else "-",
                "in invalid runs": ", ".join(str(run["lost"]) for run in runs if not run["valid"]) or "-",
                "update s": spread([run["change"] for run in valid], "{:.0f}"),
                "load average": spread([run["load"] for run in valid], "{:.0f}"),
                "causes": "; ".join(f"{count} because {cause}" for cause, count in causes.most_common()) or "-",
            }
        )
    return "\n".join([table_of(lines), *(["", *notes] if notes else [])])


def changes(rows: Sequence[Row]) -> str:
    """Render the matrix of planned changes without timings, which the slow kernel distorts."""
    cells = ("scenario", *(f"{name}: lost" for name in ENGINE_NAMES.values()))
    lines = [{cell: line[cell] for cell in cells} for line in matrix_table(rows)]
    return "\n".join([table_of(lines), "", *(f"- {line}" for line in reasons(rows))]).rstrip()


def names(rows: Sequence[Row]) -> str:
    """Render the DNS table."""
    return narrow_table_of(names_table(rows))


PARTS: Mapping[str, tuple[str, str, Callable[[Sequence[Row]], str]]] = {
    "article": (
        "The article's run",
        """\
[The article](../../../docs/README.md#glossary) lost 8 of 500 requests.
As there, three replicas are updated while ten clients
send one-second requests to one node. The load runs for at least 50 s, and until the update completes.
Cells with three values show min/median/max.""",
        article,
    ),
    "changes": (
        "Planned changes",
        """\
The scenarios come from [the matrix](../orchestrators.md#the-correctness-matrix).
Each load lasts as long as its change.""",
        changes,
    ),
    "names": (
        "DNS during changes",
        "The columns are the same as [without IPVS](../orchestrators.md#dns-during-changes).",
        names,
    ),
    "latency": (
        "Latency during an update",
        """\
The setup is the same as [without IPVS](../orchestrators.md#latency-during-an-update).""",
        lambda rows: table_of(latency_table(cost_table(rows))),
    ),
}
"""By folder: the heading, the explanation, and the function that renders the table."""
PROXIES = "proxies"

INTRODUCTION = """\
# Both orchestrators, with Docker's routing mesh

Docker's mesh and virtual IPs need IPVS, which [the benchmark machine](../../../docs/results.md) lacks, so both ran on a
User-Mode Linux kernel. Command: `make bench-mesh`; `PART=article` selects one part.

- System calls and task startup are ten times slower there. That widens the interval in which Docker routes to a task
  that is not yet listening, unless the service has a healthcheck.
- An invalid run does not cover the whole change, so it may undercount losses.
"""


def main(folder: Path) -> None:
    """Replace the parts of the page that were measured."""
    _, heading, parts = (PAGE.read_text(encoding="utf-8") if PAGE.exists() else "").partition("\n## ")
    text = INTRODUCTION + heading + parts
    for part, (title, explained, table) in PARTS.items():
        if (folder / part / FILE_NAME).exists():
            rows = [row for row in read_rows(folder / part) if "unable" in row or row.get("mesh", True)]
            measured = measured_on(folder / part, docker_of(rows))
            text = replace_section(text, title, f"{explained} {measured}\n\n{table(rows)}\n")
    proxies = read_proxies(folder / PROXIES / "measured")
    if any(proxies.values()):
        docker = docker_of([vars(row) for row in all_rows(proxies)])
        explained = f"{_PROXIES_EXPLAINED} {measured_on(folder / PROXIES, docker)}"
        text = replace_section(text, "Behind a real proxy", f"{explained}\n\n{changes_table(proxies)}\n")
    PAGE.write_text(text, encoding="utf-8")


_PROXIES_EXPLAINED = """\
Clients reach the proxy through the mesh, and nginx reaches the service at its virtual IP. Otherwise the setup is the
same as [without IPVS](../../cluster/proxies/README.md)."""


def measured_on(folder: Path, docker: str) -> str:
    """Describe the date, the kernel and Docker, followed by the file `remark` if there is one."""
    file, remark = folder / KERNEL, folder / "remark"
    day = time.strftime("%Y-%m-%d", time.gmtime(file.stat().st_mtime))
    note = remark.read_text(encoding="utf-8").strip() if remark.exists() else ""
    linux = f"Linux {file.read_text().partition('-')[0].strip()}"
    return f"Measured on {day} with {' and '.join(filter(None, [linux, docker]))}. {note}".rstrip()


if __name__ == "__main__":
    main(Path(sys.argv[1]))
