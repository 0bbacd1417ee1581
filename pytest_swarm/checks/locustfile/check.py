"""Adds what the users of a Locust file did to a measurement."""

from __future__ import annotations

import dataclasses

from pytest_swarm.analysis.audits.collection import Audits
from pytest_swarm.checks.locustfile.audit import audit_locustfile
from pytest_swarm.checks.locustfile.problems import LocustfileExplainer
from pytest_swarm.checks.locustfile.steady_failures import with_steady_failures
from pytest_swarm.checks.locustfile.task_errors import raised_only_after_losses
from pytest_swarm.measure.check import Check, EndedLoad
from pytest_swarm.measure.result import MeasureConfig, Observation


class LocustfileCheck(Check):
    explainers = (LocustfileExplainer(),)

    def before_diagnosis(self, ended: EndedLoad) -> EndedLoad:
        return dataclasses.replace(ended, ledger=with_steady_failures(ended.ledger))

    def before_verdict(self, observed: Observation, config: MeasureConfig) -> Observation:
        if observed.expected is None:
            return observed
        output = observed.expected.output
        audit = audit_locustfile(observed.ledger, output.task_errors)
        # An exception that is a problem, or the consequence of a lost request, needs no warning.
        locations = [task.location for task in audit.failing_tasks]
        if observed.ledger.lost:
            locations += raised_only_after_losses(output.task_errors)
        reported = [f"{location}: " for location in locations]
        errors = tuple(error for error in output.errors if not any(location in error for location in reported))
        expected = dataclasses.replace(observed.expected, output=dataclasses.replace(output, errors=errors))
        return dataclasses.replace(observed.with_audits(Audits(locustfile=audit)), expected=expected)
