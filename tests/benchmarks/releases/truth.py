"""Establishes whether a release breaks the version beside it, with plain Docker and without the product.

Each application's `truth.py` has `FLOWS`, written with knowledge of its migrations, and may have `log_in`.
"""

from __future__ import annotations

import importlib
import time
from collections.abc import Iterator, Sequence
from pathlib import Path

from tests.benchmarks.releases.pairs import END_TO_END, Pair
from tests.benchmarks.releases.plain_stack import (
    PlainStack,
    address_of,
    is_running,
    last_exception,
    log_of,
    plain_stack,
)
from tests.benchmarks.releases.programs import ProgramError, run
from tests.benchmarks.releases.results import Break
from tests.benchmarks.releases.visitor import Flow, Server, UnexpectedResponseError

SCHEDULER_SECONDS = 30
"""Long enough for a scheduler to run its job."""


def establish(pair: Pair, compose: Path) -> list[Break]:
    """Return what breaks, each request once. Raises ProgramError if a version fails by itself."""
    with plain_stack(compose) as stack:
        breaks: dict[str, Break] = {}
        for found in _breaks(pair, stack, compose.parent):
            breaks.setdefault(found.what, found)
        return list(breaks.values())


def _breaks(pair: Pair, stack: PlainStack, folder: Path) -> Iterator[Break]:
    script = importlib.import_module(f"tests.benchmarks.releases.applications.{pair.application.name}.truth")
    flows: Sequence[Flow] = [_front_page, *script.FLOWS]
    if "db" in stack.services and not stack.becomes_healthy("db", database := stack.start("db")):
        raise ProgramError(f"the database did not start: {log_of(database)[-2000:]}")
    old = _deploy(stack, pair.old_image, cookies={})
    if hasattr(script, "log_in"):
        script.log_in(old)
    _require_control(flows, old)
    if pair.application.has_tests:
        # Not part of the truth: tests that fail by themselves would make a poor recording.
        run("env", f"BASE_URL={old.url}", *END_TO_END, folder=folder)
    scheduler = stack.start("scheduler") if "scheduler" in stack.services else ""
    if scheduler and _exits(scheduler):
        raise ProgramError(f"the scheduler fails before the release: {log_of(scheduler)[-2000:]}")

    new = _deploy(stack, pair.new_image, old.cookies)
    yield from _failures(flows, old, old, "old, after the migration")
    _require_control(flows, new)
    yield from _failures(flows, new, old, "old, after new")
    yield from _failures(flows, old, new, "new, after old")
    if scheduler and _exits(scheduler):
        yield Break("scheduler", "old, after the migration", exception=last_exception(scheduler))

    restarted = stack.start("web", pair.old_image)
    if stack.becomes_healthy("web", restarted):
        yield from _failures(flows, new, _server(restarted, old.cookies), "old, restarted")
    else:
        yield Break("start", "old, restarted", exception=last_exception(restarted))


def _deploy(stack: PlainStack, image: str, cookies: dict[str, str]) -> Server:
    if "migrate" in stack.services:
        stack.complete("migrate", image)
    container = stack.start("web", image)
    if not stack.becomes_healthy("web", container):
        raise ProgramError(f"{image} did not start: {log_of(container)[-2000:]}")
    return _server(container, cookies)


def _server(container: str, cookies: dict[str, str]) -> Server:
    return Server(container, f"http://{address_of(container)}:8000", cookies)


def _front_page(first: Server, second: Server) -> None:
    try:
        second.anonymous().get("/")
    except UnexpectedResponseError as error:
        if error.status >= 400:
            raise


def _failures(flows: Sequence[Flow], first: Server, second: Server, where: str) -> Iterator[Break]:
    for flow in flows:
        started = time.time()
        try:
            flow(first, second)
        except UnexpectedResponseError as error:
            yield Break(error.request, where, error.status, last_exception(error.server.container, started))


def _require_control(flows: Sequence[Flow], server: Server) -> None:
    if failures := list(_failures(flows, server, server, server.container)):
        raise ProgramError(f"a version fails by itself, so the truth script is wrong: {failures}")


def _exits(container: str) -> bool:
    deadline = time.monotonic() + SCHEDULER_SECONDS
    while is_running(container) and time.monotonic() < deadline:
        time.sleep(1)
    return not is_running(container)
