"""Checks rebuilt public incidents of version skew, and compares each verdict with the known cause."""

from __future__ import annotations

import argparse
import sys
import time
from pathlib import Path

from tabulate import tabulate

from tests.benchmarks.incidents import checks, images, truth
from tests.benchmarks.incidents.cases import CASES, NEW_IMAGES, Case
from tests.benchmarks.releases.programs import exit_status_of, say

MODES = ("images", "truth", *NEW_IMAGES)


def parse_options() -> argparse.Namespace:
    parser = argparse.ArgumentParser(prog="python -m tests.benchmarks.incidents", description=__doc__)
    parser.add_argument("cases", nargs="*", metavar="CASE", help=f"default: all of {', '.join(CASES)}")
    parser.add_argument(
        "--mode",
        action="append",
        choices=MODES,
        help="images only builds, truth confirms the cases in plain containers, and the others check that release; "
        "may be repeated (default: faulty and fixed)",
    )
    parser.add_argument("--command", choices=("skew", "check"), default="skew", help="default: %(default)s")
    parser.add_argument("--reuse", metavar="NAME", help="cluster that the runs of check share")
    parser.add_argument("--report-dir", type=Path, default=Path("bench-report/incidents"), help="default: %(default)s")
    options = parser.parse_args()
    if unknown := [name for name in options.cases if name not in CASES]:
        parser.error(f"unknown case {unknown[0]}; choose from {', '.join(CASES)}")
    return options


def confirm(case: Case, compose: Path) -> dict[str, object]:
    faulty, fixed = (", ".join(truth.faults(case, compose, image)) for image in NEW_IMAGES.values())
    result = "right" if faulty and not fixed else "not confirmed"
    return {"case": case.name, "faulty release fails in": faulty, "corrected release fails in": fixed, "result": result}


def measure(options: argparse.Namespace) -> bool:
    """Store the table after each row, so that an interrupted run keeps it. Return whether all rows are right."""
    images.build()
    stacks = {CASES[name]: images.write_stack(CASES[name]) for name in options.cases or CASES}
    folder = options.report_dir.absolute() / time.strftime("%Y%m%d-%H%M%S")  # a later run keeps the first verdicts
    reuse = ["--reuse", options.reuse] if options.reuse else []
    command = ["skew"] if options.command == "skew" else ["check", "--rollback", "--nodes", "2", *reuse]
    right = True
    for mode in dict.fromkeys(options.mode or NEW_IMAGES):
        if mode == "images":
            say("\n".join(map(str, stacks.values())))
            continue
        rows, table = [], folder / f"{mode}.md"
        folder.mkdir(parents=True, exist_ok=True)
        for case, compose in stacks.items():
            report = folder / f"{case.name}-{mode}"
            row = confirm(case, compose) if mode == "truth" else checks.check(case, mode, compose, report, command)
            rows.append(row)
            right &= row["result"] == "right"
            table.write_text(tabulate(rows, headers="keys", tablefmt="github") + "\n")
            say(f"{case.name} ({mode}): {row['result']}")
        say(f"\n{table.read_text()}\nStored in {table}\n")
    return right


if __name__ == "__main__":
    sys.exit(exit_status_of(lambda: measure(parse_options())))
