"""Writes the page of what both engines lose on a kernel with IPVS, from what was measured last of each part.

python -m tests.benchmarks.mesh.page FOLDER
"""

from __future__ import annotations

import statistics
import sys
import time
from collections import Counter
from collections.abc import Callable, Mapping, Sequence
from pathlib import Path

from tests.benchmarks.book import FILE_NAME
from tests.benchmarks.mesh.guest import KERNEL
from tests.benchmarks.results import (
    ENGINES,
    Row,
    matrix_table,
    names_table,
    read_rows,
    reasons,
    replace_section,
    spread,
    table_of,
)
from tests.cluster.proxies.page import changes_table
from tests.cluster.proxies.page import read_rows as read_proxies

PAGE = Path(__file__).parents[1] / "MESH.md"


def article(rows: Sequence[Row]) -> str:
    """All values, the cause of each loss, and why runs are invalid."""
    lines, notes = [], []
    for engine in ENGINES:
        whole = [row for row in rows if row["engine"] == engine]
        if not whole:
            continue
        # What was lost before the update has no cause, and is not the update's.
        runs = [{**row, "lost": sum(row["causes"].values())} for row in whole]
        early = [count for row in whole if (count := row["lost"] - sum(row["causes"].values()))]
        if early:
            counts = ", ".join(map(str, early))
            notes.append(
                f"- {engine}, {len(early)} of {len(runs)} runs: more were lost between the first deploy and the update "
                f"({counts}), and are not in the table"
            )
        valid = [run for run in runs if run["valid"]]
        causes: Counter[str] = Counter()
        for run in runs:
            causes.update(run["causes"])
        reasons = Counter(run["note"] for run in runs if not run["valid"])
        notes += [f"- {engine}, {count} of {len(runs)} runs: {reason}" for reason, count in reasons.items()]
        lines.append(
            {
                "engine": engine,
                "lost in each valid run": ", ".join(str(run["lost"]) for run in valid),
                "of": spread([run["sent"] for run in valid], "{:.0f}"),
                "median": f"{statistics.median(run['lost'] for run in valid):g}" if valid else "-",
                "in invalid runs": ", ".join(str(run["lost"]) for run in runs if not run["valid"]) or "-",
                "update s": spread([run["change"] for run in valid], "{:.0f}"),
                "load average": spread([run["load"] for run in valid], "{:.0f}"),
                "why": "; ".join(f"{count} because {cause}" for cause, count in causes.most_common()) or "-",
            }
        )
    return "\n".join([table_of(lines), *(["", *notes] if notes else [])])


def changes(rows: Sequence[Row]) -> str:
    """The planned changes of the matrix, without the times, which a slow processor falsifies."""
    cells = ("scenario", *(f"{engine}: {what}" for engine in ENGINES for what in ("lost", "how")))
    lines = [{cell: line[cell] for cell in cells} for line in matrix_table(rows)]
    return "\n".join([table_of(lines), "", *(f"- {line}" for line in reasons(rows))]).rstrip()


def names(rows: Sequence[Row]) -> str:
    """What tasks are told."""
    return table_of(names_table(rows))


PARTS: Mapping[str, tuple[str, str, Callable[[Sequence[Row]], str]]] = {
    "article": (
        "The article's run",
        """\
Three replicas are updated, and ten clients send requests to one node. Each takes a second. This is the experiment of
the article "I tried the Docker swarm", which lost 8 of 500. An update may outlast 500 requests here, so the clients go
on for 50 s at least, and until it is over. Three figures in a cell are the least, the median and the most.""",
        article,
    ),
    "changes": (
        "Planned changes",
        """\
The scenarios are those of [the matrix](RESULTS.md#the-correctness-matrix). Each load lasts as long as its change.""",
        changes,
    ),
    "names": (
        "What tasks are told",
        "The columns are those [without IPVS](RESULTS.md#what-tasks-are-told).",
        names,
    ),
}
"""By folder: the heading, what is to be said of the table, and what makes it."""
PROXIES = "proxies"

INTRODUCTION = """\
# Both orchestrators, with Docker's routing mesh

Docker's swarm mode balances published ports and virtual addresses by the kernel's IPVS. The machine of our other
measurements has none. So here both engines run on a kernel that has it, as a process of that machine: User-Mode Linux.

- Command: `make bench-mesh`; `PART=article` measures only that. A part that was not measured is not on this page.
- System calls take ten times as long there, and so does the start of a task. So this page has no costs, and no times
  after a fault.
- An invalid run does not cover the whole change: it may have lost more than it counted.
"""


def main(folder: Path) -> None:
    """Replace the parts of the page that were measured."""
    _, heading, parts = (PAGE.read_text(encoding="utf-8") if PAGE.exists() else "").partition("\n## ")
    text = INTRODUCTION + heading + parts
    for part, (title, explained, table) in PARTS.items():
        if (folder / part / FILE_NAME).exists():
            rows = [row for row in read_rows(folder / part) if "unable" in row or row.get("mesh", True)]
            text = replace_section(text, title, f"{explained} {_measured(folder / part)}\n\n{table(rows)}\n")
    proxies = read_proxies(folder / PROXIES / "measured")
    if any(proxies.values()):
        explained = f"{_PROXIES_EXPLAINED} {_measured(folder / PROXIES)}"
        text = replace_section(text, "Behind a real proxy", f"{explained}\n\n{changes_table(proxies)}\n")
    PAGE.write_text(text, encoding="utf-8")


_PROXIES_EXPLAINED = """\
Clients reach the proxy through the mesh, and nginx reaches the service by its virtual address. All else is as
[without IPVS](RESULTS.md#behind-a-real-proxy)."""


def _measured(folder: Path) -> str:
    """When and where, and what the file `remark` has to say of the machine."""
    file, remark = folder / KERNEL, folder / "remark"
    day = time.strftime("%Y-%m-%d", time.gmtime(file.stat().st_mtime))
    said = remark.read_text(encoding="utf-8").strip() if remark.exists() else ""
    return f"Measured on {day} with Linux {file.read_text().partition('-')[0].strip()}. {said}".rstrip()


if __name__ == "__main__":
    main(Path(sys.argv[1]))
