"""Observes the end of a container's startup, in which it may migrate, without relying on an entrance."""

from __future__ import annotations

import contextlib
import re
import time
from collections.abc import Collection
from concurrent.futures import ThreadPoolExecutor

from pytest_swarm.checks.release.stages.compose.containers import Task
from pytest_swarm.checks.release.stages.compose.stack import ComposeStack
from pytest_swarm.cluster.services.task_ports import client_ports
from pytest_swarm.runtime.waiting import DeadlineExceeded, Done, NotYet, wait_until
from pytest_swarm.stack.accessories import is_store
from pytest_swarm.stack.database.container_access import read_errors

_QUIET_SECONDS = 4.0
_SAMPLE_SECONDS = 0.25
_PAUSE = re.compile(r"\bsleep \d\d?$")
_PLACEHOLDER = re.compile(r"(?:\S*sh -c )?(?:exec )?(?:sleep \w+|tail -[fF] /dev/null)")


def is_placeholder(task: Task) -> bool:
    """Whether the container only waits for `docker compose exec`."""
    config = task.template.details["Config"]
    return bool(_PLACEHOLDER.fullmatch(" ".join([*(config["Entrypoint"] or ()), *(config["Cmd"] or ())])))


def runs_store(stack: ComposeStack, task: Task) -> bool:
    body = stack.project.before.configuration["services"].get(task.template.service, {})
    return is_store(body) or task.runs_database_server()


def wait_until_all_started(stack: ComposeStack, names: Collection[str], *, until_quiet: bool = False) -> None:
    """Wait for the stores, and then for the named services, which may seem idle until their stores listen."""
    tasks = [task for name, task in stack.live.items() if name in names]
    stores = [task for task in stack.live.values() if runs_store(stack, task)]
    with ThreadPoolExecutor(thread_name_prefix="startup") as threads:
        list(threads.map(lambda task: wait_until_started(stack, task), stores))
        list(threads.map(lambda task: wait_until_started(stack, task, until_quiet=until_quiet), {*tasks} - {*stores}))


def wait_until_started(stack: ComposeStack, task: Task, *, until_quiet: bool = False) -> bool:
    """Wait until the container serves, is healthy, exits, fails again or is idle. Return False on timeout."""
    failures = task.failures()
    seen = set[str]()
    active = time.monotonic()
    was_busy = False
    name = task.template.service

    def is_ready() -> bool:
        if runs_store(stack, task):
            wanted = _client_ports(task)
            return any(port in wanted or not wanted for port in stack.sockets_of(task).ports)
        if task.template.health_command and not task.health_failure(stack.project.confidential):
            return True
        return stack.serves_http(task, stack.sockets_of(task).ports)

    def has_started() -> Done[bool] | NotYet:
        nonlocal active, was_busy
        # The first failure may come from an attempt that began before the database was ready.
        has_ended = task.exit_code() is not None or task.failures() > failures + 1
        if has_ended or is_placeholder(task) or (not until_quiet and is_ready()):
            return Done(True)
        signs, is_busy = _activity(task, seen)
        if not signs <= seen or (is_busy and was_busy):
            active = time.monotonic()
        seen.update(signs)
        was_busy = is_busy
        return Done(True) if time.monotonic() - active > _QUIET_SECONDS else NotYet("it is still busy")

    with contextlib.suppress(DeadlineExceeded):
        return wait_until(has_started, what=f"{name} to start", timeout=stack.timeout, interval=_SAMPLE_SECONDS)
    return False


def _client_ports(task: Task) -> set[int]:
    config = task.template.details["Config"]
    exposed = [int(port.partition("/")[0]) for port in config.get("ExposedPorts") or ()]
    return client_ports(exposed, {"Command": config["Entrypoint"], "Args": config["Cmd"], "Env": config["Env"]})


def _activity(task: Task, seen: set[str]) -> tuple[set[str], bool]:
    """Return a container's commands, CPU times and log lines, and whether it is busy. Polling adds nothing new."""
    try:
        rows = task.template.engine.client.api.top(task.name, "-o pid,stat,time,args")["Processes"] or ()
        signs = {re.sub(r"\d+", "", line.text) for line in task.log(0.0, ())}
    except read_errors():  # it is restarting
        return set(), True
    is_busy = False
    for pid, state, seconds, command in rows:
        signs.add(sign := f"{seconds} {command}")
        # Only the first `sleep 10` is a wait for the database.
        if _PAUSE.search(command) and (sign not in seen or f"pause {pid}" in seen):
            signs.add(f"pause {pid}")
            is_busy = True
        is_busy |= state.startswith(("R", "D"))
    return signs, is_busy
