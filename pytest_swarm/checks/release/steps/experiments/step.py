"""Finds out what the failures on the new version depend on. Nothing that happens here is judged."""

from __future__ import annotations

import contextlib
from collections import Counter
from collections.abc import Sequence

from msgspec.structs import replace

from pytest_swarm.analysis.audits.release.experiments import Experiment, Investigation, Part
from pytest_swarm.analysis.audits.release.observations import Aspect, standing
from pytest_swarm.analysis.audits.release.states import State
from pytest_swarm.analysis.operation_kinds import OperationKind
from pytest_swarm.analysis.phases import of_kind
from pytest_swarm.checks.release.errors import sweep_errors
from pytest_swarm.checks.release.judging.experiment_decisions import Question, conclude
from pytest_swarm.checks.release.judging.reasons import open_questions, open_requests
from pytest_swarm.checks.release.observers.jobs.background import BackgroundWork
from pytest_swarm.checks.release.observers.logs.stack_logs import StackLogs
from pytest_swarm.checks.release.observers.order import Asset
from pytest_swarm.checks.release.stages.swarm.blueprint import Blueprint, PrivateData
from pytest_swarm.checks.release.stages.swarm.parts import find_parts
from pytest_swarm.checks.release.stages.swarm.site import SwarmSite
from pytest_swarm.checks.release.steps.experiments.in_twins import repeat_requests, repeat_start
from pytest_swarm.checks.release.steps.experiments.investigator import Investigator
from pytest_swarm.checks.release.steps.experiments.problems import StartsExplainer
from pytest_swarm.checks.release.steps.step import LaterStep
from pytest_swarm.checks.release.steps.witness.records import old_records
from pytest_swarm.runtime.one_line import one_line
from swarm_loadgen.user_file.accepted import route_of


class ExperimentsStep(LaterStep):
    explainers = (StartsExplainer(),)
    needs = frozenset({Asset.CRAWLS})
    disturbs = frozenset({Asset.OBSERVERS, Asset.JUDGMENT})
    _with_schema: frozenset[str] = frozenset()
    """The services that had a database before the release."""

    def before_release(self) -> None:
        schemas = self._stack.schema.schemas
        self._with_schema = frozenset(schemas.before if schemas else ())

    def run(self) -> None:
        early = {each.location or each.route for each in self._files.early_failures}
        cells = self._stack.table.cells()
        questions, requests = open_questions(cells, early), open_requests(cells)
        updates = of_kind(self._stack.timeline.operations, OperationKind.UPDATE)
        has_failed_update = any(update.has_failed for update in updates)
        if not (self._has_own_file and (questions or requests or has_failed_update)):
            return
        if obstacle := self._obstacle_to_copies(State.OLD if has_failed_update else State.NEW):
            self._swept.investigation = Investigation(interruption=f"no experiment ran, because {obstacle}")
            return
        progress = self._stack.cluster.progress
        progress("finding the cause by experiment")
        try:
            with progress.durations.of("finding the cause by experiment"):
                self._swept.end_load()
                if has_failed_update:
                    names = {service.name: name for name, service in self._release.services.items()}
                    self._add(repeat_start(self._swept.twins, names))
                    return
                if questions:
                    self._swept.investigation = self._investigate(questions)
                    self._compare_records(questions)
                if requests:
                    self._add(repeat_requests(self._swept.twins, requests, self._files.leads))
        except sweep_errors() as error:
            found = self._swept.investigation
            which = "no further experiment" if found.experiments else "no experiment"
            self._swept.investigation = replace(found, interruption=f"{which} ran: {one_line(error)}")

    def _compare_records(self, questions: Sequence[Question]) -> None:
        """Seeds may write the old format too, so a failure in a first deploy does not rule out the old records."""
        found = self._swept.investigation
        timeline = self._stack.timeline
        lacks_cure = any(not conclude(each.key, found).cure for each in questions)
        if lacks_cure and self._files.has_records and self._stack.load.workload.crawl and not timeline.is_rolled_back:
            with self._swept.twins.of_now() as site:
                reads = self._files.read_back(site.address, self._stack.load.workload.exclude_paths)
            self._swept.investigation = replace(found, old_records=tuple(old_records(reads, timeline.state_at)))

    def _add(self, of_twins: Sequence[Experiment]) -> None:
        found = self._swept.investigation
        parts = found.parts or self._swept.twins.parts
        self._swept.investigation = replace(found, parts=parts, experiments=(*found.experiments, *of_twins))

    def _investigate(self, questions: Sequence[Question]) -> Investigation:
        stack = self._stack
        release = self._release
        workers = stack.observer(BackgroundWork).active_workers()
        parts = find_parts(release, self._stage.graph, self._stage.entrance, workers, self._with_schema)

        def enter(
            fresh: tuple[Part, ...], is_old: bool, deadline: float
        ) -> contextlib.AbstractContextManager[SwarmSite]:
            old = frozenset(release.changes if is_old else ())
            blueprint = Blueprint(
                f"the copy of the {'old' if is_old else 'new'} version",
                tuple(parts.servers),
                old=old,
                new=frozenset({*release.changes, *release.added}) - old,
                data=PrivateData(parts, fresh, is_old, deadline),
            )
            return self._stage.enter(blueprint)

        investigator = Investigator(
            self._files,
            enter,
            [cell.subject for cell in stack.table.cells(State.NEW) if cell.failures],
            is_rolled_back=stack.timeline.is_rolled_back,
            runs=self._runs_so_far(questions),
            exceptions_since=stack.observer(StackLogs).exceptions_since,
        )
        return investigator.investigate(questions, tuple(parts.sources))

    def _runs_so_far(self, questions: Sequence[Question]) -> int:
        """Return how often the stack has had its most frequent request that writes, or that a failing task sends."""
        counts = Counter(map(route_of, self._stack.load.generator.reader.records()))
        rows = standing(self._stack.table.rows)
        swept = [row for row in rows if row.subject.aspect is Aspect.STATUS and row.subject.task]
        counts.update(row.subject.name for row in swept if row.attempts)
        own = {row.subject.name for row in swept if any(row.subject.task in each.tasks for each in questions)}
        return max((counts[route] for route in counts if route in own or not route.startswith("GET ")), default=1)
