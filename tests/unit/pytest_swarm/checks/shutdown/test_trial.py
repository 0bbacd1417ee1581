"""How many stops a result needs, and which tasks they may use. The stops themselves are fabricated."""

from __future__ import annotations

import contextlib
import dataclasses
from collections.abc import Callable, Iterator
from types import SimpleNamespace

import pytest

from pytest_swarm import ShutdownAudit, ShutdownNotTested
from pytest_swarm.checks.shutdown import tasks
from pytest_swarm.checks.shutdown import trial as check
from pytest_swarm.checks.shutdown.confirmation import StopVariation
from pytest_swarm.checks.shutdown.observation import FailedRequest, ObservedStop, SuspendedRequest
from pytest_swarm.checks.shutdown.traffic import traffic_of_keywords
from pytest_swarm.cluster.logs import log_archive
from pytest_swarm.cluster.logs.log_files import RawLog
from pytest_swarm.cluster.services.service_spec import with_container
from tests.unit.pytest_swarm.checks.shutdown.observations import (
    NODE,
    at_dependency,
    clean,
    cut,
    cutting_suspensions,
    serving_until_killed,
    tree,
)
from tests.unit.pytest_swarm.memory_swarm import MemorySwarm

Check = Callable[..., tuple[ShutdownAudit, list[str]]]


@pytest.fixture
def copies() -> list[int]:
    """How many copies existed at each stop."""
    return []


@pytest.fixture
def checked(monkeypatch: pytest.MonkeyPatch, copies: list[int]) -> Iterator[Check]:
    """Run a check whose stops have these outcomes. Return its result, and which kind of task each stop used."""

    def run(
        *outcomes: ObservedStop | Exception,
        replicas: int = 3,
        has_old: bool = False,
        lacks_keep_alive: bool = False,
        log: tuple[str, ...] = (),
        screens: dict[str, bool] | None = None,
        **rights: bool,
    ) -> tuple[ShutdownAudit, list[str]]:
        used: list[str] = []
        config = {"Env": ["DB_PASSWORD=of$the-image"]}
        exited: set[str] = set()

        def running_task(task: dict, node: object, start_seconds: float) -> tasks.RunningTask:
            state = {"Running": task["ID"] not in exited}
            return tasks.RunningTask(node, {"State": state, "Config": config, "Task": task}, 10.0, start_seconds)

        def stop(task: tasks.RunningTask, traffic: object, attempt: StopVariation) -> ObservedStop:
            exited.add(task.container["Task"]["ID"])
            copies.append(len(swarm.api.by_name) - 1)
            used.append(
                ("own" if task.container["Task"]["ServiceID"] == "web" else "copy")
                + ("-server" if attempt.server_signal else "")
            )
            if isinstance(outcome := outcomes[len(used) - 1], Exception):
                raise outcome
            return outcome

        monkeypatch.setattr(tasks.RunningTask, "of", running_task)
        monkeypatch.setattr(tasks, "stop", stop)
        monkeypatch.setattr(log_archive, "_read", lambda _, source, *__: RawLog(source, log))
        monkeypatch.setattr(swarm, "node_of", lambda task: SimpleNamespace(is_down=False))
        web = swarm.add("web", replicas=replicas)
        spec = web.inspect()["Spec"]
        old_spec = with_container(spec, Image="web:0") if has_old else None
        subject = tasks.CheckedVersion(web, spec, old_spec=old_spec, **rights)
        traffic = traffic_of_keywords({"path": "/a?key=1"}, {}, "n1")
        one_check = check.ShutdownTrial(swarm, subject, dataclasses.replace(traffic, lacks_keep_alive=lacks_keep_alive))
        if screens:
            return one_check.screen(web.tasks()[0], **screens), used
        audit = one_check.run()
        stopped = [kind for kind, outcome in zip(used, outcomes, strict=False) if not isinstance(outcome, Exception)]
        assert len(one_check.stopper.stopped_tasks) == sum(kind.startswith("own") for kind in stopped)
        assert list(swarm.api.by_name) == ["web"]
        return audit, used

    with contextlib.ExitStack() as cleanup:
        swarm = cleanup.enter_context(MemorySwarm())
        swarm._service_type = tasks.Service
        yield run


def test_a_correct_service_is_stopped_once(checked: Check) -> None:
    audit, used = checked(clean())

    assert (audit.metrics(), audit.request, used) == ({"abandoned": 0}, "GET /a", ["own"])


@pytest.mark.parametrize(
    ("stop", "has_dependency", "passes"),
    [
        (at_dependency(200), True, True),
        (clean(), False, True),
        (clean(), True, False),
        (at_dependency(500, after=0.1), True, False),
        (cut(), False, False),
        (clean(suspensions=()), False, False),
    ],
    ids=["in its handler", "nothing to call", "weaker evidence", "fails", "cut", "nothing in flight"],
)
def test_one_stop_in_a_twin_ends_the_check_only_with_the_best_evidence(checked: Check, stop, has_dependency, passes):
    audit, used = checked(stop, screens={"has_dependency": has_dependency})

    assert (audit and audit.metrics(), len(used)) == ({"abandoned": 0} if passes else None, 1)


def test_a_finding_needs_a_second_stop(checked: Check) -> None:
    audit, used = checked(cut(), clean(), cut(), replicas=2)

    assert (audit.abandoned, audit.fault.code, used) == (1, "exits-at-once", ["own", "own", "copy"])


def test_a_finding_that_does_not_recur_is_only_a_warning(checked: Check) -> None:
    audit, _ = checked(cut(), clean(), clean())

    assert (audit.abandoned, audit.fault) == (0, None)
    assert "one stop abandoned requests (1)" in audit.explain()


def test_a_stop_with_a_second_signal_is_repeated_without_a_healthcheck(checked: Check) -> None:
    audit, used = checked(cut(was_signalled_again=True), clean())

    assert (audit.abandoned, audit.caveats(), used) == (0, [], ["own", "copy"])


def test_a_server_below_a_launcher_is_also_signalled_itself(checked: Check) -> None:
    processes = tree("npm start", NODE)

    audit, used = checked(cut(processes), cut(processes), clean(processes))

    assert (audit.fault.code, len(audit.stops), used) == ("parent-exits-first", 2, ["own", "own", "own-server"])


def test_tasks_that_must_keep_running_are_not_stopped(checked: Check) -> None:
    assert checked(clean(), may_stop_tasks=False)[1] == ["copy"]


def test_an_unconfirmed_finding_is_no_pass(checked: Check) -> None:
    audit, _ = checked(cut(), ShutdownNotTested("the task accepts no connection"), replicas=1)

    assert (audit.metrics(), audit.not_tested) == ({}, "the task accepts no connection")


def test_the_stopped_tasks_error_is_quoted_without_secrets(checked: Check) -> None:
    stop = at_dependency(0, 1.2)

    audit, _ = checked(stop, stop, log=("2027-01-05T12:00:00.000000000Z KeyError: of$the-image",))

    assert "log      KeyError: " in audit.explain()
    assert "the-image" not in audit.explain()
    assert (audit.abandoned, "\n  fix " in audit.explain()) == (1, False)


def test_secrets_in_the_commands_of_processes_are_masked(checked: Check) -> None:
    processes = tree("npm start", "node server.js --db-password of$the-script of$the-image -a the-word")

    audit, _ = checked(cut(processes), cut(processes), clean(processes))

    assert "the-" not in audit.explain()
    assert "* stands for your own value" in audit.fault.config


@pytest.mark.parametrize(
    ("stop", "reason", "remedy"),
    [
        (clean(suspensions=(), completed=16), "no request stayed in flight", "a route that takes 0.1 s"),
        (cutting_suspensions(suspension_obstacle="pidfd_getfd: no"), "kernel does not let", "Linux 5.6"),
        (cutting_suspensions(latency=0.5, completed=1, longest_request=30.0), "waits for its handlers", "takes 30 s"),
    ],
)
def test_a_pass_needs_evidence(checked: Check, stop: ObservedStop, reason: str, remedy: str) -> None:
    audit, _ = checked(stop)

    assert audit.metrics() == {}
    assert reason in audit.not_tested
    assert remedy in " ".join(audit.explain().split())


def test_a_pass_says_that_the_route_overruled_the_suspensions(checked: Check) -> None:
    audit, _ = checked(cutting_suspensions(latency=0.1, completed=16))

    assert audit.metrics() == {"abandoned": 0}
    assert "finished its requests of 100 ms, but cut slow clients" in " ".join(audit.limits())


def test_a_further_kind_of_suspension_overrules_the_first_stop(checked: Check) -> None:
    audit, used = checked(
        cutting_suspensions(), clean(suspensions=(SuspendedRequest("pipeline", -0.5, 1.5, True, 404),))
    )

    assert (audit.metrics(), audit.caveats(), len(used)) == ({"abandoned": 0}, [], 2)


def test_a_server_that_rejects_requests_while_its_handlers_finish_overrules_the_first_stop(checked: Check) -> None:
    audit, used = checked(
        cutting_suspensions(latency=0.02, completed=9), cutting_suspensions(latency=0.02, completed=9, rejected=2)
    )

    assert (audit.metrics(), audit.caveats(), len(used)) == ({"abandoned": 0}, [], 2)


def test_a_suspension_that_was_cut_once_is_not_overruled_by_the_same_kind(checked: Check) -> None:
    assert checked(cutting_suspensions(), clean(), cutting_suspensions())[0].fault.code == "exits-at-once"


def test_a_timeout_for_slow_clients_is_told_from_the_shutdown_timeout(checked: Check) -> None:
    first = cutting_suspensions(after=4.7, longest_request=8.0)

    audit, _ = checked(first, cutting_suspensions(after=2.7, lead=2.0, longest_request=8.0))

    assert "drops a slow client after 5 s" in audit.not_tested


def test_a_request_that_is_cut_after_its_release_had_no_slow_client(checked: Check) -> None:
    """On overloaded cores, the exit of a server that does not wait can take any time."""
    first = cutting_suspensions(after=2.6, suspensions=(SuspendedRequest("head", -0.4, 2.6, True, 0),))

    audit, _ = checked(first, cutting_suspensions(after=1.0, lead=2.0))

    assert audit.abandoned == 1


def test_a_timeout_that_runs_from_the_signal_is_a_fault(checked: Check) -> None:
    first = cutting_suspensions(after=4.7, longest_request=8.0)

    audit, _ = checked(first, cutting_suspensions(after=4.7, lead=2.0, longest_request=8.0))

    assert audit.fault.code == "own-timeout"
    assert "was seen to wait 4.70 s" in " ".join(audit.explain().split())


@pytest.mark.parametrize(("old", "is_named"), [(clean(), True), (cut(), False), (ShutdownNotTested("no"), False)])
def test_a_fault_is_compared_with_an_old_version_that_is_correct(checked: Check, old, is_named: bool) -> None:
    audit, used = checked(cut(), cut(), old, has_old=True)

    assert (bool(audit.fault.changed), used) == (is_named, ["own", "own", "copy"])


@pytest.mark.parametrize(
    ("outcomes", "expected"),
    [
        ([clean()], [0]),
        ([cut(), cut(), cut()], [0, 1, 1]),
        ([cut(), clean(), clean()], [0, 1, 1]),
        ([cut(), ShutdownNotTested("no")], [0, 1]),
        ([cutting_suspensions(), cutting_suspensions(), cut()], [0, 0, 1]),
    ],
)
def test_the_old_version_starts_early_only_after_a_likely_fault(
    checked: Check, copies: list[int], outcomes: list[ObservedStop | Exception], expected: list[int]
) -> None:
    """The fixture also asserts that no copy is left."""
    checked(*outcomes, has_old=True)

    assert copies == expected


def test_an_error_that_the_suspension_causes_without_a_signal_is_no_finding(checked: Check) -> None:
    audit, _ = checked(at_dependency(500, 0.6), clean(has_failed_control=True))

    assert (audit.metrics(), audit.caveats()) == ({"abandoned": 0}, [])
    assert "even without a signal" in " ".join(audit.limits())


def test_a_long_control_uses_a_task_without_a_healthcheck(checked: Check) -> None:
    assert checked(at_dependency(500, 8.0), at_dependency(500, 8.0))[1] == ["own", "copy"]


@pytest.mark.parametrize(("kind", "start"), [("dependency", "a pause hides"), ("head", "after a pause")])
def test_a_pause_that_hides_a_cut_passes_with_the_longest_request(checked: Check, kind: str, start: str) -> None:
    audit, _ = checked(clean(suspensions_past_pause=(SuspendedRequest(kind, 1.8, 5.0, False, 0),)))

    (warning,) = audit.caveats()
    assert audit.metrics() == {"abandoned": 0}
    assert warning.startswith(start)
    assert "within 5.0 s" in warning


def test_a_task_that_got_no_signal_is_not_awaited(checked: Check) -> None:
    assert checked(ShutdownNotTested("status 404"))[0].not_tested == "status 404"


def test_a_503_after_the_query_is_a_warning_because_it_may_come_from_a_health_route(checked: Check) -> None:
    assert "closes its pool too early" in checked(at_dependency(503))[0].caveats()[0]


@pytest.mark.parametrize("later", [(), (SuspendedRequest("head", 1.8, 5.8, True, 200),)])
def test_a_pass_says_if_it_could_not_look_past_a_pause(checked: Check, later: tuple) -> None:
    audit, _ = checked(clean(exit_seconds=6.0, last_listening=5.0, last_new=1.0, suspensions_past_pause=later))

    assert ("if that is a pause" in " ".join(audit.limits())) == (not later)


@pytest.mark.parametrize("stop", [serving_until_killed(listens=False), clean(trapped={"keep-alive client 1": 500})])
def test_a_loss_that_needs_keep_alive_only_warns_behind_a_proxy_without_it(checked: Check, stop: ObservedStop) -> None:
    audit, _ = checked(stop, lacks_keep_alive=True)

    (warning,) = audit.caveats()
    assert (stop.abandoned, audit.metrics()) == (1, {"abandoned": 0})
    assert "keep-alive clients (1)" in warning


@pytest.mark.parametrize(
    "stop",
    [
        serving_until_killed(),
        cutting_suspensions(),
        cut(failures=(FailedRequest(-0.1, -0.1, 0.01, 0, False, previous=-1),)),
    ],
    ids=["still listening", "suspended", "in flight at the signal"],
)
def test_a_loss_that_any_client_can_meet_fails_behind_that_proxy_too(checked: Check, stop: ObservedStop) -> None:
    assert checked(stop, stop, stop, lacks_keep_alive=True)[0].abandoned


@pytest.mark.parametrize(
    ("old", "is_in_old"),
    [(cut(), True), (clean(), False), (serving_until_killed(), False), (ShutdownNotTested("no"), False)],
)
def test_the_old_version_has_the_fault_only_if_its_stop_has_the_same_cause(checked: Check, old, is_in_old) -> None:
    assert checked(cut(), cut(), old, has_old=True)[0].fault.is_in_old == is_in_old


@pytest.mark.parametrize(("grace", "warns"), [(3.0, False), (10.0, True)])
def test_a_kill_is_no_warning_if_the_check_took_much_of_the_grace_period(checked: Check, grace, warns) -> None:
    audit, _ = checked(
        clean(was_killed=True, exit_seconds=grace, suspensions=(SuspendedRequest("head", -0.5, 1.6, True, 200),))
    )

    assert ("did not exit on SIGTERM" in " ".join(audit.caveats())) == warns
    assert ("whether the task exits in time was not tested" in " ".join(audit.limits())) != warns
