"""A release as the change of a measurement."""

from __future__ import annotations

import dataclasses
import time
from typing import Protocol

from pytest_swarm.audits.collection import Audits
from pytest_swarm.cluster.conditions import OperationFailed
from pytest_swarm.load.generator import AFTER_SECONDS
from pytest_swarm.measure.result import ChangeOutcome
from pytest_swarm.measure.service_target import ServiceTarget
from pytest_swarm.runtime.waiting import DeadlineExceeded
from pytest_swarm.stack.release import Release


class ReleaseStages(Protocol):
    """Further checks between the steps of a release. The load runs meanwhile, but no operation includes their time."""

    def after_migration(self) -> None:
        """Called after all migrations succeeded, or if there are none, before any running service changes."""

    def after_update(self) -> None:
        """Called when all services run the new version."""

    def after_rollback(self) -> None:
        """Called when all services run the old version again."""

    def audits(self) -> Audits:
        """Return the results so far. Called once at the end, also if a step failed."""


class NoStages:
    """No further checks."""

    def after_migration(self) -> None:
        pass

    def after_update(self) -> None:
        pass

    def after_rollback(self) -> None:
        pass

    def audits(self) -> Audits:
        return Audits()


@dataclasses.dataclass(frozen=True)
class ReleaseChange:
    """Migrates, updates, and with `rollback` rolls back."""

    release: Release
    hold: float = 0.0
    """How many seconds both versions serve side by side."""
    rollback: bool = False
    stages: ReleaseStages = dataclasses.field(default_factory=NoStages)

    def __call__(self, _: ServiceTarget) -> ChangeOutcome:
        failure = ""
        try:
            self._apply()
        except (OperationFailed, DeadlineExceeded) as error:
            # The load continues: the losses so far count, and are reported.
            failure = str(error)
        return ChangeOutcome(failure, audits=Audits(release=self.release.audit()).merged(self.stages.audits()))

    def _apply(self) -> None:
        release, stages = self.release, self.stages
        if release.migrate():
            # The old version has to serve alone on the migrated data for a while, to show its own failures.
            time.sleep(AFTER_SECONDS)
        stages.after_migration()
        release.update(self.hold)
        stages.after_update()
        if self.rollback:
            # So does the new version.
            time.sleep(AFTER_SECONDS)
            release.rollback()
            stages.after_rollback()
