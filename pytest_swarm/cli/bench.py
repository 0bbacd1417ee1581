"""`swarm-rollout bench`: runs the scenarios on each orchestrator in turn, and reports them in one table."""

from __future__ import annotations

import contextlib
import dataclasses
import functools
import itertools
import shutil
import time
from collections import deque
from collections.abc import Callable, Mapping
from pathlib import Path
from typing import TYPE_CHECKING

import msgspec

from pytest_swarm.analysis.load_settings.settings import parse_settings
from pytest_swarm.bench import random_history
from pytest_swarm.bench.plan import Plan
from pytest_swarm.bench.scenarios import Scenario
from pytest_swarm.bench.stage import prepare_stage
from pytest_swarm.bench.table import RARE_COLUMNS, ScenarioRow, cells, failures, with_expected_failure
from pytest_swarm.checks.faults.check import add_recovery
from pytest_swarm.checks.faults.recovery import check_recovery
from pytest_swarm.checks.registry import checks_for
from pytest_swarm.cli.bench_images import find_own_images
from pytest_swarm.cli.reporting import FAILED, PASSED, add_result
from pytest_swarm.cluster.engines import STAND_IN, docker_named
from pytest_swarm.cluster.images.node import ensure_service_images
from pytest_swarm.cluster.images.services import Found, find_images
from pytest_swarm.cluster.lifecycle.preflight import usable_node_image
from pytest_swarm.cluster.local import Cluster
from pytest_swarm.measure.result import ChangeOutcome, MeasureConfig, Result
from pytest_swarm.measure.results_folder import results_directory
from pytest_swarm.measure.series import Series
from pytest_swarm.options import ENGINE_TITLES
from pytest_swarm.report.overview import EngineResults, Overview, ScenarioResults
from pytest_swarm.report.terminal import overview_lines
from pytest_swarm.runtime.console import Console
from pytest_swarm.runtime.host.engine_client import connect_host, docker_host_warning
from pytest_swarm.runtime.host.entry_point import INTERRUPTED, UsageError
from pytest_swarm.runtime.host.error_format import format_error
from pytest_swarm.runtime.host.report_lock import exclusive
from pytest_swarm.runtime.host.writable import write_atomically
from pytest_swarm.runtime.messages import Dialect
from pytest_swarm.runtime.one_line import one_line
from pytest_swarm.session.clusters import session_cluster
from pytest_swarm.session.comparison import has_regressed, load_baseline
from pytest_swarm.session.reports import write_reports
from pytest_swarm.session.session import Session

if TYPE_CHECKING:
    import docker

FILE_NAME = "bench.json"
_FORMAT = 1


def bench(plan: Plan, console: Console, dialect: Dialect) -> int:
    """Run the plan, report, and return the exit status. Raises UsageError before a cluster boots."""
    session = Session(plan.options, console.progress, dialect)
    load_baseline(session)
    plan = plan.matching(session.baseline or ())
    if obstacle := next(plan.obstacles(), None):
        raise UsageError(obstacle)
    with exclusive(session.report_dir, "--report-dir"):
        return _run(plan, session, console)


def _run(plan: Plan, session: Session, console: Console) -> int:
    with contextlib.closing(connect_host()) as host:
        console.notes(docker_host_warning(host))
        images: dict[str, Found] = {}
        if plan.images is not None:
            inspected, images = find_own_images(plan.images, host)
            plan = dataclasses.replace(plan, images=inspected)
        node_image = usable_node_image(host, console.progress, plan.options, console.notes)
        benchmark = Benchmark(plan, session, console, _machine_of(host))
        images |= find_images(ensure_service_images(host, progress=console.progress), host, console.progress)
        _remove_reports(benchmark.folder)
        try:
            for engine in plan.options.engines:
                benchmark.run_on(engine, host, node_image, images)
        except KeyboardInterrupt:
            console.alert("interrupted: the table has the runs so far")
            benchmark.report(is_complete=False)
            return INTERRUPTED
    return benchmark.report()


def _machine_of(host: docker.DockerClient) -> str:
    info = host.info()
    return f"Linux {info['KernelVersion'].partition('-')[0]}, {info['NCPU']} CPUs"


def _remove_reports(folder: Path) -> None:
    """The reports of an earlier benchmark must not pass for this one's."""
    for name in (FILE_NAME, "summary.json", "report.html"):
        (folder / name).unlink(missing_ok=True)
    for run in folder.glob(f"bench_*-run*-{'[0-9a-f]' * 10}"):
        shutil.rmtree(run, ignore_errors=True)


class Benchmark:
    """The runs of one plan. A run that fails is an error in its row, and the others continue."""

    def __init__(self, plan: Plan, session: Session, console: Console, machine: str) -> None:
        assert session.report_dir is not None
        self.folder: Path = session.report_dir
        self._plan = plan
        self._session = session
        self._console = console
        self._machine = machine
        self._rows = [
            ScenarioRow(scenario=name, description=plan.scenario(name).description, engine=engine)
            for name in plan.scenarios
            for engine in plan.options.engines
        ]
        self._scenario_of: dict[str, Scenario] = {}  # by the name of a run in a baseline
        self._numbers = itertools.count(1)
        self._errors: list[str] = []  # those that belong to no row

    def run_on(self, engine: str, host: docker.DockerClient, node_image: str, images: Mapping[str, Found]) -> None:
        """Boot a cluster, and run every scenario on it. A new cluster replaces one that a scenario has broken."""
        rows = [row for row in self._rows if row.engine == engine]
        pending = deque(itertools.product(range(1, self._plan.options.repeat + 1), rows))
        try:
            while pending:
                with session_cluster(self._session, engine, host, node_image, images) as cluster:
                    cluster.engine.forces_host_mode = not self._plan.has_mesh
                    self._run_until_broken(cluster, pending)
        except Exception as error:  # noqa: BLE001 - the other orchestrator still runs
            message = f"the cluster failed: {self._describe(error)}"
            unfinished = [row for row in rows if len(row.runs) + len(row.errors) < self._plan.options.repeat]
            for row in unfinished:
                row.errors.append(message)
            if not unfinished:
                self._errors.append(f"FAILED {ENGINE_TITLES[engine]}: {message}")

    def _run_until_broken(self, cluster: Cluster, pending: deque[tuple[int, ScenarioRow]]) -> None:
        """Take at least one run from `pending`, and further ones for as long as the cluster can be reset."""
        while pending:
            number, row = pending.popleft()
            self._run(cluster, row, number)
            try:
                if pending:
                    cluster.reset()
            except ExceptionGroup as error:
                self._console.note(f"  the cluster did not recover, so a new one boots: {self._describe(error)}")
                return

    def _run(self, cluster: Cluster, row: ScenarioRow, number: int) -> None:
        plan = self._plan
        scenario = self._plan.scenario(row.scenario)
        name = plan.run_name(row.scenario, row.engine, number)
        total = len(self._rows) * plan.options.repeat
        self._console.note(f"[{next(self._numbers)}/{total}] {row.title}: {row.description}")

        def configure(load: str) -> MeasureConfig:
            return MeasureConfig(name, results_directory(self.folder, name, load), plan.budget_for(scenario), load)

        try:
            if scenario.plan is None:
                result = measure(cluster, scenario, plan.labels, configure)
            else:
                result = measure_history(cluster, scenario, plan.labels, configure, self._console.note)
        except Exception as error:  # noqa: BLE001 - the other scenarios still run
            row.errors.append(self._describe(error))
            self._console.note(f"  failed: {row.errors[-1]}")
            return
        if scenario.is_expected_to_fail or any(operation.has_failed for operation in result.operations):
            result = with_expected_failure(result)
        if scenario.plan is None:
            row.add(result, self._session.dialect, must_finish=not scenario.is_expected_to_fail)
        else:
            row.add_history(result, self._session.dialect)
        self._scenario_of[add_result(self._session, result)] = scenario
        self._console.note(f"  {result.verdict(self._session.dialect)}")

    def _describe(self, error: Exception) -> str:
        return format_error(error, dialect=self._session.dialect) or f"{type(error).__name__}: {one_line(error)}"

    def report(self, *, is_complete: bool = True) -> int:
        """Print the table, write the reports, and return the exit status."""
        session = self._session
        rows = [row for row in self._rows if row.runs or row.errors]
        problems = [*failures(rows), *self._errors]
        has_findings = any(run.findings for row in rows for run in row.runs)
        session.has_failed = has_regressed(session, self._measures) or bool(problems) or has_findings or not is_complete
        overview = Overview(self._setup(), self._by_scenario(rows), [*self._plan.notes(), *problems], RARE_COLUMNS)
        self._console.result(["", *overview_lines(overview), ""])
        self._write_json(rows, overview, is_complete)
        self._console.result(write_reports(session, has_figures=False, overview=overview))
        if session.runs:
            self._console.result([f"Locust's reports: {session.options.report_dir}/*/load1/locust.html"])
        return FAILED if session.has_failed else PASSED

    def _by_scenario(self, rows: list[ScenarioRow]) -> list[ScenarioResults]:
        scenarios: dict[str, ScenarioResults] = {}
        for row in rows:
            new = ScenarioResults(name=row.scenario, description=row.description, engines=[])
            scenarios.setdefault(row.scenario, new).engines.append(self._results_of(row))
        return list(scenarios.values())

    def _results_of(self, row: ScenarioRow) -> EngineResults:
        numbers = range(1, self._plan.options.repeat + 1)
        findings = {label: title for run in row.runs for label, title in run.findings.items()}
        faults = [run.lost or run.broken_rules or run.dns_wrong or run.is_unfinished for run in row.runs]
        is_random = self._plan.scenarios[row.scenario].plan is not None
        return EngineResults(
            title=ENGINE_TITLES[row.engine],
            cells=cells(row),
            is_good=not (row.errors or row.over_budget or any(findings if is_random else faults)),
            findings=findings,
            has_broken_policy=any(run.broken_rules for run in row.runs),
            tests=[self._plan.run_name(row.scenario, row.engine, number) for number in numbers],
            lost_percent=[100 * run.lost / run.sent for run in row.runs if run.sent],
            duration_seconds=[run.duration_seconds for run in row.runs if not run.is_unfinished],
            failover_seconds=[run.failover_seconds for run in row.runs if run.failover_seconds is not None],
        )

    def _measures(self, run: str, key: str) -> bool:
        """A tolerance for DNS or failover applies only to the scenarios that measure them."""
        return self._scenario_of[run].measures(key)

    @property
    def _has_stand_in(self) -> bool:
        return any(cluster.engine.has_stand_in for cluster in self._session.clusters.values())

    def _setup(self) -> str:
        options = self._plan.options
        versions = {cluster.docker_version for cluster in self._session.clusters.values()}
        ports = "routing mesh" if self._plan.has_mesh else "host-mode ports"
        if self._plan.has_mesh and self._has_stand_in:
            ports += f" (Docker's with {STAND_IN})"
        parts = [f"{options.nodes} nodes", *map(docker_named, versions), ports, self._machine]
        if images := self._plan.images:
            parts.insert(0, f"{images.old} to {images.new}")
        return ", ".join(parts)

    def _write_json(self, rows: list[ScenarioRow], overview: Overview, is_complete: bool) -> None:
        content = {
            "format": _FORMAT,
            "created": time.time(),
            "complete": is_complete,
            "setup": overview.title,
            "mesh": self._plan.has_mesh,
            "stand_in": self._has_stand_in,
            "drain": self._plan.drains,
            "notes": list(self._plan.notes()),
            "rows": rows,
        }
        if images := self._plan.images:
            content["images"] = {"old": images.old, "new": images.new}
            content["not_run"] = self._plan.not_run
        self.folder.mkdir(parents=True, exist_ok=True)
        write_atomically(self.folder / FILE_NAME, msgspec.json.format(msgspec.json.encode(content)).decode() + "\n")
        self._console.result([f"written: {self._session.options.report_dir}/{FILE_NAME}"])


def measure(
    cluster: Cluster, scenario: Scenario, labels: Mapping[str, str], configure: Callable[[str], MeasureConfig]
) -> Result:
    """Run one scenario under load."""
    with contextlib.closing(Series(cluster, configure, checks_for)) as series:
        series.prepare()
        stage = prepare_stage(cluster, scenario, labels)

        def change(_: object) -> ChangeOutcome:
            stage.apply()
            return ChangeOutcome()

        return series.add(stage.service, parse_settings(stage.load_options), None).run(change)


def measure_history(
    cluster: Cluster,
    scenario: Scenario,
    labels: Mapping[str, str],
    configure: Callable[[str], MeasureConfig],
    note: Callable[[str], None],
) -> Result:
    """Run a random scenario under load, and then check that the swarm recovers."""
    plan = scenario.plan
    assert plan is not None
    earlier_operations = len(cluster.operations)
    with contextlib.closing(Series(cluster, configure, functools.partial(checks_for, defers_recovery=True))) as series:
        series.prepare()
        service = random_history.deploy(cluster, plan, labels)

        def change(_: object) -> ChangeOutcome:
            outcome, not_taken = random_history.update(cluster, service, plan, scenario.seed)
            for step in not_taken:
                note(f"  not taken: {step}")
            return outcome

        result = series.add(service, parse_settings(random_history.LOAD), None).run(change)
        return add_recovery(result, check_recovery(cluster, earlier_operations))
