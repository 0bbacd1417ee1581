"""Adds the results of a skew test to a measurement. That test is the measurement's change, and returns its audits."""

from __future__ import annotations

import dataclasses

from pytest_swarm.checks.release.schedules.side_by_side.explainers.accepted import AcceptanceExplainer
from pytest_swarm.checks.release.schedules.side_by_side.explainers.scope import ChangedRoutesExplainer, SkewExplainer
from pytest_swarm.measure.check import Check, EndedLoad


class SkewCheck(Check):
    explainers = (SkewExplainer(), ChangedRoutesExplainer(), AcceptanceExplainer())

    def before_diagnosis(self, ended: EndedLoad) -> EndedLoad:
        replay = ended.audits.replay
        return dataclasses.replace(ended, replayed=replay.causes()) if replay else ended
