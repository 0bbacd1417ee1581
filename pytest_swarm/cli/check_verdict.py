"""What a check says at its end, in the words of the command line, and its exit status. Pure."""

from __future__ import annotations

from pytest_swarm.cli.dialects import as_options as as_options
from pytest_swarm.measure.load import LoadRun

LOST = 1
"""The exit status of an update that failed or lost more than it may, and of a run that is not valid."""
UNPROVEN = 6
"""The exit status of a run whose count of losses says nothing about the update; pytest's own codes end at 5."""


def verdict_of(run: LoadRun, service: str, image: str, old: str, *, has_failed: bool = False) -> str:
    """Say in one line what was updated, by what, and what that shows."""
    by = run.cluster.engine.title
    done = [each for each in run.operations if not each.is_fault]
    so_far = f"{run.lost} of {run.ledger.sent} lost so far"
    if has_failed and len(done) < 2:
        return f"the update of {service} to {image} by {by} failed after {run.update_seconds:.1f} s: {so_far}"
    update, *way_back = done
    text = f"{service} was updated to {image} by {by} in {update.seconds:.1f} s"
    if way_back:
        (back,) = way_back
        if has_failed:
            return f"{text}, and the way back to {old} failed after {back.seconds:.1f} s: {so_far}"
        text += f" and back to {old} in {back.seconds:.1f} s"
    return as_options(f"{text}: {run.verdict}")
