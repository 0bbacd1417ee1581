"""Writes the section of docs/results.md with the table of `swarm-rollout bench`.

python -m tests.benchmarks.suite_page FOLDER
"""

from __future__ import annotations

import json
import sys
import time
from pathlib import Path

import msgspec

from pytest_swarm.bench.table import ScenarioRow, cells
from pytest_swarm.cli.bench import FILE_NAME
from tests.benchmarks.markdown import replace_section, table_of
from tests.benchmarks.results import PAGE

TITLE = "The benchmark suite"


def main(folder: Path) -> None:
    results = json.loads((folder / FILE_NAME).read_text(encoding="utf-8"))
    rows = msgspec.convert(results["rows"], list[ScenarioRow])
    day = time.strftime("%Y-%m-%d", time.gmtime(results["created"]))
    content = [
        f"Measured on {day} with {results['setup']}.",
        f"Command: `swarm-rollout bench --repeat {len(rows[0].runs)}`.",
        "[The manual](guide/benchmark.md) explains the table.",
        "",
        table_of(list(map(cells, rows))),
        "",
    ]
    PAGE.write_text(replace_section(PAGE.read_text(encoding="utf-8"), TITLE, "\n".join(content)), encoding="utf-8")


if __name__ == "__main__":
    main(Path(sys.argv[1]))
