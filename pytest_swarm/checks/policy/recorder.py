"""Records the specification and the update status of a service, and the state of its nodes, beside its tasks."""

from __future__ import annotations

import contextlib
import dataclasses
import math
from collections.abc import Collection, Sequence

from pytest_swarm.analysis.task_lifetimes import Transition
from pytest_swarm.checks.policy.conduct import conduct_of
from pytest_swarm.checks.policy.history import History, revision_of
from pytest_swarm.checks.policy.moments import Moment
from pytest_swarm.cluster.inspection_errors import inspection_errors
from pytest_swarm.cluster.services.conditions import ApiObject, is_live, is_running, slot_of, state_of
from pytest_swarm.cluster.swarm import Swarm
from pytest_swarm.load.launcher import has_local_network
from pytest_swarm.measure.observers.watched_services import WatchedService
from pytest_swarm.runtime import clock
from pytest_swarm.runtime.host.engine_client import engine_errors
from pytest_swarm.runtime.nested import lookup


class HistoryRecorder:
    """Records one service. `on_tasks` listens to its observer, and calls the API only while the service changes."""

    def __init__(self, swarm: Swarm, watched: WatchedService, nodes: Sequence[ApiObject]) -> None:
        self._swarm = swarm
        self._watched = watched
        self._observer = watched.service.observer
        self._is_swarmd = swarm.engine.name != "docker"
        self._began = clock.now()
        self._revisions = [revision_of(watched.before, self._began, self._began, is_swarmd=self._is_swarmd)]
        self._labels = {node["ID"]: lookup(node, "Spec.Labels") or {} for node in nodes}
        self._node_names = {node["ID"]: _name_of(node) for node in nodes}
        self._relabelled: set[str] = set()  # the tasks whose node has got other labels since they began
        self._evicted: dict[str, float] = {}
        self._skipped: set[str] = set()
        self._timed_out: dict[str, Moment] = {}
        self._last_read = self._began  # the last poll that was recorded in full
        self._unready: dict[str, float] = {}
        self._known = {transition.task for transition in watched.service.transitions}
        self._seen = len(watched.service.transitions)

    def on_tasks(self, tasks: Sequence[ApiObject]) -> None:
        transitions = self._observer.transitions
        new = transitions[self._seen :]
        conduct = conduct_of(is_swarmd=self._is_swarmd)
        if conduct.may_skip_healthcheck and has_local_network(self._swarm):
            self._note_health(tasks, {each.task for each in new if each.state == each.desired == "running"})
        polled = self._observer.polled
        for task in tasks if conduct.has_readiness_timeout else ():
            # A rollback may stop such a task before the next poll.
            if state_of(task) in ("starting", "shutdown") and task["Status"].get("Err"):
                self._timed_out.setdefault(task["ID"], Moment(self._last_read, polled))
        with contextlib.suppress(*engine_errors()):  # the next poll tries again
            if new or self._revisions[-1].is_in_progress:
                # The revision belongs to the poll that has shown its effect on the tasks.
                time = new[0].time if new else polled
                self._note_revision(tasks, time)
                self._note_evictions(tasks, new, time)
            self._seen = len(transitions)
            self._last_read = polled

    def history(self, until: float) -> History:
        """Return what has been recorded of a load that lasted until this time."""
        return History(
            service=self._watched.name,
            revisions=tuple(self._revisions),
            transitions=self._watched.service.transitions,
            began=self._began,
            ended=self._observer.polled,
            unobserved_seconds=until - self._observer.polled,
            evicted=dict(self._evicted),
            skipped=frozenset(self._skipped),
            timed_out=dict(self._timed_out),
            unready=dict(self._unready),
            node_names=dict(self._node_names),
            full_name=self._watched.service.name,
            is_swarmd=self._is_swarmd,
        )

    def _note_revision(self, tasks: Sequence[ApiObject], time: float) -> None:
        service = self._watched.service.inspect()
        revision = revision_of(service, time, clock.now(), is_swarmd=self._is_swarmd)
        if revision == self._revisions[-1]:
            return
        if revision.is_completed and revision.replicas is None:
            paused = {node["ID"] for node in self._swarm.api.nodes() if lookup(node, "Spec.Availability") == "pause"}
            self._skipped.update(task["ID"] for task in tasks if task.get("NodeID") in paused)
        self._revisions.append(dataclasses.replace(revision, unseen_seconds=time - self._last_read))

    def _note_health(self, tasks: Sequence[ApiObject], newly_running: Collection[str]) -> None:
        """Ask the node whether a running task is healthy. A reconnecting agent of Docker no longer waits for that."""
        for task in filter(is_running, tasks):
            is_waiting = self._unready.get(task["ID"]) == math.inf
            if not (is_waiting or task["ID"] in newly_running):
                continue
            with contextlib.suppress(*inspection_errors()):  # its node is down, or it has exited
                node = self._swarm.node(self._node_names.get(task["NodeID"], ""))
                container = task["Status"]["ContainerStatus"]["ContainerID"]
                health = None if node.is_down else node.client.api.inspect_container(container)["State"].get("Health")
                if health and health["Status"] == "starting":
                    self._unready[task["ID"]] = math.inf
                elif health and health["Status"] == "healthy" and is_waiting:
                    self._unready[task["ID"]] = clock.now()

    def _note_evictions(self, tasks: Sequence[ApiObject], new: Sequence[Transition], time: float) -> None:
        """Read the nodes if a slot has got a new task, or starts or stops one, because its node may be the reason."""
        slots = {each.slot or each.node for each in new if each.task not in self._known or each.desired == "shutdown"}
        # A task that moves starts first, whatever the order.
        serving = {slot_of(task) for task in tasks if is_running(task)}
        starting = {each.slot or each.node for each in new if each.state == "starting"}
        slots.update(slot for slot in starting if slot in serving)
        if not slots:
            return
        available = set()
        for node in self._swarm.api.nodes():
            self._node_names[node["ID"]] = _name_of(node)
            labels = lookup(node, "Spec.Labels") or {}
            if labels != self._labels.get(node["ID"], labels):
                self._relabelled.update(task["ID"] for task in tasks if task.get("NodeID") == node["ID"])
            self._labels[node["ID"]] = labels
            if node["Status"]["State"] != "down" and lookup(node, "Spec.Availability") != "drain":
                available.add(node["ID"])
        stopped = {each.task for each in new if each.desired == "shutdown"}
        for task in tasks:
            node_id = task.get("NodeID")
            is_affected = slot_of(task) in slots and (is_live(task) or task["ID"] in stopped)
            if is_affected and node_id and (node_id not in available or task["ID"] in self._relabelled):
                self._evicted.setdefault(task["ID"], time)
        self._known.update(each.task for each in new)


def _name_of(node: ApiObject) -> str:
    return str((node.get("Description") or {}).get("Hostname") or node["ID"])
