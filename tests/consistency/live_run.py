"""A run against real managers: clients on every manager, injected faults, and a check of the history.

Each client is a thread with one request in flight, and every request has a timeout.
"""

from __future__ import annotations

import contextlib
import threading
import time
from collections.abc import Iterable, Iterator, Sequence
from concurrent.futures import ThreadPoolExecutor
from pathlib import Path
from random import Random
from typing import Protocol

from pytest_swarm.runtime.waiting import DeadlineExceeded, Done, NotYet, wait_until
from tests.consistency.checker import check, two_leaders
from tests.consistency.digests import wait_digests
from tests.consistency.docker_client import DockerClient, replicas_for
from tests.consistency.history import Action, FailureReason, Operation, Outcome, tally
from tests.consistency.nemesis import DEFAULT_TIMING, Fault, FaultInjector, FaultTiming, Role, begin, plan
from tests.consistency.report import Report
from tests.consistency.workload import CONFIG, NETWORK, SECRET, SERVICE, Client, Kind, Names, Request, operation_of

CLIENTS_PER_MANAGER = 3
"""The first client of each manager is read-only."""
_WRITER_THINK_TIME, _READER_THINK_TIME = (0.02, 0.3), (0.01, 0.1)
"""Seconds between two operations of one client."""
_RETRY_DELAY = (0.2, 0.5)
"""Seconds that a client waits after a request that was not served."""
MIN_SUCCESS_RATE = 5.0
"""The successful operations per second required for a meaningful run: a tenth of the usual rate."""
_MIN_FAULT_GAP, _CONVERGENCE_TIMEOUT = 1.0, 60.0
"""The minimum time between two faults, and the time allowed for final convergence, in seconds."""


class Target(FaultInjector, Protocol):
    """Three managers, with fault injection and the information that a run needs."""

    managers: Sequence[str]
    worker: str | None
    """A node whose labels may be changed."""
    reports_state: bool
    """Whether the managers expose their applied state and log their leadership terms. Docker's do neither."""

    @property
    def faults(self) -> Sequence[Fault]:
        """The supported faults."""
        ...

    def socket(self, name: str) -> Path:
        """The path of a manager's API socket."""
        ...

    def find_leader(self) -> str:
        """The leader's name. Raises DeadlineExceeded if there is no leader for 30 s."""
        ...

    def leaderships(self, since: int) -> Iterable[tuple[str, int]]:
        """(leader, term) of every leadership in the managers' logs since that Unix time."""
        ...

    def prepare(self) -> None:
        """Perform the one-time setup that the faults need."""
        ...

    def heal_all(self) -> None:
        """End all active faults and wait for the cluster to recover. Raises if it does not."""
        ...


class LiveRun:
    """A single run; call `run` once."""

    def __init__(self, target: Target, seed: int, seconds: float, *, pace: FaultTiming = DEFAULT_TIMING) -> None:
        self._target = target
        self._seed = seed
        self._seconds = seconds
        self._plan = plan(seed, seconds, faults=target.faults, pace=pace)
        self._managers = target.managers
        self._kinds = [CONFIG, SECRET, SERVICE, NETWORK]
        if target.worker is not None:
            self._kinds.append(Kind("node", can_be_removed=False, only_clients_write=False, names=(target.worker,)))
        # The time keeps names and values unique when a seed runs twice on one cluster.
        self._name = f"s{seed}t{int(time.time()) % 100_000}"
        self._names = Names(self._kinds, self._name)
        self._history: list[Operation] = []
        self._injected_faults: list[str] = []
        self._other_problems: list[str] = []
        self._finished = threading.Event()

    def run(self) -> Report:
        """Run the clients and faults, heal, read every object from every manager, and check the history."""
        since = int(time.time())
        with contextlib.ExitStack() as opened:
            self._target.prepare()
            connections = {name: self._open(opened, name) for name in self._managers}
            first = self._read_initial_values(connections)
            self._run_workload(opened)
            self._target.heal_all()
            self._read_all(connections)
            self._check_tasks(connections)
            if self._target.reports_state:
                self._check_digests(connections)
            self._clean_up(connections)
        leaderships = [(term, address) for address, term in self._target.leaderships(since)]
        if self._target.reports_state and not leaderships:
            self._other_problems.append("no manager logged a leadership")
        self._other_problems += [
            f"term {term} had the leaders {names}" for term, names in two_leaders(leaderships).items()
        ]
        self._other_problems += self._inconclusive_reasons()
        written_by_cluster = {kind.name for kind in self._kinds if not kind.only_clients_write}
        findings = check(
            self._history,
            only_clients_write=lambda key: key.split()[0] not in written_by_cluster,
            initial=first.get,
        )
        return Report(self._seed, self._history, self._injected_faults, findings, self._other_problems)

    def _inconclusive_reasons(self) -> Iterator[str]:
        """The reasons why a run without violations would be inconclusive."""
        if not self._injected_faults:
            yield "no fault was injected"
        succeeded = tally(self._history)[Outcome.OK]
        if succeeded < MIN_SUCCESS_RATE * self._seconds:
            yield f"only {succeeded} operations succeeded"

    def _open(self, opened: contextlib.ExitStack, manager: str) -> DockerClient:
        client = DockerClient(self._target.socket(manager))
        return opened.enter_context(contextlib.closing(client))

    # Clients -----------------------------------------------------------------------------------------------

    def _run_workload(self, opened: contextlib.ExitStack) -> None:
        """Run the clients and the faults for the duration of the run."""
        clients = [(manager, number) for manager in self._managers for number in range(CLIENTS_PER_MANAGER)]
        with ThreadPoolExecutor(len(clients)) as pool:
            futures = [pool.submit(self._run_client, *client, self._open(opened, client[0])) for client in clients]
            try:
                self._inject_faults()
            finally:
                self._finished.set()
            for client in futures:
                client.result()

    def _run_client(self, manager: str, number: int, connection: DockerClient) -> None:
        client = Client(f"{self._name}-{manager}c{number}", self._seed, self._names, read_only=number == 0)
        rng = Random(f"pause {self._seed} {client.name}")
        usual = pause = _READER_THINK_TIME if client.read_only else _WRITER_THINK_TIME
        while not self._finished.wait(rng.uniform(*pause)):
            operation = self._invoke(connection, client.name, client.next_request())
            self._history.append(operation)
            client.learn(operation)
            pause = _RETRY_DELAY if operation.reason is FailureReason.NOT_SERVED else usual

    def _invoke(self, connection: DockerClient, client: str, request: Request, *, is_final: bool = False) -> Operation:
        invoked = time.monotonic()
        response = connection.send(request)
        return operation_of(request, response, client, invoked, time.monotonic(), is_final=is_final)

    # Faults ------------------------------------------------------------------------------------------------

    def _inject_faults(self) -> None:
        started = time.monotonic()

        def elapsed() -> float:
            return time.monotonic() - started

        healed_at = 0.0
        for fault in self._plan:
            # Healing takes time and can delay the next fault; always leave the minimum gap.
            self._finished.wait(max(fault.start_time - elapsed(), healed_at + _MIN_FAULT_GAP - elapsed()))
            if elapsed() + fault.duration > self._seconds:
                break
            with self._recorded_fault(fault):
                self._finished.wait(fault.duration)
            healed_at = elapsed()
        self._finished.wait(max(self._seconds - elapsed(), 0.0))

    @contextlib.contextmanager
    def _recorded_fault(self, fault: Fault) -> Iterator[None]:
        leader = self._target.find_leader()
        others = [name for name in self._managers if name != leader]
        names = dict(zip(Role, [leader, *others], strict=True))
        began = time.monotonic()
        end = begin(fault, self._target, names)
        yield
        end()
        self._injected_faults.append(
            f"{began:.1f}-{time.monotonic():.1f} {fault.name} (leader {leader}, then {', '.join(others)})"
        )

    # Final checks ------------------------------------------------------------------------------------------

    def _read_initial_values(self, connections: dict[str, DockerClient]) -> dict[str, str | None]:
        """The initial values of the objects that exist before the run."""
        first = {}
        for kind in self._kinds:
            for name in kind.names:
                operation = self._read(connections[self._managers[0]], "before", Request(kind, name, Action.READ))
                first[operation.key] = operation.value
        return first

    def _read_all(self, connections: dict[str, DockerClient]) -> None:
        for kind, name in self._names.all:
            for manager, connection in connections.items():
                request = Request(kind, name, Action.READ)
                try:
                    self._history.append(self._read(connection, f"final-{manager}", request, is_final=True))
                except DeadlineExceeded as error:
                    self._other_problems.append(str(error))

    def _read(self, connection: DockerClient, client: str, request: Request, *, is_final: bool = False) -> Operation:
        def attempt() -> Done[Operation] | NotYet:
            operation = self._invoke(connection, client, request, is_final=is_final)
            return Done(operation) if operation.outcome is Outcome.OK else NotYet(operation.note)

        return wait_until(attempt, what=f"a response to {client} about {request.key}", timeout=_CONVERGENCE_TIMEOUT)

    def _check_tasks(self, connections: dict[str, DockerClient]) -> None:
        """Check that each service has the expected replicas and one task per slot: no decision was applied twice."""
        connection = connections[self._managers[0]]

        def attempt() -> Done[None] | NotYet:
            for service in connection.list("/services"):
                if not service["Spec"]["Name"].startswith(self._name):
                    continue
                tasks = connection.list("/tasks", f'{{"service": ["{service["ID"]}"], "desired-state": ["running"]}}')
                slots = sorted(task["Slot"] for task in tasks)
                desired = replicas_for(service["Spec"]["Labels"]["value"])
                if len(slots) != desired or len(set(slots)) != desired:
                    return NotYet(f"{service['Spec']['Name']} has tasks in slots {slots}, and should have {desired}")
            return Done(None)

        try:
            wait_until(attempt, what="the desired number of tasks", timeout=_CONVERGENCE_TIMEOUT)
        except DeadlineExceeded as error:
            self._other_problems.append(str(error))

    def _check_digests(self, connections: dict[str, DockerClient]) -> None:
        """Check that all managers applied the same batches from the start."""
        try:
            digests = wait_digests(connections, timeout=_CONVERGENCE_TIMEOUT)
        except DeadlineExceeded as error:
            self._other_problems.append(str(error))
        else:
            if len(set(digests.values())) > 1:
                self._other_problems.append(f"the managers' state digests differ: {digests}")

    def _clean_up(self, connections: dict[str, DockerClient]) -> None:
        for kind, name in self._names.all:
            if kind.can_be_removed:
                connections[self._managers[0]].send(Request(kind, name, Action.REMOVE))
