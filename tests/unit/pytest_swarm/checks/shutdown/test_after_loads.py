"""Which version of which service is tested after a load, and what the verdict then says."""

from __future__ import annotations

import dataclasses
import re
from types import SimpleNamespace
from unittest import mock

import pytest

from pytest_swarm import Result, ShutdownAudit
from pytest_swarm.analysis.audits.collection import Audits
from pytest_swarm.analysis.audits.downtime import DowntimeAudit, ServiceDowntime
from pytest_swarm.analysis.audits.rehearsal import RehearsalAudit, RehearsalOutcome, RehearsedService
from pytest_swarm.analysis.audits.shutdown import ShutdownFault, TaskStop
from pytest_swarm.analysis.budget import Budget
from pytest_swarm.analysis.causes.causes import Cause, LossCause
from pytest_swarm.analysis.task_lifetimes import Transition
from pytest_swarm.checks.shutdown import after_loads as shutdown
from pytest_swarm.checks.shutdown import earlier
from pytest_swarm.checks.shutdown.check import add_audit
from pytest_swarm.checks.shutdown.reach import ClientKind
from pytest_swarm.cluster.services.service_spec import Deployment
from pytest_swarm.runtime.messages import KEYWORDS
from pytest_swarm.verdict.conclusion import verdict_of
from pytest_swarm.verdict.model import Step
from tests.unit.pytest_swarm import proofs
from tests.unit.pytest_swarm.rollouts import STARTED, books, load_run
from tests.unit.pytest_swarm.verdict.releases import release

FAULT = ShutdownFault(code="exits-at-once", title="the server exits", seen="", cost="", fix="Wait.")
STOP = TaskStop(signal="SIGTERM", exit_seconds=0.1, exit_code=0, was_killed=False, abandoned=0, completed=9, rejected=0)
BEFORE, DURING, LATER = STARTED - 10, STARTED + 3, STARTED + 60
CLIENTS = {"metered": ClientKind.NONE, "proxied": ClientKind.WITHOUT_KEEP_ALIVE}
SOCKETS = {"web": "0: 00000000:0050 00000000:0000 0A", "db": "0: 00000000:1538 00000000:0000 0A", "worker": "sl"}


class FakeService:
    """Runs one task after another: each is an image, and when it started."""

    is_declared_one_shot = False
    published_ports = (80,)

    def __init__(self, name: str, *history: tuple[str, float]) -> None:
        self.id = self.name = name
        self.deployment = Deployment(history[0][0], name, publish={80: 80})
        self.transitions = []
        self._tasks = []
        for number, (image, started) in enumerate(history):
            self._tasks.append({"ID": str(number), "ServiceID": name, "Spec": {"ContainerSpec": {"Image": image}}})
            if number:
                self.transitions.append(Transition(started, str(number - 1), 1, "n1", "shutdown", "shutdown"))
            self.transitions.append(Transition(started, str(number), 1, "n1", "running", "running"))

    def tasks(self) -> list[dict]:
        return self._tasks

    def inspect(self) -> dict:
        return {"Spec": {"TaskTemplate": self._tasks[-1]["Spec"]}}


@pytest.fixture(autouse=True)
def image_ids(monkeypatch: pytest.MonkeyPatch) -> list[str]:
    """The last one is the content of every image."""
    ids = ["sha256:1"]
    monkeypatch.setattr(earlier, "_image_id", lambda *_: ids[-1])
    return ids


@pytest.fixture
def faulty(monkeypatch: pytest.MonkeyPatch) -> set[str]:
    """The images whose fabricated check fails."""
    images: set[str] = set()

    def check(swarm: object, subject, traffic: object) -> SimpleNamespace:
        image = subject.spec["TaskTemplate"]["ContainerSpec"]["Image"]
        found = {"fault": FAULT, "abandoned": 1} if image in images else {}
        audit = ShutdownAudit(service=subject.service.name, image=image, is_own_request=True, stops=(STOP,), **found)
        return SimpleNamespace(run=lambda: audit)

    monkeypatch.setattr(shutdown, "ShutdownTrial", check)
    monkeypatch.setattr(shutdown, "clients_of", lambda _, __, service, ___: CLIENTS.get(service.name, ClientKind.ANY))
    monkeypatch.setattr(shutdown, "listens", lambda *_: True)
    monkeypatch.setattr(shutdown.RecentConnections, "callers_of", lambda *_: ())
    monkeypatch.setattr(shutdown, "is_running", lambda _: True)
    monkeypatch.setattr(shutdown, "socket_tables", lambda _, task: SOCKETS.get(task["ServiceID"], SOCKETS["web"]))
    return images


def update(fates: dict[int, str] | None = None) -> Result:
    ledger, operation = books(60, fates)
    return load_run(ledger, [operation])


def checked(
    result: Result, measured: FakeService, *others: FakeService, archive: object = None, **keywords: object
) -> Result:
    swarm = SimpleNamespace(services=[*others, measured], network="network", nodes=[SimpleNamespace(address="n1")])
    vars(swarm).update(log_archive=archive or mock.Mock(), confidential=())
    return add_audit(result, shutdown.ShutdownAfterLoads(swarm).audit_of(result, measured, measured, **keywords))


@pytest.mark.parametrize(
    ("history", "tested"),
    [
        ([("web:2", DURING)], "web:2"),
        ([("web:2", DURING), ("web:1", DURING + 1)], "web:2"),
        ([("web:2", DURING), ("web:3", LATER)], "web:2"),
        ([("web:1", DURING)], "web:1"),
    ],
    ids=["update", "rolled back", "updated again later", "forced update"],
)
def test_the_version_that_the_load_introduced_is_tested(faulty: set[str], history: list, tested: str) -> None:
    web = FakeService("web", ("web:1", BEFORE), *history)

    assert checked(update(), web).audits.shutdown.image == tested


def test_a_stop_that_has_passed_in_a_twin_stands_only_for_its_own_service(faulty: set[str]) -> None:
    web, api = (FakeService(name, (f"{name}:1", BEFORE), (f"{name}:2", DURING)) for name in ("web", "api"))
    of_twin = ShutdownAudit(service="web", request="GET /twin", is_own_request=True, stops=(STOP,))
    result = dataclasses.replace(update(), audits=Audits(shutdown=of_twin))

    audits = checked(result, web, api).audits.shutdown.of_each_service()

    assert [(audit.service, audit.request) for audit in audits] == [("web", "GET /twin"), ("api", "")]


@pytest.mark.parametrize(
    ("target", "budget", "may_stop_tasks", "may_begin_with_copy"),
    [
        (shutdown.StopTarget.TASK, {"abandoned": "any"}, True, False),
        (shutdown.StopTarget.TASK_OR_COPY, {"abandoned": "any"}, True, True),
        (shutdown.StopTarget.COPY, {"abandoned": "any"}, False, True),
        (shutdown.StopTarget.TASK, {}, True, True),
        (shutdown.StopTarget.COPY, {}, False, True),
        (shutdown.StopTarget.TASK, {"abandoned": 0}, True, True),
        (shutdown.StopTarget.COPY, {"abandoned": 0}, False, True),
    ],
)
def test_the_target_decides_what_is_stopped_and_a_budget_that_needs_the_check_allows_a_copy(
    monkeypatch: pytest.MonkeyPatch,
    target: shutdown.StopTarget,
    budget: dict[str, object],
    may_stop_tasks: bool,
    may_begin_with_copy: bool,
) -> None:
    permissions = []

    def check(swarm: object, subject, traffic: object) -> SimpleNamespace:
        permissions.append((subject.may_stop_tasks, subject.may_begin_with_copy))
        return SimpleNamespace(run=lambda: ShutdownAudit(service="web"))

    monkeypatch.setattr(shutdown, "ShutdownTrial", check)
    result = update()
    result = dataclasses.replace(result, config=dataclasses.replace(result.config, budget=Budget.of(budget)))

    checked(result, FakeService("web", ("web:1", BEFORE), ("web:2", DURING)), target=target)

    assert permissions == [(may_stop_tasks, may_begin_with_copy)]


def test_an_obstacle_is_reported_instead_of_a_check(faulty: set[str]) -> None:
    web = FakeService("web", ("web:1", BEFORE), ("web:2", DURING))

    assert checked(update(), web, obstacle="it failed").audits.shutdown == ShutdownAudit(
        service="web", not_tested="it failed"
    )


def test_nothing_is_tested_without_a_change_or_after_a_mere_fault(faulty: set[str]) -> None:
    killed = dataclasses.replace(update().operations[0], is_fault=True)
    restarted = FakeService("web", ("web:1", BEFORE), ("web:1", DURING))

    assert checked(update(), FakeService("web", ("web:1", BEFORE))).audits.shutdown is None
    assert checked(dataclasses.replace(update(), operations=(killed,)), restarted).audits.shutdown is None


def test_without_the_check_a_release_passes_but_is_only_partly_tested() -> None:
    web = FakeService("web", ("web:1", BEFORE), ("web:2", STARTED + 16))
    check = shutdown.ShutdownAfterLoads(SimpleNamespace(services=[web]), is_turned_off=True)

    result = add_audit(release(), check.audit_of(release(), web, web))

    conclusion, _ = verdict_of(result, KEYWORDS)
    assert (result.status, conclusion.safety[Step.ROLLOUT]) == ("passed", "partly tested")
    assert "the shutdown of web was not tested: the shutdown check is turned off" in conclusion.notes
    assert check.audit_of(update(), updated("web"), web) is None


def updated(name: str) -> FakeService:
    return FakeService(name, (f"{name}:1", BEFORE), (f"{name}:2", DURING))


def under_budget() -> Result:
    result = update()
    return dataclasses.replace(result, config=dataclasses.replace(result.config, budget=Budget.of({"abandoned": 0})))


@pytest.mark.parametrize(
    ("callers", "order", "awaited"),
    [
        ({}, "web a b", []),
        ({"a": ["proxy"], "proxy": ["b"], "b": ["web"]}, "web b a", []),
        ({"a": ["b"], "b": ["a"]}, "web a b", ["a"]),
    ],
    ids=["independent", "through another service", "mutual"],
)
def test_callers_are_stopped_first_and_wait_only_for_what_they_call(faulty, monkeypatch, callers, order, awaited):
    stopped, waits, trial = [], [], shutdown.ShutdownTrial

    def callers_of(_, service):
        return [{"ServiceID": name} for name in callers.get(service.name, ())]

    monkeypatch.setattr(shutdown.RecentConnections, "callers_of", callers_of)
    monkeypatch.setattr(shutdown, "listens", lambda _, service: waits.append(service.name) or True)
    monkeypatch.setattr(shutdown, "ShutdownTrial", lambda *each: stopped.append(each[1].service.name) or trial(*each))

    checked(update(), updated("web"), updated("a"), updated("b"), FakeService("proxy", ("proxy:1", BEFORE)))

    assert (" ".join(stopped), waits) == (order, awaited)


def test_only_the_changed_services_are_tested(faulty: set[str]) -> None:
    audit = checked(update(), FakeService("web", ("web:1", BEFORE)), updated("api")).audits.shutdown

    assert (audit.image, audit.others) == ("api:2", ())


@pytest.mark.parametrize("names", [[], ["api"], ["web", "api"]])
def test_each_changed_server_is_tested_and_a_worker_is_named(faulty: set[str], names: list[str]) -> None:
    faulty |= {f"{name}:2" for name in names}

    result = checked(under_budget(), updated("web"), updated("worker"), updated("api"))

    assert result.audits.metrics()["abandoned"] == len(names)
    assert result.audits.shutdown.other_services == ("worker",)
    assert sorted(re.findall(r"\d\. The shutdown of (\w+) abandons", result.explain())) == sorted(names)
    if not names:
        assert "shutdown of worker was not tested: it accepts no connections" in " ".join(result.explain().split())


@pytest.mark.parametrize("name", ["worker", "db", "flower", "metered"])
def test_outside_a_release_the_measured_service_meets_the_budget(faulty: set[str], name: str) -> None:
    result = checked(under_budget(), FakeService("web", ("web:1", BEFORE)), updated(name))

    assert (result.audits.shutdown.image, result.broken) == ("web:1", [])


@pytest.mark.parametrize("images", [set(), {"web:2"}])
def test_the_logs_are_saved_again_only_after_a_fault(faulty: set[str], images: set[str]) -> None:
    faulty |= images
    archive = mock.Mock()

    checked(update(), FakeService("web", ("web:1", BEFORE), ("web:2", DURING)), archive=archive)

    assert archive.save.called is bool(images)


def cut_at_stop(result: Result) -> LossCause:
    losses = result.ledger.losses
    return proofs.found(
        Cause.STOPPED_BUSY, 1, (), "Stop gracefully.", losses=losses, stopped_images=("web:1",), full_name="web"
    )


@pytest.mark.parametrize(("images", "is_the_fix"), [({"web:1"}, True), ({"web:1", "web:2"}, False), (set(), False)])
def test_a_release_is_the_fix_if_only_the_old_version_fails(faulty: set[str], images: set, is_the_fix: bool) -> None:
    faulty |= images
    result = update({30: "closed-early"})
    cause = cut_at_stop(result)
    web = FakeService("web", ("web:1", BEFORE), ("web:2", DURING))

    result = checked(dataclasses.replace(result, inferred=(cause,)), web)

    assert ("This release is the fix" in result.explain()) is is_the_fix
    assert "Stop gracefully." not in result.explain()
    assert result.status == "over-budget"


def test_an_untested_shutdown_under_the_budget_key_says_what_to_change() -> None:
    result = update()
    result = dataclasses.replace(result, config=dataclasses.replace(result.config, budget=Budget.of({"abandoned": 0})))

    result = add_audit(result, ShutdownAudit(service="db", not_tested="it is not HTTP", remedy="Set the port."))

    assert result.status == "over-budget"
    assert re.search(r"was not tested: it is not HTTP\n +fix +Set the port.", result.explain())


@pytest.mark.parametrize("name", ["flower", "grafana"])
def test_a_dashboard_decides_only_if_it_is_measured(faulty: set[str], name: str) -> None:
    faulty.add(f"{name}:2")

    result = checked(under_budget(), updated("web"), updated(name))

    assert (result.broken, result.audits.shutdown.other_services) == ([], (name,))
    assert checked(under_budget(), updated(name), updated("web")).broken


@pytest.mark.parametrize(
    ("green", "abandoned"),
    [(("web:2", BEFORE), 0), (("site:1", DURING), 0), (("web:3", BEFORE), 1), (("site:1", BEFORE), None)],
    ids=["waiting", "new", "faulty", "unrelated"],
)
def test_after_a_blue_green_switch_the_successor_decides(faulty: set[str], green: tuple, abandoned: int | None) -> None:
    faulty.add("web:3")
    blue = FakeService("blue", ("web:1", BEFORE))
    proxy = updated("proxy")
    services = [proxy, FakeService("worker", ("web:2", DURING)), FakeService("green", green)]
    swarm = SimpleNamespace(services=services, network="network", nodes=[SimpleNamespace(address="n1")])

    vars(swarm).update(log_archive=mock.Mock(), confidential=())
    audit = shutdown.ShutdownAfterLoads(swarm).audit_of(under_budget(), blue, proxy)

    assert audit.metrics().get("abandoned") == abandoned


def test_a_service_without_clients_decides_only_if_it_is_measured(faulty: set[str]) -> None:
    faulty.add("metered:2")

    result = checked(under_budget(), updated("web"), updated("metered"))

    assert (result.broken, result.audits.shutdown.others[0].not_tested) == ([], "it got none of the load's requests")
    assert checked(under_budget(), updated("metered"), updated("web")).broken


def test_the_check_knows_which_service_has_no_keep_alive_clients(faulty: set[str], monkeypatch) -> None:
    lacks_keep_alive = {}
    fabricated = shutdown.ShutdownTrial

    def check(swarm: object, subject, traffic) -> SimpleNamespace:
        lacks_keep_alive[subject.service.name] = traffic.lacks_keep_alive
        return fabricated(swarm, subject, traffic)

    monkeypatch.setattr(shutdown, "ShutdownTrial", check)
    checked(update(), updated("web"), updated("proxied"))

    assert lacks_keep_alive == {"web": False, "proxied": True}


@pytest.mark.parametrize(
    ("has_gap", "others", "status"),
    [(True, (), "passed"), (True, ("api",), "over-budget"), (False, (), "over-budget")],
    ids=["accepted", "another service", "no gap"],
)
def test_an_accepted_downtime_covers_only_its_own_shutdown(
    faulty: set[str], has_gap: bool, others: tuple[str, ...], status: str
) -> None:
    services = [FakeService(name, ("shop:1", BEFORE), ("shop:2", DURING)) for name in ("web", *others)]
    faulty.add("shop:2")
    restart = ServiceDowntime(service="web", full_name="web", started=DURING, seconds=1.0, is_accepted=True)
    audits = Audits(downtime=DowntimeAudit(restarts=(restart,) if has_gap else (), limited=("web",)))
    ledger, operation = books(60)
    run = load_run(ledger, [operation], budget="abandoned=0,downtime.web=10s")

    assert checked(dataclasses.replace(run, audits=audits, verdicts=()), *services).status == status


def in_release(*losses: tuple, audits: Audits = Audits()) -> Result:  # noqa: B008 - frozen
    result = release(audits, *losses, budget="lost=0,abandoned=0")
    return dataclasses.replace(result, verdicts=result.verdicts[:1])


def released(name: str) -> FakeService:
    return FakeService(name, (f"{name}:1", BEFORE), (f"{name}:2", STARTED + 16))


@pytest.mark.parametrize("names", [[], ["worker"], ["db"], ["flower"], ["metered"]])
def test_a_release_needs_no_evidence_from_a_service_that_it_leaves_alone(faulty: set[str], names: list[str]) -> None:
    faulty.add("web:1")

    result = checked(in_release(), FakeService("web", ("web:1", BEFORE)), *map(released, names))

    conclusion, problems = verdict_of(result, KEYWORDS)
    assert (result.status, problems) == ("passed", [])
    assert any(f"the shutdown of {(names or ['web'])[0]} was not tested" in note for note in conclusion.notes)


@pytest.mark.parametrize("losses", [[], [(Cause.NEW_VERSION_BROKEN, range(300, 310))]], ids=["alone", "beside harm"])
def test_a_changed_server_without_evidence_is_a_problem_unless_harm_fails_the_run(faulty: set[str], losses) -> None:
    untested = RehearsedService(
        service="web", full_name="web", outcome=RehearsalOutcome.UNTESTED, is_stop_judged=True, not_tested="all fail"
    )

    result = checked(
        in_release(*losses, audits=Audits(rehearsal=RehearsalAudit(services=(untested,)))), released("web")
    )

    conclusion, problems = verdict_of(result, KEYWORDS)
    assert result.status == "over-budget"
    assert [problem.code for problem in problems] == ["new-version-failed" if losses else "over-budget"]
    note = "abandoned was not measured: it speaks no HTTP/1.1, and its stop was not rehearsed: all fail"
    assert (note in conclusion.notes) is bool(losses)


@pytest.mark.parametrize(
    ("image", "budget", "is_tested"),
    [
        ("web", {}, True),
        ("web", {"abandoned": "any"}, False),
        ("docker-swarm-test", {}, False),
        ("docker-swarm-test", {"abandoned": 0}, True),
    ],
)
def test_a_lasting_service_is_tested_only_if_it_can_fail_the_run(
    faulty: set[str], image: str, budget: dict[str, object], is_tested: bool
) -> None:
    web = FakeService("web", (f"{image}:1", BEFORE), (f"{image}:2", DURING))
    swarm = SimpleNamespace(services=[web], network="network", nodes=[SimpleNamespace(address="n1")])
    result = update()
    result = dataclasses.replace(result, config=dataclasses.replace(result.config, budget=Budget.of(budget)))

    audit = shutdown.ShutdownAfterLoads(swarm, lasting=[web]).audit_of(result, web, web)

    assert bool(audit.stops) is is_tested


def test_a_session_checks_the_same_image_and_settings_once(faulty, image_ids, monkeypatch) -> None:
    swarm = SimpleNamespace(network="network", nodes=[SimpleNamespace(address="n1")], confidential=())
    swarm.log_archive = mock.Mock()
    trial = mock.Mock(side_effect=shutdown.ShutdownTrial)
    monkeypatch.setattr(shutdown, "ShutdownTrial", trial)
    session = earlier.EarlierChecks()
    faulty.add("web:3")

    def checks_in_a_test_of(old: str, new: str, name: str = "web") -> int:
        trial.reset_mock()
        swarm.services = [web := FakeService(name, (old, BEFORE), (new, DURING))]
        audit = shutdown.ShutdownAfterLoads(swarm, earlier=session).audit_of(update(), web, web)
        assert (audit.service, audit.image) == (name, new)
        return trial.call_count

    assert [checks_in_a_test_of(old, "web:2") for old in ("web:1", "web:1", "web:0")] == [1, 0, 0]
    assert [checks_in_a_test_of(old, "web:3") for old in ("web:1", "web:1", "web:0")] == [1, 0, 1]
    assert checks_in_a_test_of("web:1", "web:2", name="api") == 1
    image_ids.append("sha256:2")
    assert checks_in_a_test_of("web:1", "web:2") == 1
