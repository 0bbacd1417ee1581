"""A load of 30 s on two replicas, through the real observers, checks and budget. A test scripts what they observe.

Times are seconds since the change began. The service is polled only when the script changes a task.
"""

import dataclasses
import datetime
import json
from types import SimpleNamespace

import pytest

from pytest_swarm.analysis.budget import Budget
from pytest_swarm.analysis.operation_kinds import OperationKind
from pytest_swarm.analysis.phases import Operation
from pytest_swarm.cluster.services.observer import TaskObserver, replacements
from pytest_swarm.measure import loss_causes
from pytest_swarm.plugin.run import BudgetBroken
from pytest_swarm.runtime import clock
from tests.unit.pytest_swarm.books import record
from tests.unit.pytest_swarm.measure.stage import Stage

BEGAN = 1.8e9
HEALTHCHECK = ("CMD", "true")
"""Without one, an update on swarmd has a hidden loss."""


class ScriptedLoad:
    def __init__(self, folder, patch: pytest.MonkeyPatch, budget: str) -> None:
        self.folder = folder
        self.patch = patch
        self.budget = Budget.parse(budget) if budget else Budget()
        self.now = -60.0
        patch.setattr(clock, "now", lambda: BEGAN + self.now)
        self.records = {second: _success(second) for second in range(-5, 25)}
        """One request each second, which takes 0.5 s."""
        self.spec = {
            "Name": "shop",
            "Labels": {},
            "Mode": {"Replicated": {"Replicas": 2}},
            "UpdateConfig": {"Parallelism": 1, "Order": "stop-first"},
            "TaskTemplate": {"ContainerSpec": {"Image": "shop:1"}},
        }
        self.nodes = ("n1", "n2")
        self.placement = {1: "n1", 2: "n2"}
        """The node of each slot. A task's name ends with its slot."""
        self.task_error = ""
        """The error of each task that has been shut down."""
        self._of_update = {}
        self._tasks = {}

    def _prepare(self, settings):
        self.stage = Stage(self.folder, self.patch, self.budget, settings)
        self.run = self.stage.run
        self.cluster = self.run.cluster
        self.service = self.run.service
        self.cluster.nodes = [_node(self.cluster.nodes[0], name) for name in self.nodes]
        self.cluster.node_of = self._node_of
        self.cluster.node_ids = lambda: {name: f"id-{name}" for name in self.nodes}
        self.cluster.api.services = lambda **_: [self._inspect()]
        self.cluster.api.tasks = lambda **_: self._list_tasks()
        self.cluster.api.inspect_image = lambda _: {"Config": {}}
        self.cluster.api.nodes = lambda: [_listed(name) for name in self.nodes]
        self.service.inspect = self._inspect
        self.service.tasks = self._list_tasks
        self.service.observer = TaskObserver(self._list_tasks)
        # These run commands in the containers.
        self.patch.setattr("pytest_swarm.measure.observers.stopped_tasks.has_local_network", lambda _: False)
        self.patch.setattr("pytest_swarm.measure.observers.stopped_tasks.on_live_nodes", lambda *_: [])
        self.patch.setattr(loss_causes, "with_trials", lambda facts, *_: facts)
        for slot in (1, 2):
            self._set_task(-60, f"old{slot}", "running", "running")
        self._poll(-60)
        self._poll(-5)

    def measure(self, change=lambda: None, settings=None):
        """Run the load around the change, and return its result."""
        self._prepare(settings)
        self.stage.end_with(list(self.records.values()), {})
        try:
            with self.run:
                self._poll(0)
                change()
                self._poll(25)
        except BudgetBroken:
            assert self.run.result.broken
        else:
            assert not self.run.result.broken
        return self.run.result

    def lose(self, *seconds, fate="reset", **fields):
        for second in seconds:
            fields = {"status": 500 if fate == "http-error" else None} | fields
            self.alter(second, request_class=fate, version=None, detail=fate, **fields)

    def alter(self, second, **fields):
        self.records[second] = dataclasses.replace(self.records[second], **fields)

    def delay(self, second, latency):
        self.alter(second, finished=BEGAN + second + latency, finished_monotonic=latency)

    def write(self, name, lines):
        """Write a file of the load generator."""
        (self.folder / name).write_text("".join(json.dumps(dataclasses.asdict(line)) + "\n" for line in lines))

    def operate(self, kind, started, finished, **fields):
        self.cluster.operations.append(Operation.of(kind, BEGAN + started, BEGAN + finished, **fields))

    def update(self, stops, starts, healthcheck=()):
        """Replace both tasks, stop-first. `stops` and `starts` have the time of each slot's."""
        previous = self.spec
        container = {"Image": "shop:2"} | ({"Healthcheck": {"Test": list(healthcheck)}} if healthcheck else {})
        self.spec = previous | {"TaskTemplate": {"ContainerSpec": container}}
        status = {"State": "updating", "StartedAt": _timestamp(1)}
        self._of_update = {"UpdateStatus": status, "PreviousSpec": previous}
        for second in range(1, 20):
            self._poll(second - 0.1)
            for slot in (1, 2):
                if second == stops[slot - 1]:
                    self._set_task(second, f"old{slot}", "shutdown", "shutdown")
                    self._set_task(second, f"new{slot}", "ready", "ready")
                if second == starts[slot - 1]:
                    self._set_task(second, f"new{slot}", "running", "running")
            self._poll(second)
        status["State"] = "completed"
        self._poll(20)
        slots = replacements(self.service.transitions, BEGAN + 1, BEGAN + 20)
        self.operate(OperationKind.UPDATE, 1, 20, replacements=slots)

    def end_tasks(self, second, state, *names, reported=None):
        """`reported` is when they ended by their node's clock, if that was earlier."""
        self._poll(second - 0.1)
        for name in names:
            self._set_task(reported or second, name, state, "shutdown")
        self._poll(second)

    def _set_task(self, second, name, state, desired):
        slot = int(name[-1])
        new = {"ID": name, "ServiceID": "service", "Slot": slot, "NodeID": f"id-{self.placement[slot]}"}
        new |= {"CreatedAt": _timestamp(second), "Spec": self.spec["TaskTemplate"]}
        status = {"State": state, "Timestamp": _timestamp(second), "ContainerStatus": {"ContainerID": name}}
        status |= {"Err": self.task_error} if state == "shutdown" else {}
        self._tasks[name] = self._tasks.get(name, new) | {"Status": status, "DesiredState": desired}

    def _poll(self, second):
        self.now = max(self.now, second)
        self.service.observer.poll()
        self.service.transitions = self.service.observer.transitions

    def _node_of(self, _task):
        api = SimpleNamespace(inspect_container=lambda _: {"State": {}})
        return SimpleNamespace(is_down=False, client=SimpleNamespace(api=api))

    def _list_tasks(self):
        return list(self._tasks.values())

    def _inspect(self):
        times = dict.fromkeys(("CreatedAt", "UpdatedAt"), "2020-01-01T00:00:00Z")
        return {"ID": "service", "Spec": self.spec, **times, **self._of_update}


def _success(second):
    return dataclasses.replace(record(second + 5, at=BEGAN + second, seconds=0.5), status=200, target="n1.address:8080")


def _node(template, name):
    return type(template)(**vars(template) | {"name": name, "address": f"{name}.address"})


def _listed(name):
    return {"ID": f"id-{name}", "Description": {"Hostname": name}, "Status": {"State": "ready"}, "Spec": {}}


def _timestamp(second):
    return datetime.datetime.fromtimestamp(BEGAN + second, datetime.UTC).strftime("%Y-%m-%dT%H:%M:%S.%fZ")
