"""Adds what became of the writes to the observation of any target."""

from __future__ import annotations

import dataclasses
import http
import json

from pytest_swarm.analysis.audits.collection import Audits
from pytest_swarm.analysis.audits.writes import WriteFinding, audit_writes
from pytest_swarm.analysis.moments import time_origin
from pytest_swarm.checks.writes.problems import WritesExplainer
from pytest_swarm.measure.check import Check
from pytest_swarm.measure.result import MeasureConfig, Observation
from swarm_loadgen.record import ANSWERED
from swarm_loadgen.write_record import WRITES_FILE, WriteRecord


class WritesCheck(Check):
    explainers = (WritesExplainer(),)

    def before_verdict(self, observed: Observation, config: MeasureConfig) -> Observation:
        """Return the observation with the audit of its writes, or with a caveat if they were only accepted."""
        settings = observed.settings
        ledger = observed.ledger
        doubts = observed.findings_if_passing
        answered = (entry.record for entry in ledger.entries if entry.request_class == ANSWERED)
        accepted = sum(record.status == http.HTTPStatus.ACCEPTED for record in answered)
        if settings.read_back is None:
            # A locustfile can check its own jobs, and cannot be combined with reading back.
            caveats = [WriteFinding.ACCEPTED_ONLY(count=accepted)] if accepted and settings.locustfile is None else []
            return dataclasses.replace(observed, findings=[*observed.findings, *caveats])
        if not (config.results / WRITES_FILE).exists():
            return dataclasses.replace(observed, findings_if_passing=[*doubts, WriteFinding.WRITES_NOT_READ()])
        with (config.results / WRITES_FILE).open(encoding="utf-8") as lines:
            writes = [WriteRecord(**json.loads(line)) for line in lines]
        audit = audit_writes(
            writes,
            settings.read_back_timeout,
            time_origin(observed.operations, ledger.began),
            failed={entry.record.request_id for entry in ledger.losses},
            are_accepted=accepted > 0,
            has_expected_text=settings.read_back_contains is not None,
        )
        return dataclasses.replace(
            observed.with_audits(Audits(writes=audit)),
            # A lost write itself shows that something was deployed.
            findings_if_passing=() if audit.lost else [*doubts, *audit.doubts()],
        )
