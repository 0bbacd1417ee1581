"""Runs a repository's release test, and stores the results. The benchmark of job libraries shares it."""

from __future__ import annotations

import argparse
import itertools
import json
import os
import shutil
import signal
import subprocess
import sys
import time
from collections.abc import Mapping, Sequence
from pathlib import Path
from typing import Any

from tabulate import tabulate

TIMEOUT_SECONDS = 1200
CLEANUP_SECONDS = 120


def parse_run_options(parser: argparse.ArgumentParser, output: Path) -> argparse.Namespace:
    """Add the options that the benchmarks share, and parse the command line."""
    parser.add_argument("--times", type=int, default=1, metavar="N", help="runs of each case (default: %(default)s)")
    parser.add_argument("--nodes", type=int, default=1, metavar="N", help="of the cluster (default: %(default)s)")
    parser.add_argument("--engine", choices=("swarmd", "docker"), help="default: none is chosen, so swarmd runs")
    parser.add_argument(
        "--pytest",
        default=str(Path(sys.executable).with_name("pytest")),
        metavar="PATH",
        help="pytest of the environment whose plugin is judged (default: this environment's)",
    )
    parser.add_argument(
        "--output",
        type=Path,
        default=output,
        metavar="DIR",
        help="gets a new folder with the table, and each run's output and report (default: %(default)s)",
    )
    options = parser.parse_intermixed_args()
    if min(options.times, options.nodes) < 1:
        parser.error("--times and --nodes must be at least 1")
    if not (pytest := shutil.which(options.pytest)):
        parser.error(f"cannot run {options.pytest}")
    options.pytest = os.path.abspath(pytest)
    return options


def run_test(
    repository: Path,
    options: argparse.Namespace,
    report: Path,
    arguments: Sequence[str] = (),
    variables: Mapping[str, str] | None = None,
) -> int | None:
    """Return pytest's exit status, or None if it timed out."""
    report.mkdir(parents=True)
    cluster = [f"--swarm-nodes={options.nodes}"]
    if options.engine:
        cluster.append(f"--swarm-engine={options.engine}")
    command = [options.pytest, *cluster, f"--swarm-report-dir={report}", "--color=no", *arguments, "test_release.py"]
    environment = {**os.environ, **(variables or {})}
    with (report / "output.txt").open("w") as output:
        # In a session of its own, pytest gets only our interrupt: a second one would abort its cleanup.
        process = subprocess.Popen(
            command, cwd=repository, env=environment, stdout=output, stderr=output, start_new_session=True
        )
        try:
            return process.wait(TIMEOUT_SECONDS)
        except subprocess.TimeoutExpired:
            return None
        finally:
            stop(process)


def stop(process: subprocess.Popen[bytes]) -> None:
    """Interrupt pytest if it still runs, so that it removes its cluster."""
    process.send_signal(signal.SIGINT)
    try:
        process.wait(CLEANUP_SECONDS)
    except subprocess.TimeoutExpired:
        process.kill()
        process.wait()


def read_json(file: Path) -> dict[str, Any]:
    """Return an empty object if the run did not write the file."""
    return json.loads(file.read_text()) if file.exists() else {}


def new_folder(output: Path) -> Path:
    """Create a folder named after the time, which no other run gets, even if it starts in the same second."""
    name = time.strftime("%Y%m%d-%H%M%S")
    output.mkdir(parents=True, exist_ok=True)
    folder, numbers = output.absolute() / name, itertools.count(2)
    while True:
        try:
            folder.mkdir()
        except FileExistsError:
            folder = folder.with_name(f"{name}-{next(numbers)}")
        else:
            return folder


def write_table(file: Path, rows: Sequence[Mapping[str, object]]) -> None:
    cells = [[str(value).replace("|", r"\|") for value in row.values()] for row in rows]
    file.write_text(tabulate(cells, headers=list(rows[0]), tablefmt="github") + "\n")
