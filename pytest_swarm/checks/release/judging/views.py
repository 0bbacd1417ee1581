"""Presents the judge's cells as the fields of the sweeps' audit. Pure."""

from __future__ import annotations

from collections import defaultdict
from collections.abc import Collection, Iterator, Sequence

from msgspec.structs import replace

from pytest_swarm.analysis.audits.release.combinations import Outcome, worst
from pytest_swarm.analysis.audits.release.experiments import NO_INVESTIGATION, Investigation
from pytest_swarm.analysis.audits.release.observations import UNSERVED, Aspect, Cell, Judgment
from pytest_swarm.analysis.audits.release.replay import MissingAsset
from pytest_swarm.analysis.audits.release.states import State
from pytest_swarm.analysis.audits.release.sweeps import KEY_OF, STILL, SweepAudit, SweptTask
from pytest_swarm.analysis.responses.changes import format_paths
from pytest_swarm.checks.release.judging.controls import with_controls
from pytest_swarm.checks.release.judging.diagnosis import problems_of, service_error
from pytest_swarm.checks.release.judging.reasons import Reasons
from pytest_swarm.checks.release.judging.suspects import is_only_evidence, unexplained_suspects


def audit_from(
    cells: Sequence[Cell], budget_keys: Collection[str] = (), investigation: Investigation = NO_INVESTIGATION
) -> SweepAudit:
    """Return the audit, as far as the cells and the experiments determine it."""
    cells = with_controls(cells, investigation)
    untested = {cell.state: cell.example.text for cell in cells if cell.subject.aspect is Aspect.STATE}
    # The reason of a state that no request reached stands for all its requests.
    cells = [cell for cell in cells if not (cell.state in untested and cell.symptom == UNSERVED and cell.subject.task)]
    swept = {cell.state for cell in cells if cell.subject.task} - {*untested, State.AFTER_LOAD}
    states = tuple(state for state in State if state in swept)
    failed = [cell for cell in cells if cell.judgment is Judgment.FAILED]
    suspect = [cell for cell in cells if cell.judgment is Judgment.SUSPECT]
    real = {cell.key for cell in failed if not cell.subject.lacks_overlap}
    known = {cell.key for cell in failed}
    other_errors = {cell.key: cell for cell in suspect if cell.subject.aspect is Aspect.LOG and cell.key not in known}
    assets = [cell for cell in failed if cell.subject.aspect is Aspect.ASSET]
    reasons = Reasons(cells, investigation)
    problems = problems_of([cell for cell in failed if cell.key in real], suspect, reasons)
    stated = {line for problem in problems for line in problem.seen}
    unstated = [cell.what for cell in suspect if is_only_evidence(cell) and cell.what not in stated]
    return SweepAudit(
        states=states,
        untested=untested,
        tasks=tuple(_grid([cell for cell in cells if cell.state in states])),
        problems=tuple(problems),
        without_overlap=tuple(problems_of([cell for cell in failed if cell.key not in real], suspect, reasons)),
        other_errors=tuple(service_error(cell, ()) for cell in other_errors.values()),
        still_tables=tuple(cell.subject.name for cell in suspect if cell.symptom == STILL),
        missing_assets=tuple(MissingAsset(path=cell.subject.name, status=cell.example.status) for cell in assets),
        cells=tuple(cell for cell in cells if cell.judgment is not Judgment.PASSED),
        suspects=tuple(
            cell for cell in unexplained_suspects(cells, problems) if KEY_OF.get(cell.subject.aspect) not in budget_keys
        ),
        limits=tuple(dict.fromkeys([*unstated, *_limits(cells)])),
        investigation=investigation,
    )


def despite_shortage(audit: SweepAudit, shortage: str) -> SweepAudit:
    """Turn the warnings of slow requests into a note: a machine that is short of CPU delays any version.

    A budget key for the latency still counts the cells.
    """
    slow = [cell for cell in audit.suspects if cell.subject.aspect is Aspect.LATENCY]
    if not slow:
        return audit
    routes = format_paths(list(dict.fromkeys(cell.subject.name for cell in slow)))
    limit = f"the latency was not judged: {routes} took longer, but the machine was short of CPU ({shortage})"
    others = tuple(cell for cell in audit.suspects if cell not in slow)
    return replace(audit, suspects=others, limits=(*audit.limits, limit))


def _limits(cells: Sequence[Cell]) -> Iterator[str]:
    """Yield why cells are untested, except for whole states and tasks, which have their own fields."""
    untested = [cell for cell in cells if cell.judgment is Judgment.UNTESTED]
    gaps = [cell for cell in untested if not cell.failures]
    yield from (cell.example.text for cell in gaps if cell.subject.aspect not in (Aspect.STATE, Aspect.TASK))
    for doubt in dict.fromkeys(cell.doubt for cell in untested if cell.doubt):
        excused = dict.fromkeys(cell.what for cell in untested if cell.doubt == doubt)
        yield f"not tested, and not counted against the release: {format_paths(list(excused))}; {doubt}"
    untested = [cell for cell in untested if not cell.doubt]
    tasks = {cell.subject.task for cell in gaps}
    if failing := dict.fromkeys(cell.what for cell in untested if cell.failures and cell.subject.task not in tasks):
        yield f"the sweeps did not test what also fails in their control: {format_paths(list(failing))}"


def _grid(cells: Sequence[Cell]) -> Iterator[SweptTask]:
    outcomes: dict[str, dict[State, Outcome]] = defaultdict(dict)
    reasons: dict[str, str] = {}
    for cell in cells:
        task = cell.subject.task
        is_gap = cell.judgment is Judgment.UNTESTED and not cell.failures
        if not task or (cell.judgment is Judgment.PASSED and cell.subject.aspect is not Aspect.STATUS):
            continue
        if cell.judgment is Judgment.FAILED:
            outcome = Outcome.FAILED
        elif cell.judgment is Judgment.SUSPECT:
            outcome = Outcome.CHANGED
        else:
            outcome = Outcome.SKIPPED if cell.symptom else Outcome.PASSED
        outcomes[task][cell.state] = worst(outcome, outcomes[task].get(cell.state, outcome))
        if is_gap:
            reasons.setdefault(task, cell.example.text)
    tasks = [SweptTask(name=task, cells=own, not_judged=reasons.get(task, "")) for task, own in outcomes.items()]
    yield from sorted(tasks, key=lambda task: not task.is_start)
