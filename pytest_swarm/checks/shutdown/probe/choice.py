"""Finds the request of the plan that the task serves, and its latency."""

from __future__ import annotations

import base64
import contextlib
import dataclasses
import time
from collections.abc import Iterator
from typing import Any

from pytest_swarm.checks.shutdown.probe.exchange import Client, NotTested, ProbeExchange, ProbeRoute
from pytest_swarm.checks.shutdown.probe.processes import cpu_seconds, processes_of
from pytest_swarm.checks.shutdown.probe.sockets import (
    Address,
    SocketLookup,
    listeners_of,
    listening_ports,
    waiting_clients,
)
from pytest_swarm.checks.shutdown.probe.suspensions import NotSuspended, SuspensionMaker

Plan = dict[str, Any]
"""The probe's input, built by `_plan` in `checks/shutdown/task_stop.py`."""

_RETRY_SECONDS = 0.2
_ROUTES_SECONDS = 3.0
"""How long a server that already responds may take to load its routes, as Traefik does."""
_WARM_UP_SECONDS = 0.1
_COLD_CPU_SECONDS = 0.03
_MAX_COLD_REQUESTS = 3
_WARM_RATIO = 0.8
_DATABASE_PORTS = (1433, 3306, 5432, 6432, 27017)
"""A route that needs only a cache does not show a pool that closes too early."""


@dataclasses.dataclass(frozen=True)
class Choice:
    """The request of the plan that the task serves, and its response."""

    number: int
    route: ProbeRoute
    response: ProbeExchange
    cpu_seconds: float
    """The CPU time that the task used for that response."""


def wait_until_serving(plan: Plan) -> Choice:
    """Wait until the task serves a planned request. A starting task would look like one that fails as it stops."""
    deadline = time.monotonic() + plan["start_seconds"]
    while True:
        tried: list[Choice] = []
        choice = _choose(plan, tried)
        if choice is not None:
            return choice
        is_starting = not tried or any(attempt.response.status >= 500 for attempt in tried)
        if not is_starting:
            deadline = min(deadline, time.monotonic() + _ROUTES_SECONDS)
        if time.monotonic() > deadline:
            raise _not_serving(tried, plan)
        time.sleep(_RETRY_SECONDS)


def _choose(plan: Plan, tried: list[Choice]) -> Choice | None:
    """Choose a request on the busiest port that speaks HTTP, even if a metrics port returns the expected status."""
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
    # A route of the load that is unknown here belongs to another service, so the fallback replaces it.
    usable.sort(key=lambda choice: choice.number < plan["own"] and choice.response.status == 404)
    return usable[0] if usable and plan["accepts_any_status"] else None


def _try_requests(plan: Plan, address: Address) -> Iterator[Choice]:
    for number in range(len(plan["requests"])):
        try:
            choice = _try_request(plan, address, number)
        except OSError:
            continue
        yield choice
        if not choice.response.status and choice.response.seconds >= choice.route.timeout:
            return


def _try_request(plan: Plan, address: Address, number: int) -> Choice:
    route = _route_of(plan, address, number)
    processes = processes_of(plan["pid"])
    used = cpu_seconds(processes)
    response = Client(route).send()
    return Choice(number, route, response, cpu_seconds(processes) - used)


def _route_of(plan: Plan, address: Address, number: int) -> ProbeRoute:
    request = plan["requests"][number]
    body = None if request["body"] is None else base64.b64decode(request["body"])
    fields = {name: request[name] for name in ("scheme", "method", "path", "headers", "tls_name")}
    return ProbeRoute(address, body=body, timeout=plan["timeout"], **fields)


def prefer_dependent(plan: Plan, first: Choice, sockets: SocketLookup) -> Choice:
    """Return the first of the user's served requests that waits for a database, or else for any service, or `first`."""
    requests = plan["requests"]
    start = max(first.number, plan["first_request"])
    numbers = [number for number in range(start, plan["own"]) if requests[number]["scheme"] == first.route.scheme]
    if numbers == [first.number]:
        return first
    listening = listening_ports(plan["pid"])
    dependent: list[int] = []
    for number in numbers:
        route = _route_of(plan, first.route.address, number)
        with contextlib.suppress(NotSuspended, OSError):
            maker = SuspensionMaker(route, sockets, plan["pid"], 0.0)
            suspension = maker.dependency(route.timeout, first.response.seconds)
            # A healthcheck's query may wait too, so a query alone proves nothing.
            others = waiting_clients(plan["pid"], listening, lambda address: address[1] not in _DATABASE_PORTS)
            suspension.finish(route.timeout)
            if suspension.exchange.is_complete and suspension.exchange.status in requests[number]["expect"]:
                if not others:
                    return _try_request(plan, route.address, number)
                dependent.append(number)
    with contextlib.suppress(OSError):
        return _try_request(plan, first.route.address, dependent[0]) if dependent else first
    return first


def _not_serving(choices: list[Choice], plan: Plan) -> NotTested:
    if not choices:
        port = f"port {plan['port']}" if plan["port"] else "any TCP port"
        return NotTested(f"the task accepts no connection on {port} after {plan['start_seconds']:g} s", "port")
    choice = max(choices, key=lambda choice: choice.response.status > 0)
    where = f"on port {choice.route.address[1]}"
    if choice.response.is_complete:
        return NotTested(f"the task responds to the request with status {choice.response.status} {where}", "route")
    return NotTested(f"the task sends no complete HTTP response {where}", "protocol")


def lowest_latency(choice: Choice) -> float:
    """Return the route's lowest latency, repeating requests to warm up a server that used the CPU for the first."""
    latency = choice.response.seconds
    cold_requests = _MAX_COLD_REQUESTS if choice.cpu_seconds >= _COLD_CPU_SECONDS else 0
    deadline = choice.response.sent + _WARM_UP_SECONDS
    while cold_requests > 0 or time.monotonic() < deadline:
        cold_requests -= 1
        response = Client(choice.route).send()
        if response.has_failed:
            continue
        if response.seconds > latency * _WARM_RATIO:
            cold_requests = 0
        latency = min(latency, response.seconds)
    return latency
