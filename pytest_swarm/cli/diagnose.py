"""`swarm-rollout diagnose`: judges a recorded run again, without Docker."""

from __future__ import annotations

import argparse
from pathlib import Path

from pytest_swarm.cli.arguments import Commands, add_examples
from pytest_swarm.runtime.console import Console
from pytest_swarm.runtime.host.entry_point import UsageError
from pytest_swarm.runtime.progress import Progress

_DESCRIPTION = "Print the problems of a run from its recording, as this version judges them. It needs no Docker."
_WITHOUT_RESULT = "note: this recording is from version 0.1, and lacks the fixes of lost requests, and most checks"


def add_diagnose_command(commands: Commands) -> None:
    diagnose = commands.add_parser("diagnose", help="name the causes of a recorded run", description=_DESCRIPTION)
    add_examples(diagnose, "swarm-rollout diagnose recording.json.gz")
    diagnose.add_argument("recording", type=Path, metavar="FILE", help="the recording.json.gz of a run")
    diagnose.set_defaults(run=_run, commands=commands.choices)


def _run(args: argparse.Namespace, progress: Progress) -> int:
    # Imported late, to keep --help fast.
    from msgspec import structs

    from pytest_swarm.analysis.causes.recording import BadRecording
    from pytest_swarm.checks.recorded_run import result_of
    from pytest_swarm.measure.recording_file import RECORDING_FILE, read_recording
    from pytest_swarm.runtime.messages import KEYWORDS
    from pytest_swarm.verdict.model import Evidence
    from pytest_swarm.verdict.problems import problems_of
    from pytest_swarm.verdict.text import problem_lines

    try:
        saved = read_recording(args.recording)
    except (BadRecording, OSError) as error:
        reason = error.strerror if isinstance(error, OSError) else error
        raise UsageError(f"cannot read {args.recording} ({reason}): pass the {RECORDING_FILE} of a run") from None
    result = result_of(saved)
    ledger = result.ledger
    is_of_command = saved.result is not None and saved.result.is_of_command
    problems = problems_of(result, args.commands["check"].get_default("dialect") if is_of_command else KEYWORDS)
    coded = [structs.replace(each, evidence=(Evidence("code", each.code), *each.evidence)) for each in problems]
    lines = [f"{ledger.lost} of {ledger.sent} lost" if ledger.sent else "no request was lost"]
    lines += [line.text for line in problem_lines(coded, is_cut=False)] or ["no problem was found"]
    if len(ledger.losses) < ledger.lost:
        lines.append(f"note: only {len(ledger.losses)} of the losses were recorded, so the problems may differ")
    Console(progress).result([*lines, *([] if saved.result else [_WITHOUT_RESULT])])
    return 0
