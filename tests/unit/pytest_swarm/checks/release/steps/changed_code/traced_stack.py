"""A scripted stack for the tracer: a web service and a worker, in whose file `price` and `refund` have changed."""

import contextlib
import dataclasses
import difflib
import functools
import time
from collections.abc import Sequence
from types import SimpleNamespace as Fake
from unittest import mock

from pytest_swarm.analysis.audits.release.changed_code import ChangedSource
from pytest_swarm.checks.release.observers.jobs.brokers.probe.job import Fate
from pytest_swarm.checks.release.stages.swarm import stage
from pytest_swarm.checks.release.stages.swarm.call_graph import CallGraph
from pytest_swarm.checks.release.steps.changed_code import coverage, tracer
from pytest_swarm.checks.release.steps.changed_code.coverage import HookReports
from pytest_swarm.runtime import clock, waiting
from pytest_swarm.runtime.progress import Progress
from pytest_swarm.stack.client.versions import CopyFailed
from pytest_swarm.stack.git_diffs import Hunk

SHOP = ChangedSource(
    "shop.py",
    b"def price():\n    return 0\ndef refund():\n",
    b"def price():\n    return a<b>c\ndef refund():\n    return 'correct-horse'\n",
)
FUNCTIONS = {2: "1\tprice", 4: "3\trefund"}


def compare_without_git(patch):
    def hunks_between(old, new):
        changes = [each[1:] for each in difflib.SequenceMatcher(None, old, new).get_opcodes() if each[0] != "equal"]
        return [Hunk(range(a + 1, b + 1), range(c + 1, d + 1)) for a, b, c, d in changes]

    patch.setattr(coverage, "hunks_between", hunks_between)


@dataclasses.dataclass
class TracedStack:
    patch: object
    server: Sequence[int] = ()
    """The lines that a sweep runs in the copy of the web service."""
    worker: Sequence[int] = ()
    at_stop: Sequence[int] = ()
    sources: Sequence[ChangedSource] = (SHOP,)
    with_runtime: Sequence[str] = ("web", "worker")
    silent: str = ""
    """The service whose runtime ignores the hook."""
    crashing: str = ""
    without_file: str = ""
    """The service that never loads the changed file."""
    diverted_sweeps: int = 0
    """The sweeps whose job goes to the paused worker."""
    job_fate: Fate = Fate.FINISHED
    unobserved: frozenset[str] = frozenset()
    calls: tuple = ()
    obstacle: str | None = None

    def trace(self):
        self.events, self.ran, self.jobs, self.now = [], {}, [], 0.0
        spec = {"TaskTemplate": {"ContainerSpec": {"Image": "shop"}}}
        services = {name: Fake(name=name, id=name, deployment=Fake(stack="")) for name in ("web", "worker")}
        changes = {name: Fake(new_spec=spec) for name in services}
        facts = {"": Fake(changed_sources=self.sources)}
        cluster = Fake(stack_facts=facts, progress=Progress(None), confidential={"correct-horse"}, node=id)
        cluster.node_ids = lambda: {"n1": "id"}
        roles = Fake(workers={"worker"}, both=set(), unobserved=set(self.unobserved))
        jobs = Fake(refresh=lambda: self.jobs, deliveries=[], add_copy=lambda *_: None, producer_of=id)
        jobs.brokers = Fake(tables=Fake(mark=clock.now))
        release = Fake(services=services, changes=changes, added={}, names=("main", "next"))
        stack = mock.Mock(cluster=cluster, release=release, why_untested=lambda _: self.obstacle)
        stack.observer = lambda _: Fake(roles=roles, jobs=Fake(continued=lambda: jobs))
        stack.load.service.deployment.stack = ""
        swept = mock.MagicMock(stack=stack, stage=stage.SwarmStage(cluster, release, services["web"], None))
        swept.stage.graph = CallGraph(self.calls)
        swept.probes.tasks.failing = set
        swept.probes.__iter__.return_value = [Fake(exercise=self._sweep)]
        self._replace_the_cluster()
        with contextlib.closing(tracer.Tracer(swept)) as own:
            own.prepare()
            own.run()
        return own.audits().changed_code

    def _replace_the_cluster(self):
        replace = self.patch.setattr
        compare_without_git(self.patch)
        node = mock.MagicMock()
        node.client.api.inspect_image.return_value = {}
        node.client.api.kill = lambda *_: self.ran["web"].extend(self.at_stop)
        servers = mock.Mock(ids={"web": "copy"}, address="copy:80", start=lambda: self.events.append("web"))
        servers.check, servers.close = lambda: self._check("web"), lambda: self.events.append("closed")
        workers = Fake(running=self._workers, ids={}, containers={}, check=lambda: self._check("worker"))
        traces = Fake(round=0, folders=self.ran, read=self._read, close=lambda: None)
        traces.instrumented = lambda name, *_: self.ran.setdefault(name, [])
        replace(tracer, "Traces", lambda _: traces)
        replace(stage, "SwarmCopy", lambda *_: servers)
        replace(stage, "WorkerCopies", lambda *_: workers)
        replace(tracer, "containers_of", lambda _, keys: [(node, keys[0], "task")])
        replace(tracer, "runtimes_in", lambda own, wanted: wanted if own[0][1] in self.with_runtime else set())
        replace(stage, "node_of", lambda _: "id")
        replace(stage.SwarmStage, "_await", lambda *_: None)
        replace(tracer, "time", Fake(sleep=self._sleep))
        replace(tracer, "wait_until", functools.partial(waiting.wait_until, sleep=self._sleep, clock=lambda: self.now))

    def _sleep(self, seconds):
        self.now += seconds

    def _check(self, name):
        if name == self.crashing:
            raise CopyFailed(f"{name} exited")

    @contextlib.contextmanager
    def _workers(self):
        self.events.append("worker")
        yield

    def _sweep(self, target):
        assert target == "copy:80"
        self.events.append("sweep")
        self.ran["web"] += self.server
        if "worker" in self.ran:
            is_copy = len(self.jobs) >= self.diverted_sweeps
            job = Fake(enqueued=clock.now(), taken=time.time())
            worker = Fake(is_copy=is_copy)
            self.jobs.append(Fake(job=job, is_due=True, service="worker", worker=worker, fate=self.job_fate))
            self.ran["worker"] += self.worker if is_copy else ()

    def _read(self):
        texts = {}
        for name in self.ran.keys() - {self.silent}:
            lines = [f"line\t0\t{line}\t{int(line in self.ran[name])}\t{FUNCTIONS[line]}" for line in FUNCTIONS]
            lines = [] if name == self.without_file else [*lines, "loaded\t0"]
            texts[name] = "\n".join(["process\tpython\t1\tinf", *lines, ""])
        return HookReports(texts)
