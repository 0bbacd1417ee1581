"""Runs `swarm-rollout skew` or `check` on a pair, as a user who knows nothing of its faults would."""

from __future__ import annotations

import json
import shlex
import shutil
import subprocess
import sys
import time
from collections.abc import Mapping, Sequence
from pathlib import Path
from typing import Any

from tests.benchmarks.releases.pairs import END_TO_END, Pair
from tests.benchmarks.releases.results import Break

COMPOSE = "compose"
"""In place of an engine: `swarm-rollout skew`, without a cluster."""
CHECK_SECONDS = 1500
CLEANUP_SECONDS = 120
OUTPUT_CHARACTERS = 6000


def arguments_of(pair: Pair, recorded: bool, engine: str = "orchestrator") -> list[str]:
    """Return the arguments of `swarm-rollout`, to be run in the folder of the compose file. Pure."""
    application = pair.application
    arguments = ["check", "compose.yml", "--image", pair.new_image, "--rollback", "--nodes", "2"]
    if engine == COMPOSE:
        arguments = ["skew", *arguments[1:4]]
    else:
        # The ground truth covers the versions' compatibility, not their shutdown.
        arguments += ["--engine", engine, "--loss-budget", "abandoned=any"]
    if not recorded:
        return arguments
    if application.has_tests:
        return [*arguments, "--run", shlex.join(END_TO_END)]
    login = ["--login", application.login] if application.login else []
    return [*arguments, "--explore", *login, *(["--path", application.entry] if application.entry != "/" else [])]


def run_check(arguments: Sequence[str], folder: Path, report: Path) -> dict[str, Any]:
    """Run a check, and return the fields of `Check` that it determines. Its output stays in the report's folder."""
    shutil.rmtree(report, ignore_errors=True)
    report.mkdir(parents=True)
    command = [sys.executable, "-m", "pytest_swarm", *arguments, "--report-dir", str(report / "report")]
    started = time.monotonic()
    with (
        (report / "output.txt").open("w") as output,
        (report / "progress.txt").open("w") as progress,
        subprocess.Popen(command, cwd=folder, stdin=subprocess.DEVNULL, stdout=output, stderr=progress) as process,
    ):
        try:
            process.wait(CHECK_SECONDS)
        except subprocess.TimeoutExpired:
            _stop(process)
    seconds = round(time.monotonic() - started, 1)
    summary = report / "report/summary.json"
    runs = json.loads(summary.read_text())["runs"] if summary.exists() else []
    errors = (report / "progress.txt").read_text().strip()
    fields = fields_of(runs[0]) if runs else {"status": "error", "verdict": errors.rpartition("\n")[2]}
    if fields["status"] != "passed":
        text = (report / "output.txt").read_text().strip() or errors
        fields["output"] = text.replace(str(report), ".")[:OUTPUT_CHARACTERS]
    return fields | {"seconds": seconds}


def fields_of(run: Mapping[str, Any]) -> dict[str, Any]:
    """Return the fields of `Check` for a run of summary.json. Pure."""
    audits = run.get("audits") or {}
    replay, schema, services = (audits.get(name) or {} for name in ("replay", "schema", "services"))
    failures = [
        Break(f"{each['method']} {each['route']}", each["combination"], each["status"], each.get("exception", ""))
        for each in replay.get("failures", ())
    ]
    failures += [Break(f"GET {each['path']}", "new", each["status"]) for each in replay.get("missing_assets", ())]
    if replay.get("restart_failure"):
        failures.append(Break("start", "old-restarted", exception=replay["restart_failure"]))
    return {
        "status": run["status"],
        "verdict": run["verdict"],
        "lost": run["lost"],
        "causes": tuple(cause["code"] for cause in run.get("causes", ())),
        "problems": tuple(each["cause"] for each in (audits.get("skew") or {}).get("problems", ())),
        "routes": len(replay.get("routes", ())),
        "replay_seconds": round(replay.get("seconds", 0), 1),
        "recording_seconds": round(replay.get("recording_seconds", 0), 1),
        "failures": tuple(failures),
        "schema_warnings": len(schema.get("changes", ())),
        "failed_services": len(services.get("failures", ())),
    }


def _stop(process: subprocess.Popen[bytes]) -> None:
    """Let the check remove its cluster."""
    process.terminate()
    try:
        process.wait(CLEANUP_SECONDS)
    except subprocess.TimeoutExpired:
        process.kill()
