"""Checks pairs of real releases, and writes tests/benchmarks/releases/README.md."""

from __future__ import annotations

import argparse
import datetime
import fnmatch
import signal
import sys
from pathlib import Path

from tests.benchmarks.releases import results
from tests.benchmarks.releases.checks import COMPOSE, arguments_of, run_check
from tests.benchmarks.releases.images import prepare
from tests.benchmarks.releases.page import ENGINES, page_of
from tests.benchmarks.releases.pairs import PAIRS, Pair
from tests.benchmarks.releases.programs import ProgramError, say
from tests.benchmarks.releases.scoring import score
from tests.benchmarks.releases.truth import establish
from tests.benchmarks.watched import machine_named

PAGE = Path(__file__).with_name("README.md")
MODES = ("images", "truth", "root", "recorded", "page")


def parse_options() -> argparse.Namespace:
    parser = argparse.ArgumentParser(prog="python -m tests.benchmarks.releases", description=__doc__)
    parser.add_argument("pairs", nargs="*", help=f"prefixes or patterns of: {', '.join(PAIRS)} (default: all)")
    parser.add_argument("--mode", action="append", choices=MODES, help="what to do; may be repeated (default: all)")
    parser.add_argument("--engine", choices=ENGINES, default=COMPOSE, help="compose runs skew, and the others check")
    parser.add_argument("--times", type=int, default=5, help="runs of each safe pair with a recording (default: 5)")
    parser.add_argument("--root-times", type=int, default=1, help="runs of each safe pair on / (default: 1)")
    parser.add_argument("--add", action="store_true", help="keep the earlier runs of the same pair, mode and engine")
    parser.add_argument("--reuse", metavar="NAME", help="passed to check; the cluster stays until `make clean`")
    parser.add_argument("--remark", default="", help="a note about the machine, for the page")
    parser.add_argument(
        "--report-dir", type=Path, default=Path("bench-report/releases"), help="for the checks' reports"
    )
    options = parser.parse_args()
    for pattern in options.pairs:
        if not fnmatch.filter(PAIRS, f"{pattern}*"):
            parser.error(f"no pair matches {pattern}: choose from {', '.join(PAIRS)}")
    return options


def measure(pair: Pair, options: argparse.Namespace) -> None:
    modes = options.mode or MODES
    compose = prepare(pair)
    say(f"{pair.name}: {compose}, from {pair.old_image} to {pair.new_image}")
    if modes == ["images"]:
        return
    truth = results.read(pair.name).truth
    if truth is None or "truth" in modes:
        truth = establish(pair, compose)
        with results.changing(pair.name) as measured:
            measured.truth = truth
        say(f"{pair.name}: {'breaks ' + ', '.join(each.what for each in truth) if truth else 'safe'}")
    on_root = {} if options.engine == COMPOSE else {"root": options.root_times}
    for mode, times in {**on_root, "recorded": options.times}.items():
        for index in range(0 if mode not in modes else 1 if truth else times):
            check = check_once(pair, compose, mode, index, options)
            say(f"{pair.name}, {mode}: {score(truth, check)} in {check.seconds:.0f} s: {check.verdict}")


def check_once(pair: Pair, compose: Path, mode: str, index: int, options: argparse.Namespace) -> results.Check:
    """Run a check and store it at once, so that an interrupted benchmark keeps its results."""
    engine, recorded = options.engine, mode == "recorded"
    arguments = [*arguments_of(pair, recorded, engine), *(["--reuse", options.reuse] if options.reuse else [])]
    report = options.report_dir.absolute() / f"{pair.name}-{engine}-{mode}-{index + 1}"
    check = results.Check(
        engine=engine,
        recorded=recorded,
        date=datetime.date.today().isoformat(),
        machine=machine_named(options.remark),
        **run_check(arguments, compose.parent, report),
    )
    with results.changing(pair.name) as measured:
        if index == 0 and not options.add:
            measured.checks = [each for each in measured.checks if (each.engine, each.recorded) != (engine, recorded)]
        measured.checks.append(check)
    return check


def main() -> int:
    options = parse_options()
    signal.signal(signal.SIGTERM, signal.default_int_handler)  # so that the containers are removed
    names = [name for pattern in options.pairs or [""] for name in fnmatch.filter(PAIRS, f"{pattern}*")]
    status = 0
    try:
        for name in dict.fromkeys(names if options.mode != ["page"] else ()):
            try:
                measure(PAIRS[name], options)
            except ProgramError as error:
                say(f"{name}: {error}")
                status = 1
    except KeyboardInterrupt:
        status = 130
    PAGE.write_text(page_of({name: results.read(name) for name in PAIRS}), encoding="utf-8")
    return status


if __name__ == "__main__":
    sys.exit(main())
