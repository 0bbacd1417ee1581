"""A swarm in memory that replaces one task at a time. Lookups of a service drive it, so it needs no clock."""

from __future__ import annotations

import copy
from typing import Any

from tests.unit.pytest_swarm.memory_swarm import MemoryApi, MemorySwarm, set_state

BROKEN = "shop:broken"
"""An image whose tasks fail while they start."""
_LOOKUPS_PER_STEP = 8
_FINAL_STATES = {"updating": "completed", "rollback_started": "rollback_completed"}


class RollingApi(MemoryApi):
    def __init__(self) -> None:
        super().__init__()
        self.failing_lookups = 0
        """How many of the next lookups fail, as during a leader election."""
        self._lookups = 0

    def inspect_service(self, name: str) -> Any:
        if self.failing_lookups:
            self.failing_lookups -= 1
            raise ConnectionRefusedError("the manager was killed")
        self._lookups += 1
        if self._lookups % _LOOKUPS_PER_STEP == 0:
            self.step()
        return super().inspect_service(name)

    def create(self, spec: dict[str, Any], state: str) -> None:
        self.by_name[spec["Name"]] = {"ID": spec["Name"], "Spec": spec, "Version": {"Index": 1}}
        super().replace_tasks(spec["Name"], state)

    def replace_tasks(self, name: str, state: str) -> None:
        """`step` replaces them."""

    def post(self, url: str, params: Any, json: Any, **more: object) -> Any:
        response = super().post(url, params, json, **more)
        if url.endswith("/update"):
            state = "rollback_started" if params.get("rollback") else "updating"
            self.by_name[json["Name"]]["UpdateStatus"] = {"State": state}
        return response

    def wanted(self, name: str) -> list[tuple[str, str]]:
        """Return the image and the state of each slot's task."""
        tasks = sorted(self._wanted_tasks(name), key=lambda task: task["Slot"])
        return [(task["Spec"]["ContainerSpec"]["Image"], task["Status"]["State"]) for task in tasks]

    def step(self) -> None:
        for service in self.by_name.values():
            if service.get("UpdateStatus", {}).get("State") in _FINAL_STATES:
                self._advance(service)

    def _advance(self, service: dict[str, Any]) -> None:
        spec = service["Spec"]
        tasks = self._wanted_tasks(service["ID"])
        outdated = [task for task in tasks if task["Spec"] != spec["TaskTemplate"]]
        starting = [task for task in tasks if task["Status"]["State"] == "starting" and task not in outdated]
        empty = set(range(1, spec["Mode"]["Replicated"]["Replicas"] + 1)) - {task["Slot"] for task in tasks}
        if starting and spec["TaskTemplate"]["ContainerSpec"]["Image"] == BROKEN:
            set_state(starting[0], "failed")
            self._fail(service)
        elif starting:
            set_state(starting[0], "running")
        elif empty:
            self._start(service, min(empty))
        elif outdated:
            set_state(outdated[0], "shutdown")
            self._start(service, outdated[0]["Slot"])
        else:
            service["UpdateStatus"] = {"State": _FINAL_STATES[service["UpdateStatus"]["State"]]}

    def _fail(self, service: dict[str, Any]) -> None:
        if service["Spec"]["UpdateConfig"].get("FailureAction") == "rollback":
            service.update(Spec=service.pop("PreviousSpec"), UpdateStatus={"State": "rollback_started"})
        else:
            service["UpdateStatus"] = {"State": "paused"}

    def _start(self, service: dict[str, Any], slot: int) -> None:
        task: dict[str, Any] = {"ID": f"t{len(self.all_tasks)}", "ServiceID": service["ID"], "Slot": slot}
        set_state(task, "starting")
        task.update(NodeID="n", DesiredState="running", CreatedAt=task["Status"]["Timestamp"])
        self.all_tasks.append({**task, "Spec": copy.deepcopy(service["Spec"]["TaskTemplate"])})

    def _wanted_tasks(self, name: str) -> list[dict[str, Any]]:
        return [task for task in self.all_tasks if task["ServiceID"] == name and task["DesiredState"] == "running"]


class RollingSwarm(MemorySwarm):
    def __init__(self) -> None:
        super().__init__()
        self._api = RollingApi()
