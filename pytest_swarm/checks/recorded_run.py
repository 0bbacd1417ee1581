"""Runs the detectors on a recording again, and returns the result that the judge needs."""

from __future__ import annotations

import dataclasses
from collections import Counter
from collections.abc import Iterator, Sequence
from pathlib import Path

from msgspec import structs

from pytest_swarm.analysis.audits.collection import Audits
from pytest_swarm.analysis.audits.release.acceptance import AcceptanceAudit
from pytest_swarm.analysis.audits.release.observations import Row
from pytest_swarm.analysis.audits.release.sweeps import SweepAudit
from pytest_swarm.analysis.causes.causes import LossCause
from pytest_swarm.analysis.findings import FindingKind, RunFinding
from pytest_swarm.analysis.guards import Control
from pytest_swarm.analysis.ledger import Ledger
from pytest_swarm.analysis.load_settings.settings import LoadSettings
from pytest_swarm.analysis.phases import operations_in
from pytest_swarm.checks.downtime.acceptance import remaining_causes
from pytest_swarm.checks.registry import all_explainers
from pytest_swarm.checks.release.judging.judge import judge
from pytest_swarm.checks.release.judging.skew_views import with_failures
from pytest_swarm.checks.release.judging.views import audit_from
from pytest_swarm.checks.release.schedules.side_by_side.explainers.known_problems import accept
from pytest_swarm.checks.release.schedules.side_by_side.migration_load import causes_of
from pytest_swarm.measure.recorded_result import RecordedAdvice, RecordedResult
from pytest_swarm.measure.recording_file import SavedRun
from pytest_swarm.measure.result import MeasureConfig, Result
from pytest_swarm.runtime.messages import Message


class _RecordedFinding(RunFinding):
    @property
    def message(self) -> Message:
        return Message("{text}", **self.params)


def result_of(saved: SavedRun) -> Result:
    config = MeasureConfig("", Path(), explainers=all_explainers())
    ledger = saved.losses.ledger if saved.losses else Ledger((), (), 0, Counter())
    causes = saved.losses.causes() if saved.losses else ()
    run = saved.result
    if run is None:
        causes = tuple(_with_advice(found, ()) for found in causes)
        operations = tuple(operations_in(ledger.phases))
        audits = _with_sweeps(Audits(), saved)
        return Result(config, LoadSettings(), ledger, operations, Control.of([]), (), inferred=causes, audits=audits)
    ledger = dataclasses.replace(ledger, changes=run.changes, websockets=run.websockets, streams=run.streams)
    audits = _with_skew(_with_sweeps(run.audits, saved), run.change.rows)
    if run.service is None and audits.replay:
        causes = causes_of(ledger, audits.replay.causes())
    restarts = run.audits.downtime.accepted if run.audits.downtime else ()
    counted = remaining_causes(causes, set(run.accepted_losses), {restart.full_name for restart in restarts})
    return Result(
        config=dataclasses.replace(config, budget=run.budget, marked_budget=run.marked_budget),
        settings=LoadSettings(accepted=run.accepted_statuses),
        ledger=ledger,
        operations=run.operations,
        control=Control.of([]),
        verdicts=run.verdicts,
        findings=tuple(_findings_of(run)),
        inferred=tuple(_with_advice(found, run.advice) for found in counted),
        change=run.change,
        service=run.service,
        audits=audits,
        outside_downtime=ledger.without_downtime(set(run.accepted_losses), run.accepted_periods),
        lanes=run.lanes,
        measures_update=run.service is not None,
        expected_losses=frozenset(run.expected_losses),
        losses_of_policies=run.losses_of_policies,
    )


def _with_sweeps(audits: Audits, saved: SavedRun) -> Audits:
    if not saved.rows:
        return audits
    found = audit_from(judge(saved.rows), investigation=saved.investigation)
    problems = {"problems": found.problems, "without_overlap": found.without_overlap, "cells": found.cells}
    return audits.merged(Audits(sweeps=structs.replace(audits.sweeps or SweepAudit(), **problems)))


def _with_skew(audits: Audits, rows: Sequence[Row]) -> Audits:
    if not (rows and audits.skew and audits.replay):
        return audits
    skew, replay = with_failures(audits.skew, audits.replay, judge(rows))
    known = audits.acceptance or AcceptanceAudit()
    entries = [*(each.entry for each in known.accepted), *known.unused]
    return accept(structs.replace(audits, skew=skew, replay=replay), entries)


def _with_advice(found: LossCause, advice: Sequence[RecordedAdvice]) -> LossCause:
    found = dataclasses.replace(found, hidden=tuple(_with_advice(each, advice) for each in found.hidden))
    own = next((each for each in advice if (each.code, each.service) == (found.code, found.full_name)), None)
    if own is None:
        return dataclasses.replace(found, proof=found.proof and found.proof.with_fix(""))
    proof = found.proof and found.proof.with_fix(own.fix, own.settings)
    return dataclasses.replace(found, proof=proof, evidence=own.evidence, first=own.first)


def _findings_of(run: RecordedResult) -> Iterator[RunFinding]:
    """A later version may have dropped a kind of finding."""
    kinds = {kind().code: kind for group in FindingKind.__subclasses__() for kind in group}
    return (_RecordedFinding(kinds[code], {"text": text}) for code, text in run.findings if code in kinds)
