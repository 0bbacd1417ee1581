"""Runs the README's release test on harmful and ordinary pull requests, and compares each outcome with the truth."""

from __future__ import annotations

import argparse
import json
import os
import shutil
import signal
import subprocess
import sys
import tempfile
import time
from pathlib import Path

from tabulate import tabulate

from tests.benchmarks.pull_requests import images
from tests.benchmarks.pull_requests.cases import STACKS, Case, create_repository, select
from tests.benchmarks.pull_requests.outcomes import Outcome, mistake, read_outcome
from tests.benchmarks.releases.programs import exit_status_of, say

TIMEOUT_SECONDS = 1200
CLEANUP_SECONDS = 120


def parse_options() -> argparse.Namespace:
    parser = argparse.ArgumentParser(prog="python -m tests.benchmarks.pull_requests", description=__doc__)
    parser.add_argument(
        "cases",
        nargs="*",
        metavar="CASE",
        help="start of a name, such as 06 or bookshop/06; with --stack, also the path of a patch (default: all)",
    )
    parser.add_argument("--stack", choices=STACKS, help="default: both")
    parser.add_argument("--times", type=int, default=1, metavar="N", help="runs of each case (default: %(default)s)")
    parser.add_argument("--replicas", type=int, default=2, metavar="N", help="of web (default: %(default)s)")
    parser.add_argument("--nodes", type=int, default=1, metavar="N", help="of the cluster (default: %(default)s)")
    parser.add_argument("--engine", choices=("swarmd", "docker"), default="swarmd", help="default: %(default)s")
    parser.add_argument(
        "--pytest",
        default=str(Path(sys.executable).with_name("pytest")),
        metavar="PATH",
        help="pytest of the environment whose plugin is judged (default: this environment's)",
    )
    parser.add_argument(
        "--output",
        type=Path,
        default=Path("bench-report/pull-requests"),
        metavar="DIR",
        help="gets a new folder with the table, and each run's output and report (default: %(default)s)",
    )
    options = parser.parse_intermixed_args()
    if min(options.times, options.replicas, options.nodes) < 1:
        parser.error("--times, --replicas and --nodes must be at least 1")
    if not (pytest := shutil.which(options.pytest)):
        parser.error(f"cannot run {options.pytest}")
    options.pytest = os.path.abspath(pytest)
    try:
        options.cases = select(options.stack, options.cases)
    except LookupError as error:
        parser.error(str(error))
    return options


def run_case(case: Case, options: argparse.Namespace, report: Path, *, is_first_run: bool = False) -> Outcome:
    report.mkdir(parents=True)
    cluster = [f"--swarm-nodes={options.nodes}", f"--swarm-engine={options.engine}"]
    command = [options.pytest, *cluster, f"--swarm-report-dir={report}", "--color=no", "test_release.py"]
    with tempfile.TemporaryDirectory() as temporary, (report / "output.txt").open("w") as output:
        repository = Path(temporary) / f"pr-{case.stack}"
        create_repository(case, repository, options.replicas, is_unique=is_first_run)
        environment = os.environ | ({"XDG_CACHE_HOME": f"{temporary}/cache"} if is_first_run else {})
        # In a session of its own, pytest gets only our interrupt: a second one would abort its cleanup.
        process = subprocess.Popen(
            command, cwd=repository, env=environment, stdout=output, stderr=output, start_new_session=True
        )
        try:
            status = process.wait(TIMEOUT_SECONDS)
        except subprocess.TimeoutExpired:
            status = None
        finally:
            stop(process)
    summary = report / "summary.json"
    return read_outcome(json.loads(summary.read_text()) if summary.exists() else {}, status)


def stop(process: subprocess.Popen[bytes]) -> None:
    """Interrupt pytest if it still runs, so that it removes its cluster."""
    process.send_signal(signal.SIGINT)
    try:
        process.wait(CLEANUP_SECONDS)
    except subprocess.TimeoutExpired:
        process.kill()
        process.wait()


def measure(options: argparse.Namespace) -> bool:
    """Store the table after each row, so that an interrupted run keeps it. Return whether all rows are right."""
    for source in dict.fromkeys(case.source for case in options.cases):
        for name, image in images.missing(source).items():
            say(f"Building {image}")
            images.build(name, image)
    folder = options.output.absolute() / time.strftime("%Y%m%d-%H%M%S")  # a later run keeps the first verdicts
    table, rows = folder / "results.md", []
    for turn in range(1, options.times + 1):
        for case in options.cases:
            started = time.monotonic()
            outcome = run_case(case, options, folder / f"{case.name}-{turn}")
            row = {
                "case": case.name,
                "expected": case.expect,
                "outcome": outcome.result,
                "judgment": mistake(case, outcome) or "right",
                "seconds": round(time.monotonic() - started),
                "first problem or warnings": " ".join(outcome.headline.split()),
            }
            rows.append(row)
            cells = [[str(value).replace("|", r"\|") for value in each.values()] for each in rows]
            table.write_text(tabulate(cells, headers=list(row), tablefmt="github") + "\n")
            say(f"{case.name}: {outcome.result}, {row['judgment']} ({row['seconds']} s)")
    say(f"\n{table.read_text()}")
    for kind, is_ordinary in (("Harmful", False), ("Ordinary", True)):
        if judgments := [row["judgment"] for row in rows if (row["expected"] == "green") == is_ordinary]:
            say(f"{kind} pull requests: {judgments.count('right')} of {len(judgments)} runs are right.")
    say(f"Stored in {folder}")
    return all(row["judgment"] == "right" for row in rows)


if __name__ == "__main__":
    sys.exit(exit_status_of(lambda: measure(parse_options())))
