"""Connects a load to the sweeps of its first release, or says why it has none."""

from __future__ import annotations

import contextlib
from collections.abc import Sequence
from typing import cast

from pytest_swarm.analysis.audits.release.observations import (
    Row,
)
from pytest_swarm.analysis.audits.release.states import State
from pytest_swarm.analysis.audits.release.sweeps import NO_BUDGET, SweepAudit
from pytest_swarm.load.launcher import has_local_network
from pytest_swarm.load.old_file import OldFile, old_project
from pytest_swarm.load.user_file import UserFileGenerator
from pytest_swarm.measure.service_load import ServiceLoad
from pytest_swarm.measure.stack_watch import SchemaWatch
from pytest_swarm.runtime.one_line import one_line
from pytest_swarm.stack.release import Release
from pytest_swarm.stack.sweeps.fault_guard import Disturbed
from pytest_swarm.stack.sweeps.files import LocustFiles
from pytest_swarm.stack.sweeps.sweeps import ReleaseSweeps, sweep_errors
from pytest_swarm.stack.sweeps.tables import TableGrowth


class LoadSweeps:
    """The sweeps of one load with a Locust file. The caller closes it."""

    def __init__(self, load: ServiceLoad, schemas: SchemaWatch | None) -> None:
        self._load = load
        self._schemas = schemas
        self._is_wanted = load.workload.sweep and bool(load.config.budget.limits)
        self._old_file: OldFile | None = None
        self._limits: list[str] = []
        self._release: Release | None = None
        self._sweeps: ReleaseSweeps | None = None
        self._not_swept = ""
        self._interruption = ""

    def prepare(self) -> None:
        """Start the old version's Locust file before the load, because its listeners may reset the application."""
        load = self._load
        old_tree = load.swarm.stack_facts[load.service.deployment.stack].old_tree
        if not (self._is_wanted and old_tree and has_local_network(load.swarm)):
            return
        if (project := old_project(load.workload, old_tree)) is None:
            return
        proxied = load.service.published_ports if load.is_proxied else []
        self._old_file = OldFile(load.swarm, f"{load.config.name}-old", project, load.workload, load.entrance, proxied)
        try:
            self._old_file.start()
        except sweep_errors() as error:
            self._limits.append(f"the old version's Locust file did not run, so old clients were not tested: {error}")
            self.close()

    def sweep(self, release: Release, state: State) -> None:
        """Sweep the state that the stack has just reached."""
        if not self._is_wanted:
            self._not_swept = NO_BUDGET if self._load.workload.sweep else ""
            return
        if self._release is None:
            self._release = release
            self._begin(release)
        if release is not self._release:
            self._limits.append("only the first release of the load was swept")
        elif self._sweeps is not None and state is not State.OLD:
            with self._generator.outside_duration():
                self._sweeps.sweep(state)

    def has_passed(self, state: State) -> bool:
        """Whether every task has succeeded in this state. A limit means that a file or a release was not swept."""
        return self._sweeps is not None and not self._limits and self._sweeps.has_passed(state)

    def after_users(self) -> None:
        if self._sweeps is not None:
            self._sweeps.sweep_mixes()
            self._sweeps.stop_workers()

    def audit(self) -> SweepAudit | None:
        """Return the sweeps' audit, or None if none was due. Call this after the logs' last read."""
        if self._sweeps is not None:
            return self._sweeps.audit(list(dict.fromkeys(self._limits)))
        if self._not_swept:
            return SweepAudit(not_swept=self._not_swept, interruption=self._interruption)
        if self._load.workload.assets:
            return SweepAudit(not_swept="their assets are tested only in the release of a stack, under a loss budget")
        return None

    def rows(self) -> Sequence[Row]:
        """Return the table, which `audit` has completed."""
        return self._sweeps.rows if self._sweeps else ()

    def close(self) -> None:
        if self._sweeps is not None:
            self._sweeps.close()
        old_file = self._old_file
        self._old_file = None
        if old_file is not None:
            old_file.stop()

    @property
    def _generator(self) -> UserFileGenerator:
        return cast(UserFileGenerator, self._load.generator)

    def _begin(self, release: Release) -> None:
        swarm = self._load.swarm
        if not has_local_network(swarm):
            self._not_swept = "that is done only on a disposable cluster"
            return
        old = self._old_file.channel if self._old_file else None
        files = LocustFiles(self._generator.sweeps, old, swarm.confidential)
        try:
            with self._generator.outside_duration(), contextlib.ExitStack() as on_failure:
                sweeps = ReleaseSweeps(swarm, release, self._load, files, TableGrowth(self._schemas))
                on_failure.callback(sweeps.close)
                sweeps.control()
                on_failure.pop_all()
        except sweep_errors() as error:
            self._not_swept = one_line(error)
            self._interruption = "" if isinstance(error, Disturbed) else self._not_swept
            return
        self._sweeps = sweeps
