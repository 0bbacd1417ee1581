"""Stops one task as its engine would, while requests are in flight. It runs in the task's network namespace."""

from __future__ import annotations

import contextlib
import dataclasses
import json
import math
import os
import select
import signal
import sys
import threading
import time
from typing import Any

from pytest_swarm.checks.shutdown.probe.choice import Choice, Plan, lowest_latency, prefer_dependent, wait_until_serving
from pytest_swarm.checks.shutdown.probe.clients import BusyClient, BusyClients
from pytest_swarm.checks.shutdown.probe.dependencies import has_own_network
from pytest_swarm.checks.shutdown.probe.exchange import NotTested, ProbeExchange
from pytest_swarm.checks.shutdown.probe.pause import PauseWatch
from pytest_swarm.checks.shutdown.probe.placement import Suspender
from pytest_swarm.checks.shutdown.probe.processes import (
    NodeProcess,
    opened_process,
    processes_of,
    shell_of,
    signal_name,
    signal_number,
)
from pytest_swarm.checks.shutdown.probe.sockets import SocketLookup, listeners_of
from pytest_swarm.checks.shutdown.probe.suspensions import Suspension, SuspensionMaker
from swarm_loadgen.strict_response import lift_header_limits

_MAX_CLIENTS = 16
_MIN_CLIENTS = 2
_SAMPLE_SECONDS = 0.002
_WARM_UP_SECONDS = 0.2
_MAX_SPACING_SECONDS = 0.005
_CONNECT_SECONDS = 1.0
"""How long new connections continue after the signal, and how long before SIGKILL they resume.

The orchestrator sends none in between, and they would keep a server that waits until it is idle from exiting.
"""
_REACTION_SECONDS = 0.5
"""The time after the signal by which the processes show their reaction to it."""
_EXIT_SECONDS = 5.0
_MAX_PAUSE_SECONDS = 60.0


class ProbedStop:
    """One stop of one task, from the first suspension until the exit."""

    def __init__(self, plan: Plan, choice: Choice, sockets: SocketLookup) -> None:
        self._plan = plan
        self._at_dependency: bool = plan["at_dependency"] and has_own_network(plan["pid"])
        self._has_failed_control = False
        self._latency = lowest_latency(choice)
        self._choice = choice
        if self._at_dependency and self._needs_suspensions():
            self._choice = prefer_dependent(plan, choice, sockets)
        self._at_dependency &= self._choice.number >= plan["first_request"]
        if self._choice.number != choice.number:
            self._latency = lowest_latency(self._choice)
        self._sockets = sockets
        self._signal = signal_number(plan["signal"])
        self._grace: float = plan["grace"]
        self._route = dataclasses.replace(self._choice.route, timeout=plan["timeout"] + self._grace)
        self._processes = processes_of(plan["pid"], self._signal, listeners_of(plan["pid"], self._route.address[1]))
        self._later_processes: list[NodeProcess] = []
        self._placement = self._new_placement(sockets, max(self._suspension_seconds, plan["control_seconds"]))

    def run(self) -> dict[str, Any]:
        """Return the fields of `checks.shutdown.observation.ObservedStop`. Raises NotTested."""
        shell = shell_of(self._plan["pid"])
        with contextlib.ExitStack() as cleanup:
            task = cleanup.enter_context(opened_process(self._plan["pid"]))
            servers = _servers(self._processes) if self._plan["signals_server"] else []
            receivers = [cleanup.enter_context(opened_process(pid)) for pid in servers] or [task]
            cleanup.callback(self._placement.close)
            clients = self._begin_traffic()
            suspensions = self._placement.confirmed(clients.adopt)
            clients.signalled = time.monotonic()
            clients.released = clients.signalled + self._suspension_seconds
            for receiver in receivers:
                signal.pidfd_send_signal(receiver, self._signal)
            # In a thread, because reading /proc beside the clients would delay the samples.
            reaction = threading.Timer(_REACTION_SECONDS, self._observe_reaction)
            reaction.start()
            cleanup.callback(reaction.cancel)
            pause = self._watch_pause(clients, suspensions, cleanup.enter_context(contextlib.closing(SocketLookup())))
            was_killed = not all(self._wait_for_exit(receiver, clients, suspensions) for receiver in receivers)
            exit_seconds = time.monotonic() - clients.signalled
            with contextlib.suppress(ProcessLookupError):
                signal.pidfd_send_signal(task, signal.SIGKILL)
            # Clients of a fast route would otherwise end before SIGKILL has taken effect.
            select.select([task], [], [], _EXIT_SECONDS)
            for suspension in suspensions:
                suspension.finish(_EXIT_SECONDS)
            suspensions_past_pause = pause.finish(_EXIT_SECONDS)
            clients.finish(_EXIT_SECONDS)
        usual = self._choice.response
        return {
            "request": self._choice.number,
            "port": self._route.address[1],
            "status": self._choice.response.status,
            "latency": min(self._latency, clients.lowest_latency),
            "is_close_delimited": self._choice.response.is_close_delimited,
            "server_header": self._choice.response.server_header,
            "signal": signal_name(self._signal),
            "processes": [dataclasses.asdict(process) for process in self._processes],
            "later_processes": [dataclasses.asdict(process) for process in self._later_processes],
            "shell": shell,
            "signalled": time.time() - (time.monotonic() - clients.signalled),
            "exit_seconds": exit_seconds,
            "was_killed": was_killed,
            "suspensions": [_described(each, clients.signalled, usual) for each in suspensions],
            "suspensions_past_pause": [_described(each, clients.signalled, usual) for each in suspensions_past_pause],
            "has_failed_control": self._has_failed_control,
            "dependency_obstacle": self._placement.dependency_obstacle,
            "first_closed": min(clients.first_closed - clients.signalled, exit_seconds),
            "suspension_obstacle": self._placement.obstacle,
            **_traffic(clients),
        }

    def _observe_reaction(self) -> None:
        self._later_processes = processes_of(self._plan["pid"], self._signal)

    def _new_placement(self, sockets: SocketLookup, seconds: float) -> Suspender:
        maker = SuspensionMaker(self._route, sockets, self._plan["pid"], seconds)
        return Suspender(maker, self._route, self._latency, self._processes)

    def _watch_pause(self, clients: BusyClients, suspensions: list[Suspension], sockets: SocketLookup) -> PauseWatch:
        seconds = min(self._latest_release, _MAX_PAUSE_SECONDS)
        pause = PauseWatch(self._new_placement(sockets, seconds), self._route, clients, self._has_sleep_ended)
        # If none exist, the route is so slow that the busy clients show what follows a pause. Without a signal handler
        # in PID 1, nothing can follow.
        if suspensions and self._processes[0].handles_signal:
            pause.start(suspensions, clients.signalled + seconds)
        return pause

    def _has_sleep_ended(self) -> bool:
        earlier = [process.argv for process in self._processes]
        started = [process for process in self._later_processes if process.argv not in earlier]
        sleeps = [process for process in started if "sleep" in map(os.path.basename, process.argv[:2])]
        return any(not os.path.exists(f"/proc/{process.node_pid}") for process in sleeps)

    @property
    def _latest_release(self) -> float:
        """The latest time to release a request, so that those queued behind it finish within the grace period."""
        return self._grace - _CONNECT_SECONDS - min(self._grace / 4, _MAX_CLIENTS * self._latency)

    @property
    def _suspension_seconds(self) -> float:
        seconds: float = self._plan["suspension_seconds"]
        return max(seconds, self._latest_release) if self._plan["suspends_until_grace"] else seconds

    def _needs_suspensions(self) -> bool:
        is_slow = self._latency >= max(self._plan["slow_seconds"], self._plan["longest_request"])
        return not is_slow or self._choice.response.is_close_delimited or self._plan["suspends_until_grace"]

    def _begin_traffic(self) -> BusyClients:
        if not self._needs_suspensions():
            clients = self._steady_clients()
            self._latency = min(self._latency, clients.lowest_latency)
            if not self._needs_suspensions():
                return clients
            clients.finish(self._route.timeout)
        if self._at_dependency and self._plan["control_seconds"] and not self._passes_control():
            self._has_failed_control = True
            self._at_dependency = False
        if self._plan["suspends_only_head"]:
            self._placement.repeat(["head"], math.inf)
        else:
            self._placement.place(is_second_opinion=self._plan["is_second_opinion"], at_dependency=self._at_dependency)
        time.sleep(self._plan["lead_seconds"])
        clients = self._steady_clients()
        if any(each.kind == "dependency" and not each.is_suspended for each in self._placement.suspensions):
            # The handler has given up already, and the late head alone would prove nothing.
            clients.finish(_EXIT_SECONDS)
            self._has_failed_control = True
            self._placement.move_to_clients()
            return self._steady_clients()
        return clients

    def _passes_control(self) -> bool:
        """Whether the requests survive a suspension at the dependency without a signal. A query may have a timeout."""
        steady = self._steady_clients()
        steady.finish(self._route.timeout)
        suspension = self._placement.suspend_dependency()
        if suspension is None:
            return True
        clients = self._busy_clients(len(steady.clients) - 1)
        deadline = time.monotonic() + self._plan["control_seconds"]
        while suspension.is_suspended and time.monotonic() < deadline:
            time.sleep(_SAMPLE_SECONDS)
        self._placement.withdraw(suspension)
        clients.finish(self._route.timeout)
        has_errors = any(status >= 500 for status in clients.statuses)
        return suspension.was_released and suspension.exchange.status == self._choice.response.status and not has_errors

    @property
    def _most_clients(self) -> int:
        """The most clients whose requests even a single-threaded server can finish well within its grace period."""
        return max(_MIN_CLIENTS, min(_MAX_CLIENTS, int(self._grace / 4 / self._latency)))

    def _busy_clients(self, size: int) -> BusyClients:
        return BusyClients(self._route, self._sockets, size, min(self._latency / size, _MAX_SPACING_SECONDS))

    def _steady_clients(self) -> BusyClients:
        """Return clients whose requests all succeed so far, at a moment when some request is in flight."""
        size = self._most_clients
        while True:
            clients = self._busy_clients(size)
            began = time.monotonic()
            if self._placement.suspensions:
                clients.add_late_client()
            if self._placement.suspensions and self._plan["asks_for_rejection"]:
                clients.add_idle_client(delay=0.0)
                clients.add_idle_client(delay=self._latency / 2)
            relies_on_suspensions = self._placement.suspensions and not self._plan["asks_for_rejection"]
            while time.monotonic() < began + 3 * _WARM_UP_SECONDS:
                time.sleep(_SAMPLE_SECONDS)
                if (clients.sample() or relies_on_suspensions) and time.monotonic() > began + _WARM_UP_SECONDS:
                    break
            failures = [exchange for _, exchange in clients.failures if exchange.was_read]
            # A rate limiter responds at once, so no real request would be in flight at the signal.
            expected = self._choice.response.status
            statuses = [status for status in tuple(clients.statuses) if status >= 400 and status != expected]
            if not (failures or statuses):
                return clients
            clients.finish(_EXIT_SECONDS)
            if self._placement.is_at_dependency and size == _MIN_CLIENTS:
                # The suspended connection may be the only one that the application has.
                self._has_failed_control = True
                self._placement.move_to_clients()
            elif size == _MIN_CLIENTS:
                outcome = f"status {statuses[0]}" if statuses else "no complete response"
                raise NotTested(f"requests without a pause fail even before the signal ({outcome})", "limit")
            size = max(_MIN_CLIENTS, size // 2)

    def _wait_for_exit(self, process: int, clients: BusyClients, suspensions: list[Suspension]) -> bool:
        """Sample the requests until the process exits or its grace period ends, and return whether it has exited."""
        while (elapsed := time.monotonic() - clients.signalled) < self._grace:
            # A server whose workers are all in use has yet to show whether it still accepts.
            has_accepted = clients.last_read_on_new > clients.signalled
            clients.may_connect = not (has_accepted and _CONNECT_SECONDS < elapsed < self._grace - _CONNECT_SECONDS)
            if select.select([process], [], [], _SAMPLE_SECONDS)[0]:
                return True
            clients.sample()
            for suspension in suspensions:
                suspension.sample()
                if elapsed >= self._release_of(suspension):
                    suspension.release()
        return False

    def _release_of(self, suspension: Suspension) -> float:
        seconds = self._suspension_seconds
        if suspension.kind == "head" and self._placement.is_at_dependency:
            return seconds / 2  # once the last handler has ended, a correct server closes its pool
        if suspension.kind in ("head", "dependency"):
            return seconds - min(self._latency, seconds / 2)  # it still has to be handled
        return seconds


def _servers(processes: list[NodeProcess]) -> list[int]:
    """Return the listening processes that are not the workers of another."""
    listening = {process.pid for process in processes if process.listens}
    return [process.node_pid for process in processes if process.listens and process.parent not in listening]


def _described(suspension: Suspension, signalled: float, usual: ProbeExchange) -> dict[str, Any]:
    exchange = suspension.exchange
    is_empty = suspension.kind == "dependency" and exchange.lacks_body_of(usual)
    return {
        "kind": suspension.kind,
        "sent": exchange.sent - signalled,
        "ended": (exchange.ended if suspension.was_released else suspension.suspended_until) - signalled,
        "was_released": suspension.was_released,
        "status": exchange.status if exchange.is_complete and not is_empty else 0,
    }


def _traffic(clients: BusyClients) -> dict[str, Any]:
    signalled = clients.signalled
    runs = [
        {**vars(run), "client": client.name, "sent": run.sent - signalled, "ended": run.ended - signalled}
        for client in clients.clients
        for run in client.runs
    ]
    return {
        "failures": [_failure(client, exchange, signalled) for client, exchange in clients.failures],
        "runs": runs,
        "completed": clients.completed,
        "rejected": clients.rejected,
        "trapped": clients.trapped,
        "rejects_only_route": clients.rejects_only_route,
        "last_completed": max(0.0, clients.last_completed - signalled),
        "last_listening": max(0.0, clients.last_listening - signalled),
        "last_new": max(0.0, clients.last_read_on_new - signalled),
        "last_reused": max(0.0, clients.last_read_on_reused - signalled),
    }


def _failure(client: BusyClient, exchange: ProbeExchange, signalled: float) -> dict[str, Any]:
    was_seen = exchange.was_read and exchange.read_since < math.inf
    return {
        "client": client.name,
        "was_connected_early": client.was_connected_early,
        "sent": exchange.sent - signalled,
        "read": exchange.read_since - signalled if was_seen else None,
        "ended": exchange.ended - signalled,
        "status": exchange.status,
        "is_complete": exchange.is_complete,
        "previous": None if exchange.previous is None else exchange.previous - signalled,
    }


def main() -> None:
    """Print the observation, or why there is none, as one line of JSON."""
    plan = json.loads(os.environ["PLAN"])
    signal.alarm(math.ceil(plan["deadline"]))
    lift_header_limits()
    output: dict[str, Any]
    try:
        with contextlib.closing(SocketLookup()) as sockets:
            output = {"observation": ProbedStop(plan, wait_until_serving(plan), sockets).run()}
    except NotTested as error:
        output = {"reason": error.args[0], "remedy": error.args[1]}
    except OSError as error:
        output = {"reason": f"the task could not be observed ({error.strerror or error})", "remedy": ""}
    sys.stdout.write(json.dumps(output) + "\n")
