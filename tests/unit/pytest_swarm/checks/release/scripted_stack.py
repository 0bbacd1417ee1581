"""Runs the real sweeps, log archive, judge, budget and verdict on a scripted web service and worker.

The cluster, the broker, the copies, Locust and the clock are fakes.
"""

import contextlib
import dataclasses
import datetime
import functools
import time
from concurrent.futures import Future
from pathlib import Path
from types import SimpleNamespace as Fake
from unittest import mock

from pytest_swarm.analysis.audits.collection import Audits
from pytest_swarm.analysis.audits.release.experiments import Part, PartKind
from pytest_swarm.analysis.audits.release.jobs import WorkerStop
from pytest_swarm.analysis.audits.release.release import ReleaseAudit, ReleasedService
from pytest_swarm.analysis.audits.release.states import State
from pytest_swarm.analysis.budget import Budget
from pytest_swarm.analysis.guards import Control, LoadOutput
from pytest_swarm.analysis.ledger import balance
from pytest_swarm.analysis.load_settings.settings import LoadSettings
from pytest_swarm.analysis.phases import Operation, split_into_phases
from pytest_swarm.checks.registry import checks_for
from pytest_swarm.checks.release.observers import service_roles
from pytest_swarm.checks.release.observers.files import container_files
from pytest_swarm.checks.release.observers.files import observer as files_observer
from pytest_swarm.checks.release.observers.files.container_files import ContainerFiles
from pytest_swarm.checks.release.observers.jobs import background, job_watch
from pytest_swarm.checks.release.observers.jobs.brokers.probe.job import Fate, Job
from pytest_swarm.checks.release.observers.jobs.ledger import StackTask
from pytest_swarm.checks.release.observers.logs import stack_logs
from pytest_swarm.checks.release.observers.stores import emptied_stores
from pytest_swarm.checks.release.observers.stores.emptied_stores import StoreReading
from pytest_swarm.checks.release.schedules.under_load import check, lanes, sweeps
from pytest_swarm.checks.release.stages.swarm import stage, worker_copies
from pytest_swarm.checks.release.stages.swarm.call_graph import CallGraph
from pytest_swarm.checks.release.steps.experiments import step as experiments
from pytest_swarm.checks.release.steps.mixes import step as mixes
from pytest_swarm.checks.release.steps.mixes import tiers
from pytest_swarm.checks.release.steps.worker_stops import step as worker_stops
from pytest_swarm.cluster.logs.log_archive import LogArchive, bounded_log
from pytest_swarm.cluster.logs.log_files import LogSource
from pytest_swarm.load.user_file import UserFileGenerator
from pytest_swarm.measure.check import EndedLoad
from pytest_swarm.measure.measurement import result_of
from pytest_swarm.measure.result import ChangeOutcome, MeasureConfig, Observation
from pytest_swarm.runtime import clock
from pytest_swarm.runtime.messages import KEYWORDS
from pytest_swarm.runtime.progress import Progress
from pytest_swarm.stack import copies
from pytest_swarm.stack.client.versions import CopyFailed
from pytest_swarm.verdict.conclusion import verdict_of
from pytest_swarm.verdict.model import Step as ReleaseStep
from tests.unit.pytest_swarm.books import busy_samples
from tests.unit.pytest_swarm.checks.release.scripted_locust import Locust, record
from tests.unit.pytest_swarm.checks.release.scripted_twins import ScriptedTwins

TASKS = ("list", "export")


def nothing(*_, **__):
    pass


class WhenAwaited(Future):
    """Runs a step on the twins only when its end is awaited, so that the lanes do not share the clock by chance."""

    def __init__(self, function, *_):
        super().__init__()
        self._function = function

    def result(self, timeout=None):
        if not self.done():
            self.set_result(self._function())
        return super().result()


@dataclasses.dataclass
class Site:
    patch: object
    respond: object = lambda *_: 200
    """Gets the state, the path, and the state in which the user has started."""
    log: object = lambda _: ()
    """Returns the services and the lines that they log in one sweep of a state, or during the update."""
    path: object = lambda task: f"/{task}"
    tasks: tuple = TASKS
    old_tasks: tuple = ()
    mode: dict = dataclasses.field(default_factory=lambda: {"Replicated": {"Replicas": 2}})
    table: object = lambda _: 50
    keeps_new_files: bool = True
    written: str = ""
    """A file that the old web service writes in its container."""
    new_files: tuple = ()
    """The files that the new one writes in its container."""
    flushes: object = lambda _: 0
    """Returns how often the store `cache` has been emptied by a state."""
    parts: tuple = (Part(PartKind.TASKS), Part(PartKind.STORE, "cache"), Part(PartKind.STORE, "db", needs_setup=True))
    in_experiment: object = None
    """As `respond`, with the names of the fresh parts in place of the state. By default, they change nothing."""
    in_control: object = lambda *_: 200
    """The old version in an experiment. Gets the names of the fresh parts, and the path."""
    form: object = None
    """If it is set, each task also posts a form. Gets the versions of the page and the post, and returns a status."""
    app: object = None
    """If it is set, twins of it are crawled: see `ScriptedTwins`."""
    read_back: tuple = ()
    """Each record as + (found), - or ! (an error): those from before the update, during it, and after it."""
    created_by: str = "POST /notes"
    data: dict = dataclasses.field(default_factory=dict)
    twin_failure: object = lambda *_: ""
    """Gets the state of a twin, and its number among those of that state. Returns why it does not start."""
    has_migration: bool = True
    unstartable: tuple = ()
    """The services and versions whose copies exit at their start after the release, such as "old web"."""
    reaches_copies: bool = True
    """Whether the entrance forwards requests to a copy of the web service."""
    allows_one_copy: bool = False
    """Whether a copy of the web service holds a resource until it has exited, so that no other one starts."""
    has_new_script: bool = False
    """Whether the pages of the new version load /new.js."""
    worker_copy_state: str = "running"
    slowest_in_update: float = 0.01
    jobs: object = lambda _: ["finished"]
    """Returns the fates of the jobs of one sweep of a state."""
    queues: object = lambda _: {}
    unread: dict = dataclasses.field(default_factory=dict)
    listening: tuple = ("web",)
    calls: tuple = ()
    hangs_on_new: int = 0
    """The requests that the load loses during each failing sweep of the new version, which then takes a minute."""
    paused_worker_takes: int = 0
    has_table_queue: bool = False
    """Whether a job has the time of the reading before it, as a row has."""
    cut_by_update: int = 0
    busy_seconds: range = range(0)
    """When the machine is short of CPU, counted from the start of the update."""
    schema: object = None
    watch: object = None
    stop: dict = dataclasses.field(default_factory=dict)
    baseline: float = 0.0
    """What the load has left of its baseline to the control."""

    def __post_init__(self):
        self.waited = 0.0
        self.enqueued = []
        self.read_at = 0.0
        self.private_stacks = []
        self.closed = []
        self.twins = ScriptedTwins(self)
        self.workers = {version: StackTask(version, "worker", version) for version in ("old", "new")}
        self.time = 1.8e9
        self.live = State.OLD
        self.has_worker_copy = False
        self.worker_copy = ""
        self.worker_copies = 0
        self.copies = []
        """The copies of the web service that have not exited."""
        self.lines = {}
        self.services = {name: self._service(name) for name in ("web", "worker")}
        self.cluster = Fake(
            progress=Progress(None),
            operations=[],
            operations_in_progress=[],
            confidential=set(),
            limit_factor=1,
            log_archive=LogArchive(),
            stack_facts={"": Fake(source_paths=["shop/views.py"])},
            create_service=self._copy_worker,
            api=Fake(
                tasks=lambda filters: [
                    _task("failed" if self.worker_copy in self.unstartable else self.worker_copy_state)
                ],
                remove_service=lambda _: setattr(self, "has_worker_copy", False),
            ),
        )

    def release(self, budget="lost=0", after_users=nothing, in_update=nothing):
        self._replace_the_cluster()
        limits = Budget.parse(budget) if budget else Budget()
        config = MeasureConfig("test_release", Path(), limits)
        settings = LoadSettings(locustfile=Path("locustfile.py"), crawl=bool(self.app))
        records = self.records = [record("/", at=self.advance(0.1)) for _ in range(5)]
        generator = Fake(
            sweeps=Locust(self, self.tasks), outside_duration=contextlib.nullcontext, reader=Fake(records=records.copy)
        )
        web = self.services["web"]
        load = Fake(
            swarm=self.cluster, service=web, entrance=web, workload=settings, config=config, generator=generator
        )
        load.is_in_baseline = bool(self.baseline)
        vars(generator).update(baseline_end=self.time + self.baseline, has_ended=bool, _launcher=Fake(now=self.advance))
        generator.await_baseline = functools.partial(UserFileGenerator.await_baseline, generator)
        changes = {
            name: Fake(service=service, old_spec=self._spec(name, "old"), new_spec=self._spec(name, "new"))
            for name, service in self.services.items()
        }
        release = Fake(
            swarm=self.cluster,
            services=self.services,
            main="web",
            changes=changes,
            added={},
            is_held=False,
            names=None,
            migrations=self.has_migration,
        )
        tables = Fake(
            row_counts=lambda: {"tickets": self.table(self.live)},
            tables_with_turnover=set,
            may_break_old_version=lambda: False,
        )
        tables.schemas = None
        tables.watch = self.watch
        self.sweeps = check.SweepsCheck(tables, None)
        self.sweeps._load = load
        if self.old_tasks:
            self.sweeps._old_file = Fake(channel=Locust(self, self.old_tasks), stop=nothing)
        operations = self.cluster.operations

        self.sweeps.on_state(release, State.OLD)
        if self.has_migration:
            operations.append(Operation("migration", self.advance(1), self.advance(1)))
            self.live = State.MIGRATED
            self.needs_no_pause = self.sweeps.on_state(release, self.live)
        began = self.advance(1)
        self.sweeps._observers = Fake(cpu=Fake(samples=busy_samples(began + second for second in self.busy_seconds)))
        records.append(record("/", at=self.advance(), seconds=self.slowest_in_update))
        self.write_logs(State.UPDATE)
        self.enqueue(State.UPDATE, ["running"] * self.cut_by_update)
        self.workers["old"].ended = self.advance()
        in_update()
        operations.append(Operation("update", began, self.advance(5)))
        self.live = State.NEW
        self.sweeps.on_state(release, self.live)
        after_users()
        self.sweeps.after_users()

        ledger = balance(records, [], split_into_phases(1.8e9, self.time + 60, operations), len(records))
        ended = self.sweeps.before_diagnosis(
            EndedLoad(
                output=LoadOutput(records, len(records), 0, Control(1, 0, 0.0)),
                ledger=ledger,
                ledger_of=lambda _: ledger,
                operations=operations,
                audits=Audits(schema=self.schema),
            )
        )
        self.collected = ended.audits
        self.audit = ended.audits.sweeps
        self.rows = ended.rows
        released = ReleaseAudit(services=tuple(ReleasedService(name, "shop:old", "shop:new") for name in changes))
        audits = Audits(release=released, sweeps=self.audit, schema=self.schema)
        observed = Observation(settings, ledger, operations, None, audits=audits)
        result = result_of(observed, config, ChangeOutcome(), checks_for(settings))
        self.result = dataclasses.replace(result, measures_update=True)
        self.conclusion, self.problems = verdict_of(self.result, KEYWORDS)
        self.rollout, self.rollback = (self.conclusion.safety[step] for step in ReleaseStep)
        self.messages = [problem.message for problem in self.audit.problems]
        return self

    def grid(self):
        return {row.name: (" ".join(row.cells.values()), row.not_judged) for row in self.audit.tasks}

    def advance(self, seconds=0.001):
        self.time += seconds
        return self.time

    def _sleep(self, seconds):
        self.waited += seconds
        self.advance(seconds)

    def enqueue(self, state, fates):
        for fate in fates:
            is_diverted = state is State.OLD_WORKERS and self.paused_worker_takes > 0
            self.paused_worker_takes -= is_diverted
            worker = "new" if state.versions.are_workers_new or is_diverted else "old"
            number, now = len(self.enqueued) + 1, self.advance()
            since = self.read_at if self.has_table_queue else now
            self.enqueued.append(("redis", Job(number, number, "mail", Fate(fate), since, now, now, consumer=worker)))

    def _read_tables(self):
        self.read_at = clock.now()
        return self.read_at

    def _stop_workers(self, *arguments):
        seen = {"signal": "SIGTERM", "grace_seconds": 10, "exit_seconds": 2, "handles_signal": True}
        seen |= {"program": "celery", "was_killed": False, "outcome": "finished"}
        arguments[-1].stops["worker"] = WorkerStop(service="worker", **(seen | self.stop))

    def write_logs(self, state):
        for service, line in self.log(state):
            is_new = state.versions.is_web_new if service == "web" else state.versions.are_workers_new
            self.write_line(service, "new" if is_new else "old", line, "copy" if state.is_mix and not is_new else "")

    def write_line(self, service, version, line, role="", twin=""):
        stamp = datetime.datetime.fromtimestamp(self.advance(), datetime.UTC).strftime("%Y-%m-%dT%H:%M:%S.%fZ")
        number = self.worker_copies if role and service == "worker" else twin
        self.lines.setdefault((service, version, role, number), []).append(f"{stamp} {line}")

    def _replace_the_cluster(self):
        replace = self.patch.setattr
        brokers = Fake(problems=self.unread, pushing={}, withhold_jobs=nothing, close=nothing)
        brokers.begin_period = lambda: setattr(self, "read_at", self.time)
        brokers.queues = lambda **_: self.queues(self.live)
        brokers.flushes = dict
        brokers.services = {"redis"}
        brokers.jobs = self.enqueued.copy
        brokers.tables = Fake(is_searching=False, names=[], mark=self._read_tables)
        brokers.reached_limits = []
        brokers.consumers = lambda: {"old": 0.0}
        tasks = Fake(
            tasks=self.workers, clients=self.workers, mentions={}, copies={}, refresh=nothing, identify=nothing
        )
        written = iter([{}, {self.written: "web"} if self.written else {}, {}, dict.fromkeys(self.new_files, "web")])
        lasting = dict.fromkeys(self.new_files if self.keeps_new_files else (), "web")
        replace(time, "sleep", self._sleep)
        replace(background, "wait_until", functools.partial(background.wait_until, sleep=self._sleep))
        replace(clock, "now", self.advance)
        for module in (service_roles, tiers):
            replace(module, "listens", lambda _, service: service.name in self.listening)
        for module in (stage, mixes):
            replace(module, "observe_calls", lambda _: CallGraph(self.calls))
        for module in (service_roles, files_observer, worker_copies):
            replace(module, "containers_of", lambda *_: [])
        replace(service_roles, "gets_requests", lambda _, service: service.name == "web")
        replace(service_roles, "applications_among", lambda _, services: list(services))
        replace(job_watch, "ReleaseTasks", lambda _: tasks)
        replace(stage, "await_removed_copies", self._await_removed_copies)
        replace(worker_stops, "stop_workers", self._stop_workers)
        replace(worker_stops, "ServerStops", lambda *_: Fake(run=nothing))
        replace(check, "has_local_network", lambda _: True)
        replace(background, "Brokers", lambda *_: brokers)
        replace(stage, "SwarmCopy", self._copy)
        replace(stage, "request_path", lambda *_: [self.services["web"]])
        replace(stage, "published_port", lambda *_: 80)
        replace(copies, "keep_log", self.read_logs)
        replace(stack_logs, "read_logs", self.read_logs)
        replace(copies, "read_lines", lambda *_: [])
        replace(ContainerFiles, "_added", lambda _: next(written, lasting))
        replace(container_files, "_TEMPORARY_SECONDS", 0)
        readings = Fake(read=lambda: {"cache": StoreReading("task", self.flushes(self.live), is_durable=False)})
        replace(emptied_stores, "StoreReader", lambda *_: readings)
        replace(experiments, "find_parts", lambda *_: Fake(sources=self.parts, servers=["web"]))
        replace(lanes, "in_background", WhenAwaited)
        replace(lanes, "wait", nothing)
        replace(sweeps, "Twins", lambda *_: self.twins)
        replace(stage, "PrivateStack", self._private_stack)

    def _private_stack(self, _cluster, _release, _specs, data):
        names = [part.name or "tasks" for part in data.fresh]
        address = " ".join(["old" if data.is_old else "fresh", *names])
        servers = mock.Mock(address=address, ids={"web": "copy"})
        if data.is_old:
            return Fake(start=lambda _: servers, tasks=dict, check=nothing, close=nothing)
        self.private_stacks.append(names)
        return Fake(start=lambda _: servers, tasks=dict, check=nothing, close=lambda: self.closed.append(names))

    def _copy(self, _cluster, _label, _services, specs, *_):
        is_old = specs["web"] == self._spec("web", "old")
        name = "old web" if is_old else "new web"
        is_early = self.live is State.OLD

        def ready(*_):
            if not is_early and name in self.unstartable:
                raise CopyFailed("Can't locate revision", has_exited=True, crashed="web")
            if self.allows_one_copy and self.copies[0] is not copy:
                raise CopyFailed("the lock is held", has_exited=True, crashed="web")

        copy = mock.Mock(ready=ready, ids={"web": "copy"}, is_removed=False)
        copy.address = "copy:80" if is_old or self.live is not State.NEW else "new copy:80"
        copy.was_reached = lambda: self.reaches_copies
        copy.start = lambda: self.copies.append(copy)
        copy.close = lambda: setattr(copy, "is_removed", True)
        return copy

    def _await_removed_copies(self, _):
        self.copies = [copy for copy in self.copies if not copy.is_removed]

    def _copy_worker(self, spec):
        self.has_worker_copy = True
        self.worker_copies += 1
        self.worker_copy_state = "running"
        self.worker_copy = f"{spec['TaskTemplate']['ContainerSpec']['Image'].partition(':')[2]} worker"

    def _spec(self, name, version):
        return {"Name": name, "Mode": self.mode, "TaskTemplate": {"ContainerSpec": {"Image": f"shop:{version}"}}}

    def _service(self, name):
        def inspect():
            return {"Spec": self._spec(name, "new" if self.live is State.NEW else "old")}

        service = Fake(name=name, id=name, transitions=[], deployment=Fake(stack="", publish={}), inspect=inspect)
        service.tasks = lambda: [_task()]
        service.wait_converged = nothing
        return service

    def read_logs(self, *_):
        for (name, version, role, number), lines in self.lines.items():
            source = LogSource(name, name, f"tasks/{name}{version}{role}{number}", self._spec(name, version), role)
            self.cluster.log_archive.add([bounded_log(source, lines)])


def _task(state="running"):
    return {"NodeID": "n1", "DesiredState": "running" if state == "running" else "shutdown", "Status": {"State": state}}
