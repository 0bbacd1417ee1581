"""Lists the candidate faults, of all services on a request's path, that fit its loss. Pure."""

from __future__ import annotations

from collections.abc import Iterable, Iterator, Sequence
from typing import NamedTuple

from pytest_swarm.analysis.causes.advice import DOWN_CAUSES, VAGUE_CAUSES, Cause
from pytest_swarm.analysis.causes.candidates.candidate import Basis, Candidate, any_holds
from pytest_swarm.analysis.causes.candidates.definitions import candidates_of
from pytest_swarm.analysis.causes.circumstances import Circumstances, Loss
from pytest_swarm.analysis.causes.symptoms import symptoms_of
from pytest_swarm.analysis.causes.upstream_errors import Failure
from pytest_swarm.analysis.entry import Entry
from pytest_swarm.analysis.task_lifetimes import NEAR_SECONDS

Fault = tuple[str, Cause]
"""A service's name and a cause: one problem of the verdict."""
_OF_THE_WHOLE_PATH = {
    *(Cause.NODE_DIED, Cause.TASK_KILLED, Cause.FAULT),
    *(Cause.DURING_MIGRATION, Cause.REJECTED, Cause.HANGS),
}


class Suspect(NamedTuple):
    """A cause that fits a loss at the service of `loss.facts`."""

    cause: Cause
    loss: Loss
    basis: Basis = Basis.TIMING
    doubts: int = 0
    is_proof: bool = True
    """Whether this loss alone is a reason to report the fault."""

    @property
    def fault(self) -> Fault:
        return self.loss.facts.name, self.cause


class Path:
    """The services that a request may pass, from the one that the client connects to."""

    def __init__(self, services: Sequence[Circumstances]) -> None:
        self._main = next((run for run in services if run.facts.is_measured), services[0])
        self._services = [run for run in services if run is services[0] or run is self._main or run.changes]
        self._candidates: dict[Basis, dict[str, list[Candidate]]] = {basis: {} for basis in sorted(Basis, reverse=True)}
        self._downtimes: dict[str, list[Candidate]] = {}
        for run in self._services:
            name = run.facts.name
            own = [found for found in candidates_of(run) if run is self._main or found.cause not in _OF_THE_WHOLE_PATH]
            self._downtimes[name] = [found for found in own if found.cause in DOWN_CAUSES]
            for found in own:
                self._candidates[found.basis].setdefault(name, []).append(found)

    def suspects(self, entry: Entry) -> list[Suspect]:
        """Return the faults that fit the loss and have the strongest basis. Weaker ones are not evaluated."""
        losses = self._losses(entry)
        is_logged = any(loss.account for loss in losses)
        place = self._place_of_failure(losses)
        for basis in self._candidates:
            possible = [place] if place and basis is not Basis.EXPERIMENT else losses
            if suspects := list(self._fitting(possible, basis, is_logged=is_logged)):
                return suspects
        return []

    def behind(self, run: Circumstances) -> Sequence[Circumstances]:
        names = [other.facts.name for other in self._services]
        return self._services[names.index(run.facts.name) + 1 :]

    def without_a_task(self, run: Circumstances, entries: Iterable[Entry]) -> Suspect | None:
        """Return the first of the requests that the service would have lost for lack of a task."""
        if not run.gaps:
            return None
        for entry in entries:
            loss = Loss(entry, run)
            if loss.had_no_task and _is_needed(loss):
                causes = [found.cause for found in self._downtimes[run.facts.name] if found.overlaps(loss)]
                if causes:
                    return Suspect(causes[-1], loss)
        return None

    def unexplained(self, entry: Entry) -> Suspect:
        """Without a candidate, a loss is the service's own failure if nothing changed at that time."""
        loss = Loss(entry, self._main)
        if loss.follows_a_node_fault:
            return Suspect(Cause.UNEXPLAINED, loss)
        if loss.skew_cause in VAGUE_CAUSES:
            return Suspect(loss.skew_cause, loss)
        met_a_change = any(loss.began - NEAR_SECONDS <= at <= loss.ended + NEAR_SECONDS for at in self._main.changes)
        is_own = not (loss.operations or loss.is_from_proxy or met_a_change)
        return Suspect(Cause.OWN_FAILURE if is_own else Cause.UNEXPLAINED, loss)

    def _losses(self, entry: Entry) -> list[Loss]:
        first, *behind = (Loss(entry, run) for run in self._services)
        return [first, *filter(_is_needed, behind)]

    def _place_of_failure(self, losses: Sequence[Loss]) -> Loss | None:
        """Return the innermost service at which a connection is known to have failed. Its callers only pass that on."""
        for loss in filter(_shows_a_failed_connection, reversed(losses)):
            if any(suspect.is_proof for basis in self._candidates for suspect in self._fitting([loss], basis)):
                return loss
        return None

    def _fitting(self, losses: Sequence[Loss], basis: Basis, *, is_logged: bool = False) -> Iterator[Suspect]:
        candidates = self._candidates[basis]
        for loss in losses:
            if loss.facts.name not in candidates:
                continue
            symptoms = symptoms_of(loss)
            # A proxy's error response is about the services behind it.
            passes_on = loss.facts.is_proxy and loss.is_server_error and not loss.account
            for candidate in candidates[loss.facts.name]:
                if candidate.fits(loss, symptoms) and not (passes_on and candidate.task):
                    yield _weigh(candidate, loss, is_logged=is_logged)


def _weigh(candidate: Candidate, loss: Loss, *, is_logged: bool) -> Suspect:
    doubts = int(is_logged and not loss.account)
    for is_doubtful in candidate.doubted_by:
        doubts += is_doubtful(loss)
    is_proof = not any_holds(candidate.unproven_by, loss)
    return Suspect(candidate.cause, loss, candidate.basis, doubts, is_proof)


def _is_needed(loss: Loss) -> bool:
    return loss.facts.is_measured or bool(loss.logged_upstream) or loss.route not in loss.run.independent_routes


def _shows_a_failed_connection(loss: Loss) -> bool:
    # A service that is slow to respond may be waiting for another.
    if loss.logged_upstream and loss.failure is not Failure.NO_RESPONSE:
        return True
    return not loss.facts.is_proxied and (loss.was_cut or loss.was_refused)
