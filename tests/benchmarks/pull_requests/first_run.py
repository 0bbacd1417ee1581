"""Times the steps of a first run, as in CI, at HEAD and in turns with another commit of the plugin.

Each run has an empty cache of its own, and builds both versions. The engine keeps the node image and the base images.
"""

from __future__ import annotations

import argparse
import itertools
import json
import statistics
import sys
import tempfile
import time
from collections import defaultdict
from collections.abc import Mapping, Sequence
from pathlib import Path

from tabulate import tabulate

from tests.benchmarks.pull_requests import images
from tests.benchmarks.pull_requests.__main__ import run_case
from tests.benchmarks.pull_requests.cases import FOLDER, select
from tests.benchmarks.pull_requests.outcomes import mistake
from tests.benchmarks.pull_requests.runner import new_folder
from tests.benchmarks.releases.programs import exit_status_of, run, say

CASE = "helpdesk/17"
TOTAL = "the whole run"
Seconds = Mapping[str, float]


def parse_options() -> argparse.Namespace:
    parser = argparse.ArgumentParser(prog="python -m tests.benchmarks.pull_requests.first_run", description=__doc__)
    parser.add_argument("--against", metavar="COMMIT", help="also time this commit")
    parser.add_argument("--nodes", type=int, nargs="+", default=[1, 4], metavar="N", help="default: 1 4")
    parser.add_argument("--times", type=int, default=3, metavar="N", help="default: %(default)s")
    parser.add_argument("--output", type=Path, default=Path("bench-report/first-run"), metavar="DIR")
    options = parser.parse_args()
    if min(options.times, *options.nodes) < 1:
        parser.error("--times and --nodes must be at least 1")
    return options


def install(commit: str, folder: Path) -> Path:
    """Return the Python of a new environment with the plugin at this commit."""
    folder.mkdir()
    archive = folder / "plugin.tar.gz"
    run("git", "archive", "--prefix=plugin/", f"--output={archive}", commit, folder=FOLDER.parents[2])
    run(sys.executable, "-m", "venv", folder / "venv")
    run(folder / "venv/bin/pip", "install", archive)
    return folder / "venv/bin/python"


def steps_of(summary: Path) -> Seconds:
    seconds: dict[str, float] = defaultdict(float)
    for step in json.loads(summary.read_text()).get("steps", ()) if summary.exists() else ():
        seconds[step["name"]] += step["seconds"]
    return seconds


def table_of(columns: Mapping[str, Sequence[Seconds]]) -> str:
    """Return each step's median. Steps nest and overlap, so they do not add up."""
    steps = dict.fromkeys(step for runs in columns.values() for seconds in runs for step in seconds)
    rows = [
        [step, *(statistics.median(seconds.get(step, 0.0) for seconds in runs) for runs in columns.values())]
        for step in steps
    ]
    return tabulate(rows, headers=["median seconds", *columns], tablefmt="github", floatfmt=".1f")


def measure(options: argparse.Namespace, scratch: Path) -> bool:
    """Return whether every run has passed."""
    (case,) = select(names=[CASE])
    for program, image in images.missing(case.source).items():
        images.build(program, image)
    # Not the checkout's environment, whose other pytest plugins take seconds to load.
    commits = ["HEAD", options.against] if options.against else ["HEAD"]
    pythons = {commit: install(commit, scratch / str(number)) for number, commit in enumerate(commits)}
    for python in pythons.values():
        run(python, "-m", "pytest_swarm.cluster.lifecycle.preflight", folder=scratch)  # builds its node image
    folder = new_folder(options.output)
    columns: dict[str, list[Seconds]] = defaultdict(list)
    mistakes = []
    for turn, nodes, name in itertools.product(range(1, options.times + 1), options.nodes, pythons):
        settings = argparse.Namespace(
            pytest=pythons[name].with_name("pytest"), nodes=nodes, engine="swarmd", replicas=2
        )
        report = folder / f"{name}-{nodes}-{turn}"
        started = time.monotonic()
        outcome = run_case(case, settings, report, is_first_run=True)
        seconds = time.monotonic() - started
        mistakes.append(mistake(case, outcome))
        columns[f"{name} on {nodes}"].append({TOTAL: seconds, **steps_of(report / "summary.json")})
        (folder / "results.md").write_text(table_of(columns) + "\n")
        say(f"{name} on {nodes}: {outcome.result} ({seconds:.0f} s)")
    say(f"\n{table_of(columns)}\n\nStored in {folder}")
    return not any(mistakes)


if __name__ == "__main__":
    with tempfile.TemporaryDirectory() as temporary:
        sys.exit(exit_status_of(lambda: measure(parse_options(), Path(temporary))))
