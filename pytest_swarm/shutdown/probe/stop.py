"""Stops one task as its engine would, while requests are in flight. It runs in the task's network namespace."""

from __future__ import annotations

import contextlib
import dataclasses
import json
import math
import select
import signal
import socket
import sys
import threading
import time
from typing import Any

from pytest_swarm.shutdown.probe.choice import Choice, Plan, lowest_latency, wait_until_serving
from pytest_swarm.shutdown.probe.clients import BusyClients
from pytest_swarm.shutdown.probe.exchange import NotTested, ProbeExchange
from pytest_swarm.shutdown.probe.holds import Hold, HoldMaker
from pytest_swarm.shutdown.probe.placement import Placement
from pytest_swarm.shutdown.probe.processes import (
    TaskProcess,
    copy_socket,
    opened_process,
    processes_of,
    shell_of,
)
from pytest_swarm.shutdown.probe.sockets import SocketLookup, listeners_of
from swarm_loadgen.strict_response import lift_header_limits

_MAX_CLIENTS = 16
_MIN_CLIENTS = 2
_SAMPLE_SECONDS = 0.002
_WARM_UP_SECONDS = 0.2
_MAX_SPACING_SECONDS = 0.005
_CONNECT_SECONDS = 1.0
"""New connections continue this long after the signal, and resume this long before SIGKILL.

The orchestrator sends none in between, and they would keep a server from exiting that waits until it is idle.
"""
_REACTION_SECONDS = 0.5
"""By then, the processes show what they do about the signal."""
_EXIT_SECONDS = 5.0


class Stop:
    """One stop of one task, from the first hold until the exit."""

    def __init__(self, plan: Plan, choice: Choice, sockets: SocketLookup) -> None:
        self._plan = plan
        self._choice = choice
        self._sockets = sockets
        self._signal = _signal_number(plan["signal"])
        self._grace: float = plan["grace"]
        self._route = dataclasses.replace(choice.route, timeout=choice.route.timeout + self._grace)
        self._latency = lowest_latency(choice)
        self._processes = processes_of(plan["pid"], self._signal, listeners_of(plan["pid"], self._route.address[1]))
        self._later_processes: list[TaskProcess] = []
        maker = HoldMaker(self._route, sockets, self._copy_socket, plan["hold_seconds"])
        self._placement = Placement(maker, self._route, self._latency, self._processes)

    def run(self) -> dict[str, Any]:
        """Return the fields of `shutdown.observation.ObservedStop`. Raises NotTested."""
        shell = shell_of(self._plan["pid"])
        with contextlib.ExitStack() as cleanup:
            task = cleanup.enter_context(opened_process(self._plan["pid"]))
            servers = _servers(self._processes) if self._plan["signals_server"] else []
            receivers = [cleanup.enter_context(opened_process(pid)) for pid in servers] or [task]
            clients = self._begin_traffic()
            holds = self._placement.confirmed()
            clients.signalled = time.monotonic()
            for receiver in receivers:
                signal.pidfd_send_signal(receiver, self._signal)
            # In a thread, because reading /proc beside the clients would delay the samples.
            reaction = threading.Timer(_REACTION_SECONDS, self._observe_reaction)
            reaction.start()
            cleanup.callback(reaction.cancel)
            was_killed = not all(self._wait_for_exit(receiver, clients, holds) for receiver in receivers)
            exit_seconds = time.monotonic() - clients.signalled
            with contextlib.suppress(ProcessLookupError):
                signal.pidfd_send_signal(task, signal.SIGKILL)
            # Clients of a fast route would otherwise end before SIGKILL has taken effect.
            select.select([task], [], [], _EXIT_SECONDS)
            for hold in holds:
                hold.finish(_EXIT_SECONDS)
            clients.finish(_EXIT_SECONDS)
        return {
            "request": self._choice.number,
            "port": self._route.address[1],
            "status": self._choice.response.status,
            "latency": min(self._latency, clients.lowest_latency),
            "is_close_delimited": self._choice.response.is_close_delimited,
            "signal": _signal_name(self._signal),
            "processes": [dataclasses.asdict(process) for process in self._processes],
            "later_processes": [dataclasses.asdict(process) for process in self._later_processes],
            "shell": shell,
            "exit_seconds": exit_seconds,
            "was_killed": was_killed,
            "holds": [_held(hold, clients.signalled) for hold in holds],
            "first_closed": min(clients.first_closed - clients.signalled, exit_seconds),
            "hold_obstacle": self._placement.obstacle,
            **_traffic(clients),
        }

    def _observe_reaction(self) -> None:
        self._later_processes = processes_of(self._plan["pid"], self._signal)

    def _copy_socket(self, inode: int) -> socket.socket | None:
        """A server may fork a process for each connection."""
        return copy_socket(processes_of(self._plan["pid"]), inode)

    def _needs_holds(self) -> bool:
        is_slow = self._latency >= max(self._plan["slow_seconds"], self._plan["longest_request"])
        return not is_slow or self._choice.response.is_close_delimited

    def _begin_traffic(self) -> BusyClients:
        if not self._needs_holds():
            clients = self._steady_clients()
            self._latency = min(self._latency, clients.lowest_latency)
            if not self._needs_holds():
                return clients
            clients.finish(self._route.timeout)
        self._placement.place(is_second_opinion=self._plan["is_second_opinion"])
        time.sleep(self._plan["lead_seconds"])
        return self._steady_clients()

    def _steady_clients(self) -> BusyClients:
        """Return clients whose requests all succeed so far, at a moment when some request is in flight."""
        # Even a server that handles one request at a time must be able to finish them well within its grace period.
        size = max(_MIN_CLIENTS, min(_MAX_CLIENTS, int(self._grace / 4 / self._latency)))
        while True:
            clients = BusyClients(self._route, self._sockets, size, min(self._latency / size, _MAX_SPACING_SECONDS))
            began = time.monotonic()
            if self._placement.holds:
                clients.add_late_client()
            if self._placement.holds and self._plan["asks_for_rejection"]:
                clients.add_idle_client(delay=0.0)
                clients.add_idle_client(delay=self._latency / 2)
            relies_on_holds = self._placement.holds and not self._plan["asks_for_rejection"]
            while time.monotonic() < began + 3 * _WARM_UP_SECONDS:
                time.sleep(_SAMPLE_SECONDS)
                if (clients.sample() or relies_on_holds) and time.monotonic() > began + _WARM_UP_SECONDS:
                    break
            failures = [exchange for _, exchange in clients.failures if exchange.was_read]
            # A rate limiter responds at once, so the signal would meet no real request.
            expected = self._choice.response.status
            statuses = [status for status in tuple(clients.statuses) if status >= 400 and status != expected]
            if not (failures or statuses):
                return clients
            clients.finish(_EXIT_SECONDS)
            if size == _MIN_CLIENTS:
                outcome = f"status {statuses[0]}" if statuses else "no complete response"
                raise NotTested(f"requests without a pause fail even before the signal ({outcome})", "limit")
            size = max(_MIN_CLIENTS, size // 2)

    def _wait_for_exit(self, process: int, clients: BusyClients, holds: list[Hold]) -> bool:
        """Sample the requests until the process exits or its grace period ends, and return whether it has exited."""
        while (elapsed := time.monotonic() - clients.signalled) < self._grace:
            # A server whose workers are all in use has yet to show whether it still accepts.
            has_accepted = clients.last_read_on_new > clients.signalled
            clients.may_connect = not (has_accepted and _CONNECT_SECONDS < elapsed < self._grace - _CONNECT_SECONDS)
            if select.select([process], [], [], _SAMPLE_SECONDS)[0]:
                return True
            clients.sample()
            for hold in holds:
                hold.sample()
                if elapsed >= self._release_of(hold):
                    hold.release()
        return False

    def _release_of(self, hold: Hold) -> float:
        """A late head still has to be handled, and must not take longer in all than the other holds."""
        seconds: float = self._plan["hold_seconds"]
        return seconds - min(self._latency, seconds / 2) if hold.kind == "head" else seconds


def _servers(processes: list[TaskProcess]) -> list[int]:
    """Return the listening processes that are not the workers of another."""
    listening = {process.pid for process in processes if process.listens}
    return [process.node_pid for process in processes if process.listens and process.parent not in listening]


def _held(hold: Hold, signalled: float) -> dict[str, Any]:
    exchange = hold.exchange
    return {
        "kind": hold.kind,
        "sent": exchange.sent - signalled,
        "ended": (exchange.ended if hold.was_released else hold.held_until) - signalled,
        "was_released": hold.was_released,
        "status": exchange.status if exchange.is_complete else 0,
    }


def _traffic(clients: BusyClients) -> dict[str, Any]:
    signalled = clients.signalled
    runs = [
        {**vars(run), "client": client.name, "sent": run.sent - signalled, "ended": run.ended - signalled}
        for client in clients.clients
        for run in client.runs
    ]
    return {
        "failures": [_failure(name, exchange, signalled) for name, exchange in clients.failures],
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


def _failure(client: str, exchange: ProbeExchange, signalled: float) -> dict[str, Any]:
    was_seen = exchange.was_read and exchange.read_since < math.inf
    return {
        "client": client,
        "sent": exchange.sent - signalled,
        "read": exchange.read_since - signalled if was_seen else None,
        "ended": exchange.ended - signalled,
        "status": exchange.status,
        "is_complete": exchange.is_complete,
        "previous": None if exchange.previous is None else exchange.previous - signalled,
    }


def _signal_number(given: str) -> int:
    """Docker accepts `SIGQUIT`, `quit`, `3` and `RTMIN+3`."""
    if given.isdecimal():
        return int(given)
    name = given.upper().removeprefix("SIG")
    if name.startswith(("RTMIN", "RTMAX")):
        return signal.Signals[f"SIG{name[:5]}"] + int(name[5:] or 0)
    return signal.Signals[f"SIG{name}"]


def _signal_name(number: int) -> str:
    return signal.Signals(number).name if number <= signal.SIGRTMIN else f"SIGRTMIN+{number - signal.SIGRTMIN}"


def main(plan: Plan) -> None:
    """Print the observation, or why there is none, as one line of JSON."""
    signal.alarm(math.ceil(plan["deadline"]))
    lift_header_limits()
    output: dict[str, Any]
    try:
        with contextlib.closing(SocketLookup()) as sockets:
            output = {"observation": Stop(plan, wait_until_serving(plan), sockets).run()}
    except NotTested as error:
        output = {"reason": error.args[0], "remedy": error.args[1]}
    except OSError as error:
        output = {"reason": f"the task could not be observed ({error.strerror or error})", "remedy": ""}
    sys.stdout.write(json.dumps(output) + "\n")
