"""`swarm-rollout diagnose`: names the causes of a recorded run's losses again, without Docker."""

from __future__ import annotations

import argparse
from collections.abc import Iterator
from pathlib import Path
from typing import TYPE_CHECKING

from pytest_swarm.cli.arguments import Commands, add_examples
from pytest_swarm.runtime.console import Console
from pytest_swarm.runtime.host.entry_point import UsageError
from pytest_swarm.runtime.progress import Progress

if TYPE_CHECKING:
    from pytest_swarm.analysis.causes.recording import RunRecording

_DESCRIPTION = (
    "Name the causes of the lost requests in a run's recording, and judge its sweeps, as this version does. "
    "It needs no Docker. The fixes are in the run's own report."
)


def add_diagnose_command(commands: Commands) -> None:
    diagnose = commands.add_parser("diagnose", help="name the causes of a recorded run", description=_DESCRIPTION)
    add_examples(diagnose, "swarm-rollout diagnose recording.json.gz")
    diagnose.add_argument("recording", type=Path, metavar="FILE", help="the recording.json.gz of a run")
    diagnose.set_defaults(run=_run)


def _run(args: argparse.Namespace, progress: Progress) -> int:
    # Imported late, to keep --help fast.
    from pytest_swarm.analysis.audits.release.observations import Judgment
    from pytest_swarm.analysis.causes.recording import BadRecording
    from pytest_swarm.checks.sweeps.judge import judge
    from pytest_swarm.checks.sweeps.views import audit_from
    from pytest_swarm.measure.recording_file import RECORDING_FILE, read_recording

    try:
        recording, rows, investigation = read_recording(args.recording)
    except (BadRecording, OSError) as error:
        reason = error.strerror if isinstance(error, OSError) else error
        raise UsageError(f"cannot read {args.recording} ({reason}): pass the {RECORDING_FILE} of a run") from None
    lines = list(_lines(recording)) if recording else ["no request was lost"]
    cells = judge(rows)
    lines += dict.fromkeys(f"{cell.judgment}: {cell}" for cell in cells if cell.judgment is not Judgment.PASSED)
    lines += [f"experiment: {experiment}" for experiment in investigation.experiments]
    problems = audit_from(cells, investigation=investigation).problems
    lines += [f"{problem.cause}: {problem.result or problem.message}" for problem in problems]
    Console(progress).result(lines)
    return 0


def _lines(recording: RunRecording) -> Iterator[str]:
    ledger = recording.ledger
    yield f"{ledger.lost} of {ledger.sent} lost"
    if len(ledger.entries) < ledger.requested:
        yield f"note: only {len(ledger.entries)} of the requests were recorded, so the causes may differ from the run's"
    for first in recording.causes():
        for cause in (first, *first.hidden):
            where = f" at {cause.service}" if cause.service else ""
            yield f"{cause.code}: {cause.count} lost{where} because {cause.message}"
            yield from (f"  {label}: {text}" for label, text in cause.evidence)
