"""Runs `swarm-rollout skew` or `check` on a case, and scores its verdict."""

from __future__ import annotations

import json
import shlex
import subprocess
import sys
import time
from collections.abc import Mapping, Sequence
from pathlib import Path
from typing import Any

from tests.benchmarks.incidents.cases import END_TO_END, NEW_IMAGES, Case

CHECK_SECONDS = 900
CLEANUP_SECONDS = 120


def check(case: Case, mode: str, compose: Path, report: Path, arguments: Sequence[str]) -> dict[str, object]:
    """Run the check and return its row of the table. Its output stays in the folder `report`."""
    report.mkdir(parents=True)
    command = [sys.executable, "-m", "pytest_swarm", *arguments, compose.name, "--image", NEW_IMAGES[mode]]
    command += ["--run", shlex.join(END_TO_END), "--report-dir", str(report / "report")]
    started = time.monotonic()
    status = _run(command, compose.parent, report)
    summary = report / "report/summary.json"
    named = named_causes(json.loads(summary.read_text())) if summary.exists() else []
    expected = case.causes if mode == "faulty" else ()
    return {
        "case": case.name,
        "set": "blind" if case.blind else "known",
        "release": mode,
        "exit status": status,
        "expected cause": ", ".join(expected),
        "named causes": ", ".join(named),
        "result": score(status, expected, named),
        "seconds": round(time.monotonic() - started),
    }


def named_causes(summary: Mapping[str, Any]) -> list[str]:
    """Return the causes of version skew in the first run of summary.json. Pure."""
    audits = summary["runs"][0].get("audits") if summary["runs"] else None
    problems = ((audits or {}).get("skew") or {}).get("problems", ())
    return sorted({problem["cause"] for problem in problems})


def score(status: int, expected: Sequence[str], named: Sequence[str]) -> str:
    """Judge a verdict. A corrected release has no expected cause. Pure."""
    if status not in (0, 1):
        return "no verdict"
    if not expected:
        return "false alarm" if status else "right"
    if status == 0:
        return "missed"
    if set(named) == set(expected):
        return "right"
    if set(named) & set(expected):
        return "partly right"
    return "wrong cause" if named else "no cause"


def _run(command: Sequence[str], folder: Path, report: Path) -> int:
    with (
        (report / "output.txt").open("w") as output,
        (report / "progress.txt").open("w") as progress,
        subprocess.Popen(command, cwd=folder, stdin=subprocess.DEVNULL, stdout=output, stderr=progress) as process,
    ):
        try:
            process.wait(CHECK_SECONDS)
        except subprocess.TimeoutExpired:
            progress.write(f"The benchmark stopped the check after {CHECK_SECONDS} s.\n")
        finally:
            process.terminate()  # lets the check remove its cluster
            try:
                process.wait(CLEANUP_SECONDS)
            except subprocess.TimeoutExpired:
                process.kill()
    return process.returncode
