"""Selects the suspect cells that deserve a warning of their own, because no problem explains them. Pure."""

from __future__ import annotations

from collections.abc import Sequence

from pytest_swarm.analysis.audits.release.observations import LOST, UNSERVED, Aspect, Cell, Judgment, Visitor
from pytest_swarm.analysis.audits.release.states import State
from pytest_swarm.analysis.audits.release.sweeps import NOT_UPDATED, STILL, SweepProblem
from swarm_loadgen.sweep.messages import START


def unexplained_suspects(cells: Sequence[Cell], diagnosed: Sequence[SweepProblem]) -> list[Cell]:
    """Return the suspect cells that are not further symptoms of a problem."""
    known = _KnownProblems(cells, diagnosed)
    return [cell for cell in cells if cell.judgment is Judgment.SUSPECT and not known.explain(cell)]


class _KnownProblems:
    def __init__(self, cells: Sequence[Cell], diagnosed: Sequence[SweepProblem]) -> None:
        self._diagnosed = diagnosed
        self._suspect = [cell for cell in cells if cell.judgment is Judgment.SUSPECT]
        self._failed = [
            cell for cell in cells if cell.judgment is Judgment.FAILED and cell.subject.aspect is not Aspect.ASSET
        ]
        # Each request that the load has lost belongs to a problem.
        lost = [cell for cell in self._suspect if cell.subject.aspect is Aspect.STATUS and cell.subject.visitor is None]
        self._problems = [*self._failed, *lost]
        workers = {cell.example.worker for cell in self._failed if cell.subject.aspect is Aspect.JOB}
        self._failed_services = workers | _names(self._failed, Aspect.LOG) | _names(self._failed, Aspect.EXIT)
        self._failed_steps = _failed_steps(cells)

    def explain(self, cell: Cell) -> bool:
        """Whether the cell repeats a problem, or follows from one."""
        if any(_repeats(cell, problem) for problem in self._problems):
            return True
        if cell.subject.aspect is Aspect.LOG:
            return self._has_failures_in(cell.state) or cell.subject.name in self._failed_services
        if cell.subject.visitor is Visitor.FROM_NEW and any(map(_is_failed_login, self._failed)):
            return True
        if cell.subject.aspect is Aspect.JOB:
            # The error that its worker has logged says more.
            return cell.example.worker in self._failed_services | _names(self._suspect, Aspect.LOG)
        if cell.subject.aspect is Aspect.STOP:
            return cell.subject.name in _names(self._failed, Aspect.STOP)
        if cell.symptom == STILL:
            # Any failure may have prevented the writes to this table.
            return bool(self._failed)
        if cell.symptom == LOST:
            return any(problem.cause == "data-lost" for problem in self._diagnosed)
        has_outage = any(problem.symptom == UNSERVED and problem.state is cell.state for problem in self._problems)
        return has_outage and (cell.symptom == UNSERVED or cell.subject.aspect is Aspect.LATENCY)

    def _has_failures_in(self, state: State) -> bool:
        has_failed_requests = any(problem.example.route and problem.state is state for problem in self._problems)
        return has_failed_requests or state in self._failed_steps


def _repeats(cell: Cell, problem: Cell) -> bool:
    is_same_route = bool(cell.example.route) and cell.example.route == problem.example.route
    return cell.key == problem.key or (is_same_route and cell.symptom == problem.symptom)


def _is_failed_login(cell: Cell) -> bool:
    return cell.state is State.NEW and cell.subject.task.endswith(f".{START}")


def _names(cells: Sequence[Cell], aspect: Aspect) -> set[str]:
    return {cell.subject.name for cell in cells if cell.subject.aspect is aspect}


def _failed_steps(cells: Sequence[Cell]) -> set[State]:
    """Return the steps that have not reached their next state. Such a step is a problem with its own log."""
    if not any(cell.symptom == NOT_UPDATED for cell in cells):
        return set()
    has_migrated = any(cell.state is State.MIGRATED for cell in cells)
    return {State.UPDATE} if has_migrated else {State.MIGRATION, State.UPDATE}
