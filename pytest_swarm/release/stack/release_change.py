"""A release as the change of a measurement."""

from __future__ import annotations

import contextlib
import dataclasses
import time
from collections.abc import Callable, Iterator

from pytest_swarm.analysis.audits.collection import Audits
from pytest_swarm.cluster.services.conditions import OperationFailed
from pytest_swarm.load.generator import AFTER_SECONDS
from pytest_swarm.measure.result import ChangeOutcome
from pytest_swarm.measure.service_target import ServiceTarget
from pytest_swarm.release.stack.release import Release
from pytest_swarm.runtime.waiting import DeadlineExceeded


@dataclasses.dataclass
class ReleaseSteps:
    """The steps of a release. Under a load, each version serves alone for a while, to show its own failures."""

    release: Release
    hold: float = 0.0
    """How many seconds both versions serve side by side."""
    target: ServiceTarget | None = None
    """Set when a load has started."""
    _settled: float = 0.0

    def migrate(self) -> None:
        if self.release.migrate():
            self._settled = time.monotonic() + AFTER_SECONDS

    def update(self) -> None:
        self.settle()
        self.release.update(self.hold)
        self._settled = time.monotonic() + AFTER_SECONDS

    def rollback(self) -> None:
        self.settle()
        self.release.rollback()

    def settle(self) -> None:
        """Wait until the load has run long enough since the last step."""
        if self.target is not None:
            time.sleep(max(0.0, self._settled - time.monotonic()))

    @contextlib.contextmanager
    def counting_table_use(self) -> Iterator[None]:
        schemas = self.target.stack.schemas if self.target else None
        with schemas.counting_table_use() if schemas else contextlib.nullcontext():
            yield
            self.settle()

    def watching_migration(self) -> contextlib.AbstractContextManager[None]:
        schemas = self.target.stack.schemas if self.target else None
        return schemas.watching_migration() if schemas else contextlib.nullcontext()

    def take_all(self, *, rollback: bool) -> None:
        if self.release.migrations:
            with self.watching_migration():
                self.migrate()
            with self.counting_table_use():
                pass  # only the load uses the old version
            self.update()
        else:
            with self.watching_migration():  # the new version may migrate as it starts
                self.update()
        if rollback:
            self.rollback()


@dataclasses.dataclass(frozen=True)
class ReleaseChange:
    """`conduct` takes the steps, and may check more between them. `audits` returns the results of that so far."""

    steps: ReleaseSteps
    conduct: Callable[[], None]
    audits: Callable[[], Audits] = Audits

    def __call__(self, target: ServiceTarget) -> ChangeOutcome:
        try:
            return self.apply(target)
        except (OperationFailed, DeadlineExceeded) as error:
            # The load continues: the losses so far count, and are reported.
            return self._outcome(str(error))

    def apply(self, target: ServiceTarget) -> ChangeOutcome:
        """Raises OperationFailed and DeadlineExceeded."""
        self.steps.target = target
        self.conduct()
        return self._outcome("")

    def _outcome(self, failure: str) -> ChangeOutcome:
        return ChangeOutcome(failure, audits=Audits(release=self.steps.release.audit()).merged(self.audits()))
