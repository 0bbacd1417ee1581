"""Selects the suspect cells that deserve a warning of their own, because no problem explains them. Pure."""

from __future__ import annotations

from collections.abc import Sequence

from pytest_swarm.analysis.audits.release.jobs import OTHER_EFFECTS, REPEATED, UNCONFIRMED
from pytest_swarm.analysis.audits.release.observations import (
    LOST,
    NOT_UPDATED,
    UNSERVED,
    UNSHARED,
    Aspect,
    Cell,
    Judgment,
    Visitor,
)
from pytest_swarm.analysis.audits.release.states import State
from pytest_swarm.analysis.audits.release.sweeps import STILL, SweepProblem
from pytest_swarm.analysis.causes.exceptions import error_ending
from swarm_loadgen.sweep.messages import START


def unexplained_suspects(cells: Sequence[Cell], diagnosed: Sequence[SweepProblem]) -> list[Cell]:
    """Return the suspect cells that are not further symptoms of a problem."""
    known = _KnownProblems(cells, diagnosed)
    return [cell for cell in cells if cell.judgment is Judgment.SUSPECT and not known.explain(cell)]


def is_only_evidence(cell: Cell) -> bool:
    """Whether the cell shows no harm by itself: many releases empty a cache, or write temporary files."""
    return cell.subject.aspect is Aspect.STORE or cell.symptom == UNSHARED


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
        self._failed_steps = _failed_steps(cells)
        self._errors = [cell for cell in (*self._failed, *self._suspect) if cell.subject.aspect is Aspect.LOG]
        self._explained_errors = {
            error_ending(cell.example.text) for cell in self._errors if self._belongs_to_a_problem(cell)
        }

    def explain(self, cell: Cell) -> bool:
        """Whether the cell repeats a problem, or follows from one."""
        if any(_repeats(cell, problem) for problem in self._problems):
            return True
        if cell.subject.aspect is Aspect.LOG:
            return error_ending(cell.example.text) in self._explained_errors
        if cell.subject.visitor is Visitor.FROM_NEW and any(map(_is_failed_login, self._failed)):
            return True
        if cell.subject.aspect is Aspect.JOB:
            # What its worker has logged at that time, or its crash, says more.
            signs = [*self._errors, *(other for other in self._failed if other.subject.aspect is Aspect.EXIT)]
            return any((sign.state, sign.subject.name) == (cell.state, cell.example.worker) for sign in signs)
        if cell.subject.aspect is Aspect.STOP:
            return cell.subject.name in _names(self._failed, Aspect.STOP)
        if cell.symptom == REPEATED:
            return cell.subject.name in _names(self._failed, Aspect.EFFECT)
        if cell.symptom in (STILL, OTHER_EFFECTS, UNCONFIRMED):
            # Any failure may have prevented the writes to this table.
            return bool(self._failed)
        if cell.subject.aspect is Aspect.TABLE:
            return True  # the schema check reports lost rows
        if is_only_evidence(cell):
            return True
        if cell.symptom == LOST:
            return any(problem.cause == "data-lost" for problem in self._diagnosed)
        has_outage = any(problem.symptom == UNSERVED and problem.state is cell.state for problem in self._problems)
        return has_outage and (cell.symptom == UNSERVED or cell.subject.aspect is Aspect.LATENCY)

    def _belongs_to_a_problem(self, error: Cell) -> bool:
        if error.judgment is Judgment.FAILED or error.state in self._failed_steps:
            return True
        if error.subject.is_worker and error.example.version == "new" and _names(self._failed, Aspect.QUEUE):
            return True  # the problem of the stalled queue quotes it
        return any(problem.state is error.state and _may_log(problem, error) for problem in self._problems)


def _may_log(problem: Cell, error: Cell) -> bool:
    """Whether a failure may have made this service log an error."""
    service = error.subject.name
    if problem.subject.aspect is Aspect.JOB:
        return problem.example.worker == service
    if problem.subject.aspect is Aspect.EXIT:
        return problem.subject.name == service
    # A worker serves no requests, and one that the application never got is only in the log of a proxy.
    has_missed_it = error.subject.is_worker or (problem.symptom == UNSERVED and bool(error.example.version))
    return bool(problem.example.route) and not has_missed_it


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
