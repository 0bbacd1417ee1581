"""Adds the shutdown check to a measurement. A front end runs it later, when stopping a task disturbs nothing."""

from __future__ import annotations

import dataclasses

from pytest_swarm.analysis.audits.collection import Audits
from pytest_swarm.analysis.audits.shutdown import Exemption, ShutdownAudit
from pytest_swarm.analysis.budget import ANY, Budget, Verdict
from pytest_swarm.analysis.metrics import ABANDONED_KEY
from pytest_swarm.analysis.sample import is_sample
from pytest_swarm.checks.shutdown.problems import ShutdownExplainer
from pytest_swarm.measure.check import Check
from pytest_swarm.measure.result import MeasureConfig, Observation, Result

TURNED_OFF = "the shutdown check is turned off"


class ShutdownCheck(Check):
    explainers = (ShutdownExplainer(),)

    def __init__(self, *, is_turned_off: bool = False) -> None:
        self.is_turned_off = is_turned_off

    def before_verdict(self, observed: Observation, config: MeasureConfig) -> Observation:
        return dataclasses.replace(observed, deferred_keys=(*observed.deferred_keys, ABANDONED_KEY))


def is_judged(image: str, budget: Budget) -> bool:
    """Whether a faulty shutdown of this image can fail a run. The default leaves out the plugin's sample."""
    return budget.limit_of(ABANDONED_KEY) < ANY and (ABANDONED_KEY in budget.limits or not is_sample(image))


def has_confirmed_fault(audits: Audits, budget: Budget) -> bool:
    """Whether a stop has abandoned requests in a way that no correct server does."""
    checked = [audits.shutdown, *audits.shutdown.others] if audits.shutdown else []
    images = [audit.image for audit in checked if audit.fault and audit.fault.is_certain]
    released = {service.name: service.new_image for service in audits.release.services} if audits.release else {}
    rehearsed = audits.rehearsal.services if audits.rehearsal else ()
    images += [released.get(each.service, "") for each in rehearsed if each.has_failed]
    return any(is_judged(image, budget) for image in images)


def add_audit(result: Result, audit: ShutdownAudit | None) -> Result:
    """Return the result with the check's audit, and with the deferred verdict on the budget key `abandoned`."""
    if audit is None:
        return result
    audits = result.audits.merged(Audits(shutdown=audit))
    verdicts = result.verdicts
    budget = result.budget
    limit = budget.limit_of(ABANDONED_KEY)
    is_limited = limit < ANY and (ABANDONED_KEY in budget.limits or has_confirmed_fault(audits, budget))
    # A rehearsal adds to the count, but one that has passed does not replace the check of an HTTP server.
    seen = audits.metrics().get(ABANDONED_KEY) or audit.metrics().get(ABANDONED_KEY)
    # An audit that needs no check comes first only if all do. Outside a release, the test itself has asked for one.
    is_of_release = result.audits.release is not None and isinstance(audit.not_tested, Exemption)
    is_exempt = is_of_release or audit.not_tested is Exemption.DOWNTIME_ACCEPTED
    if is_limited and (seen is not None or not is_exempt):
        verdicts += (Verdict(ABANDONED_KEY, limit, seen, audit.not_tested),)
    return dataclasses.replace(result, verdicts=verdicts, audits=audits)
