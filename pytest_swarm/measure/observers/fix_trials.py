"""Runs a healthcheck in a task before it is advised. Nothing is run in an existing swarm's containers."""

from __future__ import annotations

import contextlib
import dataclasses
import time
from collections.abc import Sequence
from typing import Any

from pytest_swarm.analysis.causes.healthchecks import Command, candidate_checks
from pytest_swarm.analysis.causes.service_facts import ServiceFacts
from pytest_swarm.cluster.inspection_errors import inspection_errors
from pytest_swarm.cluster.services.conditions import ApiObject
from pytest_swarm.cluster.swarm import Swarm
from pytest_swarm.load.launcher import has_local_network
from pytest_swarm.measure.observers.anonymous_requests import request_anonymously
from pytest_swarm.measure.observers.service_inspection import container_of
from pytest_swarm.runtime.host.engine_client import engine_errors
from pytest_swarm.runtime.waiting import DeadlineExceeded, Done, NotYet, wait_until

_CANNOT_RUN = (126, 127, 128)  # exit statuses of a command that the container lacks
_CHECK_SECONDS = 5.0
_ALL_CHECKS_SECONDS = 20.0


def with_trials(
    facts: ServiceFacts, swarm: Swarm, tasks: Sequence[ApiObject], paths: Sequence[str], hosts: Sequence[str]
) -> ServiceFacts:
    """Add the first healthcheck that passes in the first of `tasks`, and whether that can run a shell's wrapper."""
    facts = dataclasses.replace(facts, served_path=next(iter(paths), "/"))
    if not (tasks and has_local_network(swarm)):
        return facts
    with contextlib.suppress(*inspection_errors()):
        api = swarm.node_of(tasks[0]).client.api
        container = container_of(tasks[0])
        facts = dataclasses.replace(facts, has_shell=_exit_status(api, container, ("/bin/sh", "-c", "sleep 0")) == 0)
        if facts.listens:
            # A proxy's check must not depend on the services behind it.
            requested = paths if facts.speaks_http and not facts.is_proxy else ()
            if requested:
                responses = request_anonymously(swarm, tasks[0], facts.target_port, hosts[0], requested)
                unfit = {response.path for response in responses if response.rules_out_a_check}
                requested = [path for path in requested if path not in unfit]
            check = _first_passing(api, container, list(candidate_checks(facts.target_port, requested, hosts)))
            facts = dataclasses.replace(facts, check=check)
    return facts


def _first_passing(api: Any, container: str, candidates: Sequence[Sequence[Command]]) -> Command:
    """Return an empty command if all fail. When time runs out, only the last candidate is still tried."""
    missing: set[str] = set()
    deadline = time.monotonic() + _ALL_CHECKS_SECONDS
    for commands in candidates:
        if time.monotonic() > deadline and commands is not candidates[-1]:
            continue
        for check in [command for command in commands if command[0] not in missing]:
            status = _exit_status(api, container, check)
            if status == 0:
                return check
            if status in _CANNOT_RUN:
                missing.add(check[0])
            elif status is None or check[0] == "curl":
                break  # the route itself fails; other programs may only lack a module
    return ()


def _exit_status(api: Any, container: str, command: Command) -> int | None:
    """Run a command in a container and return its exit status, or None on timeout."""
    run = api.exec_create(container, list(command))["Id"]
    with contextlib.suppress(*engine_errors()):  # the exit status also shows a failure to start
        api.exec_start(run, detach=True)

    def exited() -> Done[int] | NotYet:
        status = api.exec_inspect(run)["ExitCode"]
        return NotYet("still running") if status is None else Done(int(status))

    with contextlib.suppress(DeadlineExceeded):
        return wait_until(exited, what="the healthcheck", timeout=_CHECK_SECONDS, interval=0.05)
    return None
