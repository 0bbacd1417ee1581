"""Writes the table of README.md in this folder from runs of `swarm-rollout bench --scenario disturbed`.

python -m tests.benchmarks.disturbed.page FOLDER...
"""

import json
import re
import sys
from collections import defaultdict
from pathlib import Path

import msgspec

from pytest_swarm.bench.scenarios import DISTURBED
from pytest_swarm.bench.table import UNFINISHED, ScenarioRow, cells
from pytest_swarm.cli.bench import FILE_NAME
from tests.benchmarks.markdown import replace_section, spread, table_of

PAGE = Path(__file__).with_name("README.md")


def runs_in(folders):
    """Return the valid runs by scenario and orchestrator. Each version of Docker counts as one."""
    runs = defaultdict(list)
    for folder in folders:
        results = json.loads((folder / FILE_NAME).read_text(encoding="utf-8"))
        docker = re.search(r"Docker \d+", results["setup"])[0]
        for row in msgspec.convert(results["rows"], list[ScenarioRow]):
            runs[row.scenario, docker if row.engine == "docker" else "swarmd"] += row.runs
    return runs


def described(runs):
    """Return the cell of one orchestrator in one scenario."""
    if not runs:
        return ""
    row = cells(ScenarioRow(scenario="", description="", engine="docker", runs=runs))
    parts = [spread([100 * run.lost / run.sent for run in runs], "{:.2g}") + "%", row["fewest replicas"]]
    parts.append(
        row["policy"] if len(runs) == 1 or "/" in row["policy"] else f"{row['policy']} {len(runs)}/{len(runs)}"
    )
    if unfinished := sum(run.is_unfinished for run in runs):
        parts.append(UNFINISHED if len(runs) == 1 else f"{UNFINISHED} {unfinished}/{len(runs)}")
    return "; ".join(parts)


def main(folders):
    runs = runs_in(folders)
    engines = sorted({engine for _, engine in runs}, key=lambda engine: (engine != "swarmd", engine))
    lines = [{"scenario": name, **{engine: described(runs[name, engine]) for engine in engines}} for name in DISTURBED]
    PAGE.write_text(replace_section(PAGE.read_text(encoding="utf-8"), "The matrix", table_of(lines)), encoding="utf-8")


if __name__ == "__main__":
    main([Path(folder) for folder in sys.argv[1:]])
