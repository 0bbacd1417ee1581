"""A notebook application with a worker and a back end, whose releases have one fault each, and its tests."""

from __future__ import annotations

import contextlib
import dataclasses
import functools
import http.client
import json
import time
from collections.abc import Callable, Iterator, Sequence
from pathlib import Path

from pytest_swarm.analysis.audits.collection import Audits
from pytest_swarm.analysis.audits.release.combinations import Outcome
from pytest_swarm.checks.release.plan import Choices, Layout
from pytest_swarm.checks.release.probes.replay.explorer import Scope
from pytest_swarm.checks.release.probes.replay.recording import Sources
from pytest_swarm.checks.release.schedules.side_by_side.control import Resources, record
from pytest_swarm.checks.release.schedules.side_by_side.steps import StartOver
from pytest_swarm.checks.release.stages.runner.junit_results import Case
from pytest_swarm.checks.release.stages.runner.suite import Suite, SuiteRun
from pytest_swarm.checks.release.stages.stages import Stages
from pytest_swarm.runtime.progress import Progress
from pytest_swarm.stack.client.transport import Upstream
from pytest_swarm.stack.client.versions import ServiceLine, Version
from tests.unit.pytest_swarm.checks.release.schedules.side_by_side.loopback import WORKLOAD, Loopback, check_release
from tests.unit.pytest_swarm.function_server import Received, Reply, function_server
from tests.unit.pytest_swarm.verdicts import audited, conclusion_of

TOKEN = "otter-swims-far-1234"
JSON = {"Content-Type": "application/json"}


@dataclasses.dataclass
class Stack:
    fault: str
    notes: list[dict] = dataclasses.field(default_factory=list)
    log: list[ServiceLine] = dataclasses.field(default_factory=list)
    services: int = 1
    """The version of the stack's own worker and back end."""
    is_migrated: bool = False
    has_new_started: bool = False
    step: str = ""
    old_notes: int = 0

    def on_step(self, name: str) -> None:
        self.step, self.old_notes = name, len(self.notes) if name == "migrate" else self.old_notes
        self.is_migrated, self.services = True, 2 if name == "update" else 1


class Task:
    def __init__(self, stack: Stack, version: int, has_back_end: bool) -> None:
        self.stack, self.version, self.has_back_end = stack, version, has_back_end
        self.is_early, self.own = not stack.is_migrated, set()
        stack.has_new_started |= version == 2

    def __call__(self, request: Received) -> Reply:
        stack, is_old = self.stack, self.version == 1
        broken = {
            "dropped column": stack.is_migrated and is_old and request.method == "POST",
            "prepared statement": stack.is_migrated and self.is_early and request.path != "/",
            "new enum value": stack.has_new_started and is_old and request.path.startswith("/notes/"),
            "one error": stack.is_migrated
            and request.path == "/"
            and not any("Lookup" in each.text for each in stack.log),
            "unasserted error": stack.is_migrated and is_old and request.path == "/",
            "new kind": is_old and request.path == "/" and any(each and each["by"] == 2 for each in stack.notes),
        }
        if broken.get(stack.fault):
            self.log("web", self.version, f"LookupError: {stack.fault} for {TOKEN}")
            return 500, JSON, "{}"
        if request.method == "DELETE":
            stack.notes[int(request.path.rpartition("/")[2])] = {}
            return 200, JSON, "{}"
        return self.create() if request.method == "POST" else self.read(request.path)

    def log(self, service: str, version: int | None, line: str) -> None:
        self.stack.log.append(ServiceLine(time.time(), line, str, service, version and version == 2))

    def create(self) -> Reply:
        stack, fault = self.stack, self.stack.fault
        back_end = self.version if self.has_back_end else stack.services
        is_lost = (fault == "job signature" and stack.services != self.version) or (
            fault == "service contract" and back_end != self.version
        )
        is_lost |= fault == "duplicate work" and stack.step == "start workers"
        if fault == "silent job" and stack.services < self.version:
            self.log("worker", stack.services, f"TypeError: mail() takes 1 argument, job {len(stack.notes)}")
        if fault == "kept worker" and self.version == 2:
            self.log("mailer", None, "KeyError: 'locale'")
        if fault == "silent sql" and stack.is_migrated and self.version == 1:
            self.log("db", None, '2026-01-01 [7] ERROR:  column "legacy" does not exist at character 8')
        if fault.startswith("stale plan") and stack.is_migrated and self.is_early:
            self.log("db", None, "2026-01-01 [7] ERROR:  cached plan must not change result type")
            self.is_early = False
            if fault == "stale plan":
                return 500, JSON, "{}"
        if fault == "noisy new" and self.version == 2:
            self.log("web", 2, "ImportError: no optional accelerator")
        self.log("web", self.version, f"ConnectionError: no mail server for note {len(stack.notes)}")
        if fault == "quota" and len(stack.notes) >= 11:
            return 400, JSON, "{}"
        self.own.add(len(stack.notes))
        stack.notes.append({"by": self.version, "ok": not is_lost and (fault, self.version) != ("wrong value", 2)})
        folder = "/-/pages" if (fault, self.version) == ("moved page", 2) else "/notes"
        return 201, {"Location": f"{folder}/{len(stack.notes) - 1}"}, ""

    def read(self, path: str) -> Reply:
        fault = self.stack.fault
        if path == "/":
            return 200, JSON, "{}"
        if path.endswith("/999"):
            return 401, JSON, "{}"
        if path.endswith("/preview"):
            return 404, JSON, "{}"
        number = int(path.rpartition("/")[2])
        if (path.startswith("/-/") and self.version == 1) or (fault == "local state" and number not in self.own):
            return 404, JSON, "{}"
        note, is_old = dict(enumerate(self.stack.notes)).get(number), number < self.stack.old_notes
        if not note or (is_old and fault == "deleted rows"):
            return 404, JSON, "{}"
        if is_old and (fault, self.version) == ("old rows", 2):
            return 500, JSON, "{}"
        if is_old and (fault, self.stack.step, self.version) == ("converted rows", "rollback", 1):
            return 500, JSON, "{}"
        if fault == "sessions" and note["by"] > self.version:
            return 401, JSON, "{}"
        if fault == "both formats" and note["by"] != self.version:
            return 500, JSON, "{}"
        is_missed = fault == "missed rows" and note["by"] < self.version
        return 200, JSON, json.dumps({"ok": note["ok"] and not is_missed})


def send(base_url: str, method: str, path: str) -> tuple[str, bytes]:
    with contextlib.closing(http.client.HTTPConnection(base_url.removeprefix("http://"), timeout=10)) as connection:
        connection.request(method, path, headers={"Authorization": f"Bearer {TOKEN}"})
        response = connection.getresponse()
        return response.getheader("Location", ""), response.read()


def note_is_saved(base_url: str) -> bool:
    location = send(base_url, "POST", "/notes")[0]
    return bool(location) and json.loads(send(base_url, "GET", location)[1]).get("ok", False)


def home_is_requested(base_url: str) -> bool:
    return bool(send(base_url, "GET", "/"))


def named(name: str, test: Callable) -> Callable:
    (copy := functools.partial(test)).__name__ = name
    return copy


def run_test(test: Callable, base_url: str) -> Case:
    """A test returns whether it has passed, None to skip itself, or the place of its failure."""
    started, result = time.time(), test(base_url)
    outcome = {True: Outcome.PASSED, None: Outcome.SKIPPED}.get(result, Outcome.FAILED)
    return Case(test.__name__, outcome, f"assert False, {TOKEN}\nmore", started, time.time(), place=str(result))


@contextlib.contextmanager
def checking() -> Iterator[Callable[..., Audits]]:
    def run(
        fault: str,
        *tests: Callable,
        new: Sequence[Callable] | None = None,
        layout: dict | None = None,
        task: type[Task] = Task,
        has_fresh: bool = True,
        can_select: bool = True,
        stops: bool = False,
        **choices: object,
    ) -> Audits:
        """`new` are the tests of the new version. `run.stacks` counts the stacks that were started."""

        def run_suite(suite: Suite, base_url: str) -> SuiteRun:
            own = new if suite.is_new else tests or (note_is_saved, home_is_requested)
            chosen = [each for each in own if not suite.only or each.__name__ in [one.name for one in suite.only]]
            return SuiteRun([run_test(each, base_url) for each in chosen], 0, len(chosen) / len(own), can_select)

        def deploy() -> Stages:
            def start(version: int, has_back_end: bool) -> Version:
                port = servers.enter_context(function_server(task(stack, version, has_back_end)))
                return Version(f"notes:{version}", Upstream("127.0.0.1", port))

            stack, given = Stack(fault), {"has_migration": True, "is_disposable": True, **(layout or {})}
            backend = Loopback(Layout("notes:1", "notes:2", **given), start, stack.log, stack.on_step)
            backend.run_tests, run.stacks = run_suite, run.stacks + 1
            return Stages(backend)

        def attempt(not_repeating: frozenset[str]) -> Audits:
            run.backend = (stages := deploy()).backend
            sources = Sources("tests", paths=("/",), scope=Scope(allow_writes=True), old_folder=new and Path("old"))
            visit = record(stages, sources, WORKLOAD, Progress(None))
            resources = Resources(deploy if has_fresh else None, not_repeating)
            return check_release(stages, visit, Choices(**{"rollback": True, **choices}), resources, stops)[0]

        run.stacks = 0
        try:
            return attempt(frozenset())
        except StartOver as found:
            return attempt(found.tests)

    with contextlib.ExitStack() as servers:
        yield run


def notes_of(audits: Audits) -> tuple[str, ...]:
    return conclusion_of(audited(audits)).notes


ALL_SERVICES = {"workers": ("worker",), "back_ends": ("api",)}
