"""A load on a fake cluster, surrounded by fakes that record each action."""

from __future__ import annotations

import contextlib
import dataclasses
import json
from collections import defaultdict
from collections.abc import Mapping, Sequence
from pathlib import Path
from types import SimpleNamespace
from typing import Any

import pytest

import pytest_swarm.load.launcher
import pytest_swarm.measure.service_load
import pytest_swarm.measure.service_observers
from pytest_swarm import LoadRun
from pytest_swarm.analysis.budget import Budget
from pytest_swarm.analysis.load_settings.settings import LoadSettings
from pytest_swarm.checks.registry import checks_for
from pytest_swarm.checks.shutdown.check import ShutdownCheck
from pytest_swarm.cluster.engines import engine_named
from pytest_swarm.cluster.faults.killed_nodes import KilledNodes
from pytest_swarm.cluster.logs.log_archive import LogArchive
from pytest_swarm.cluster.orchestration_log import OrchestrationLog
from pytest_swarm.cluster.services.service_spec import Deployment
from pytest_swarm.cluster.stack_facts import StackFacts
from pytest_swarm.measure.check import Check
from pytest_swarm.measure.measurement import Measurement
from pytest_swarm.measure.result import MeasureConfig
from pytest_swarm.measure.service_target import ServiceTarget
from pytest_swarm.runtime.clock import EngineClock
from pytest_swarm.runtime.host.ownership import Owner
from pytest_swarm.runtime.progress import Progress
from swarm_loadgen.record import ClientRecord


class Container:
    """A load container whose start can be made to fail."""

    def __init__(self, actions: list[str]) -> None:
        self.status = "running"
        self.fails = False
        self.output = b""
        self.exit_code = 0
        self.command: Sequence[str] = ()
        self.environment: Mapping[str, str] = {}
        self._actions = actions

    def create(self, image: str, command: Sequence[str], environment: Mapping[str, str], **_: object) -> Container:
        self.command = command
        self.environment = environment
        return self

    @property
    def attrs(self) -> dict[str, Any]:
        return {"State": {"ExitCode": self.exit_code}}

    def logs(self, tail: int) -> bytes:
        return self.output

    def put_archive(self, path: str, archive: object) -> None:
        pass

    def start(self) -> None:
        self._actions.append("started the container")
        if self.fails:
            raise RuntimeError("no start today")

    def reload(self) -> None:
        pass

    def remove(self, **_: object) -> None:
        self._actions.append("stopped the container")


class Logs:
    """A log collector that only records its calls."""

    def __init__(self, actions: list[str]) -> None:
        self.fails = False
        self.problems = ()
        self._actions = actions

    def start(self) -> None:
        self._actions.append("followed the logs")

    def output(self) -> dict[str, Any]:
        return {}

    raw_output = output

    def finish(self, awaited: Sequence[str] = ()) -> Sequence[Any]:
        self._actions.append("finished the logs")
        if self.fails:
            raise RuntimeError("no logs today")
        return []


class Target:
    """A control target that only records its calls."""

    address = "10.0.0.9:8080"

    def __init__(self, actions: list[str]) -> None:
        self._actions = actions

    def start(self) -> None:
        self._actions.append("started the control target")

    def stop(self) -> None:
        self._actions.append("stopped the control target")


class Service(SimpleNamespace):
    __hash__ = object.__hash__


class Stage:
    """One load run among fakes; `actions` lists their calls in order."""

    def __init__(
        self,
        results: Path,
        monkeypatch: pytest.MonkeyPatch,
        budget: Budget | None = None,
        settings: LoadSettings | None = None,
        expect_change: bool = False,
        further_checks: Sequence[Check] = (),
    ) -> None:
        self.actions: list[str] = []
        self.node_events: list[dict[str, Any]] = []
        self.node_info = {"Swarm": {"NodeID": "id1"}}
        self.results = results
        self.container = Container(self.actions)
        self.logs = Logs(self.actions)
        self.link = SimpleNamespace(
            interruptions=[], check=lambda: True, connect=lambda _: None, clock=EngineClock(), cpu_counters=lambda: ""
        )
        owner = Owner("abc", process_id=1, start_ticks=1, boot_id="x")
        client = SimpleNamespace(info=lambda: self.node_info)
        node = SimpleNamespace(name="n1", address="10.0.0.1", is_down=False, client=client)
        cluster: Any = SimpleNamespace(
            nodes=[node],
            node=lambda name: node,
            operations=[],
            running_loads=[],
            killed_nodes=KilledNodes(),
            owner=owner,
            directory=results / "cluster",
            host=SimpleNamespace(containers=self.container, version=lambda: {"Arch": "amd64"}),
            _link=self.link,
            image="node:1",
            network=SimpleNamespace(name="network", attrs={"IPAM": {"Config": [{"Subnet": "10.0.0.0/24"}]}}),
            _host_ports=(),
            progress=Progress(None),
            engine=engine_named("orchestrator"),
            docker_version="26.1.5",
            log_archive=LogArchive(),
            orchestration=OrchestrationLog(),
            faults=SimpleNamespace(usable_managers=list, injected=[]),
            _wait_for_election=lambda _: None,
            confidential=set(),
            stack_facts=defaultdict(StackFacts),
            services=(),
            node_ids=lambda: {"n1": "id1"},
            api=SimpleNamespace(services=list, nodes=list, events=lambda **_: (event for event in self.node_events)),
        )
        service: Any = Service(
            id="service",
            name="shop",
            published_ports=[8080],
            inspect=lambda: {
                "CreatedAt": "2027-01-01T00:00:00Z",
                "Spec": {"TaskTemplate": {"ContainerSpec": {"Image": "shop:1"}}},
                "UpdatedAt": "2020-01-01T00:00:00Z",
            },
            transitions=(),
            observer=SimpleNamespace(follow=contextlib.nullcontext, listen=contextlib.nullcontext, polled=0.0),
            deployment=Deployment("shop:1", "shop"),
        )
        mirror = SimpleNamespace(failure=None, fetch_all=lambda timeout: None, close=lambda: None)
        monkeypatch.setattr(pytest_swarm.load.launcher, "Mirror", lambda *args: mirror)
        monkeypatch.setattr(pytest_swarm.load.launcher, "archive_of", lambda *args: contextlib.nullcontext())
        monkeypatch.setattr("pytest_swarm.load.project.container_copy.site_folders", list)
        monkeypatch.setattr(pytest_swarm.measure.service_observers, "LogCollector", lambda *args: self.logs)
        nothing: Any = SimpleNamespace(start=lambda: None, stop=lambda: None, tasks_of=lambda records: {})
        monkeypatch.setattr(pytest_swarm.measure.service_observers, "ConnectionFollower", lambda *args: nothing)
        monkeypatch.setattr(pytest_swarm.load.launcher, "ControlTarget", lambda *args: Target(self.actions))
        self.tasks = SimpleNamespace(replicas=1, wait_until_reachable=lambda **_: 0.0, explain_failure=lambda **_: None)
        monkeypatch.setattr(pytest_swarm.measure.service_load, "FirstStart", lambda *args: self.tasks)
        config = MeasureConfig("test", results, budget or Budget(), expect_change=expect_change)
        workload = settings or LoadSettings(requests=1)
        checks = [*checks_for(workload, ShutdownCheck(), defers_recovery=True), *further_checks]
        self.target = ServiceTarget(cluster, service, "load1", None, checks=checks)
        self.run = LoadRun(Measurement(self.target, workload, config, checks))

    def end(self, fate: str, control: str = "answered", status: int | None = None) -> None:
        """End the load with one request of class `fate`, and one probe of the control target of class `control`."""
        record = ClientRecord(
            "load1-000001",
            "n1:8080",
            1.0,
            1.0,
            request_class=fate,
            finished=2.0,
            finished_monotonic=2.0,
            status=status,
            error="ECONNREFUSED",
        )
        self.end_with([record], {}, control)

    def end_with(
        self, records: Sequence[ClientRecord], files: Mapping[str, Sequence[Any]], control: str = "answered"
    ) -> None:
        """End the load with these requests, and with further files of records."""
        probe = dataclasses.replace(records[0], request_class=control)
        for name, lines in {"requests.jsonl": records, "control.jsonl": [probe], **files}.items():
            (self.results / name).write_text("".join(json.dumps(dataclasses.asdict(line)) + "\n" for line in lines))
        count = len(records)
        account = {"requested": count, "started": count, "finished": count, "in_flight": 0}
        (self.results / "end.json").write_text(json.dumps(account))
        self.container.status = "exited"


def behind_a_proxy(stage: Stage) -> LoadRun:
    proxy: Any = SimpleNamespace(
        id="proxy", name="front", published_ports=[80], deployment=Deployment("proxy:1", "proxy")
    )
    proxy.inspect, proxy.tasks = stage.run.service.inspect, list
    proxy.transitions = ()
    proxy.observer = SimpleNamespace(listen=contextlib.nullcontext, polled=0.0)
    whole = stage.run
    target = ServiceTarget(whole.cluster, whole.service, "load2", proxy)
    return LoadRun(Measurement(target, whole.settings, MeasureConfig("test", stage.results, name="load2")))
