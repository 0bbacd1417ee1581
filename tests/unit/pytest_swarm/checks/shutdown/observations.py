"""Fabricated stops."""

from __future__ import annotations

from pytest_swarm.checks.shutdown.observation import FailedRequest, ObservedStop, SuspendedRequest
from pytest_swarm.checks.shutdown.processes import ObservedProcess

NODE = "node server.js"
FINISHED = SuspendedRequest("head", -0.3, 1.5, True, 200)


def tree(*commands: str | tuple[str, ...], handles: bool = True) -> tuple[ObservedProcess, ...]:
    """A chain of processes from PID 1 down to the server. Shells handle no signal."""
    processes = []
    for number, command in enumerate(commands, 1):
        argv = tuple(command.split()) if isinstance(command, str) else command
        is_server = number == len(commands)
        processes.append(ObservedProcess(number, number - 1, argv, is_server, handles and not argv[0].endswith("sh")))
    return tuple(processes)


def clean(processes: tuple[ObservedProcess, ...] = tree(NODE), **fields: object) -> ObservedStop:
    usual = {
        "request": 0,
        "port": 80,
        "status": 200,
        "latency": 0.02,
        "signal": "SIGTERM",
        "exit_seconds": 0.1,
        "was_killed": False,
        "first_closed": fields.get("last_listening", 0.0),
        "shell": ("/bin/sh",),
        "suspensions": (FINISHED,),
    }
    return ObservedStop(processes=processes, **(usual | fields))


def cut(processes: tuple[ObservedProcess, ...] = tree(NODE), after: float = 0.01, **fields: object) -> ObservedStop:
    """The task exits by itself, with a request that it had read before the signal."""
    failure = FailedRequest(-0.01, -0.005, after, 0, False)
    return clean(processes, **({"exit_seconds": after, "failures": (failure,), "suspensions": ()} | fields))


def cutting_suspensions(
    processes: tuple[ObservedProcess, ...] = tree(NODE), after: float = 0.01, lead: float = 0.0, **fields: object
) -> ObservedStop:
    """The task exits by itself, and cuts nothing but the suspensions."""
    suspensions = tuple(SuspendedRequest(kind, -0.3 - lead, after, False, 0) for kind in ("response", "head"))
    return clean(processes, **({"exit_seconds": after, "latency": 0.001, "suspensions": suspensions} | fields))


def serving_until_killed(
    processes: tuple[ObservedProcess, ...] = tree(NODE), *, listens: bool = True, **fields: object
) -> ObservedStop:
    last = 9.99 if listens else 0.0
    unread = FailedRequest(9.99, None, 10.01, 0, False, previous=9.98)
    times = {"exit_seconds": 10.0, "last_listening": last, "last_new": last, "last_reused": 9.99}
    return clean(processes, **({"was_killed": True, "failures": (unread,)} | times | fields))


def at_dependency(status: int, after: float = 1.5, **fields: object) -> ObservedStop:
    """A handler waits for its database, which is released after 1.5 s."""
    suspension = SuspendedRequest("dependency", -0.4, after, after >= 1.5, status)
    return clean(**({"exit_seconds": after, "latency": 0.005, "suspensions": (suspension,)} | fields))
