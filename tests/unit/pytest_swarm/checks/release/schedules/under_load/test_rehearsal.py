"""The rehearsal of a scripted stack, from its call graph to the verdict: proxy -> api -> stock -> db."""

import contextlib
import dataclasses
import itertools
from types import SimpleNamespace as Fake
from unittest import mock

import pytest
from msgspec import structs

from pytest_swarm.analysis.audits.collection import Audits
from pytest_swarm.analysis.audits.rehearsal import RehearsalAudit
from pytest_swarm.analysis.audits.shutdown import Exemption, ShutdownAudit, ShutdownFault, TaskStop
from pytest_swarm.analysis.causes.advice import Cause
from pytest_swarm.analysis.causes.service_facts import PHP_FPM, TaskFacts
from pytest_swarm.checks.release.probes.locust.control import ControlSweep
from pytest_swarm.checks.release.stages.swarm import stage
from pytest_swarm.checks.release.stages.swarm.call_graph import Call, CallGraph
from pytest_swarm.checks.release.steps.rehearsal import copy_stop, decisions, rehearser
from pytest_swarm.checks.release.steps.rehearsal.copy_stop import StoppedCopy
from pytest_swarm.checks.shutdown.check import add_audit
from pytest_swarm.runtime import clock
from pytest_swarm.runtime.messages import KEYWORDS
from pytest_swarm.runtime.progress import Progress
from pytest_swarm.verdict.conclusion import verdict_of
from pytest_swarm.verdict.model import Step as ReleaseStep
from swarm_loadgen.sweep.messages import Step
from tests.unit.pytest_swarm.checks.release.scripted_locust import record
from tests.unit.pytest_swarm.checks.release.scripted_stack import nothing
from tests.unit.pytest_swarm.verdict.releases import MIGRATION, UPDATE, of_one_service, release

NAMES = ("proxy", "api", "stock", "db")
FAULT = ShutdownFault(code="exits-at-once", title="the server exits", seen="", cost="", fix="Wait.")
STOP = TaskStop(signal="SIGTERM", exit_seconds=0.1, exit_code=0, was_killed=False, abandoned=3, completed=0, rejected=0)
REHEARSED = ShutdownAudit(service="stock", not_tested=Exemption.REHEARSED)


def step(status=200, began=0.0, ended=1.0, method="GET"):
    request = dataclasses.replace(record("/buy", status, at=began), method=method)
    return Step("a", "Fan.buy", [request], began=began, ended=ended)


@dataclasses.dataclass
class Stack:
    patch: object
    changed: tuple = ("stock",)
    has_streams: bool = False
    is_direct: bool = False
    stateless: tuple = ("proxy", "api", "stock")
    cuts: object = ()
    """Whether each stop cuts a request."""
    cut_request_is_late: bool = False
    fails_after: str = ""
    """The event after which every sweep fails."""
    is_overloaded_from: int = 99
    """The number of the first burst of requests that fails without a stop."""
    is_reached: bool = True
    connections: int = 1
    failing: tuple = ()
    """The Locust tasks that fail on the new version."""
    task: TaskFacts = dataclasses.field(default_factory=TaskFacts)
    command: str = "stock"
    back_ends: tuple = ()
    """Further ones that api calls."""

    def rehearse(self, *, is_rolled_back=False):
        self.events = []
        self.sweeps = 0
        self._cuts = iter(self.cuts)
        self._bursts = itertools.count(1)
        ticks = itertools.count(100)
        self.patch.setattr(clock, "now", lambda: float(next(ticks)))
        self.patch.setattr(rehearser, "time", Fake(monotonic=clock.now, sleep=nothing))
        self.patch.setattr(stage, "SwarmCopy", self._copy)
        self.patch.setattr(rehearser, "stop_copy", self._stop)
        self.patch.setattr(stage.SwarmStage, "_await", nothing)
        self.patch.setattr(copy_stop, "inspected_stop", lambda *_: self.task)
        self.patch.setattr(copy_stop, "read_proc", lambda *_: self.command.replace(" ", "\0"))
        self.patch.setattr(rehearser, "update_timeout", nothing)
        self.patch.setattr(rehearser, "speaks_http_on", lambda _, task, port: port != 9090)
        self.patch.setattr(rehearser, "logged_error", lambda _, key, *__: "transport is closing" * (key == "api"))
        services = {name: self._service(name) for name in (*NAMES, *self.back_ends)}
        changes = {name: Fake(new_spec=services[name].inspect()["Spec"]) for name in self.changed}
        calls = [Call("proxy", "api", 80), Call("api", "stock", 9090, self.is_direct)]
        calls += [Call("api", name, 80) for name in self.back_ends]
        graph = CallGraph(calls, ["db"], NAMES[:3] + self.back_ends, self.stateless + self.back_ends)
        steps = [step(method="WS" if self.has_streams else "GET"), dataclasses.replace(step(), task="Bot.poll")]
        control = ControlSweep(steps, (), status_only=True)
        files = Fake(
            new_control=control, new_tasks=["Fan.buy", "Bot.poll"], repeating=self._repeating, run_once=self._run_once
        )
        files.redirect_repetitions = nothing
        load = Fake(entrance=services["proxy"], workload=Fake(scheme="http", port=80))
        staged = Fake(services=services, changes=changes, added={})
        cluster = Fake(progress=Progress(None))
        copies = stage.SwarmStage(cluster, staged, load.entrance, load.workload)
        copies.graph = graph
        own = rehearser.Rehearser(cluster, staged, load, files, copies, self.failing)
        own.run(is_rolled_back=is_rolled_back)
        self.audit = RehearsalAudit(services=tuple(own.results(None)))
        self.outcomes = {each.service: each.outcome for each in self.audit.services}
        return self

    def verdict(self, budget="lost=0,abandoned=0", checked=REHEARSED, losses=()):
        result = release(Audits(rehearsal=self.audit), *losses, budget=budget, operations=(MIGRATION, UPDATE))
        causes = tuple(dataclasses.replace(cause, full_name="stock") for cause in result.causes)
        verdicts = tuple(each for each in result.verdicts if each.key != "abandoned")
        result = dataclasses.replace(result, verdicts=verdicts, inferred=causes, measures_update=True)
        self.result = add_audit(of_one_service(result), checked)
        conclusion, problems = verdict_of(self.result, KEYWORDS)
        return conclusion.safety[ReleaseStep.ROLLOUT], [problem.title for problem in problems], conclusion

    def _service(self, name):
        spec = {"Name": name, "Labels": {"team": "a"}, "TaskTemplate": {"ContainerSpec": {}}}
        task = {"ID": name, "DesiredState": "running", "Status": {"State": "running"}}
        service = Fake(name=name, id=name, deployment=Fake(stack="", publish={80: 80}), tasks=lambda: [task])
        service.inspect = lambda: {"Spec": spec}
        service.reconfigure = lambda change: spec.update(change(spec))
        service.wait_converged = lambda **_: self.events.append(f"replace {name}")
        return service

    def _stop(self, copy, name, grace):
        self.events.append(f"stop {name}")
        self._is_cut = next(self._cuts, False)
        return StoppedCopy("SIGTERM", clock.now(), clock.now(), clock.now(), 0, self.connections)

    def _copy(self, _cluster, _label, services, *_):
        names = [service.name for service in services]
        self.events.append(f"copy {' '.join(names)}")
        copy = mock.Mock(address="copy:80")
        copy.ids = {name: name for name in names}
        copy.containers = {name: Fake(task={}, ports=lambda: {9090}) for name in names}
        copy.reached_services = lambda: set(names) if self.is_reached else set()
        return copy

    @contextlib.contextmanager
    def _repeating(self, tasks, target):
        self._is_cut = False
        self.repeated = set(tasks)
        began = clock.now()
        steps = [step(500, began, began)] if next(self._bursts) >= self.is_overloaded_from else []
        yield steps
        steps.append(step(200, began, clock.now()))
        if self._is_cut:
            steps.append(step(500, clock.now() if self.cut_request_is_late else began, clock.now()))

    def _run_once(self, target, left_out):
        self.sweeps += 1
        of_copy = itertools.takewhile(lambda event: not event.startswith("copy"), reversed(self.events))
        return [step(500 if self.fails_after in of_copy else 200)]


@pytest.fixture
def stack(monkeypatch):
    return lambda **script: Stack(monkeypatch, **script)


@pytest.mark.parametrize(
    ("script", "events"),
    [
        ({"changed": ()}, []),
        ({}, ["copy proxy api stock", "stop stock"]),
        ({"changed": ("api",)}, ["copy proxy api stock", "stop stock"]),
        ({"changed": ("api",), "stateless": ("api",)}, []),
        ({"changed": ("api",), "stateless": ("api",), "has_streams": True}, ["copy proxy api", "stop api"]),
        ({"changed": ("api",), "has_streams": True}, ["copy proxy api stock", "stop stock", "stop api"]),
        ({"changed": ("api",), "is_direct": True}, ["replace stock"]),
        ({"changed": ("api",), "is_direct": True, "stateless": ()}, []),
        ({"changed": ("api", "stock"), "is_direct": True}, ["copy proxy api stock", "stop stock", "replace stock"]),
        ({"changed": ("api",), "is_reached": False}, ["copy proxy api stock", "replace stock"]),
        ({"changed": ("db",), "has_streams": True}, []),
    ],
)
def test_what_is_stopped_and_replaced(stack, script, events):
    rehearsed = stack(**script).rehearse()

    assert rehearsed.events == events
    kinds = [stop.kind for each in rehearsed.audit.services for stop in each.stops]
    assert kinds.count("replacement") == events.count("replace stock")
    assert set(rehearsed.outcomes.values()) <= {"passed"}
    assert rehearsed.verdict()[:2] == ("safe", [])


@pytest.mark.parametrize(
    ("cuts", "outcome", "safety"),
    [
        ([False], "passed", "safe"),
        ([True, True], "abandons", "unsafe"),
        ([True, False, True], "abandons", "unsafe"),
        ([True, False, False], "unconfirmed", "suspect"),
    ],
)
def test_a_failure_at_a_stop_must_recur(stack, cuts, outcome, safety):
    rehearsed = stack(cuts=cuts).rehearse()

    assert rehearsed.events.count("stop stock") == len(cuts)
    assert (rehearsed.outcomes, rehearsed.verdict()[0]) == ({"stock": outcome}, safety)


def test_many_back_ends_take_one_round(stack):
    rehearsed = stack(changed=("api",), back_ends=("mail", "tax")).rehearse()

    assert rehearsed.events == ["copy proxy api mail stock tax", "stop tax", "stop stock", "stop mail"]
    assert (rehearsed.sweeps, list(rehearsed.outcomes.values())) == (1, ["passed"] * 3)


@pytest.mark.parametrize("culprit", ["mail", "stock", "tax"])
def test_among_many_back_ends_only_the_one_that_is_not_followed_is_blamed(stack, culprit):
    rehearsed = stack(changed=("api",), back_ends=("mail", "tax"), fails_after=f"stop {culprit}").rehearse()

    assert [name for name, outcome in rehearsed.outcomes.items() if outcome != "passed"] == [culprit]
    assert rehearsed.verdict()[1] == [f"The new api keeps failing after a task of {culprit} has stopped"]


def test_a_faulty_stop_counts_as_abandoned_and_not_as_lost(stack):
    rehearsed = stack(cuts=[True, True]).rehearse()

    assert rehearsed.verdict()[1] == ["Requests fail when the new stock stops, as it will in the next release"]
    assert [str(limit) for limit in rehearsed.result.broken] == ["abandoned: allowed 0, seen 1"]
    assert "api: transport is closing" in rehearsed.result.explain()


def test_a_faulty_stop_fails_by_default(stack):
    safety, problems, conclusion = stack(cuts=[True, True]).rehearse().verdict("lost=0")

    assert (safety, len(problems), conclusion.warnings) == ("unsafe", 1, ())


def test_an_accepted_faulty_stop_warns(stack):
    safety, problems, conclusion = stack(cuts=[True, True]).rehearse().verdict("abandoned=any")

    assert (safety, problems) == ("suspect", [])
    assert conclusion.warnings[0].endswith("GET /buy returns 500")


def faulty(service):
    return ShutdownAudit(service=service, abandoned=3, fault=FAULT, stops=(STOP, STOP))


@pytest.mark.parametrize(
    ("script", "service", "problems", "abandoned"),
    [
        ({"cuts": [True, True]}, "stock", 1, 3),
        ({"cuts": [True, True]}, "old_stock", 2, 4),
        ({"changed": ("api",), "fails_after": "stop stock"}, "stock", 2, 4),
    ],
    ids=["the same stop", "another service", "its client"],
)
def test_a_stop_that_the_shutdown_check_fails_too_is_one_problem(stack, script, service, problems, abandoned):
    rehearsed = stack(**script).rehearse()

    assert len(rehearsed.verdict(checked=faulty(service))[1]) == problems
    assert [limit.seen for limit in rehearsed.result.broken] == [abandoned]
    assert ("in the rehearsal, GET /buy returns 500" in rehearsed.result.explain()) is (problems == 1)


def test_an_accepted_stop_that_the_shutdown_check_fails_too_is_one_warning(stack):
    safety, _, conclusion = stack(cuts=[True, True]).rehearse().verdict("abandoned=any", faulty("stock"))

    (warning,) = [warning for warning in conclusion.warnings if "GET /buy" in warning]
    assert safety == "suspect"
    assert FAULT.title in warning
    assert "in the rehearsal, GET /buy returns 500" in warning


def test_the_stop_of_an_unchanged_back_end_is_no_fault_of_the_release(stack):
    assert stack(changed=("api",), cuts=[True, True]).rehearse().outcomes == {"stock": "passed"}


@pytest.mark.parametrize(("changed", "outcome"), [("api", "passed"), ("stock", "abandons")])
def test_only_an_http_server_may_lose_the_race_of_a_keep_alive_connection(stack, changed, outcome):
    script = {"has_streams": True, "stateless": (), "cuts": [True, True], "cut_request_is_late": True}

    assert stack(changed=(changed,), **script).rehearse().outcomes == {changed: outcome}


@pytest.mark.parametrize(
    ("script", "title"),
    [
        ({"fails_after": "stop stock"}, "The new api keeps failing after a task of stock has stopped"),
        (
            {"fails_after": "replace stock", "is_direct": True},
            "The new api keeps failing after the tasks of stock have been replaced",
        ),
    ],
)
def test_a_client_must_follow_its_back_end(stack, script, title):
    assert stack(changed=("api",), **script).rehearse().verdict()[:2] == ("unsafe", [title])


@pytest.mark.parametrize(
    ("script", "is_rolled_back", "reason"),
    [
        ({"is_reached": False}, False, "no request of the Locust file reached its copy"),
        ({"connections": 0}, False, "none of its stops met an open connection"),
        ({"cuts": [True, True], "is_overloaded_from": 2}, False, "its copy also fails without a stop"),
        ({"changed": ("api",), "is_direct": True}, True, "the new version of its clients no longer runs"),
    ],
)
def test_without_evidence_the_release_is_only_partly_tested(stack, script, is_rolled_back, reason):
    safety, problems, conclusion = stack(**script).rehearse(is_rolled_back=is_rolled_back).verdict()

    assert (safety, problems) == ("partly tested", [])
    assert any(f"the next update of stock was not rehearsed: {reason}" in note for note in conclusion.notes)


def test_a_failure_from_before_the_signal_is_not_the_stops(stack):
    assert stack(cuts=[True, True], is_overloaded_from=1).rehearse().outcomes == {"stock": "passed"}


@pytest.mark.parametrize(
    ("fields", "texts"),
    [
        ({"error": Fake(kind="EOFError", message="")}, ["Fan.buy raises EOFError"]),
        ({"is_cut": True}, ["Fan.buy does not end within 20 s"]),
        ({"is_cut": True, "records": [record("/buy", 500)]}, ["GET /buy returns 500"]),
        ({"is_cut": True, "records": [record("/buy", 429)]}, []),
    ],
)
def test_a_task_can_fail_without_a_request(fields, texts):
    steps = [dataclasses.replace(step(), **{"records": [], **fields})]

    failures = decisions.failures_in(steps, ControlSweep([step()], (), status_only=True))

    assert [failure.text for failure in failures] == texts


def test_the_slowest_tasks_get_the_users():
    steps = [dataclasses.replace(step(ended=number), task=str(number)) for number in range(1, 21)]

    assert decisions.tasks_to_repeat(steps[:5], "12345") == list("543215432154")
    assert decisions.tasks_to_repeat(steps, [each.task for each in steps]) == [str(n) for n in range(20, 8, -1)]


@pytest.mark.parametrize("failing", ["Bot.poll", "Bot.on_start"])
def test_the_tasks_that_still_pass_rehearse_the_stop(stack, failing):
    rehearsed = stack(failing=(failing,)).rehearse()

    assert (rehearsed.repeated, rehearsed.outcomes) == ({"Fan.buy"}, {"stock": "passed"})
    assert any("without the failing Bot.poll" in fact for fact in rehearsed.verdict()[2].facts)


def test_the_stack_keeps_its_tasks_while_a_failure_awaits_its_experiments(stack):
    rehearsed = stack(changed=("api",), is_direct=True, failing=("Bot.poll",)).rehearse()

    assert (rehearsed.events, rehearsed.outcomes) == ([], {"stock": "untested"})


@pytest.mark.parametrize(
    ("script", "fix"),
    [
        (
            {"task": TaskFacts(server=PHP_FPM, signal="SIGQUIT", grace_seconds=0)},
            "= 5s` under [global] in its configuration.",
        ),
        ({"task": TaskFacts(server=PHP_FPM)}, "stop_signal: SIGQUIT"),
        ({"task": TaskFacts(is_behind_shell=True)}, "use `exec`"),
        ({"command": "/usr/bin/uwsgi --socket :9090"}, "die-on-term"),
        ({"command": "gunicorn shop:app"}, "let stock refuse new work"),
    ],
)
def test_a_known_server_gets_its_own_fix(stack, script, fix):
    rehearsed = stack(cuts=[True, True], **script).rehearse()
    rehearsed.verdict()

    (problem,) = verdict_of(rehearsed.result, KEYWORDS)[1]
    assert fix in problem.fix + problem.config


CUT_AT_STOP = [(Cause.STOPPED_BUSY, range(160, 162))]


def test_what_the_load_lost_at_the_same_stop_is_one_problem(stack):
    rehearsed = stack(cuts=[True, True], task=TaskFacts(server=PHP_FPM, signal="SIGQUIT")).rehearse()
    rehearsed.verdict(losses=CUT_AT_STOP)

    (problem,) = verdict_of(rehearsed.result, KEYWORDS)[1]
    assert (problem.code, problem.lost) == ("stopped-in-flight", 2)
    assert "process_control_timeout" in problem.fix
    assert any("in the next release" in evidence.text for evidence in problem.evidence)


def test_a_stop_that_has_passed_gets_no_advice_to_be_graceful(stack):
    rehearsed = stack().rehearse()
    rehearsed.verdict(losses=CUT_AT_STOP)

    (problem,) = verdict_of(rehearsed.result, KEYWORDS)[1]
    assert problem.fix.startswith("If this release fixes the stop")


def test_a_server_that_fails_the_rehearsal_is_not_called_graceful(stack):
    passed = ShutdownAudit(service="stock", request="GET /", stops=(structs.replace(STOP, abandoned=0),))

    _, problems, conclusion = stack(cuts=[True, True]).rehearse().verdict(checked=passed)

    assert len(problems) == 1
    assert not any("graceful" in line for line in (*conclusion.facts, *conclusion.notes))
