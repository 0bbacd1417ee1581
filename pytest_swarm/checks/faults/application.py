"""Checks that a load's requests work again after the swarm has recovered, and otherwise finds the cure by experiment.

Each trial is a short load of the same kind, with new users. The requests of a trial are in no ledger.
"""

from __future__ import annotations

import dataclasses
import secrets
import shutil
import time
from collections.abc import Sequence

from pytest_swarm.analysis.audits.faults import ApplicationRecovery, Cure
from pytest_swarm.analysis.single_instances import STORE_PORTS
from pytest_swarm.analysis.task_lifetimes import lifetimes_of
from pytest_swarm.checks.faults.lasting_failures import describe_failures, failures_of_earlier_users, working_routes
from pytest_swarm.cluster.local import Cluster
from pytest_swarm.cluster.services.callers import RecentConnections
from pytest_swarm.cluster.services.conditions import OperationFailed, is_running
from pytest_swarm.cluster.services.service import Service
from pytest_swarm.cluster.services.submission import api_errors
from pytest_swarm.load.generator import InvalidRun, LoadFailed
from pytest_swarm.load.user_file import UserFileGenerator
from pytest_swarm.measure.observers.task_spans import name_in_stack
from pytest_swarm.measure.result import Result
from pytest_swarm.measure.service_load import ServiceLoad
from pytest_swarm.runtime.waiting import DeadlineExceeded
from swarm_loadgen.record import ClientRecord
from swarm_loadgen.user_file.accepted import route_of

RECONNECT_SECONDS = 20.0
"""How long requests may still fail after the swarm has recovered, as during a client's backoff."""
_TRIAL_SECONDS = 1.5
_MAX_RESTARTS = 6


class NotChecked(RuntimeError):
    """No request can show whether the application has recovered."""


def check_errors() -> tuple[type[Exception], ...]:
    """Return the exceptions that leave the application unchecked."""
    return api_errors(RuntimeError, DeadlineExceeded, InvalidRun, LoadFailed, OperationFailed)


class ApplicationCheck:
    """The check of one ended load. The first fault began at `disturbed`."""

    def __init__(
        self, cluster: Cluster, result: Result, measured: Service, entrance: Service, disturbed: float
    ) -> None:
        self._cluster = cluster
        self._result = result
        self._measured = measured
        self._entrance = entrance
        self._disturbed = disturbed
        self._routes = working_routes(result.ledger.entries, disturbed)

    def run(self) -> ApplicationRecovery:
        """Raises the errors of `check_errors`."""
        self._require_subject()
        self._cluster.progress.update("checking that the requests work again")
        deadline = time.monotonic() + RECONNECT_SECONDS
        while (failure := self._trial()) and time.monotonic() < deadline:
            self._cluster.progress.update(f"after the faults, {failure}")
        return self._find_cure(failure) if failure else self._of_earlier_users()

    def _require_subject(self) -> None:
        if not self._routes:
            raise NotChecked("no route had worked before the first fault")
        for service in (self._measured, self._entrance):
            if service not in self._cluster.services or not any(map(is_running, service.tasks())):
                raise NotChecked(f"{name_in_stack(service)} has no running task")

    def _of_earlier_users(self) -> ApplicationRecovery:
        """New users work. The load's own users may have lost what a store held for them."""
        ledger = self._result.ledger
        if ledger.lost and (self._result.settings.locustfile or self._result.settings.cookies):
            connections = RecentConnections(self._cluster)
            stores = [each for each in self._restarted() if connections.ports_of(each) & STORE_PORTS]
            served = max((self._starts_of(store)[-1] for store in stores), default=0.0)
            if stores and (failure := failures_of_earlier_users(ledger.entries, self._routes, self._disturbed, served)):
                names = tuple(map(name_in_stack, stores))
                return ApplicationRecovery(cure=Cure.NEW_USERS, failure=failure, dependencies=names)
        return ApplicationRecovery(cure=Cure.NOT_NEEDED)

    def _find_cure(self, failure: str) -> ApplicationRecovery:
        disturbed = self._restarted()
        restarted: tuple[str, ...] = ()
        for caller in self._callers():
            self._cluster.progress(f"requests still fail: restarting {name_in_stack(caller)}")
            try:
                caller.update(force=True)
            except OperationFailed:  # later trials would show this failure
                break
            restarted += (name_in_stack(caller),)
            # The first requests may meet tasks that are still starting.
            if not self._trial() or not self._trial():
                dependencies = tuple(name_in_stack(each) for each in disturbed if self._calls(caller, each))
                return ApplicationRecovery(
                    cure=Cure.RESTART, failure=failure, dependencies=dependencies, restarted=restarted
                )
        return ApplicationRecovery(cure=Cure.NONE, failure=failure, restarted=restarted)

    def _callers(self) -> list[Service]:
        """Return the servers that are no stores, the outermost first: a restart also makes its callers reconnect."""
        connections = RecentConnections(self._cluster)
        others = [each for each in self._cluster.services if not each.is_declared_one_shot and connections.reach(each)]
        servers = dict.fromkeys([self._entrance, self._measured, *others])
        ports = {server: connections.ports_of(server) for server in servers}
        return [server for server in servers if ports[server] and not ports[server] & STORE_PORTS][:_MAX_RESTARTS]

    def _calls(self, caller: Service, callee: Service) -> bool:
        tasks = RecentConnections(self._cluster).callers_of(callee)
        return callee is not caller and any(task["ServiceID"] == caller.id for task in tasks)

    def _restarted(self) -> list[Service]:
        return [service for service in self._cluster.services if self._starts_of(service)]

    def _starts_of(self, service: Service) -> list[float]:
        """Return when the service got a task since the first fault, unless an update gave it a new version."""
        earlier = {each.version for each in service.transitions if each.time <= self._disturbed}
        versions = {each.task: each.version for each in service.transitions}
        lives = [life for life in lifetimes_of(service.transitions) if versions[life.task] in earlier]
        return sorted(life.started for life in lives if life.started > self._disturbed)

    def _trial(self) -> str:
        """Return what fails for new users, or "" if nothing does."""
        records = self._send_requests()
        if self._routes.isdisjoint(map(route_of, records)):
            raise NotChecked("new users requested none of the routes that had worked")
        return describe_failures(records, self._routes)

    def _send_requests(self) -> Sequence[ClientRecord]:
        config = self._result.config
        name = f"{config.name}-recovery"
        config = dataclasses.replace(config, name=name, results=config.results.with_name(name))
        # The test's own port may still be in TIME_WAIT.
        workload = dataclasses.replace(
            self._result.settings, requests=None, duration=None, websocket="", stream="", first_source_port=None
        )
        run_id = f"{name}-{secrets.token_hex(6)}"
        load = ServiceLoad(
            self._cluster,
            self._measured,
            self._entrance,
            workload=workload,
            config=config,
            run_id=run_id,
            prepared=None,
        )
        generator = load.generator
        config.results.mkdir(exist_ok=True)
        try:
            generator.begin()
            if isinstance(generator, UserFileGenerator):
                generator.begin_baseline()
                generator.complete_baseline()
            time.sleep(_TRIAL_SECONDS)
            generator.drain()
            return generator.reader.records()
        finally:
            generator.stop()
            shutil.rmtree(config.results, ignore_errors=True)
