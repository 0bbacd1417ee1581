"""Writes the table of `swarm-rollout bench` to docs/results.md, and its headlines to the README.

python -m tests.benchmarks.suite_page FOLDER
"""

from __future__ import annotations

import json
import re
import sys
import time
from collections.abc import Mapping, Sequence
from pathlib import Path

import msgspec

from pytest_swarm.bench.table import ScenarioRow, cells
from pytest_swarm.cli.bench import FILE_NAME
from tests.benchmarks.markdown import replace_section, table_of

PAGE = Path(__file__).parents[2] / "docs/results.md"
README = Path(__file__).parents[2] / "README.md"
TITLE = "The benchmark suite"
_HEADLINES = {
    "lost in the article's update": ("article", "lost"),
    "lost under a Locust file, whose users keep their connections": ("locust", "lost"),
    "lost with a healthcheck and a graceful shutdown": ("graceful", "lost"),
    "lost when an update is scaled": ("scaled-up.stop.good", "lost"),
    "lost when an update's leader is killed": ("leader-killed.stop.good", "lost"),
    "stale DNS responses, for clients that cache": ("dns", "stale DNS"),
    "failover after the leader is killed (median)": ("failover", "failover"),
}
"""The scenario and the column of each row in the README."""
_README_ROWS = re.compile(r"(\| `swarmd` \| Docker \|\n\|[-|]+\n)(?:\|.+\n)+")


def with_results(page: str, rows: Sequence[ScenarioRow], measured: str) -> str:
    content = [
        measured,
        f"Command: `swarm-rollout bench --repeat {len(rows[0].runs)}`.",
        "[The manual](guide/benchmark.md#the-table) explains the table.",
        "",
        table_of(list(map(cells, rows))),
        "",
    ]
    runs = [run for row in rows if (row.scenario, row.engine) == ("failover", "docker") for run in row.runs]
    if seconds := [run.failover_seconds for run in runs if run.failover_seconds is not None]:
        content += [f"Docker's failovers took {min(seconds):.1f} to {max(seconds):.1f} s.", ""]
    return replace_section(page, TITLE, "\n".join(content))


def with_headlines(readme: str, page: str) -> str:
    """Rewrite the rows of the README's table from the published one."""
    section = page.partition(f"\n## {TITLE}\n")[2].partition("\n## ")[0]
    heads, _, *rows = (re.split(r" *\| *", line.strip("| ")) for line in section.splitlines() if line.startswith("|"))
    published = {(row[0], row[1]): dict(zip(heads, row, strict=True)) for row in rows}
    lines = [
        f"| {words} | {' | '.join(_figure(published[scenario, name], column) for name in ('swarmd', 'Docker'))} |\n"
        for words, (scenario, column) in _HEADLINES.items()
        if (scenario, "Docker") in published
    ]
    readme, tables = _README_ROWS.subn(lambda table: table[1] + "".join(lines), readme)
    assert tables == 1, "the README must have one table that compares the orchestrators"
    return readme


def _figure(row: Mapping[str, str], column: str) -> str:
    """Write a cell as prose does. The number of DNS queries stands in another column."""
    cell = f"{row[column]} of {row['wrong DNS'].split()[-1]}" if column == "stale DNS" else row[column]
    return re.sub(r"\d{4,}", lambda count: f"{int(count[0]):,}", re.sub(r"(?<=\d)s$", " s", cell))


def main(folder: Path) -> None:
    results = json.loads((folder / FILE_NAME).read_text(encoding="utf-8"))
    rows = msgspec.convert(results["rows"], list[ScenarioRow])
    day = time.strftime("%Y-%m-%d", time.gmtime(results["created"]))
    page = with_results(PAGE.read_text(encoding="utf-8"), rows, f"Measured on {day} with {results['setup']}.")
    PAGE.write_text(page, encoding="utf-8")
    README.write_text(with_headlines(README.read_text(encoding="utf-8"), page), encoding="utf-8")


if __name__ == "__main__":
    main(Path(sys.argv[1]))
