"""Decides to which service on a request's path its loss belongs. Pure.

The rules of `cause_rules.py` name a cause for each changed service. `CHOICES` selects among those, by their evidence.
"""

from __future__ import annotations

from collections.abc import Callable, Sequence
from typing import NamedTuple

from pytest_swarm.analysis.causes.advice import DOWN_CAUSES, VERSION_SKEW_CAUSES, Cause
from pytest_swarm.analysis.causes.circumstances import Loss
from pytest_swarm.analysis.causes.upstream_errors import Failure
from pytest_swarm.analysis.task_lifetimes import NEAR_SECONDS

_OF_THE_RUN = {
    *(Cause.NODE_DIED, Cause.TASK_KILLED, Cause.FAULT, Cause.DURING_MIGRATION, Cause.REJECTED),
    *(Cause.SESSION_UNKNOWN, Cause.SESSION_GONE, Cause.LOGIN_ASKED, Cause.FILE_UNKNOWN, Cause.ASSETS_NOT_READY),
}
_NEED_A_FIX_ANYWAY = (Cause.NOT_LISTENING, Cause.NOT_READY, Cause.MARKED_DOWN, Cause.PROXY)
VAGUE_CAUSES = frozenset({Cause.OWN_FAILURE, Cause.UNEXPLAINED})


class Suspect(NamedTuple):
    """The cause of a loss, if it belongs to the service of `loss.facts`."""

    cause: Cause
    loss: Loss


Suspects = Sequence[Suspect]
"""In the order of the path, from the service that the client connects to."""


def culprits_among(suspects: Suspects) -> Suspects:
    """Return the service that lost the request, followed by those that would have lost it too."""
    return next(filter(None, (choose(suspects) for choose in CHOICES)))


def of_the_run(suspects: Suspects) -> Suspects:
    """Faults, migrations and rejections are no matter of a start or a stop."""
    return [suspect for suspect in fallback(suspects) if suspect.cause in _OF_THE_RUN]


def at_the_entrance(suspects: Suspects) -> Suspects:
    """The client's own connection failed. A TCP proxy also passes on a cut, so that needs a cause at the entrance."""
    first = suspects[0]
    was_cut = first.loss.was_cut and first.cause not in VAGUE_CAUSES
    if first.loss.was_refused or was_cut:
        return [first, *without_a_task(suspects[1:])]
    return []


def named_in_a_log(suspects: Suspects) -> Suspects:
    """A caller logged that it failed at an address of this service. Callers further out only pass that on."""
    for index, suspect in reversed(list(enumerate(suspects))):
        # A service that is slow to respond may be waiting for another.
        is_named = suspect.loss.logged_upstream and suspect.loss.failure is not Failure.NO_RESPONSE
        if is_named and suspect.cause not in VAGUE_CAUSES:
            return [suspect, *without_a_task(suspects[index + 1 :])]
    return []


def without_a_task(suspects: Suspects) -> Suspects:
    return [suspect for suspect in suspects if suspect.cause in DOWN_CAUSES]


def at_a_stale_address(suspects: Suspects) -> Suspects:
    return [suspect for suspect in suspects if suspect.cause is Cause.STALE_ADDRESS]


def of_the_versions(suspects: Suspects) -> Suspects:
    return [suspect for suspect in suspects if suspect.cause in VERSION_SKEW_CAUSES]


def changing(suspects: Suspects) -> Suspects:
    """Of the services that were starting or stopping, choose the one that did so when the outage began."""
    found = [suspect for suspect in suspects if suspect.cause not in VAGUE_CAUSES and not _passes_on(suspect.loss)]
    found = [suspect for suspect in found if suspect.loss.account] or found
    nearest = min((suspect.loss.seconds_from_a_change for suspect in found), default=0.0)
    found = [suspect for suspect in found if suspect.loss.seconds_from_a_change <= nearest + NEAR_SECONDS]
    # A passed healthcheck is evidence for its task.
    found = [suspect for suspect in found if suspect.cause is not Cause.HEALTHY_TOO_EARLY] or found
    if len(found) > 1 and not all(suspect.cause in _NEED_A_FIX_ANYWAY for suspect in found):
        return [Suspect(Cause.UNEXPLAINED, fallback(suspects)[0].loss)]
    return found


def fallback(suspects: Suspects) -> Suspects:
    """The measured service if it is on the path, or else the one that the client connects to."""
    return [suspect for suspect in suspects if suspect.loss.facts.is_measured] or suspects[:1]


CHOICES: Sequence[Callable[[Suspects], Suspects]] = (
    of_the_run,
    at_the_entrance,
    named_in_a_log,
    without_a_task,
    at_a_stale_address,
    of_the_versions,
    changing,
    fallback,
)


def _passes_on(loss: Loss) -> bool:
    """A proxy's error response is about the services behind it."""
    return loss.facts.is_proxy and loss.is_server_error
