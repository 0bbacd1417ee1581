"""Stops one task as its engine would, while requests are in flight. It runs in the task's network namespace."""

from __future__ import annotations

import base64
import contextlib
import dataclasses
import json
import math
import os
import select
import signal
import sys
import time
from collections.abc import Iterator
from typing import Any

from pytest_swarm.cluster.shutdown.probe.clients import BusyClients, Client, ProbeExchange, ProbeRoute
from pytest_swarm.cluster.shutdown.probe.kernel import Address, TaskProcess, listeners_of, processes_of

Plan = dict[str, Any]
"""See `_plan` in `cluster/shutdown/task_stop.py`."""

_MAX_CLIENTS = 16
_MIN_CLIENTS = 2
_SAMPLE_SECONDS = 0.002
_WARM_UP_SECONDS = 0.2
_SLOW_SECONDS = 0.5
_MAX_SPACING_SECONDS = 0.005
_RETRY_SECONDS = 0.2
_CONNECT_SECONDS = 1.0
"""New connections continue this long after the signal, and resume this long before SIGKILL.

The orchestrator sends none in between, and they would keep a server from exiting that waits until it is idle.
"""
_EXIT_SECONDS = 5.0


class NotTested(Exception):
    """The task was not stopped, for this reason."""


@dataclasses.dataclass(frozen=True)
class _Choice:
    """The request of the plan that the task serves, and its response."""

    number: int
    route: ProbeRoute
    response: ProbeExchange


def stop_task(plan: Plan) -> dict[str, Any]:
    """Return the fields of `shutdown.observation.ObservedStop`. Raises NotTested."""
    choice = _wait_until_serving(plan)
    latency = _lowest_latency(choice)
    stop_signal = _signal_number(plan["signal"])
    processes = processes_of(plan["pid"], choice.route.address[1], stop_signal)
    with contextlib.ExitStack() as cleanup:
        task = cleanup.enter_context(_process(plan["pid"]))
        servers = _servers(processes) if plan["signals_server"] else []
        receivers = [cleanup.enter_context(_process(pid)) for pid in servers] or [task]
        clients = _steady_clients(choice, latency, plan["grace"])
        clients.signalled = time.monotonic()
        for receiver in receivers:
            signal.pidfd_send_signal(receiver, stop_signal)
        was_killed = not all(_wait_for_exit(receiver, clients, plan["grace"]) for receiver in receivers)
        exit_seconds = time.monotonic() - clients.signalled
        with contextlib.suppress(ProcessLookupError):
            signal.pidfd_send_signal(task, signal.SIGKILL)
        # Clients of a fast route would otherwise end before SIGKILL has taken effect.
        select.select([task], [], [], _EXIT_SECONDS)
        clients.finish(_EXIT_SECONDS)
    return {
        "request": choice.number,
        "port": choice.route.address[1],
        "status": choice.response.status,
        "latency": latency,
        "signal": _signal_name(stop_signal),
        "processes": [dataclasses.asdict(process) for process in processes],
        "exit_seconds": exit_seconds,
        "was_killed": was_killed,
        "failures": [_failure(exchange, clients.signalled) for exchange in clients.failures],
        "completed": clients.completed,
        "rejected": clients.rejected,
        "trapped": list(clients.trapped.values()),
        "last_listening": max(0.0, clients.last_listening - clients.signalled),
        "last_new": max(0.0, clients.last_read_on_new - clients.signalled),
        "last_reused": max(0.0, clients.last_read_on_reused - clients.signalled),
    }


def _servers(processes: list[TaskProcess]) -> list[int]:
    """Return the listening processes that are not the workers of another."""
    listening = {process.pid for process in processes if process.listens}
    return [process.node_pid for process in processes if process.listens and process.parent not in listening]


def _failure(exchange: ProbeExchange, signalled: float) -> dict[str, Any]:
    was_seen = exchange.was_read and exchange.read_since < math.inf
    return {
        "sent": exchange.sent - signalled,
        "read": exchange.read_since - signalled if was_seen else None,
        "ended": exchange.ended - signalled,
        "status": exchange.status,
        "is_complete": exchange.is_complete,
        "previous": None if exchange.previous is None else exchange.previous - signalled,
    }


def _wait_until_serving(plan: Plan) -> _Choice:
    """A task that is still starting would look like one that fails during its shutdown."""
    deadline = time.monotonic() + plan["start_seconds"]
    while True:
        tried: list[_Choice] = []
        choice = _choose(plan, tried)
        if choice is not None:
            return choice
        is_starting = not tried or any(attempt.response.status >= 500 for attempt in tried)
        if not is_starting or time.monotonic() > deadline:
            raise NotTested(_why_not_serving(tried, plan))
        time.sleep(_RETRY_SECONDS)


def _choose(plan: Plan, tried: list[_Choice]) -> _Choice | None:
    """Use the busiest port that speaks HTTP, even if a metrics port would return the expected status."""
    for address in dict.fromkeys(
        (listener.host, listener.port) for listener in listeners_of(plan["pid"], plan["port"])
    ):
        for choice in _try_requests(plan, address):
            if choice.response.is_complete and choice.response.status in plan["requests"][choice.number]["expect"]:
                return choice
            tried.append(choice)
        if any(choice.response.status for choice in tried):
            break
    # A server that expects TLS responds to plain HTTP with 400.
    usable = [choice for choice in tried if not choice.response.has_failed and choice.response.status != 400]
    return usable[0] if usable and plan["accepts_any_status"] else None


def _try_requests(plan: Plan, address: Address) -> Iterator[_Choice]:
    for number, request in enumerate(plan["requests"]):
        body = None if request["body"] is None else base64.b64decode(request["body"])
        fields = {name: request[name] for name in ("scheme", "method", "path", "headers", "tls_name")}
        route = ProbeRoute(address, body=body, timeout=plan["timeout"], **fields)
        try:
            response = Client(route, keeps_alive=False).send()
        except OSError:
            continue
        yield _Choice(number, route, response)
        if not response.status and response.ended - response.sent >= route.timeout:
            return


def _why_not_serving(choices: list[_Choice], plan: Plan) -> str:
    if not choices:
        return f"the task accepts no connection on {'port ' + str(plan['port']) if plan['port'] else 'any TCP port'}"
    choice = max(choices, key=lambda choice: choice.response.status > 0)
    where = f"on port {choice.route.address[1]}"
    if choice.response.is_complete:
        return f"the task responds to the request with status {choice.response.status} {where}"
    return f"the task sends no complete HTTP response {where}"


def _lowest_latency(choice: _Choice) -> float:
    latency = choice.response.ended - choice.response.sent
    # The first request may have been slow only because it was the first. A really slow one is not repeated.
    deadline = choice.response.ended + _WARM_UP_SECONDS
    while latency < _SLOW_SECONDS and time.monotonic() < deadline:
        response = Client(choice.route, keeps_alive=False).send()
        if not response.has_failed:
            latency = min(latency, response.ended - response.sent)
    return latency


def _steady_clients(choice: _Choice, latency: float, grace: float) -> BusyClients:
    """Return clients whose requests all succeed so far, at a moment when the server has read some of them."""
    # Even a server that handles one request at a time must be able to finish them well within its grace period.
    size = max(_MIN_CLIENTS, min(_MAX_CLIENTS, int(grace / 4 / latency)))
    route = dataclasses.replace(choice.route, timeout=choice.route.timeout + grace)
    while True:
        clients = BusyClients(route, size, min(latency / size, _MAX_SPACING_SECONDS))
        began = time.monotonic()
        while time.monotonic() < began + 3 * _WARM_UP_SECONDS:
            time.sleep(_SAMPLE_SECONDS)
            if clients.sample() and time.monotonic() > began + _WARM_UP_SECONDS:
                break
        failures = [exchange for exchange in clients.failures if exchange.was_read]
        # A rate limiter responds at once, so the signal would meet no real request.
        statuses = [status for status in tuple(clients.statuses) if status >= 400 and status != choice.response.status]
        if not (failures or statuses):
            return clients
        clients.finish(route.timeout)
        if size == _MIN_CLIENTS:
            outcome = f"status {statuses[0]}" if statuses else "no complete response"
            raise NotTested(f"requests without a pause fail even before the signal ({outcome})")
        size = max(_MIN_CLIENTS, size // 2)


def _wait_for_exit(process: int, clients: BusyClients, grace: float) -> bool:
    """Sample the requests until the process exits or its grace period ends, and return whether it has exited."""
    while (elapsed := time.monotonic() - clients.signalled) < grace:
        clients.may_connect = not _CONNECT_SECONDS < elapsed < grace - _CONNECT_SECONDS
        if select.select([process], [], [], _SAMPLE_SECONDS)[0]:
            return True
        clients.sample()
    return False


@contextlib.contextmanager
def _process(pid: int) -> Iterator[int]:
    """Open a descriptor of a process: unlike a PID, it can never refer to another one."""
    descriptor = os.pidfd_open(pid)
    try:
        yield descriptor
    finally:
        os.close(descriptor)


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
    output: dict[str, Any]
    try:
        output = {"observation": stop_task(plan)}
    except NotTested as error:
        output = {"reason": str(error)}
    except OSError as error:
        output = {"reason": f"the task could not be observed ({error.strerror or error})"}
    sys.stdout.write(json.dumps(output) + "\n")
