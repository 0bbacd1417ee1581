"""Runs the probe of a broker on its node, and collects the jobs of its reports."""

from __future__ import annotations

from collections.abc import Mapping, Sequence

import msgspec

from pytest_swarm.checks.release.observers.jobs.brokers.probe.job import Fate, Job
from pytest_swarm.checks.release.observers.jobs.brokers.probe.table_rows import Activity
from pytest_swarm.checks.release.observers.jobs.brokers.states import QueueState
from pytest_swarm.cluster.node import Node
from pytest_swarm.cluster.node_program import NodeProgram
from pytest_swarm.stack.database.container_access import Container, Unreadable, read_errors

_REPORT_SECONDS = 15.0


class Report(msgspec.Struct):
    queues: list[tuple[int, str, str, QueueState]] = []
    jobs: list[Job] = []
    consumers: dict[str, float] = {}
    tables: dict[str, Activity] = {}
    flushes: int = 0
    """How often a database of Redis was emptied since the probe began."""
    is_full: bool = False
    unread: str = ""
    """Why the broker has not been read for a while. Unlike a `problem`, this does not end the probe."""
    problem: str = ""


def probe_modules(own: Sequence[str]) -> list[str]:
    """Return the full names of a probe's modules, preceded by the modules that all probes share."""
    return [name if "." in name else f"{__package__}.probe.{name}" for name in ("job", "serving", *own)]


class BrokerProbe:
    """The running probe of one broker. Failures raise what `read_errors` lists, and later reports are empty."""

    def __init__(self, container: Container, node: Node, modules: Sequence[str]) -> None:
        self.container = container
        self._node = node
        self._modules = probe_modules(modules)
        self._program: NodeProgram | None = None
        self.jobs: dict[int, Job] = {}
        self.consumers: dict[str, float] = {}
        self.flushes = 0

    @property
    def is_running(self) -> bool:
        return self._program is not None

    def start(self, plan: Mapping[str, object], pid: int | None = None) -> None:
        """Start the probe in the network namespace of this process, or else of the container."""
        self._program = NodeProgram(self._node, pid or self.container.details["State"]["Pid"], self._modules)
        self.request(plan)

    def request(self, request: Mapping[str, object]) -> Report:
        if self._program is None:
            return Report()
        try:
            self._program.send(request)
            report = msgspec.json.decode(self._program.receive(_REPORT_SECONDS), type=Report)
            if report.problem:
                raise Unreadable(report.problem)
        except read_errors():
            self.abandon()  # a late response would be mistaken for the response to the next request
            raise
        self.jobs |= {job.number: job for job in report.jobs}
        self.consumers |= report.consumers
        self.flushes = report.flushes
        return report

    def abandon(self) -> None:
        """Close the probe early, and mark the fate of its unfinished jobs as unknown."""
        self.close()
        for number, job in self.jobs.items():
            if job.fate in (Fate.WAITING, Fate.RUNNING):
                self.jobs[number] = job._replace(fate=Fate.UNKNOWN, fingerprint="", place="")

    def close(self) -> None:
        if self._program is not None:
            self._program.close()
            self._program = None
