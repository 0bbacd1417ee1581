"""Decides what a worker's stop has done to its jobs, from the ledger and from the suspended queries. Pure."""

from __future__ import annotations

from collections.abc import Sequence

from msgspec.structs import replace

from pytest_swarm.analysis.audits.release.jobs import StopCause, WorkerStop
from pytest_swarm.analysis.causes.service_facts import SHELLS
from pytest_swarm.checks.release.observers.jobs.brokers.probe.job import Fate
from pytest_swarm.checks.release.observers.jobs.ledger import Delivery

PENDING_FETCH_SECONDS = 2.5
_WORST_FIRST = (Fate.LOST, Fate.UNKNOWN, Fate.RETURNED, Fate.FINISHED)


def judge_stop(
    stop: WorkerStop, signalled: float, taken: Sequence[Delivery], *, fails_anyway: bool
) -> tuple[WorkerStop, dict[int, Fate]]:
    """Return the stop with its outcome, and the fate of each job that it affected, by job number.

    `taken` are the jobs of the stopped task. `fails_anyway` says that the service's jobs fail without a stop too.
    """
    fates = {}
    unseen = []
    for each in taken:
        if not each.is_due or 0 < each.ended < signalled:
            continue
        if each.is_open:
            fates[each.job.number] = Fate.LOST
        elif each.fate is Fate.UNKNOWN:
            unseen.append(each.job.number)
        elif each.fate is Fate.FAILED:
            # The suspension alone may have exceeded a query's timeout.
            is_by_stop = not fails_anyway and (stop.has_cut_hold or not stop.held_seconds)
            fates[each.job.number] = Fate.LOST if is_by_stop else Fate.UNKNOWN
        else:
            fates[each.job.number] = Fate.FINISHED if each.fate is Fate.FINISHED else Fate.RETURNED
    # Each suspended query stands for one job. The others may have ended before the signal.
    fates |= dict.fromkeys(unseen[: stop.held or None], Fate.LOST if stop.has_cut_hold else Fate.UNKNOWN)
    worst = next((str(fate) for fate in _WORST_FIRST if fate in fates.values()), "no job")
    if worst == Fate.UNKNOWN and unseen and stop.held_seconds and not stop.was_killed:
        worst = "waited"
    # A correct worker may still get a job from a fetch that was pending at the signal.
    later = [each for each in taken if each.job.taken > signalled + PENDING_FETCH_SECONDS]
    later_jobs = sum(each.fate is not Fate.RETURNED for each in later) if stop.was_killed else 0
    return replace(stop, outcome=worst, later_jobs=later_jobs), fates


def other_signal(stop: WorkerStop) -> str:
    """Return the other usual stop signal, if that could repair this stop; else ""."""
    may_be_wrong = stop.cause is not StopCause.GRACE_TOO_SHORT and stop.program not in SHELLS
    # A server's image gives its own signal to the worker. With SIGTERM, a worker that waits has understood it.
    if stop.signal != "SIGTERM":
        return "SIGTERM" if may_be_wrong and (stop.outcome == "lost" or stop.was_killed) else ""
    return "SIGINT" if may_be_wrong and stop.outcome == "lost" and stop.cause is not StopCause.OWN_TIMEOUT else ""
