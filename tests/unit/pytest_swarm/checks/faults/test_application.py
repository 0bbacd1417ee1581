"""The trials after a recovery, and the search for their cure, on a scripted stack: proxy -> web -> api -> db."""

import dataclasses
from types import SimpleNamespace as Fake
from unittest import mock

import pytest

from pytest_swarm.analysis.audits.faults import ApplicationRecovery, Cure
from pytest_swarm.analysis.load_settings.settings import LoadSettings, parse_settings
from pytest_swarm.analysis.task_lifetimes import Transition
from pytest_swarm.checks.faults import application
from pytest_swarm.checks.faults.application import ApplicationCheck, NotChecked, check_errors
from pytest_swarm.cluster.services.conditions import OperationFailed
from pytest_swarm.load.generator import InvalidRun, LoadFailed
from pytest_swarm.load.user_file import UserFileGenerator
from pytest_swarm.measure.result import MeasureConfig
from pytest_swarm.runtime.progress import Progress
from pytest_swarm.runtime.waiting import DeadlineExceeded
from tests.unit.pytest_swarm.checks.faults.test_lasting_failures import request

PORTS = {"proxy": {80}, "web": {8000}, "api": {9000}, "unused": {7000}, "worker": set(), "db": {5432}}
CALLERS = {"web": ["proxy", "web"], "api": ["web"], "db": ["api", "worker"]}
DISTURBED = 10
FAILURE = "1 of 1 requests failed, such as GET /: status 500"


class Service:
    is_declared_one_shot = False
    deployment = Fake(stack="")

    def __init__(self, name, restarted):
        self.name = self.id = name
        self.state = "running"
        self.transitions = []
        self.start(0)
        self._restarted = restarted

    def start(self, time, version="1"):
        self.transitions.append(Transition(time, f"task-{time}", 1, "n1", "running", "running", version=version))

    def tasks(self):
        return [{"DesiredState": "running", "Status": {"State": self.state}}]

    def update(self, force):
        self._restarted += [self.name] * force


class Stack:
    def __init__(self, patch, folder):
        self.restarted = []
        self.services = {name: Service(name, self.restarted) for name in PORTS}
        self.cluster = Fake(services=list(self.services.values()), progress=Progress(None))
        self.entries = [request(1), request(40)]
        self.settings = LoadSettings()
        self.config = MeasureConfig("test", folder / "load1")
        self.now = 0
        self.respond = lambda: request(50)
        self.generator = mock.Mock(reader=Fake(records=lambda: [self.respond().record]))
        self.new_load = mock.Mock(side_effect=lambda *_, **__: Fake(generator=self.generator))
        connections = Fake(
            ports_of=lambda service: PORTS[service.name],
            reach=lambda service: service.name in CALLERS,
            callers_of=lambda service: [{"ServiceID": name} for name in CALLERS.get(service.name, ())],
        )
        patch.setattr(application, "RecentConnections", lambda cluster: cluster is self.cluster and connections)
        patch.setattr(application, "ServiceLoad", self.new_load)
        patch.setattr(application, "_TRIAL_SECONDS", 1)
        patch.setattr(application, "time", Fake(monotonic=lambda: self.now, sleep=self._sleep))

    def _sleep(self, seconds):
        self.now += seconds

    def fail_while(self, is_failing):
        self.respond = lambda: request(50, 500 if is_failing() else 200)

    def check(self):
        ledger = Fake(entries=self.entries, lost=sum(entry.is_lost for entry in self.entries))
        result = Fake(ledger=ledger, settings=self.settings, config=self.config)
        return ApplicationCheck(self.cluster, result, self.services["web"], self.services["proxy"], DISTURBED).run()


@pytest.fixture
def stack(monkeypatch, tmp_path):
    return Stack(monkeypatch, tmp_path)


@pytest.mark.parametrize(("seconds", "cure"), [(0, Cure.NOT_NEEDED), (20, Cure.NOT_NEEDED), (21, Cure.RESTART)])
def test_requests_may_fail_for_twenty_seconds(stack, seconds, cure):
    stack.fail_while(lambda: stack.now < seconds)

    assert stack.check().cure is cure


@pytest.mark.parametrize(
    ("cured_by", "restarted", "dependencies"),
    [("web", ("proxy", "web"), ()), ("api", ("proxy", "web", "api"), ("db",))],
)
def test_the_servers_are_restarted_from_the_outside_until_one_cures(stack, cured_by, restarted, dependencies):
    stack.services["web"].start(20)
    stack.services["db"].start(20)
    stack.fail_while(lambda: cured_by not in stack.restarted)

    assert stack.check() == ApplicationRecovery(
        cure=Cure.RESTART, failure=FAILURE, dependencies=dependencies, restarted=restarted
    )


def test_a_restart_gets_a_second_trial(stack):
    trials = iter([True, False])
    stack.fail_while(lambda: not stack.restarted or next(trials))

    assert stack.check().restarted == ("proxy",)


@pytest.mark.parametrize(("is_web_broken", "restarted"), [(False, ("proxy", "web", "api")), (True, ("proxy",))])
def test_the_search_ends_without_a_cure_at_the_stores_or_at_a_failed_restart(stack, is_web_broken, restarted):
    stack.fail_while(lambda: True)
    if is_web_broken:
        stack.services["web"].update = mock.Mock(side_effect=OperationFailed("it does not start"))

    assert stack.check() == ApplicationRecovery(cure=Cure.NONE, failure=FAILURE, restarted=restarted)


@pytest.mark.parametrize(
    ("service", "starts", "has_cookies", "is_lost"),
    [
        ("db", [(20, "1")], True, True),
        ("db", [(20, "1")], False, False),
        ("api", [(20, "1")], True, False),
        ("db", [(20, "2")], True, False),
        ("db", [(DISTURBED, "1")], True, False),
        ("db", [(DISTURBED, "2"), (20, "2")], True, True),
        ("db", [(12, "1"), (14, "1"), (32, "1")], True, False),
    ],
    ids=["store", "no sessions", "no store", "updated", "earlier", "updated earlier", "restarted again"],
)
def test_earlier_users_have_lost_their_sessions_only_with_a_restarted_store(
    stack, service, starts, has_cookies, is_lost
):
    stack.settings = LoadSettings(cookies=has_cookies)
    stack.entries += [request(at, 403) for at in (24, 30, 36)]
    for start in starts:
        stack.services[service].start(*start)

    failure = "3 of 4 requests failed, such as GET /: status 403"
    lost = ApplicationRecovery(cure=Cure.NEW_USERS, failure=failure, dependencies=("db",))
    assert stack.check() == (lost if is_lost else ApplicationRecovery(cure=Cure.NOT_NEEDED))


@pytest.mark.parametrize(
    ("change", "reason"),
    [
        (lambda stack: stack.entries.pop(0), "no route had worked"),
        (lambda stack: stack.cluster.services.pop(0), "proxy has no running task"),
        (lambda stack: setattr(stack.services["web"], "state", "failed"), "web has no running task"),
        (lambda stack: setattr(stack, "respond", lambda: request(50, path="/other")), "none of the routes"),
    ],
)
def test_without_evidence_the_application_has_not_been_checked(stack, change, reason):
    change(stack)

    with pytest.raises(NotChecked, match=reason):
        stack.check()


@pytest.mark.parametrize("error", [NotChecked, DeadlineExceeded, InvalidRun, LoadFailed, OperationFailed])
def test_a_trial_that_cannot_run_is_no_error_of_the_test(error):
    assert issubclass(error, check_errors())


def test_a_folder_that_is_left_or_gone_does_not_prevent_a_trial(stack):
    folder = stack.config.results.with_name("load1-recovery")
    folder.mkdir()
    stack.generator.stop = folder.rmdir

    assert stack.check().cure is Cure.NOT_NEEDED


@pytest.mark.parametrize("limit", [{"requests": 900}, {"duration": 60, "rate": 5}])
def test_a_trial_is_a_short_load_of_new_users_that_leaves_no_files(stack, limit):
    stack.settings = parse_settings({"path": "/cart", **limit, "websocket": "/ws", "stream": "/events"})
    stack.settings = dataclasses.replace(stack.settings, first_source_port=40000)
    stack.generator.mock_add_spec(UserFileGenerator)

    stack.check()

    (cluster, measured, entrance), keywords = stack.new_load.call_args
    assert (cluster, measured.name, entrance.name) == (stack.cluster, "web", "proxy")
    workload = keywords["workload"]
    assert (workload.path, workload.is_open_ended, workload.websocket, workload.stream) == ("/cart", True, "", "")
    assert workload.first_source_port is None
    assert keywords["run_id"].startswith(f"{keywords['config'].name}-")
    assert keywords["config"].results == stack.config.results.with_name("load1-recovery")
    assert [call[0] for call in stack.generator.method_calls] == [
        "begin",
        "begin_baseline",
        "complete_baseline",
        "drain",
        "stop",
    ]
    assert not keywords["config"].results.exists()
