"""Decides whether the team's tests are rerun, which of them, and whether their requests are replayed."""

from __future__ import annotations

from collections.abc import Sequence
from typing import NamedTuple

from pytest_swarm.analysis.audits.release.combinations import Combination, Outcome
from pytest_swarm.analysis.audits.release.skew import Method
from pytest_swarm.checks.release.plan import Choices
from pytest_swarm.checks.release.probes.replay.recording import NothingRecorded
from pytest_swarm.checks.release.probes.suite import selection
from pytest_swarm.checks.release.probes.suite.reference import Reference
from pytest_swarm.checks.release.stages.stages import Pair
from pytest_swarm.runtime.progress import Progress
from pytest_swarm.stack.client.versions import Version

_RUNS_IN_ADVANCE = 4
"""The extra runs without a fresh stack: a second run, two across a second task, and one under load."""
_MOSTLY_COVERED = (Combination.OLD_RESTARTED, Combination.ROLLED_BACK)


class MethodChoice(NamedTuple):
    """`reason` says why the tests' requests are replayed."""

    reruns: bool
    replays: bool
    reason: str = ""


def choose_methods(
    reference: Reference, old: Version, choices: Choices, combinations: Sequence[Combination], progress: Progress
) -> MethodChoice:
    """Decide how the tests are repeated, which may run them. Raises NothingRecorded."""
    if choices.method is Method.REPLAY:
        return MethodChoice(reruns=False, replays=True)
    if (reason := _why_not_rerun(reference, old, choices, combinations, progress)) is not None:
        return MethodChoice(reruns=False, replays=True, reason=reason)
    return _after_repeating(reference, old, choices)


def _why_not_rerun(
    reference: Reference, old: Version, choices: Choices, combinations: Sequence[Combination], progress: Progress
) -> str | None:
    """Return why the tests are not rerun, if so. A slow suite is first reduced to a subset that covers its routes."""
    trials = reference.trials
    recorded = reference.recorded
    assert trials.first is not None
    chosen = (combination for combination in combinations if combination in choices.combinations)
    runs = max(1, sum(combination not in _MOSTLY_COVERED for combination in chosen))
    runs += 0 if reference.fresh else _RUNS_IN_ADVANCE
    seconds = runs * trials.first.seconds
    if choices.method is not None or seconds <= choices.rerun_seconds:
        progress(f"the tests took {trials.first.seconds:.0f} s: the other runs will take about {seconds:.0f} s")
        return None
    reason = f"{runs} more runs would take {seconds:.0f} s, and --rerun-time allows {choices.rerun_seconds:g} s"
    subset = selection.for_routes({test: recorded.requests[test] for test in reference.counted}, reference.baseline)
    durations = (recorded.cases[test].finished - recorded.cases[test].started for test in subset)
    if not (trials.can_select and subset and reference.is_complete) or runs * sum(durations) > choices.rerun_seconds:
        return reason
    progress(f"{reason}: trying {len(subset)} of the {len(recorded.cases)} tests, which cover their routes")
    if not subset <= trials.run(Combination.OLD, Pair(old, old), subset).having(Outcome.PASSED):
        return f"{reason}, and a subset of the tests failed without the others"
    trials.subset = subset
    return None


def _after_repeating(reference: Reference, old: Version, choices: Choices) -> MethodChoice:
    """Replay what passes only once. Raises NothingRecorded if no test counts and a replay is ruled out."""
    if not reference.fresh and reference.counted:
        reference.repeat(old)
        if reference.not_repeating:  # a flaky test may pass again, and then needs no replay
            reference.repeat(old)
    if not reference.counted:
        reason = f"no test passes{' twice' if reference.not_repeating else ''} on the old version"
        if choices.method is Method.RERUN:
            raise NothingRecorded(f"{reason}: make them pass repeatedly, or remove --skew-method")
        return MethodChoice(reruns=False, replays=True, reason=reason)
    if choices.method is Method.RERUN or not reference.not_repeating:
        return MethodChoice(reruns=True, replays=False)
    count = len(reference.not_repeating)
    verb = "passes" if count == 1 else "pass"
    return MethodChoice(reruns=True, replays=True, reason=f"{count} of the tests {verb} only once")
