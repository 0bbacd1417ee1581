"""Writes the table of histories.md in this folder from runs of `swarm-rollout bench --scenario random`.

python -m tests.benchmarks.disturbed.histories FOLDER...

A seed's run in a later folder replaces its earlier ones.
"""

import json
import sys
from collections import defaultdict
from pathlib import Path

import msgspec

from pytest_swarm.bench.table import ScenarioRow
from pytest_swarm.cli.bench import FILE_NAME
from pytest_swarm.options import ENGINE_TITLES
from tests.benchmarks.markdown import replace_section, table_of

PAGE = Path(__file__).with_name("histories.md")
NO_FINDING = "no finding"
NO_RESULT = "invalid, or failed to run"


def last_rows(folders):
    """Return the last row of each seed and orchestrator."""
    rows = {}
    for folder in folders:
        results = json.loads((folder / FILE_NAME).read_text(encoding="utf-8"))
        for row in msgspec.convert(results["rows"], list[ScenarioRow]):
            rows[int(row.scenario.rpartition(".")[2]), row.engine] = row
    return rows


def outcomes_of(row):
    """Return each broken rule, and the cause of each other finding."""
    if not row.runs:
        return [NO_RESULT]
    run = row.runs[-1]
    causes = [f"cause `{label}`" for label in run.findings if not label.startswith("policy-broken")]
    return [*(f"rule `{rule}`" for rule in run.broken_rules), *causes] or [NO_FINDING]


def main(folders):
    seeds = defaultdict(lambda: defaultdict(list))
    for (seed, engine), row in sorted(last_rows(folders).items()):
        for outcome in outcomes_of(row):
            seeds[engine][outcome].append(seed)
    lines = [
        {
            "orchestrator": ENGINE_TITLES[engine],
            "outcome": outcome,
            "histories": str(len(own)),
            "seeds": "" if outcome == NO_FINDING else ", ".join(map(str, own)),
        }
        for engine in sorted(seeds, reverse=True)
        for outcome, own in sorted(seeds[engine].items(), key=lambda item: (item[0] != NO_FINDING, -len(item[1])))
    ]
    PAGE.write_text(replace_section(PAGE.read_text(encoding="utf-8"), "Results", table_of(lines)), encoding="utf-8")


if __name__ == "__main__":
    main([Path(folder) for folder in sys.argv[1:]])
