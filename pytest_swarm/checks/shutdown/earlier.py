"""Keeps the results of a session's shutdown checks, so that none is repeated for the same image and settings."""

from __future__ import annotations

import dataclasses
from typing import NamedTuple

from pytest_swarm.analysis.audits.shutdown import ShutdownAudit
from pytest_swarm.checks.shutdown.tasks import CheckedVersion
from pytest_swarm.checks.shutdown.traffic import CandidateRequests
from pytest_swarm.checks.shutdown.trial import check_errors
from pytest_swarm.cluster.services.service_spec import Spec, pinned_image_of
from pytest_swarm.cluster.swarm import Swarm


class Settings(NamedTuple):
    """What a result depends on. A network, a secret or a config of another test has another ID."""

    swarm: Swarm
    service: str
    template: Spec
    image: object
    """The content, because a test may load another image under the same name."""
    traffic: CandidateRequests

    @classmethod
    def of(cls, swarm: Swarm, subject: CheckedVersion, traffic: CandidateRequests) -> Settings:
        untimed = dataclasses.replace(traffic, timeout=0.0)
        return cls(swarm, subject.service.name, subject.spec["TaskTemplate"], _image_id(swarm, subject), untimed)


@dataclasses.dataclass
class EarlierChecks:
    _results: list[tuple[Settings, Spec | None, ShutdownAudit]] = dataclasses.field(default_factory=list)

    def find(self, settings: Settings, old_spec: Spec | None) -> ShutdownAudit | None:
        """A fault is explained by the old version too."""
        same = ((old, audit) for own, old, audit in self._results if own == settings)
        return next((audit for old, audit in same if audit.fault is None or old == _template_of(old_spec)), None)

    def add(self, settings: Settings, old_spec: Spec | None, audit: ShutdownAudit) -> None:
        if not audit.not_tested:
            self._results.append((settings, _template_of(old_spec), audit))


def _image_id(swarm: Swarm, subject: CheckedVersion) -> object:
    try:
        return swarm.api.inspect_image(pinned_image_of(subject.spec))["Id"]
    except check_errors():
        return subject.service  # equal only within its test


def _template_of(spec: Spec | None) -> Spec | None:
    return spec["TaskTemplate"] if spec else None
