"""Lists the candidate faults, of all services on a request's path, that fit its loss. Pure."""

from __future__ import annotations

from collections.abc import Iterator, Sequence
from typing import NamedTuple

from pytest_swarm.analysis.causes.advice import DOWN_CAUSES, VAGUE_CAUSES, Cause
from pytest_swarm.analysis.causes.candidates.candidate import Basis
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
        self._candidates = {}
        for run in self._services:
            self._candidates[run.facts.name] = [
                found for found in candidates_of(run) if run is self._main or found.cause not in _OF_THE_WHOLE_PATH
            ]

    def suspects(self, entry: Entry) -> list[Suspect]:
        losses = self._losses(entry)
        is_logged = any(loss.account for loss in losses)
        suspects = [suspect for loss in losses for suspect in self._fitting(loss, is_logged=is_logged)]
        place = _place_of_failure([suspect for suspect in suspects if suspect.is_proof])
        if place:
            suspects = [suspect for suspect in suspects if suspect.loss is place or suspect.basis is Basis.EXPERIMENT]
        strongest = max((suspect.basis for suspect in suspects), default=Basis.TIMING)
        return [suspect for suspect in suspects if suspect.basis is strongest]

    def without_a_task(self, culprit: Suspect) -> Iterator[Suspect]:
        """Yield the services behind the culprit that would have lost the same request."""
        names = list(self._candidates)
        for run in self._services[names.index(culprit.loss.facts.name) + 1 :]:
            loss = Loss(culprit.loss.entry, run)
            for candidate in self._candidates[run.facts.name]:
                is_gap = candidate.cause in DOWN_CAUSES and candidate.overlaps(loss) and loss.had_no_task
                if is_gap and _is_needed(loss):
                    yield Suspect(candidate.cause, loss)

    def unexplained(self, entry: Entry) -> Suspect:
        """Without a candidate, a loss is the service's own failure if nothing changed at that time."""
        loss = Loss(entry, self._main)
        if loss.skew_cause in VAGUE_CAUSES:
            return Suspect(loss.skew_cause, loss)
        met_a_change = any(loss.began - NEAR_SECONDS <= at <= loss.ended + NEAR_SECONDS for at in self._main.changes)
        is_own = not (loss.operations or loss.is_from_proxy or met_a_change)
        return Suspect(Cause.OWN_FAILURE if is_own else Cause.UNEXPLAINED, loss)

    def _losses(self, entry: Entry) -> list[Loss]:
        first, *behind = (Loss(entry, run) for run in self._services)
        return [first, *filter(_is_needed, behind)]

    def _fitting(self, loss: Loss, *, is_logged: bool) -> Iterator[Suspect]:
        symptoms = symptoms_of(loss)
        # A proxy's error response is about the services behind it.
        passes_on = loss.facts.is_proxy and loss.is_server_error and not loss.account
        for candidate in self._candidates[loss.facts.name]:
            if candidate.fits(loss, symptoms):
                doubts = sum(doubts(loss) for doubts in candidate.doubted_by)
                doubts += is_logged and not loss.account
                is_proof = not any(unproven(loss) for unproven in candidate.unproven_by)
                if not (passes_on and candidate.task):
                    yield Suspect(candidate.cause, loss, candidate.basis, doubts, is_proof)


def _is_needed(loss: Loss) -> bool:
    return loss.facts.is_measured or bool(loss.logged_upstream) or loss.route not in loss.run.independent_routes


def _place_of_failure(suspects: Sequence[Suspect]) -> Loss | None:
    """Return the innermost service at which a connection is known to have failed. Its callers only pass that on."""
    for suspect in reversed(suspects):
        loss = suspect.loss
        # A service that is slow to respond may be waiting for another.
        if loss.logged_upstream and loss.failure is not Failure.NO_RESPONSE:
            return loss
        if not loss.facts.is_proxied and (loss.was_cut or loss.was_refused):
            return loss
    return None
