"""Measures pytest sessions in this checkout and at an earlier commit, and prints their medians step by step.

The two take turns, because a machine's speed drifts. The steps are those of `--durations`, which every commit has.
"""

from __future__ import annotations

import argparse
import os
import re
import statistics
import subprocess
import sys
import tempfile
import time
from collections import defaultdict
from collections.abc import Mapping, Sequence
from pathlib import Path

import psutil

from tests.benchmarks.markdown import table_of

ROOT = Path(__file__).parents[2]
BASE = "d611d8b7"
RUNS = {"update": 5, "graceful-update": 5, "scenarios": 3}
"""The sessions, and how often each runs by default."""
WHOLE = "whole session"
CPU = "CPU time of the machine"
_TIMEOUT_SECONDS = 1800
# The other plugins of the development environment take seconds to import, and users do not have them.
_PYTEST = (".venv/bin/pytest", "--disable-plugin-autoload", "-p", "swarm_rollout", "-p", "pytest_timeout")
_OPTIONS = ("--swarm-nodes=4", "--durations=0", "--durations-min=0", "--color=no", "-p", "no:cacheprovider")
_STEP = re.compile(r"^(?P<seconds>[\d.]+)s swarm +(?:\S+::\S+: )?(?:load\d+: )?(?P<name>.+)$", re.MULTILINE)
_UPDATE_TEST = """\
import pytest


@pytest.fixture(scope="session")
def swarm_images(swarm_sample_images):
    return swarm_sample_images


@pytest.mark.loss_budget(lost=0)
def test_update(swarm, load):
    web = swarm.deploy("docker-swarm-test:1", name="web", command="/docker-swarm-test", replicas=3, env={env})
    with load(web, rate=20):
        web.update(image="docker-swarm-test:2")
"""

Seconds = Mapping[str, float]


def steps_in(output: str) -> dict[str, float]:
    """Add up the steps of the same name in the output of `--durations`."""
    seconds: dict[str, float] = defaultdict(float)
    for step in _STEP.finditer(output):
        seconds[step["name"]] += float(step["seconds"])
    return dict(seconds)


def comparison(base: str, earlier: Sequence[Seconds], current: Sequence[Seconds]) -> str:
    """Return the table of the medians, with the longest step first. Some steps overlap, or contain others."""
    names = {name for run in (*earlier, *current) for name in run}
    steps = sorted(names - {WHOLE, CPU}, key=lambda name: (-_median(earlier, name), name))
    lines = []
    for name in (*steps, WHOLE, CPU):
        before = _median(earlier, name)
        after = _median(current, name)
        ratio = f"{after / before:.2f}" if before and after else "-"
        lines.append({"seconds": name, base: _cell(before), "this checkout": _cell(after), "ratio": ratio})
    return table_of(lines)


def _median(runs: Sequence[Seconds], name: str) -> float:
    return statistics.median(run.get(name, 0.0) for run in runs)


def _cell(seconds: float) -> str:
    return f"{seconds:.1f}" if seconds else "-"


def check_out(commit: str, folder: Path) -> None:
    """Write the commit's files to the folder, and create its environment and its images."""
    folder.mkdir()
    archive = folder.with_suffix(".tar")
    _run(["git", "archive", f"--output={archive}", commit], ROOT)
    _run(["tar", "-xf", str(archive)], folder)
    _run(["make", "images"], folder)


def tests_of(session: str, base: Path, folder: Path) -> list[str]:
    """Return the arguments that select a session's tests. The scenarios are those that the earlier commit had."""
    if session == "scenarios":
        listed = _run([*_PYTEST, *_OPTIONS, "--collect-only", "-q"], base)
        return [line for line in listed.splitlines() if "::" in line]
    environment = {"GRACEFUL": "1"} if session == "graceful-update" else {}
    test = folder / "test_update.py"
    test.write_text(_UPDATE_TEST.format(env=environment), encoding="utf-8")
    # Without this file, pytest would apply the checkout's settings.
    settings = folder / "pytest.ini"
    settings.touch()
    return ["-c", str(settings), str(test)]


def measure(checkout: Path, tests: Sequence[str]) -> Seconds:
    """Run one session. The CPU time includes the cluster's, and that of any other work on the machine."""
    used = _cpu_seconds()
    began = time.monotonic()
    output = _run([*_PYTEST, *_OPTIONS, *tests], checkout)
    return {**steps_in(output), WHOLE: time.monotonic() - began, CPU: _cpu_seconds() - used}


def _cpu_seconds() -> float:
    times = psutil.cpu_times()
    return float(times.user + times.nice + times.system)


def _run(command: Sequence[str], folder: Path) -> str:
    """Return the output. Exit if the command fails, because a failed session's time means nothing."""
    # An installed package has its bytecode. Here, the first run writes it.
    environment = {name: value for name, value in os.environ.items() if name != "PYTHONDONTWRITEBYTECODE"}
    with subprocess.Popen(command, cwd=folder, env=environment, stdout=subprocess.PIPE, text=True) as process:
        try:
            output, _ = process.communicate(timeout=_TIMEOUT_SECONDS)
        except (subprocess.TimeoutExpired, KeyboardInterrupt):
            process.terminate()  # unlike SIGKILL, this lets pytest remove its cluster
            process.communicate(timeout=_TIMEOUT_SECONDS)
            raise
    if process.returncode:
        sys.exit(f"{output}\n{command[0]} exited with status {process.returncode} in {folder}")
    return output


def main() -> None:
    parser = argparse.ArgumentParser(prog="make bench-session", description=__doc__)
    parser.add_argument("session", nargs="?", choices=RUNS, default="update", help="what to run (default: update)")
    parser.add_argument("--base", default=BASE, help=f"the earlier commit (default: {BASE})")
    parser.add_argument("--runs", type=int, help="runs of each checkout (default: 5, or 3 of the scenarios)")
    options = parser.parse_args()
    runs = RUNS[options.session] if options.runs is None else options.runs
    if runs < 1:
        parser.error("--runs must be at least 1")
    with tempfile.TemporaryDirectory(prefix="session-time-") as temporary:
        base = Path(temporary, "base")
        check_out(options.base, base)
        tests = tests_of(options.session, base, Path(temporary))
        measured: dict[Path, list[Seconds]] = {base: [], ROOT: []}
        turns = [(options.base, base), ("this checkout", ROOT)]
        for number in range(1, runs + 1):
            for name, checkout in turns:
                seconds = measure(checkout, tests)
                measured[checkout].append(seconds)
                sys.stderr.write(f"run {number} of {runs}, {name}: {seconds[WHOLE]:.1f} s\n")
            turns.reverse()
    sys.stdout.write(comparison(options.base, measured[base], measured[ROOT]) + "\n")


if __name__ == "__main__":
    main()
