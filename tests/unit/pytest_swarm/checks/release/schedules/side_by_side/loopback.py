"""A back end whose tasks are servers on the loopback, or in `memory_network`."""

from __future__ import annotations

import contextlib
import dataclasses
from collections.abc import Callable, Iterator

from pytest_swarm.analysis.audits.collection import Audits
from pytest_swarm.analysis.audits.release.release import ReleaseAudit
from pytest_swarm.analysis.load_settings.settings import LoadSettings, parse_settings
from pytest_swarm.checks.release.plan import Choices, Layout
from pytest_swarm.checks.release.schedules.side_by_side.control import Resources, Visit, establish
from pytest_swarm.checks.release.schedules.side_by_side.steps import SkewRun
from pytest_swarm.checks.release.stages.stages import Stages
from pytest_swarm.runtime.progress import Progress
from pytest_swarm.stack.client.versions import CopyFailed, ServiceLine, Version

WORKLOAD = parse_settings({"rate": 20})


@dataclasses.dataclass
class Copy:
    version: Version | CopyFailed

    def ready(self, probe: object, timeout: float) -> Version:
        if isinstance(self.version, CopyFailed):
            raise self.version
        return self.version

    def was_reached(self) -> bool:
        return True

    def close(self) -> None:
        pass


class Loopback:
    """`start_task(version, with_back_ends)` starts a server. `steps` are those of the release so far."""

    origin = "https://shop.example"
    release_audit = ReleaseAudit
    watching_migration = counting_table_use = contextlib.nullcontext

    def __init__(
        self, layout: Layout, start_task: Callable, log: list[ServiceLine], on_step: Callable[[str], None]
    ) -> None:
        self.layout, self.confidential, self.steps = layout, set(), []
        self._start_task, self._log, self._on_step = start_task, log, on_step
        self._live = start_task(1, False)

    def live(self, name: str) -> Version:
        return self._live

    def start(self, *, is_new: bool, with_back_ends: bool) -> Copy:
        self.steps.append("start new" if is_new else "start old")
        try:
            return Copy(self._start_task(1 + is_new, with_back_ends))
        except CopyFailed as error:
            return Copy(error)

    def was_reached(self) -> bool:
        return True

    @contextlib.contextmanager
    def overlapping_workers(self) -> Iterator[None]:
        self._step("start workers", None)
        yield
        self._step("stop workers", None)

    def migrate(self) -> None:
        self._step("migrate", None)

    def update(self) -> None:
        self._step("update", 2)

    def rollback(self) -> None:
        self._step("rollback", 1)

    def logs(self, since: float) -> list[ServiceLine]:
        return [each for each in self._log if each.time >= since]

    def _step(self, name: str, version: int | None) -> None:
        self.steps.append(name)
        self._on_step(name)
        self._live = self._start_task(version, False) if version else self._live


def check_release(
    stages: Stages, visit: Visit, choices: Choices, resources: Resources | None = None, stops: bool = False
) -> tuple[Audits, LoadSettings]:
    control = establish(stages, visit, WORKLOAD, None, choices, Progress(None), resources)
    check = SkewRun(stages, control, choices, Progress(None))
    check.on_failure = lambda _: stops
    check.run()
    return check.audits(), control.workload
