"""Watches the databases of a stack during a load, and connects their changes to the errors of the release."""

from __future__ import annotations

import contextlib
import dataclasses
from collections.abc import Iterator, Mapping
from typing import TYPE_CHECKING

from pytest_swarm.analysis.audits.collection import Audits
from pytest_swarm.analysis.audits.release.states import State
from pytest_swarm.checks.schema.problems import SchemaExplainer
from pytest_swarm.cluster.services.service_spec import stack_of
from pytest_swarm.measure.check import Check, EndedLoad
from pytest_swarm.measure.result import MeasureConfig, Observation

if TYPE_CHECKING:
    from pytest_swarm.checks.schema.watch import DatabaseWatch
    from pytest_swarm.measure.service_load import ServiceLoad
    from pytest_swarm.measure.service_observers import ServiceObservers
    from pytest_swarm.stack.database.schemas import Schemas
    from pytest_swarm.stack.release import Release

_STEP_BEFORE = {State.OLD: None, State.NEW: State.UPDATE, State.ROLLED_BACK: State.ROLLBACK}


class SchemaCheck(Check):
    explainers = (SchemaExplainer(),)

    def __init__(self) -> None:
        self.watch: DatabaseWatch | None = None  # stays None for a service outside a stack
        self.schemas: Schemas | None = None
        """The databases of the stack, as they were found before the load."""

    @contextlib.contextmanager
    def during_load(self, load: ServiceLoad, observers: ServiceObservers) -> Iterator[None]:
        with contextlib.ExitStack() as reading:
            if namespace := stack_of(observers.measured.before["Spec"]):
                # Imported late, because a test without a stack needs none of the database code.
                from pytest_swarm.checks.schema.watch import DatabaseWatch
                from pytest_swarm.stack.database.schemas import StackSchemas

                self.schemas = StackSchemas(load.swarm, namespace)
                reading.enter_context(self.schemas.shells.kept())
                self.schemas.read_before()
                self.watch = DatabaseWatch(self.schemas)
            yield

    def during_state(self, state: State) -> contextlib.AbstractContextManager[None]:
        if self.watch is None:
            return contextlib.nullcontext()
        return self.watch.watching_migration(state) if state.is_step else self.watch.counting_table_use()

    def on_state(self, release: Release, state: State) -> bool:
        # A reading after the migration would count as the old version's use of the tables.
        if self.watch is not None and state in _STEP_BEFORE:
            self.watch.read_rows(_STEP_BEFORE[state])
        return False

    def before_diagnosis(self, ended: EndedLoad) -> EndedLoad:
        audit = self.watch.compare() if self.watch else None
        if audit is None:
            return ended
        return dataclasses.replace(ended.with_audits(Audits(schema=audit)), has_new_schema=audit.has_changed)

    def after_diagnosis(self, ended: EndedLoad) -> EndedLoad:
        audit = ended.audits.schema
        if audit is None:
            return ended
        return ended.with_audits(Audits(schema=audit.with_requests(ended.outside_downtime or ended.ledger)))

    def before_verdict(self, observed: Observation, config: MeasureConfig) -> Observation:
        """Mark the schema changes that a logged error names."""
        audits = observed.audits
        schema = audits.schema
        if schema is None:
            return observed
        if self.watch and audits.services:
            schema = schema.explaining(audits.services.quoted_lines())
        if audits.replay or audits.sweeps:
            schema = schema.explaining(_errors_of_failed_routes(audits))
        return observed.with_audits(Audits(schema=schema))

    def may_break_old_version(self) -> bool:
        """Whether the migration has made a breaking change, or one of the migrated schemas could not be read."""
        return self.watch is not None and self.watch.may_break_old_version()

    def row_counts(self) -> Mapping[str, int]:
        """Return the size of each table that can be counted, by name."""
        if self.watch is None:
            return {}
        self.watch.read_rows()
        self.watch.expire_reading()  # the caller compares two results, which must not share a reading
        return self.watch.row_counts()

    def tables_with_turnover(self) -> set[str]:
        return self.watch.tables_with_turnover() if self.watch else set()


def _errors_of_failed_routes(audits: Audits) -> list[str]:
    lines = [failure.exception for failure in audits.replay.failures] if audits.replay else []
    for audit in (audits.skew, audits.sweeps):
        if audit is not None:
            lines += [error.line for problem in audit.problems for error in problem.errors]
    return lines
