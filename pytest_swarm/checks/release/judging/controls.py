"""Sets apart the failures that the test's own set-up or traffic has caused. Pure.

The old version alone may fail on what the release has stored. So a mix is at fault only if the new version fails in
its set-up too, although it has passed on the stack.
"""

from __future__ import annotations

from collections.abc import Sequence

from msgspec.structs import replace

from pytest_swarm.analysis.audits.release.experiments import Investigation
from pytest_swarm.analysis.audits.release.observations import CRASHED, Aspect, Cell, Judgment, Visitor
from pytest_swarm.analysis.audits.release.states import State
from pytest_swarm.analysis.log_templates import share_a_kind
from pytest_swarm.checks.release.judging.experiment_decisions import without_release

_OF_SET_UP = "it also fails with one version on both sides, so the test's own copies or requests cause it"
_OF_TRAFFIC = "the old version alone fails too after as many requests, so the test may have used up a quota or a stock"


def of_mixes_only(cells: Sequence[Cell]) -> list[Cell]:
    """Return the failed cells that need a control, because the stack itself does not fail in that way."""
    failed = [cell for cell in cells if cell.judgment is Judgment.FAILED and not cell.state.is_control]
    on_stack = {cell.key for cell in failed if not cell.state.is_mix}
    return [cell for cell in failed if cell.key not in on_stack]


def recurs(cell: Cell, control: State, cells: Sequence[Cell]) -> bool:
    """Whether the control fails in the same way, and not much less often."""
    for other in cells:
        if (other.state, other.key, other.subject.visitor) == (control, cell.key, cell.subject.visitor):
            if cell.symptom == CRASHED:
                return share_a_kind([cell.example.text], [other.example.text])
            if 4 * other.failures * cell.attempts >= 3 * cell.failures * other.attempts:
                return not _logs_other_errors(cell, control, cells)
    return False


def with_controls(cells: Sequence[Cell], investigation: Investigation) -> list[Cell]:
    """Return the cells without those of the controls. What the release has not caused is untested."""
    judged = {cell: cell for cell in cells if not cell.state.is_control}

    def excuse(cause: Cell, doubt: str, errors: Sequence[str] = ()) -> None:
        for cell in judged:
            if cell.failures and (cell.state.is_mix or not cause.state.is_mix) and _is_part(cell, cause, errors):
                judged[cell] = replace(cell, judgment=Judgment.UNTESTED, doubt=doubt)

    gaps = [cell for cell in cells if cell.state is State.OLD_COPIES and cell.subject.aspect is Aspect.STATE]
    for cell in of_mixes_only(cells):
        if recurs(cell, State.OLD_COPIES, cells):
            judged[cell] = replace(judged[cell], doubt=f"it also fails {State.OLD_COPIES.description}")
        elif gaps:
            judged[cell] = replace(judged[cell], doubt=f"its control has no result: {gaps[0].example.text}")
    # The stack itself may have begun to fail after its own sweeps.
    late = {cell.key for cell in cells if cell.judgment is Judgment.SUSPECT and cell.state is State.NEW}
    for cell in of_mixes_only(cells):
        if judged[cell].doubt and cell.key not in late and recurs(cell, State.NEW_COPIES, cells):
            excuse(cell, _OF_SET_UP)
    for cell in cells:
        if cell.state is State.NEW and cell.failures and (tally := without_release(cell.key, investigation)):
            excuse(cell, _OF_TRAFFIC, tally.errors)
    return list(judged.values())


def _logs_other_errors(cell: Cell, control: State, cells: Sequence[Cell]) -> bool:
    """Whether a request fails with another error in the control. A logged error's symptom is its kind."""
    logged = [each for each in cells if each.subject.aspect is Aspect.LOG and not each.subject.is_worker]
    own, other = (
        {each.key for each in logged if each.state is state and each.example.text} for state in (cell.state, control)
    )
    return bool(cell.subject.visitor and own and other) and own.isdisjoint(other)


def _is_part(cell: Cell, cause: Cell, errors: Sequence[str]) -> bool:
    """Whether a cell repeats a failure, or follows from it."""
    route = cause.example.route
    if route and ((cell.example.route, cell.symptom) == (route, cause.symptom) or cell.example.follows == route):
        return cell.subject.visitor is not None
    is_related = cell.subject.visitor is Visitor.FROM_NEW or cell.subject.name == cause.subject.name
    if cell.judgment is Judgment.SUSPECT and cell.state is cause.state and is_related:
        return True
    return cell.key == cause.key or (cell.subject.aspect is Aspect.LOG and share_a_kind(errors, [cell.example.text]))
