"""A swarm whose API is in memory, and whose tasks reach their final state at once."""

from __future__ import annotations

import copy
import datetime
import time
from types import SimpleNamespace
from typing import Any
from unittest import mock

from docker.errors import NotFound

from pytest_swarm.cluster.existing import ExistingService
from pytest_swarm.cluster.services.service import Service
from pytest_swarm.cluster.services.service_spec import NAMESPACE_LABEL
from pytest_swarm.cluster.swarm import Swarm
from pytest_swarm.runtime.progress import Progress


def set_state(task: dict[str, Any], state: str, age: float = 0.0) -> None:
    moment = datetime.datetime.fromtimestamp(time.time() - age, datetime.UTC).isoformat()
    task.update(DesiredState="running" if state == "running" else "shutdown")
    task.update(Status={"State": state, "Timestamp": moment})


class MemoryApi:
    base_url, api_version, timeout = "memory", "1", 1

    def __init__(self) -> None:
        self.by_name: dict[str, Any] = {}
        self.all_tasks: list[dict[str, Any]] = []
        self.next_states: list[str] = []
        """The states of the tasks that the next requests start; afterwards, tasks run."""
        self.get = mock.Mock(side_effect=TimeoutError)

    def create(self, spec: dict[str, Any], state: str) -> None:
        self.by_name[spec["Name"]] = {"ID": spec["Name"], "Spec": spec, "Version": {"Index": 1}}
        self.replace_tasks(spec["Name"], state)

    def replace_tasks(self, name: str, state: str) -> None:
        spec = self.by_name[name]["Spec"]
        for task in self.all_tasks:
            if task["ServiceID"] == name and task["Status"]["State"] == "running":
                set_state(task, "shutdown")
        for slot in range(spec["Mode"]["Replicated"]["Replicas"]):
            task = {"ID": f"t{len(self.all_tasks)}", "ServiceID": name, "Slot": slot + 1, "NodeID": "n"}
            set_state(task, state)
            self.all_tasks.append({**task, "CreatedAt": task["Status"]["Timestamp"], "Spec": spec["TaskTemplate"]})

    def services(self, filters: object = None) -> list[Any]:
        return copy.deepcopy(list(self.by_name.values()))

    def inspect_service(self, name: str) -> Any:
        if name not in self.by_name:
            raise NotFound(name)
        return copy.deepcopy(self.by_name[name])

    def remove_service(self, name: str) -> None:
        self.by_name.pop(name, None)

    def tasks(self, filters: Any = None) -> list[Any]:
        wanted = (filters or {}).get("service")
        names = [wanted] if isinstance(wanted, str) else wanted
        return copy.deepcopy([task for task in self.all_tasks if names is None or task["ServiceID"] in names])

    def nodes(self) -> list[Any]:
        return []

    def post(self, url: str, params: Any, json: Any, **_: object) -> Any:
        name = json["Name"]
        if url.endswith("/create"):
            self.create(json, self._next_state())
        else:
            service = self.by_name[name]
            old, new = service["Spec"], service["PreviousSpec"] if params.get("rollback") else json
            service.update(Spec=new, PreviousSpec=old)
            if old["TaskTemplate"] != new["TaskTemplate"]:
                self.replace_tasks(name, self._next_state())
        return SimpleNamespace(raise_for_status=lambda: None, json=lambda: {"ID": name})

    def _next_state(self) -> str:
        return self.next_states.pop(0) if self.next_states else "running"


class MemorySwarm(Swarm):
    """Use it as a context manager, which stops the observers of its services."""

    _service_type = ExistingService
    name, nodes, network, docker_version = "memory", (), None, ""

    def __init__(self) -> None:
        super().__init__(Progress(None))
        self.engine: Any = SimpleNamespace(name="docker")
        self._api = MemoryApi()

    def __enter__(self) -> Any:
        return self

    def __exit__(self, *_: object) -> None:
        self._stop_watching()

    @property
    def api(self) -> MemoryApi:
        return self._api

    def add(
        self,
        name: str,
        image: str = "shop:1",
        *,
        replicas: int = 1,
        restart: str = "any",
        state: str = "running",
        stack: str = "shop",
    ) -> Service:
        spec = {
            "Name": name,
            "Labels": {NAMESPACE_LABEL: stack} if stack else {},
            "Mode": {"Replicated": {"Replicas": replicas}},
            "UpdateConfig": {"Parallelism": 1, "Order": "start-first"},
            "TaskTemplate": {"ContainerSpec": {"Image": image}, "RestartPolicy": {"Condition": restart}},
        }
        self.api.create(spec, state)
        return self.service(name)
