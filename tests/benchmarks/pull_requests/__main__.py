"""Runs the README's release test on harmful and ordinary pull requests, and compares each outcome with the truth."""

from __future__ import annotations

import argparse
import shlex
import sys
import tempfile
import time
from pathlib import Path

from tests.benchmarks.pull_requests import images
from tests.benchmarks.pull_requests.cases import STACKS, Case, create_repository, select
from tests.benchmarks.pull_requests.go_build import compile_if_go
from tests.benchmarks.pull_requests.outcomes import Outcome, mistake, read_outcome
from tests.benchmarks.pull_requests.runner import new_folder, parse_run_options, read_json, run_test, write_table
from tests.benchmarks.releases.programs import exit_status_of, say


def parse_options() -> argparse.Namespace:
    parser = argparse.ArgumentParser(prog="python -m tests.benchmarks.pull_requests", description=__doc__)
    parser.add_argument(
        "cases",
        nargs="*",
        metavar="CASE",
        help="start of a name, such as 06 or bookshop/06; with --stack, also the path of a patch (default: all)",
    )
    parser.add_argument("--stack", choices=STACKS, help="default: all")
    parser.add_argument(
        "--replicas", type=int, default=2, metavar="N", help="of each replicated service (default: %(default)s)"
    )
    options = parse_run_options(parser, Path("bench-report/pull-requests"))
    if options.replicas < 1:
        parser.error("--replicas must be at least 1")
    try:
        options.cases = select(options.stack, options.cases)
    except LookupError as error:
        parser.error(str(error))
    return options


def run_case(case: Case, options: argparse.Namespace, report: Path, *, is_first_run: bool = False) -> Outcome:
    with tempfile.TemporaryDirectory() as temporary:
        repository = Path(temporary) / f"pr-{case.stack}"
        create_repository(case, repository, options.replicas, is_unique=is_first_run, build=compile_if_go)
        variables = {"XDG_CACHE_HOME": f"{temporary}/cache"} if is_first_run else {}
        status = run_test(repository, options, report, shlex.split(" ".join(case.header("Options"))), variables)
    return read_outcome(read_json(report / "summary.json"), status)


def measure(options: argparse.Namespace) -> bool:
    """Store the table after each row, so that an interrupted run keeps it. Return whether all rows are right."""
    for source in dict.fromkeys(case.source for case in options.cases):
        for name, image in images.missing(source).items():
            say(f"Building {image}")
            images.build(name, image)
    folder = new_folder(options.output)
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
            write_table(table, rows)
            say(f"{case.name}: {outcome.result}, {row['judgment']} ({row['seconds']} s)")
    say(f"\n{table.read_text()}")
    for kind, is_ordinary in (("Harmful", False), ("Ordinary", True)):
        if judgments := [row["judgment"] for row in rows if (row["expected"] == "green") == is_ordinary]:
            say(f"{kind} pull requests: {judgments.count('right')} of {len(judgments)} runs are right.")
    say(f"Stored in {folder}")
    return all(row["judgment"] == "right" for row in rows)


if __name__ == "__main__":
    sys.exit(exit_status_of(lambda: measure(parse_options())))
