"""Runs the README's release test with real job libraries, and compares each verdict with what the jobs wrote."""

from __future__ import annotations

import argparse
import sys
import tempfile
import time
from pathlib import Path

from tests.benchmarks.jobs.cases import Case, build_missing_images, create_repository, select
from tests.benchmarks.jobs.outcomes import RIGHT, UNKNOWN, WRONG, row_of
from tests.benchmarks.pull_requests.runner import new_folder, parse_run_options, read_json, run_test, write_table
from tests.benchmarks.releases.programs import exit_status_of, say


def parse_options() -> argparse.Namespace:
    parser = argparse.ArgumentParser(prog="python -m tests.benchmarks.jobs", description=__doc__)
    parser.add_argument(
        "cases", nargs="*", metavar="LIBRARY[/CASE]", help="start of a name, such as celery or rq/lost (default: all)"
    )
    options = parse_run_options(parser, Path("bench-report/jobs"))
    try:
        options.cases = select(options.cases)
    except LookupError as error:
        parser.error(str(error))
    return options


def run_case(case: Case, options: argparse.Namespace, report: Path) -> dict[str, str]:
    with tempfile.TemporaryDirectory() as temporary:
        repository = Path(temporary) / f"jobs-{case.library}"
        create_repository(case, repository)
        build_missing_images(case, repository)
        started = time.monotonic()
        status = run_test(repository, options, report)
    row = row_of(case, read_json(report / "summary.json"), status, read_json(report / "truth.json"))
    return row | {"seconds": f"{time.monotonic() - started:.0f}"}


def measure(options: argparse.Namespace) -> bool:
    """Store the table after each row, so that an interrupted run keeps it. Return whether no row is wrong."""
    folder = new_folder(options.output)
    table, rows = folder / "results.md", []
    for turn in range(1, options.times + 1):
        for case in options.cases:
            rows.append(row := run_case(case, options, folder / f"{case.name}-{turn}"))
            write_table(table, rows)
            say(f"{case.name}: {row['result']}, {row['judgment']} ({row['seconds']} s)")
    say(f"\n{table.read_text()}")
    correct = {(case.library, case.kind) for case in options.cases if case.is_correct}
    for kind, is_correct in (("Correct", True), ("Faulty", False)):
        own = [row for row in rows if ((row["library"], row["case"]) in correct) == is_correct]
        if judgments := [row["judgment"].split()[0] for row in own]:
            say(f"{kind} releases: " + ", ".join(f"{judgments.count(each)} {each}" for each in (RIGHT, UNKNOWN, WRONG)))
    say(f"Stored in {folder}")
    return not any(row["judgment"].startswith(WRONG) for row in rows)


if __name__ == "__main__":
    sys.exit(exit_status_of(lambda: measure(parse_options())))
